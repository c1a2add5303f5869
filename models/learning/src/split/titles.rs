//! The split for a model from titles, whose labels are few.
//!
//! ```text
//! labels of the champion's job | new labels: training half | test half
//! ```

use super::Split;
use crate::coverage::Coverage;
use crate::rows::{Row, Table};

/// The fewest and the most test rows.
pub const TITLES_TEST_MIN: usize = 30;
const TEST_MAX: usize = 500;

impl<'a> Split<'a> {
    /// Splits a set so that only labels which the champion has not learnt test, if there are enough.
    pub fn for_titles(table: &Table<'a>) -> Self {
        let coverage = Coverage::read(table.champion);
        let is_new = |row: &Row<'_>| coverage.is_none_or(|seen| !seen.has_checked(row.stored));
        let new = table.rows.iter().filter(|row| is_new(row)).count();

        let mut train = table.rows.clone();
        train.sort_by_key(|row| is_new(row));
        let tested = (new / 2).clamp(TITLES_TEST_MIN, TEST_MAX).min(train.len());
        let test = train.split_off(train.len() - tested);

        let note = format!(
            "The set has {new} new labels. The gates test a correction by {} rows on {tested} other \
             rows, and the challenger then learns all of them.",
            train.len()
        );
        Self {
            train,
            test,
            favours_champion: new < tested,
            corrects_titles: true,
            notes: vec![note],
            ..Self::default()
        }
    }
}
