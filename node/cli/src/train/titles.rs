//! The columns of a table of codes and titles, for `train --from-titles`.

use std::collections::BTreeSet;

use verdict_config::csv::CsvText;
use verdict_config::{Code, Fault};
use verdict_engines::DatasetOptions;

use super::TrainArgs;
use crate::output::Output;
use crate::{Failure, data, tables};

/// Returns the columns that the options name. Otherwise the titles are the column with most letters,
/// and the codes are the first other column with most distinct values.
pub(super) fn choose(
    arguments: &TrainArgs,
    table: &CsvText,
    output: &Output,
) -> Result<DatasetOptions, Failure> {
    let names = tables::columns(&table.header);
    let find_best = |taken: Option<&String>, count: &dyn Fn(usize) -> usize| {
        let free = names.iter().enumerate().filter(|(_, name)| Some(*name) != taken);
        free.rev().max_by_key(|(at, _)| count(*at)).map(|(_, name)| name)
    };
    let count_letters =
        |at| table.cells(at).flat_map(str::chars).filter(|it| it.is_alphabetic()).count();
    let count_values = |at| table.cells(at).collect::<BTreeSet<_>>().len();
    let label = arguments.label.as_ref();
    let title = arguments.text.first().or_else(|| find_best(label, &count_letters));
    let code = label.or_else(|| find_best(title, &count_values));
    let refuse = |detail: &str| {
        Err(data::in_file(vec![Fault::new(Code::TrainingData, "", detail)], arguments.file()))
    };
    let Some((title, code)) = title.zip(code).filter(|_| arguments.text.len() <= 1) else {
        return refuse("give one column of codes (--label) and one column of titles (--text)");
    };
    let mut titles = table.header.find_column(title).into_iter().flat_map(|at| table.cells(at));
    if let Some(row) = titles.position(|cell| cell.trim().is_empty()) {
        return refuse(&format!("row {} has no `{title}`: fill it in, or remove the row", row + 1));
    }
    output.note(format!(
        "The codes are in `{code}` (--label) and the titles in `{title}` (--text). The model reads \
         no other column."
    ));
    let text = vec![title.clone()];
    Ok(DatasetOptions { label: Some(code.clone()), text, ..DatasetOptions::default() })
}
