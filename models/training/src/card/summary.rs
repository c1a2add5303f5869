//! Summary of a data set, and the accuracy on slices of it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_config::model::{ColumnKind, ModelValue};
use verdict_engines::Dataset;

use crate::trainers::ReportTable;

/// Minimum number of rows in a slice. Smaller ones are noise, and could identify a person.
const SLICE_ROWS_MIN: usize = 10;
/// Maximum number of slices on a card.
const SLICES_MAX: usize = 12;

/// Returns tables of the columns and of the labels.
pub(super) fn describe(dataset: &Dataset) -> Vec<ReportTable> {
    let share = |rows: usize| format!("{:.1} %", 100.0 * rows as f64 / dataset.rows.len() as f64);
    let columns = dataset.columns.iter().enumerate().map(|(index, column)| {
        let missing = dataset.rows.iter().filter(|row| size(&row[index]).is_none()).count();
        let spread =
            || quartiles(dataset, index).into_iter().map(short).collect::<Vec<_>>().join(", ");
        let (kind, values) = match column.kind {
            ColumnKind::Number => ("number", format!("quartiles {}", spread())),
            ColumnKind::Text => ("text", format!("quartiles {} characters", spread())),
            ColumnKind::Category => {
                let distinct = group(dataset, index).len() - usize::from(missing > 0);
                ("category", format!("{distinct} distinct"))
            }
        };
        vec![column.name.clone(), kind.to_owned(), share(missing), values]
    });
    let mut labels: Vec<(&String, usize)> =
        dataset.label_names.iter().map(|name| (name, 0)).collect();
    for label in &dataset.labels {
        labels[*label as usize].1 += 1;
    }
    labels.sort_by_key(|(_, rows)| Reverse(*rows));
    let labels =
        labels.into_iter().map(|(name, rows)| vec![name.clone(), rows.to_string(), share(rows)]);
    vec![
        ReportTable::new(
            "Data summary: columns",
            &["column", "kind", "missing", "values"],
            columns.collect(),
        ),
        ReportTable::new("Data summary: labels", &["label", "rows", "share"], labels.collect()),
    ]
}

/// Returns the slices whose accuracy is the most standard errors below that of all rows.
pub(super) fn weakest_slices(dataset: &Dataset, right: &[bool]) -> ReportTable {
    let overall = right.iter().filter(|right| **right).count() as f64 / right.len() as f64;
    let mut slices = Vec::new();
    for (index, column) in dataset.columns.iter().enumerate() {
        for (name, rows) in group(dataset, index) {
            if !(SLICE_ROWS_MIN..right.len()).contains(&rows.len()) {
                continue;
            }
            let accuracy =
                rows.iter().filter(|row| right[**row]).count() as f64 / rows.len() as f64;
            let cells =
                vec![column.name.clone(), name, rows.len().to_string(), format!("{accuracy:.3}")];
            slices.push(((accuracy - overall) * (rows.len() as f64).sqrt(), cells));
        }
    }
    slices.sort_by(|left, right| left.0.total_cmp(&right.0));
    let rows = slices.into_iter().take(SLICES_MAX).map(|(_, cells)| cells).collect();
    ReportTable::new("Slices, weakest first", &["column", "slice", "rows", "accuracy"], rows)
}

/// Groups rows by category, or by the quartile of a number or of a text's length.
fn group(dataset: &Dataset, column: usize) -> BTreeMap<String, Vec<usize>> {
    let kind = dataset.columns[column].kind;
    let unit = if kind == ColumnKind::Text { " characters" } else { "" };
    let edges = quartiles(dataset, column);
    let name_range = |position: usize| match (edges[..position].last(), edges.get(position)) {
        (Some(low), Some(high)) => format!("above {} to {}{unit}", short(*low), short(*high)),
        (Some(low), None) => format!("above {}{unit}", short(*low)),
        (None, Some(high)) => format!("up to {}{unit}", short(*high)),
        (None, None) => String::new(),
    };
    let ranges: Vec<String> = (0..=edges.len()).map(name_range).collect();
    let mut groups = BTreeMap::<&str, Vec<usize>>::new();
    for (index, row) in dataset.rows.iter().enumerate() {
        let name = match (size(&row[column]), &row[column]) {
            (None, _) => "(missing)",
            (_, ModelValue::Text(text)) if kind == ColumnKind::Category => text,
            (Some(size), _) => &ranges[edges.partition_point(|edge| *edge < size)],
        };
        groups.entry(name).or_default().push(index);
    }
    groups.into_iter().map(|(name, rows)| (name.to_owned(), rows)).collect()
}

/// Returns a number, or the length of a text that is not empty.
fn size(cell: &ModelValue) -> Option<f64> {
    match cell {
        ModelValue::Number(number) => Some(*number),
        ModelValue::Text(text) if !text.is_empty() => Some(text.chars().count() as f64),
        ModelValue::Text(_) | ModelValue::Missing => None,
    }
}

fn quartiles(dataset: &Dataset, column: usize) -> Vec<f64> {
    let mut sizes: Vec<f64> = dataset.rows.iter().filter_map(|row| size(&row[column])).collect();
    sizes.sort_by(f64::total_cmp);
    (1..4).filter_map(|quarter| sizes.get(sizes.len() * quarter / 4).copied()).collect()
}

/// Writes a number with at most five significant digits.
fn short(number: f64) -> String {
    format!("{number:.4e}").parse().unwrap_or(number).to_string()
}
