//! The merge of all candidates into a set, in the memory of one set.
//!
//! A set for a risk score is a sample of its whole period. Other sets have the newest mature rows, and
//! one for each unit where the flow says so. A classifier's set also has a sample of the rest.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use verdict_config::definition::{DataPlan, SetManifest, SetQuery};
use verdict_labels::enforcement::unenforced_note;

use super::context::keep_one_currency;
use super::sample::{Cutoffs, Sample};
use super::{LeftOut, RowContext, RowKey, SetRow, TrainingSet, new_classes, weights};

/// The decisions without a label in a classifier's set. An encoder reads each several times in a job.
const CLASSIFIER_SAMPLE_ROWS: usize = 10_000;

/// A row with whatever its caller still needs to complete it. Its label is that of a mature decision,
/// or empty.
pub trait Candidate {
    /// Returns the row.
    fn row(&self) -> &SetRow;

    /// Returns the complete row.
    fn into_row(self) -> SetRow;

    /// Estimates the size in memory, for a caller that limits it.
    fn bytes(&self) -> usize {
        0
    }
}

impl Candidate for SetRow {
    fn row(&self) -> &SetRow {
        self
    }

    fn into_row(self) -> SetRow {
        self
    }
}

/// A set that is being built.
pub struct Selection<C> {
    query: SetQuery,
    /// The candidates so far. The caller may complete their cells.
    pub rows: BTreeMap<RowKey, C>,
    /// The estimated size of the candidates in memory.
    pub bytes: usize,
    /// Whether mature rows with a label go to `newest`, and not to the sample.
    keeps_newest: bool,
    newest: BTreeSet<RowKey>,
    /// The row of each unit, with `one_row_per_unit`.
    by_unit: HashMap<u128, RowKey>,
    sample: Sample,
    left_out: BTreeMap<LeftOut, u64>,
}

impl<C: Candidate> Selection<C> {
    /// Begins an empty set.
    #[must_use]
    pub fn new(query: SetQuery) -> Self {
        let usual_rows_max = DataPlan::default().rows_max;
        let sample_rows = match query.classifier {
            Some(_) => CLASSIFIER_SAMPLE_ROWS,
            None => query.data.rows_max.max(usual_rows_max) as usize,
        };
        Self {
            rows: BTreeMap::new(),
            bytes: 0,
            keeps_newest: query.stage.is_none()
                || query.training.one_row_per_unit
                || query.data.rows_max < usual_rows_max,
            newest: BTreeSet::new(),
            by_unit: HashMap::new(),
            sample: Sample::new(sample_rows),
            left_out: BTreeMap::new(),
            query,
        }
    }

    /// Returns the limits for further candidates.
    #[must_use]
    pub fn cutoffs(&self) -> Cutoffs {
        if !self.keeps_newest {
            return self.sample.cutoffs;
        }

        let is_full = self.newest.len() as u64 >= self.query.data.rows_max;
        let mut cutoffs = match self.query.classifier {
            Some(_) => self.sample.cutoffs,
            None => Cutoffs::by_time(None),
        };
        cutoffs.full_from = self.newest.first().filter(|_| is_full).map(|(at, _)| *at);
        cutoffs
    }

    /// Counts decisions that are no candidates.
    pub fn count(&mut self, reason: LeftOut, decisions: u64) {
        let count = self.left_out.entry(reason).or_default();
        *count = count.saturating_add(decisions);
    }

    /// Adds a candidate, which may replace another one.
    pub fn add(&mut self, candidate: C) {
        let row = candidate.row();
        let key = row.order();

        // A journal that was restored on another node has the same decisions.
        if self.rows.contains_key(&key) {
            return;
        }

        let dropped = if Some(row.at) < self.cutoffs().full_from {
            Some((key, LeftOut::BeyondRowsMax))
        } else if self.keeps_newest && row.has_label() && !row.is_young(&self.query) {
            self.add_newest(row)
        } else {
            self.sample.add(&self.query, row).map(|key| (key, LeftOut::NotSampled))
        };

        self.bytes += candidate.bytes();
        self.rows.insert(key, candidate);
        if let Some((key, reason)) = dropped {
            self.remove(key, reason);
        }
    }

    /// Returns the row that must leave for a new one.
    fn add_newest(&mut self, row: &SetRow) -> Option<(RowKey, LeftOut)> {
        let key = row.order();
        self.newest.insert(key);

        if let Some(unit) = row.unit.filter(|_| self.query.training.one_row_per_unit)
            && let Some(known) = self.by_unit.insert(unit, key)
        {
            self.by_unit.insert(unit, known.max(key));
            return Some((known.min(key), LeftOut::OlderOfUnit));
        }

        let oldest = *self.newest.first()?;
        let is_over = self.newest.len() as u64 > self.query.data.rows_max;
        is_over.then_some((oldest, LeftOut::BeyondRowsMax))
    }

    /// Removes a candidate.
    pub fn remove(&mut self, key: RowKey, reason: LeftOut) {
        let Some(candidate) = self.rows.remove(&key) else { return };
        self.bytes = self.bytes.saturating_sub(candidate.bytes());
        self.count(reason, 1);

        self.newest.remove(&key);
        if let Some(unit) = candidate.row().unit.filter(|unit| self.by_unit.get(unit) == Some(&key))
        {
            self.by_unit.remove(&unit);
        }
    }

    /// Weighs the rows and returns the set. Its manifest has no sources and no definitions yet.
    #[must_use]
    pub fn finish(mut self) -> TrainingSet {
        let full_from = self.cutoffs().full_from;
        let mut rows = Vec::with_capacity(self.rows.len());
        for (key, candidate) in std::mem::take(&mut self.rows) {
            let mut row = candidate.into_row();
            if Some(row.at) < full_from {
                self.count(LeftOut::BeyondRowsMax, 1);
                continue;
            }

            if !self.newest.contains(&key) {
                row.context.traffic = self.sample.cutoffs.traffic(&self.query, &row);
                row.weight *= row.context.traffic;
            }
            row.cells.truncate(self.query.columns.len());
            for (cell, column) in row.cells.iter_mut().zip(&self.query.columns) {
                verdict_config::personal::remove_from_cell(cell, column.kind);
            }
            rows.push(row);
        }
        keep_one_currency(&mut rows);
        describe(self.query, rows, self.left_out)
    }
}

fn describe(
    query: SetQuery,
    mut rows: Vec<SetRow>,
    mut left_out: BTreeMap<LeftOut, u64>,
) -> TrainingSet {
    if query.stage.is_some() {
        let may_grow = rows.len() as u64 <= query.data.rows_max && !query.training.one_row_per_unit;
        weights::apply(&query, &mut rows, may_grow);
    }
    if let Some(label) = query.label.as_ref().filter(|_| query.classifier.is_some()) {
        let rare = new_classes::remove_rare(&mut rows, &label.classes);
        if rare > 0 {
            *left_out.entry(LeftOut::WithoutClass).or_default() += rare;
        }
    }
    let mut warnings = Vec::from_iter(take_unenforced_declines(&rows, &mut left_out));
    warnings.extend(weights::describe_unused(&rows));

    let mut unlabelled: Vec<_> = rows
        .extract_if(.., |row| !row.has_label() || (query.stage.is_none() && row.is_young(&query)))
        .collect();
    for row in &unlabelled {
        *left_out.entry(LeftOut::of_unlabelled(&query, row)).or_default() += 1;
    }
    if query.stage.is_none() {
        unlabelled.retain(|_| query.classifier.is_some());
        for row in rows.iter_mut().chain(&mut unlabelled) {
            row.context =
                RowContext { provenance: row.context.provenance, ..RowContext::default() };
        }
    }

    let mut labels = BTreeMap::new();
    for row in &rows {
        *labels.entry(&row.label).or_insert(0) += 1;
    }
    let manifest = SetManifest {
        query,
        content_hash: String::new(),
        rows: rows.len() as u64,
        labels: labels.into_iter().map(|(label, count)| (label.clone(), count)).collect(),
        left_out: left_out
            .iter()
            .map(|(reason, count)| (reason.as_str().to_owned(), *count))
            .collect(),
        sources: Vec::new(),
        gaps: Vec::new(),
        backfilled: rows.iter().filter(|row| row.backfilled).count() as u64,
        definitions: Default::default(),
        warnings,
    };

    let mut set = TrainingSet { manifest, rows, unlabelled };
    set.manifest.content_hash = set.content_hash();
    set
}

/// Removes the count of charged-back declines from the reasons, and returns a warning if it is high.
fn take_unenforced_declines(
    rows: &[SetRow],
    left_out: &mut BTreeMap<LeftOut, u64>,
) -> Option<String> {
    let charged_back = left_out.remove(&LeftOut::UnenforcedDecline)?;
    let without_row = left_out.get(&LeftOut::DeclinedWithoutLabel).copied().unwrap_or(0);

    let declines = || rows.iter().filter(|row| row.is_refused());
    let with_row = declines().map(|row| row.context.traffic).sum::<f64>() as u64;
    let note =
        unenforced_note(without_row.saturating_add(with_row.max(charged_back)), charged_back)?;

    let lacks_labels = without_row > 0 || declines().any(|row| !row.has_label());
    let effect = " The set has only the declines with an outcome, so it overstates their risk.";
    Some(if lacks_labels { note + effect } else { note })
}
