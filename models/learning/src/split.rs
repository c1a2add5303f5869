//! The split of a set forward in time, and the replay of old rows.
//!
//! ```text
//! old: replayed, held out or unused | recent: training 70 % | calibration 15 % | test 15 %
//! ```

mod arrival;
mod classes;
mod titles;

use verdict_config::definition::LearningMethod;
use verdict_stats::random::SeededRandom;

use crate::coverage::Coverage;
use crate::rows::{Row, Table, is_young, thin, total_weight};

pub use titles::TITLES_TEST_MIN;

/// The share of the recent rows that calibrates, and the share that tests, in percent.
const PART_PERCENT: usize = 15;
/// The most old rows that measure forgetting.
const HELD_OUT_MAX: usize = 2_000;
/// At most one of so many old rows is held out.
const HELD_OUT_ONE_IN: usize = 4;
/// The fewest stopped payments that a training gets, even if they are older than its new rows.
const DECLINED_MIN: usize = 200;
/// The purpose of this module's random numbers, which keeps them apart from those of trainers.
const RANDOM_PURPOSE: u64 = 0x7265_706c_6179;

/// The parts of a set, each in time order.
#[derive(Debug, Clone, Default)]
pub struct Split<'a> {
    /// The replayed rows, and then the new ones.
    pub train: Vec<Row<'a>>,
    /// The number of replayed rows.
    pub replayed: usize,
    pub calibration: Vec<Row<'a>>,
    pub test: Vec<Row<'a>>,
    /// The old rows that measure forgetting.
    pub held_out: Vec<Row<'a>>,
    /// Whether the champion has learnt some of the test rows.
    pub favours_champion: bool,
    /// Whether the rows correct a model from titles. The split then has no calibration part.
    pub corrects_titles: bool,
    /// Whether the training also gets the champion's confident answers.
    pub learns_answers: bool,
    /// Sentences for the report.
    pub notes: Vec<String>,
}

impl<'a> Split<'a> {
    /// Splits a set. `replay` is the wanted share of old rows in the training part, below 1.
    pub fn new(table: &Table<'a>, method: LearningMethod, replay: f64, seed: u64) -> Self {
        let part = table.recent().len() * PART_PERCENT / 100;
        let (earlier, test) = table.rows.split_at(table.rows.len() - part);
        let mut split = Self { test: test.to_vec(), ..Self::default() };
        if method == LearningMethod::Online {
            split.continue_online(table, earlier);
        } else {
            let (earlier, calibration) = earlier.split_at(earlier.len() - part);
            split.calibration = calibration.to_vec();
            split.replay(table, &earlier[table.recent_from..], replay, seed);
        }
        let summary = format!(
            "The split has {} rows for training, of which {} are replayed, {} newer ones for \
             calibration, and the newest {part} for the gates.",
            split.train.len(),
            split.replayed,
            split.calibration.len(),
        );
        split.notes.insert(0, summary);

        let young = table.set.rows.iter().filter(|row| is_young(table.set, row)).count();
        if young > 0 {
            split
                .notes
                .push(format!("A split by rows leaves out {young} rows that are not mature."));
        }
        split
    }

    /// Adds the stopped payments, which have drawn labels, to the parts of their time. None tests.
    pub fn add_declined(&mut self, declined: &[Row<'a>]) {
        let count_before = |part: &[Row<'_>]| {
            let start = part.first().map(|row| row.stored.order());
            declined.partition_point(|row| Some(row.stored.order()) < start)
        };
        let test_from = count_before(&self.test);
        let calibration_from = count_before(&self.calibration).min(test_from);
        let train_from = count_before(&self.train[self.replayed..])
            .min(calibration_from.saturating_sub(DECLINED_MIN));

        self.train.extend(&declined[train_from..calibration_from]);
        self.train[self.replayed..].sort_by_key(|row| row.stored.at);
        self.calibration.extend(&declined[calibration_from..test_from]);
        self.calibration.sort_by_key(|row| row.stored.at);
    }

    /// Takes every row that the champion has not learnt, old or recent. Its state has the others.
    ///
    /// The method also learns the calibration rows after it has scored them, so these are new too.
    fn continue_online(&mut self, table: &Table<'a>, earlier: &[Row<'a>]) {
        self.train = earlier.to_vec();
        self.held_out = thin(table.old(), HELD_OUT_MAX);
        match Coverage::read(table.champion).filter(|it| it.learnt_before.0 > 0) {
            Some(coverage) => self.drop_learnt(coverage),
            None => {
                let note = "The champion is no online model from a job, so the online method \
                            learns every row before the test part once.";
                self.notes.push(note.to_owned());
            }
        }
        let rows = self.train.len();
        self.calibration = self.train.split_off(rows - self.test.len().min(rows / 2));
    }

    fn drop_learnt(&mut self, coverage: Coverage) {
        let since = coverage.learnt_before;
        self.notes.push(format!(
            "The online method continues at {since}, also learns labels that came late, and \
             replays nothing."
        ));
        if let Some(first) = self.train.first().filter(|row| row.stored.at > since) {
            self.notes.push(format!(
                "The set begins at {}, so the model misses the decisions between these times: \
                 raise data.window or data.rows_max, or run jobs more often.",
                first.stored.at
            ));
        }
        // Rows that the champion has learnt can test neither it nor its successor.
        let has_new_test = self.test.first().is_some_and(|row| row.stored.at >= since);
        self.train.retain(|row| has_new_test && !coverage.has_learnt(row.stored));
    }

    fn replay(&mut self, table: &Table<'a>, new: &[Row<'a>], share: f64, seed: u64) {
        let old = table.old();
        let order = SeededRandom::new(seed, RANDOM_PURPOSE).sample(old.len(), old.len());
        let (held_out, others) = order.split_at((old.len() / HELD_OUT_ONE_IN).min(HELD_OUT_MAX));
        let wanted = (new.len() as f64 * share / (1.0 - share)).round() as usize;
        let in_time_order = |mut positions: Vec<usize>| -> Vec<Row<'a>> {
            positions.sort_unstable();
            positions.into_iter().map(|position| old[position]).collect()
        };
        self.held_out = in_time_order(held_out.to_vec());
        self.train = in_time_order(take_balanced(table, others, wanted));
        self.replayed = self.train.len();
        restore_shares(table, &mut self.train, new);
        self.train.extend(new);
        if old.is_empty() {
            let note = "The set has no old rows, so nothing is replayed and forgetting is not \
                        measured. Save the first training set as tables/NAME.csv, and write \
                        `data: {files: [{table: NAME, label: COLUMN}]}`.";
            self.notes.push(note.to_owned());
        } else if self.replayed < wanted {
            let replayed = self.replayed;
            self.notes.push(format!("data.replay asks for {wanted} old rows; {replayed} exist."));
        }
    }
}

/// Takes old rows from each class in turn. A rare class gives all its rows, and the others fill up.
fn take_balanced(table: &Table<'_>, shuffled: &[usize], count: usize) -> Vec<usize> {
    let mut taken = vec![0_usize; table.classes()];
    let with_turn = |position: &usize| {
        let turn = &mut taken[table.rows[*position].class];
        *turn += 1;
        (*turn, *position)
    };
    let mut turns: Vec<(usize, usize)> = shuffled.iter().map(with_turn).collect();
    turns.sort_by_key(|(turn, _)| *turn);
    turns.into_iter().take(count).map(|(_, position)| position).collect()
}

/// Weights the replayed rows so that they have the label shares and the mean weight of the new ones.
///
/// Balanced rows would otherwise teach the model that rare labels are common. A label without new
/// rows keeps its old share, because replay exists to preserve it.
fn restore_shares(table: &Table<'_>, replayed: &mut [Row<'_>], new: &[Row<'_>]) {
    if new.is_empty() {
        return;
    }
    let (drawn, mut wanted) = (table.shares(replayed), table.shares(new));
    for (share, old) in wanted.iter_mut().zip(table.shares(table.old())) {
        *share = if *share > 0.0 { *share } else { old };
    }
    let mean_weight = |rows: &[Row<'_>]| total_weight(rows) / rows.len() as f64;
    let scale = mean_weight(new) / mean_weight(replayed);
    for row in replayed {
        row.weight *= scale * wanted[row.class] / drawn[row.class];
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::model::{ModelManifest, ModelTask};

    use super::*;
    use crate::set::TrainingSet;

    #[test]
    fn replay_is_balanced_in_rows_but_not_in_weight_and_parts_do_not_overlap() {
        let row = |at: u64| {
            let label = if at.is_multiple_of(20) { "rare" } else { "common" };
            json!({
                "decision": at, "at": verdict_config::TimestampMs(at as i64), "cells": [],
                "label": label, "labelled_at": "2026-01-01", "weight": 1, "declined": false,
                "backfilled": false,
            })
        };
        let query = json!({ "flow": "f", "as_of": "2026-01-01", "data": {}, "training": {} });
        let manifest = json!({ "query": query, "content_hash": "", "rows": 0 });
        let set = json!({ "manifest": manifest, "unlabelled": [], "rows": (0..12_000).map(row).collect::<Vec<_>>() });
        let set: TrainingSet = serde_json::from_str(&set.to_string()).unwrap();
        let mut champion = ModelManifest::new(ModelTask::Classification, "trees", Vec::new());
        champion.labels = vec!["common".to_owned(), "rare".to_owned()];
        let table = Table::new(&set, &champion, Some(2_000), false).unwrap();

        let split = Split::new(&table, LearningMethod::Full, 0.3, 1);
        let replayed = &split.train[..split.replayed];
        assert_eq!(table.counts(replayed), [300, 300]);
        assert!((table.shares(&split.train)[1] - 0.05).abs() < 1e-9);
        assert!((total_weight(replayed) / total_weight(&split.train) - 0.3).abs() < 1e-9);
        let parts = split.train.iter().chain(&split.calibration).chain(&split.test);
        let ids: Vec<u128> = parts.map(|row| row.stored.decision).collect();
        assert!(ids.is_sorted_by(|left, right| left < right));
        assert!(split.held_out.iter().all(|row| ids.binary_search(&row.stored.decision).is_err()));
    }
}
