//! The split for the classifier of a flow.
//!
//! Labels are few, and a new class may be among the first or the last. So a hash of the input divides
//! them, and not the time.

use verdict_training::row_hash;

use super::{Split, TITLES_TEST_MIN};
use crate::coverage::Coverage;
use crate::rows::{Row, Table, is_from_file};

/// The test takes one of so many labels that the champion has not learnt.
const TESTED_ONE_IN: usize = 3;
const TEST_MAX: usize = 2_000;
/// With fewer decisions, a part of the first training set calibrates too.
const CALIBRATING_DECISIONS_MIN: usize = 1_000;

impl<'a> Split<'a> {
    /// Splits the labels. Only those that the champion has not learnt test, if there are enough.
    pub fn for_classifier(table: &Table<'a>, seed: u64) -> Self {
        let decisions = table.set.all_rows().filter(|row| !is_from_file(row)).count();
        let calibrates = |row: &Row<'_>| {
            let is_needed = decisions < CALIBRATING_DECISIONS_MIN || !is_from_file(row.stored);
            is_needed && table.is_reserved(row.stored)
        };
        let (calibration, mut train): (Vec<Row<'a>>, Vec<Row<'a>>) =
            table.rows.iter().copied().partition(calibrates);
        let replayed = train.partition_point(|row| is_from_file(row.stored));

        let coverage = Coverage::read(table.champion);
        let is_new = |row: &Row<'_>| coverage.is_none_or(|seen| !seen.has_checked(row.stored));
        let labels = &mut train[replayed..];
        labels.sort_by_cached_key(|row| (is_new(row), row_hash(&table.input(row), seed)));
        let new = labels.iter().filter(|row| is_new(row)).count();

        let tested = (new / TESTED_ONE_IN).clamp(TITLES_TEST_MIN, TEST_MAX).min(labels.len());
        let test = train.split_off(train.len() - tested);
        train.sort_by_key(|row| row.stored.order());

        let note = format!(
            "The job has {replayed} rows from data.files, and {} labels to learn. The gates test on \
             {tested} further labels, which the challenger then learns too.",
            train.len() - replayed
        );
        Self {
            train,
            replayed,
            calibration,
            test,
            favours_champion: new < tested,
            learns_answers: true,
            notes: vec![note],
            ..Self::default()
        }
    }

    /// Returns these parts with further rows, which count as replayed ones.
    pub fn with_rows(&self, replayed: &[Row<'a>], calibration: &[Row<'a>]) -> Self {
        let (old, new) = self.train.split_at(self.replayed);
        Self {
            train: [old, replayed, new].concat(),
            replayed: old.len() + replayed.len(),
            calibration: [&self.calibration[..], calibration].concat(),
            ..self.clone()
        }
    }
}
