//! The tables of `train --from-titles`: codes with their titles, and the labelled texts of `--data`.

use std::collections::BTreeSet;
use std::path::Path;

use verdict_config::csv::CsvText;
use verdict_config::model::{ModelManifest, ModelTask, ModelValue};
use verdict_config::{Code, Fault};
use verdict_engines::{Dataset, DatasetOptions};
use verdict_training::TrainOptions;

use super::{TrainArgs, inputs};
use crate::output::Output;
use crate::tables::Purpose;
use crate::{Failure, data, tables};

/// A table with its file.
struct Table<'a> {
    path: &'a Path,
    content: CsvText,
    names: Vec<String>,
}

impl<'a> Table<'a> {
    fn read(path: &'a Path, arguments: &TrainArgs, output: &Output) -> Result<Self, Failure> {
        let content = arguments.table.read(path, Purpose::Summary, output);
        let content = content.map_err(|failure| failure.with_code(Code::TrainingData))?;
        Ok(Self { path, names: tables::columns(&content.header), content })
    }

    fn refuse(&self, detail: &str) -> Failure {
        data::in_file(vec![Fault::new(Code::TrainingData, "", detail)], self.path)
    }

    fn cells(&self, name: &str) -> Vec<&str> {
        let column = self.content.header.find_column(name);
        column.into_iter().flat_map(|at| self.content.cells(at)).map(str::trim).collect()
    }

    /// Returns the first column beside `taken` with the highest count.
    fn find_best(
        &self,
        taken: Option<&String>,
        count: &dyn Fn(&[&str]) -> usize,
    ) -> Option<&String> {
        let free = self.names.iter().filter(|name| Some(*name) != taken);
        free.rev().max_by_key(|name| count(&self.cells(name)))
    }

    fn hash(&self, arguments: &TrainArgs) -> Result<String, Failure> {
        inputs::content_hash(Some(self.path), &self.content, &arguments.table)
    }
}

fn count_letters(cells: &[&str]) -> usize {
    cells.iter().flat_map(|cell| cell.chars()).filter(|letter| letter.is_alphabetic()).count()
}

/// Sets the options of the head. Returns the labelled texts, or the titles if there are none.
pub(super) fn read(
    path: &Path,
    arguments: &TrainArgs,
    options: &mut TrainOptions,
    output: &Output,
) -> Result<Dataset, Failure> {
    let table = Table::read(path, arguments, output)?;
    let labelled = arguments.data.as_deref().map(|path| Table::read(path, arguments, output));
    let labelled = labelled.transpose()?;
    if labelled.is_none() && arguments.target_accuracy.is_some() {
        return Err(table.refuse("--target-accuracy needs labelled texts: name them with --data"));
    }

    let mut columns = choose(arguments, &table, labelled.as_ref(), output)?;
    options.head =
        arguments.heads.read_head(&table.content, &arguments.out, &mut columns, output)?;
    options.head.from_titles = true;
    let titles = Dataset::from_table(&table.content, &columns);
    let mut titles = titles.map_err(|faults| data::in_file(faults, path))?;
    let Some(labelled) = labelled else {
        return Ok(Dataset { sha256: Some(table.hash(arguments)?), ..titles });
    };

    for note in titles.notes.drain(..) {
        output.warn(format!("{}: {note}.", path.display()));
    }

    let label = arguments.label.as_ref().or(columns.label.as_ref());
    let shared = columns.text.first().filter(|name| labelled.names.contains(name));
    let text =
        arguments.text.first().or(shared).or_else(|| labelled.find_best(label, &count_letters));
    let text = text.ok_or_else(|| labelled.refuse("give a column of texts (--text)"))?;
    output.note(format!("The labelled texts are in `{text}`, which is the model's input."));
    titles.columns.iter_mut().for_each(|column| column.name.clone_from(text));

    let mut dataset = read_labelled(&labelled, &titles, label.map(String::as_str))?;
    dataset.sha256 = Some(labelled.hash(arguments)?);
    options.head.titles = Some(titles.into());
    Ok(dataset)
}

/// Returns the columns that the options name. Otherwise the titles are the column with most letters.
/// The codes are the other column that has most of the labels, or else most distinct values.
fn choose(
    arguments: &TrainArgs,
    table: &Table<'_>,
    labelled: Option<&Table<'_>>,
    output: &Output,
) -> Result<DatasetOptions, Failure> {
    // With --data, the options may name columns that only the labelled texts have.
    let applies = |name: &&String| labelled.is_none() || table.names.contains(name);
    let labels = labelled.zip(arguments.label.as_ref()).map(|(table, name)| table.cells(name));
    let count_codes = |cells: &[&str]| {
        let codes: BTreeSet<&str> = cells.iter().copied().collect();
        match &labels {
            Some(labels) => labels.iter().filter(|label| codes.contains(**label)).count(),
            None => codes.len(),
        }
    };

    let label = arguments.label.as_ref().filter(applies);
    let title = arguments.text.first().filter(applies);
    let title = title.or_else(|| table.find_best(label, &count_letters));
    let code = label.or_else(|| table.find_best(title, &count_codes));
    let Some((title, code)) = title.zip(code).filter(|_| arguments.text.len() <= 1) else {
        return Err(
            table.refuse("give one column of codes (--label) and one column of titles (--text)")
        );
    };
    if let Some(row) = table.cells(title).iter().position(|cell| cell.is_empty()) {
        let detail = format!("row {} has no `{title}`: fill it in, or remove the row", row + 1);
        return Err(table.refuse(&detail));
    }

    output.note(format!(
        "The codes are in `{code}` (--label) and the titles in `{title}` (--text). The model reads \
         no other column."
    ));
    let text = vec![title.clone()];
    Ok(DatasetOptions { label: Some(code.clone()), text, ..DatasetOptions::default() })
}

/// Returns the only code that is a label after leading zeros, which spreadsheets drop, or else the label.
fn restore_zeros<'a>(label: &'a str, codes: &'a [String]) -> &'a str {
    let mut matching = codes.iter().filter(|code| code.trim_start_matches('0') == label);
    match (matching.next(), matching.next()) {
        (Some(code), None) if !label.is_empty() => code,
        _ => label,
    }
}

/// Returns the rows that have a text and a code of the titles, with a note about the others.
fn read_labelled(
    table: &Table<'_>,
    titles: &Dataset,
    label: Option<&str>,
) -> Result<Dataset, Failure> {
    let mut manifest = ModelManifest::new(ModelTask::Classification, "", titles.columns.clone());
    manifest.labels.clone_from(&titles.label_names);
    let all = Dataset::table_for_model(&table.content, &manifest, label);
    let all = all.map_err(|faults| data::in_file(faults, table.path))?;

    let spelt: Vec<String> = all
        .label_names
        .iter()
        .map(|label| restore_zeros(label, &titles.label_names).to_owned())
        .collect();
    let code_of = |row: usize| spelt.get(*all.labels.get(row)? as usize);
    let is_usable = |row: &usize| {
        let has_text =
            matches!(&all.rows[*row][..], [ModelValue::Text(text)] if !text.trim().is_empty());
        has_text && code_of(*row).is_some_and(|code| titles.label_names.contains(code))
    };
    let (usable, others): (Vec<usize>, Vec<usize>) = (0..all.rows.len()).partition(is_usable);

    let mut dataset = all.subset(&usable);
    let codes: Vec<&String> = usable.iter().filter_map(|row| code_of(*row)).collect();
    let distinct: BTreeSet<&String> = codes.iter().copied().collect();
    let names: Vec<String> = distinct.into_iter().cloned().collect();
    dataset.labels =
        codes.iter().map(|code| names.partition_point(|name| name < *code) as u32).collect();
    dataset.label_names = names;

    if let Some(first) = others.first() {
        let problem = format!(
            "{} of {} rows have no text or a code without a title, first in line {} (`{}`)",
            others.len(),
            all.rows.len(),
            all.line(*first),
            code_of(*first).map_or("", String::as_str),
        );
        if others.len() > usable.len() {
            return Err(table
                .refuse(&format!("{problem}: name the right column with --label, or add titles")));
        }
        dataset.notes.push(format!("{problem}, and are left out"));
    }
    Ok(dataset)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_label_regains_its_zeros_if_one_code_fits() {
        let codes = ["01", "02", "2", "03", "003"].map(String::from);
        let restored = ["1", "2", "02", "3"].map(|label| super::restore_zeros(label, &codes));
        assert_eq!(restored, ["01", "2", "02", "3"]);
    }
}
