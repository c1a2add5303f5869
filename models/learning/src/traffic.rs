//! The newest decisions, with and without a label, and the thresholds that they give a model.
//!
//! Labelled rows would give wrong shares: they are older, and they lack what the champion declines.

use verdict_config::definition::{LearningDefinition, ThresholdPlan};
use verdict_config::time::DAY_MS;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_training::StoredOptions;
use verdict_training::levels::{
    FALSE_DECLINE_FRAUDS, REVIEW_SHARE, break_even_level, review_levels,
};

use crate::rows::{Row, Table, total_weight};
use crate::set::SetRow;

/// The traffic is that of a week, so that it has every weekday.
const SPAN_MS: i64 = 7 * DAY_MS;
/// The fewest rows, of which 50 are reviews at the default share, and the most.
const ROWS_MIN: usize = 5_000;
const ROWS_MAX: usize = 20_000;
/// The factor on the cost of a false decline. No label shows such an error, so a job must rely on
/// the model's own probabilities, and leaves a margin.
const DECLINE_CAUTION: f64 = 1.5;

/// Recent decisions in time order, and what a job knows about their costs.
pub struct Traffic<'a> {
    pub rows: Vec<&'a SetRow>,
    /// The learning object's values, or else those of the champion's training.
    pub plan: ThresholdPlan,
    /// The money of a mean fraud, or 1 without money.
    pub mean_fraud: f64,
}

impl<'a> Traffic<'a> {
    /// `declined` has the stopped payments with their drawn labels.
    pub fn new(table: &Table<'a>, declined: &[Row<'a>], definition: &LearningDefinition) -> Self {
        let all = table.set.traffic();
        let since_ms = all.last().map_or(0, |row| row.at.0.saturating_sub(SPAN_MS));
        let in_span = all.len() - all.partition_point(|row| row.at.0 < since_ms);
        let newest = &all[all.len().saturating_sub(in_span.max(ROWS_MIN))..];
        let rows_max = if table.has_text() { ROWS_MIN } else { ROWS_MAX };
        let rows = newest.iter().step_by(newest.len().div_ceil(rows_max).max(1)).copied().collect();

        let stored = StoredOptions::read(table.champion);
        let mut plan = definition.thresholds.unwrap_or_default();
        plan.review_share = plan.review_share.or(stored.review_share);
        plan.cost_false_decline = plan.cost_false_decline.or(stored.cost_false_decline);

        let positive = table.risk_class();
        let frauds = table.rows.iter().chain(declined).filter(|row| row.class == positive);
        let priced: Vec<Row<'_>> =
            frauds.filter(|row| row.stored.context.money.is_some()).copied().collect();
        let lost = |row: &Row<'_>| row.weight * row.stored.context.money.map_or(0.0, f64::abs);
        let mean = priced.iter().map(lost).sum::<f64>() / total_weight(&priced);

        Self { rows, plan, mean_fraud: if mean.is_normal() { mean } else { 1.0 } }
    }

    /// Returns the money of a row. One without an amount counts as a mean fraud.
    pub fn money(&self, row: &SetRow) -> f64 {
        row.context.money.map_or(self.mean_fraud, f64::abs)
    }

    pub fn cost_false_decline(&self) -> f64 {
        self.plan.cost_false_decline.unwrap_or(FALSE_DECLINE_FRAUDS * self.mean_fraud)
    }

    /// Returns the thresholds of a model, from its probability for each row.
    ///
    /// Single amounts do not count. Cheap card testing would never pay for a decline, and fill the reviews.
    pub fn choose_thresholds(&self, risks: &[f64]) -> [f64; 3] {
        let cost = DECLINE_CAUTION * self.cost_false_decline();
        self.hold_review_share(risks, break_even_level(cost, self.mean_fraud))
    }

    /// Returns the thresholds that review the wanted share below a given level critical.
    pub fn hold_review_share(&self, risks: &[f64], critical: f64) -> [f64; 3] {
        let masses = self.rows.iter().map(|row| Mass::row(false, row.context.traffic, 0.0));
        let ranking = Ranking::new(risks.iter().copied().zip(masses));
        review_levels(&ranking, critical, self.plan.review_share.unwrap_or(REVIEW_SHARE))
    }
}
