//! The rows of a history that a model may learn from, with the cells that a node would give it.

mod hidden_frauds;

use std::collections::BTreeSet;

use serde::Serialize;
use sha2::{Digest, Sha256};
use verdict_config::Fault;
use verdict_config::definition::{Money, currency_code};
use verdict_config::model::{ColumnKind, ModelRow, ModelValue};
use verdict_decisions::flow::{ColumnSource, FlowColumn, cell};
use verdict_experiments::label::LabelState;
use verdict_labels::fate::SilenceMeans;
use verdict_rules::WindowFunction;
use verdict_rules::window::EVER_MS;
use verdict_tables::Progress;

use crate::leaks::{Leak, find_order_leak, find_sampled_leak};
use crate::survey::number_of_text;
use crate::trial::{Gain, Trial};
use crate::young::Arrivals;
use crate::{FeatureRow, FeatureRows, NegativeSample};

/// What became of the rows of the period. Each row counts once, for the first cause that applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct TrainingCounts {
    /// All rows.
    pub rows: u64,
    /// Rows without a time, or that the flow rejects.
    pub invalid: u64,
    /// Rows that a later row with their id replaces.
    pub replaced: u64,
    /// Rows with a window that reaches back before the history begins, if a model is better without them.
    pub not_warm: u64,
    /// Rows that are left out because their label is not mature.
    pub immature: u64,
    /// Rows whose label is unknown.
    pub unlabelled: u64,
    /// Negatives that the sample leaves out.
    pub not_sampled: u64,
    /// The remaining rows.
    pub used: u64,
    /// Those of them with the label 1.
    pub positives: u64,
    /// Those of them whose windows are not warm.
    pub used_cold: u64,
    /// Those of them whose label is not mature.
    pub used_young: u64,
}

/// Rows for a training, in the order of time.
#[derive(Debug, Default)]
pub struct TrainingRows {
    /// The cells.
    pub rows: Vec<ModelRow>,
    /// 1 or 0 for each row; empty if the history has no labels.
    pub labels: Vec<u32>,
    /// The line of each row.
    pub lines: Vec<u32>,
    /// The time of each row in milliseconds.
    pub times: Vec<f64>,
    /// The money of each row, or 1 if the flow has none or the rows have several currencies.
    pub amounts: Vec<f64>,
    /// The first two currencies of that money, after the flow's rates.
    pub currencies: BTreeSet<String>,
    /// A hash of the unit of each row.
    pub units: Vec<Option<u64>>,
    /// The SHA-256 of all cells, labels and times.
    pub sha256: [u8; 32],
    /// The number of negatives that each one stands for.
    pub negative_weight: f64,
    /// The counts.
    pub counts: TrainingCounts,
}

impl FeatureRows<'_> {
    /// Reads the whole period, and keeps the rows with a label, or a sample of their negatives.
    ///
    /// # Errors
    /// A file cannot be read, or there are too many positives.
    pub fn collect_training_rows(
        &mut self,
        columns: &[(&FlowColumn, ColumnKind)],
        mut sample: NegativeSample,
        progress: Progress<'_>,
    ) -> Result<TrainingRows, Fault> {
        let (mut set, mut hash) = (TrainingRows::default(), Sha256::new());
        let has_labels = self.history.knowledge().labels;
        let flow = std::sync::Arc::clone(self.counter.timeline.flow());
        let money = flow
            .definition()
            .money()
            .and_then(|name| flow.column(name))
            .filter(|it| !it.is_sensitive);
        let unit = flow.definition().unit.as_ref().and_then(|name| flow.column(name));
        let rates = flow.definition().currencies();
        let rates = rates.of_field(flow.definition().money().unwrap_or_default());
        let currency = rates.field.as_ref().and_then(|name| flow.column(name));
        let mut arrivals = Arrivals::default();
        while let Some(FeatureRow { row, session, is_warm }) = self.read(progress)? {
            let counts = &mut set.counts;
            counts.rows += 1;
            let Some(session) = session else {
                counts.replaced += u64::from(row.is_replaced);
                counts.invalid += u64::from(!row.is_replaced);
                continue;
            };
            let cause = match row.label {
                // If silence means nothing, the delays of positives do not say how many negatives are due.
                LabelState::Immature if row.facts.silence == SilenceMeans::Nothing => {
                    Some(&mut counts.immature)
                }
                LabelState::Unknown if has_labels => Some(&mut counts.unlabelled),
                LabelState::Known(_) | LabelState::Immature | LabelState::Unknown => None,
            };
            if let Some(count) = cause {
                *count += 1;
                continue;
            }
            let is_positive = arrivals.add(&row, &self.history);
            if !is_positive && !sample.keeps(row.row.line) {
                counts.not_sampled += 1;
                continue;
            }
            counts.used += 1;
            counts.used_cold += u64::from(!is_warm);
            counts.positives += u64::from(is_positive);
            let cells: ModelRow =
                columns.iter().map(|(column, kind)| cell(*kind, session.value(column))).collect();
            hash_row(&mut hash, &cells);
            hash.update(session.as_of().0.to_le_bytes());
            hash.update([u8::from(is_positive)]);
            set.rows.push(cells);
            set.labels.extend(has_labels.then_some(u32::from(is_positive)));
            let amount = money.map_or(Some(1.0), |it| session.value(it)?.as_f64()).unwrap_or(0.0);
            let code = money.and(currency).and_then(|column| session.value(column));
            let code = code.map(|code| currency_code(&code.to_json())).unwrap_or_default();
            set.add_money(rates.convert(amount, &code));
            let unit = unit.and_then(|it| session.value(it));
            set.units.push(unit.map(|it| number_of_text(&it.to_json().to_string()).to_bits()));
            set.lines.push(row.row.line);
            set.times.push(session.as_of().0 as f64);
            set.fit_into(&mut sample)?;
        }
        if set.mixes_currencies() {
            set.amounts.fill(1.0);
        }
        let negatives = (set.counts.used - set.counts.positives).max(1);
        set.negative_weight = 1.0 + set.counts.not_sampled as f64 / negatives as f64;

        if has_labels {
            let mature_until =
                self.history.newest.0.saturating_sub(self.history.definition.mature_after_ms());
            let mature = set.times.partition_point(|at| *at <= mature_until as f64);
            let mut weights = arrivals.weights(&set.times[mature..], &self.history);
            weights.iter().for_each(|weight| hash.update(weight.unwrap_or(0.0).to_le_bytes()));

            let kinds: Vec<ColumnKind> = columns.iter().map(|(_, kind)| *kind).collect();
            set.discount_hidden_frauds(&mut weights, &kinds);
            set.draw_young_rows(&weights, sample);
        }

        set.sha256 = hash.finalize().into();
        self.blank_cold_counts(&mut set, columns);
        Ok(set)
    }

    /// Makes counts and sums missing where they lack older rows. A mean of fewer rows is still a mean. A
    /// window that most rows have cold stays, because a model would otherwise hardly see it.
    fn blank_cold_counts(&self, set: &mut TrainingRows, columns: &[(&FlowColumn, ColumnKind)]) {
        let [first, _] = self.history.span.unwrap_or_default();
        let recorded = self.history.recorded_windows(self.counter.timeline.flow());
        for (position, (column, _)) in columns.iter().enumerate() {
            let ColumnSource::Window(at) = column.source else { continue };
            let read = &self.counter.timeline.flow().windows()[at];
            let grows = matches!(
                read.function,
                WindowFunction::Count | WindowFunction::Sum | WindowFunction::Distinct
            );
            let cold = set.times.partition_point(|at| *at < first.0 as f64 + read.window_ms as f64);
            if grows
                && !recorded.contains(&at)
                && read.window_ms != EVER_MS
                && cold * 2 <= set.rows.len()
            {
                set.rows[..cold].iter_mut().for_each(|row| row[position] = ModelValue::Missing);
            }
        }
    }
}

impl TrainingRows {
    /// Returns whether the money has several currencies, even after the flow's rates.
    #[must_use]
    pub fn mixes_currencies(&self) -> bool {
        self.currencies.len() > 1
    }

    fn add_money(&mut self, money: Money<'_>) {
        self.amounts.push(money.amount);
        if self.currencies.len() < 2 && !money.currency.is_empty() {
            self.currencies.insert(money.currency.to_owned());
        }
    }

    fn value(&self, row: usize, column: usize) -> f64 {
        match &self.rows[row][column] {
            ModelValue::Number(number) => *number,
            ModelValue::Text(text) if !verdict_config::cell::is_missing(text) => {
                number_of_text(text)
            }
            ModelValue::Text(_) | ModelValue::Missing => f64::NAN,
        }
    }

    fn labelled(&self) -> impl Iterator<Item = (usize, bool)> + Clone {
        self.labels.iter().map(|label| *label == 1).enumerate()
    }

    /// Returns a warning if the order of the file gives the label away.
    #[must_use]
    pub fn find_order_leak(&self) -> Option<&'static str> {
        find_order_leak(&Vec::from_iter(
            self.labelled().map(|(row, label)| (self.times[row] as i64, label)),
        ))
    }

    /// Describes how a column gives the label away.
    #[must_use]
    pub fn find_leak(&self, column: usize, kind: ColumnKind) -> Option<Leak> {
        find_sampled_leak(
            self.labelled().map(|(row, label)| (self.value(row, column), label)),
            kind != ColumnKind::Number,
            self.negative_weight,
        )
    }

    /// Drops the rows whose windows are not warm, if quick trees are then clearly better on later rows.
    pub fn drop_harmful_cold_rows(&mut self, kinds: &[ColumnKind]) {
        let cold = self.counts.used_cold as usize;
        let cold_positives: u64 = self.labelled().take(cold).map(|row| u64::from(row.1)).sum();
        // The later rows cannot vouch for the loss of a kind of fraud that they do not have.
        if cold == 0
            || Trial::new(&self.labelled().skip(cold)).evidence().is_none()
            || cold_positives * 2 > self.counts.positives
        {
            return;
        }
        let trial = Trial::new(&self.labelled());
        let column = |(at, kind): (usize, &ColumnKind)| {
            trial.column(|row| self.value(row, at), *kind != ColumnKind::Number)
        };
        let warm = trial.rows.partition_point(|row| *row < cold);
        let losses =
            |start| trial.judge_from(kinds.iter().enumerate().map(column).collect(), start, warm).0;
        let gain = Gain::of(&losses(warm), &losses(0));
        if gain.certainty > 3.0 && gain.share > 0.05 {
            let is_warm: Vec<bool> = (0..self.rows.len()).map(|row| row >= cold).collect();
            self.counts.not_warm = self.retain(&is_warm);
            self.counts.positives -= cold_positives;
        }
    }

    /// Keeps each of the last negatives with its weight as the chance. So every network, the validation
    /// and the reference for drift see the rate of positives that mature rows have.
    fn draw_young_rows(&mut self, weights: &[Option<f64>], sample: NegativeSample) {
        let mature = self.rows.len() - weights.len();
        let mut kept = vec![true; mature];
        for (row, weight) in (mature..).zip(weights) {
            let draw =
                weight.map(|weight| NegativeSample { share: sample.share * weight, ..sample });
            kept.push(
                draw.is_some_and(|draw| self.labels[row] == 1 || draw.keeps(self.lines[row])),
            );
        }

        self.counts.immature += self.retain(&kept);
        self.counts.used_young = (self.rows.len() - mature) as u64;
        self.counts.positives = self.labels.iter().copied().map(u64::from).sum();
    }

    /// Keeps the rows that are marked, and returns the number of the others.
    fn retain(&mut self, kept: &[bool]) -> u64 {
        fn filter<T>(values: &mut Vec<T>, kept: &[bool]) {
            let mut kept = kept.iter();
            values.retain(|_| kept.next() == Some(&true));
        }
        filter(&mut self.rows, kept);
        filter(&mut self.labels, kept);
        filter(&mut self.lines, kept);
        filter(&mut self.times, kept);
        filter(&mut self.amounts, kept);
        filter(&mut self.units, kept);
        let cold = kept.iter().take(self.counts.used_cold as usize);
        self.counts.used_cold = cold.filter(|is_kept| **is_kept).count() as u64;
        self.counts.used = self.rows.len() as u64;
        (kept.len() - self.rows.len()) as u64
    }

    /// Drops negatives until the rows are within their limit.
    fn fit_into(&mut self, sample: &mut NegativeSample) -> Result<(), Fault> {
        while self.counts.used > sample.rows_max {
            sample.shrink(self.counts.positives)?;
            let keeps =
                |row: usize| self.labels.get(row) == Some(&1) || sample.keeps(self.lines[row]);
            let kept: Vec<bool> = (0..self.rows.len()).map(keeps).collect();
            self.counts.not_sampled += self.retain(&kept);
        }
        Ok(())
    }
}

fn hash_row(hash: &mut Sha256, cells: &[ModelValue]) {
    for cell in cells {
        match cell {
            ModelValue::Missing => hash.update(f64::NAN.to_le_bytes()),
            ModelValue::Number(number) => hash.update(number.to_le_bytes()),
            ModelValue::Text(text) => {
                hash.update((text.len() as u64).to_le_bytes());
                hash.update(text);
            }
        }
    }
}
