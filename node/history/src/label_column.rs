//! The column of 0 and 1 that a file of outcomes may have in place of `value`.

use std::collections::HashSet;

use verdict_config::cell::{name_words, parse_label};
use verdict_config::{Code, Fault};
use verdict_tables::TableReader;

use crate::column::{Column, exact_key_of, key_of};
use crate::description::IGNORE;
use crate::recorded_ids::RecordedIds;

/// Maximum rows of the file, which the memory must hold.
const OUTCOMES_MAX: u64 = 10_000_000;
/// Last words of the names of columns that have the label.
const LABEL_WORDS: [&str; 4] = ["fraud", "fraudulent", "label", "target"];

/// Returns the column with the outcomes' values: `value`, or else one of labels beside those `named`.
///
/// # Errors
/// Several columns may have the labels, or one has the name of a label and no such cell.
pub fn value_column<'t>(
    table: &'t TableReader,
    named: [&str; 2],
) -> Result<Option<&'t str>, Fault> {
    let sources = |name: &str| table.reading(name).map(|reading| reading.columns.len());
    let free = || {
        table
            .header()
            .iter()
            .filter(|name| !named.contains(name) && *name != "metric" && sources(name) != Some(0))
    };

    // The description of the files has named such a column as the label.
    if let Some(described) = free().find(|name| sources(name) == Some(1)) {
        return Ok(Some(described));
    }
    if table.position_of("value").is_some() {
        return Ok(Some("value"));
    }

    let is_label = |name: &&str| {
        // The pairs of words follow the single ones.
        let words = name_words(name);
        words.get(words.len() / 2).is_some_and(|last| LABEL_WORDS.contains(&last.as_str()))
    };
    let mut found: Vec<&str> = free().filter(is_label).collect();
    if found.is_empty() {
        found.extend(free().filter(|name| table.evidence(name).is_boolean()));
    }
    match found[..] {
        [] => Ok(None),
        [only] if table.evidence(only).labels != [0, 0] || table.rows() == 0 => Ok(Some(only)),
        _ => {
            let message = format!(
                "it is unclear which rows are positive by {}: give the file a column `value` with 1 or 0",
                found.join(", ")
            );
            Err(Fault::new(Code::OutcomeInvalid, "", message).at(table.name(), 1, 1))
        }
    }
}

/// Returns the lines whose label is not that of the newest row with their id, and those to ignore.
/// It rewinds the table.
/// Outcomes with a `metric` or a `value` have none, because the label's ranks settle those.
///
/// # Errors
/// Those of [`value_column`], or the file is too large.
pub fn corrected_lines(table: &mut TableReader, named: [&str; 2]) -> Result<HashSet<u32>, Fault> {
    find_corrected_lines(table, named, &RecordedIds::default())
}

/// Does what [`corrected_lines`] does, and keeps recorded ids apart.
pub fn find_corrected_lines(
    table: &mut TableReader,
    [id, time]: [&str; 2],
    recorded: &RecordedIds,
) -> Result<HashSet<u32>, Fault> {
    let name = value_column(table, [id, time])?.filter(|name| *name != "value");
    let [label, id, time, metric] =
        [name.unwrap_or_default(), id, time, "metric"].map(|it| Column::find(table, it));
    table.rewind()?;
    let (Some(label), Some(id), None) = (label, id, metric) else { return Ok(HashSet::new()) };
    check_size(table)?;
    let (count, flow) = (table.rows() as usize, Column::find(table, "flow"));
    let mut ignored = Vec::new();
    let rows = std::iter::from_fn(|| table.read()).flatten().take(count).filter_map(|row| {
        if label.text(&row) == Some(IGNORE) {
            ignored.push(row.line);
            return None;
        }

        let at = time.as_ref().and_then(|time| time.time(&row).ok());
        let flow = flow.as_ref().and_then(|flow| flow.text(&row)).map_or(0, key_of);
        let key = exact_key_of(recorded.exact_id(&id, &row).or_else(|| id.id(&row))?);
        Some((key ^ flow, at, row.line, label.text(&row).and_then(parse_label)))
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_unstable();
    let versions = rows.chunk_by(|one, next| one.0 == next.0);
    let corrected = versions.flat_map(|all| all.iter().filter(|row| row.3 != all[all.len() - 1].3));
    table.rewind().map(|()| corrected.map(|row| row.2).chain(ignored).collect())
}

/// Refuses a file of outcomes that the memory may not hold.
pub fn check_size(table: &TableReader) -> Result<(), Fault> {
    if table.rows() > OUTCOMES_MAX {
        let message = format!(
            "one run holds at most {OUTCOMES_MAX} outcomes: leave out those that silence implies, \
             or use verdict.spark"
        );
        return Err(Fault::new(Code::LimitExceeded, "", message).at(table.name(), 1, 1));
    }
    Ok(())
}
