//! The groups of test rows by the values of a column.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_config::model::ModelValue;

use crate::report::shorten;
use crate::rows::Row;

/// The fewest rows of a group that is judged.
pub const GROUP_ROWS_MIN: usize = 30;
/// The most groups with a value of their own.
const GROUPS_MAX: usize = 20;
/// A column of numbers with more distinct values is cut into so many ranges.
const RANGES: usize = 4;
/// The most characters of a group's name.
const NAME_MAX: usize = 60;

/// Rows with the same value, or with numbers in the same range.
#[derive(Debug)]
pub struct Group {
    /// A description, which may contain the value.
    pub name: String,
    /// Positions among the test rows.
    pub rows: Vec<usize>,
}

/// Returns the groups, the largest first. Small ones together are the last group, if that is large
/// enough.
pub fn group(rows: &[Row<'_>], column: usize) -> Vec<Group> {
    let cells = || rows.iter().map(|row| &row.stored.cells[column]);
    let edges = range_edges(cells());
    let mut by_name = BTreeMap::<String, Vec<usize>>::new();
    for (position, cell) in cells().enumerate() {
        let name = match (cell, &edges) {
            (ModelValue::Missing, _) => "no value".to_owned(),
            (ModelValue::Text(text), _) => format!("{text:?}"),
            (ModelValue::Number(number), None) => number.to_string(),
            (ModelValue::Number(number), Some(edges)) => {
                format!("quarter {}", 1 + edges.partition_point(|edge| edge < number))
            }
        };
        by_name.entry(name).or_default().push(position);
    }
    let mut groups: Vec<_> = by_name.into_iter().map(|(name, rows)| Group { name, rows }).collect();
    groups.sort_by_key(|group| Reverse(group.rows.len()));
    let large = groups.partition_point(|group| group.rows.len() >= GROUP_ROWS_MIN).min(GROUPS_MAX);
    let rest: Vec<usize> = groups.drain(large..).flat_map(|group| group.rows).collect();
    if rest.len() >= GROUP_ROWS_MIN {
        groups.push(Group { name: "rare values".to_owned(), rows: rest });
    }
    groups.iter_mut().for_each(|group| shorten(&mut group.name, NAME_MAX));
    groups
}

/// Returns the quartiles, or `None` if there are few distinct numbers.
fn range_edges<'a>(cells: impl Iterator<Item = &'a ModelValue>) -> Option<Vec<f64>> {
    let number = |cell: &ModelValue| match cell {
        ModelValue::Number(number) => Some(*number),
        ModelValue::Missing | ModelValue::Text(_) => None,
    };
    let mut numbers: Vec<f64> = cells.filter_map(number).collect();
    numbers.sort_by(f64::total_cmp);
    let has_many = numbers.chunk_by(|left, right| left == right).count() > RANGES;
    has_many.then(|| (1..RANGES).map(|part| numbers[numbers.len() * part / RANGES]).collect())
}
