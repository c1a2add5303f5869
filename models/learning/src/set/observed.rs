//! A set from decisions in memory, as a replay of the learning loop has them.

use verdict_config::TimestampMs;
use verdict_config::definition::{LabelValue, Outcome, SetQuery, Silence};
use verdict_config::model::ModelRow;
use verdict_labels::fate::{Facts, Passage, Reports, SilenceMeans};

use super::{LeftOut, RowContext, Selection, SetRow, TrainingSet};

/// A decision with what had been reported at the time of a set.
#[derive(Debug, Clone)]
pub struct Observed {
    /// The id of the decision.
    pub decision: u128,
    /// The hash of the unit.
    pub unit: Option<u128>,
    /// The time of the decision.
    pub at: TimestampMs,
    /// One cell for each column of the query.
    pub cells: ModelRow,
    /// The outcomes that had arrived.
    pub reports: Reports,
    /// The arrival of the outcome that decides the label.
    pub labelled_at: Option<TimestampMs>,
    /// The outcome that the application acted on.
    pub response: Outcome,
    /// The declines that the decision stands for, if it is in the control group.
    pub control_weight: Option<f64>,
    /// What the flow did. The set adds the fate and the weights.
    pub context: RowContext,
}

impl Observed {
    /// Returns the candidate for a set. Its label is the one that the decision will have at maturity
    /// if nothing further arrives.
    #[must_use]
    pub fn into_row(self, query: &SetQuery) -> SetRow {
        let naming = query.label.as_ref();
        let is_good = naming.is_some_and(|label| label.definition.silence == Silence::Negative);
        let silence = if is_good { SilenceMeans::Good } else { SilenceMeans::Nothing };

        let reports = self.reports;
        let fate = Facts { outcome: self.response, waiver: None, reports, silence }.fate();
        let class =
            fate.label().and_then(|value| naming?.class_by_sign(value == LabelValue::Positive));
        let is_stopped = fate.passage == Passage::Stopped;
        let is_control = self.control_weight.is_some();

        let maturity = TimestampMs(self.at.0.saturating_add(query.mature_after_ms()));
        SetRow {
            decision: self.decision,
            unit: self.unit,
            at: self.at,
            cells: self.cells,
            label: class.cloned().unwrap_or_default(),
            labelled_at: self.labelled_at.unwrap_or(maturity.min(query.as_of)),
            key: None,
            source: None,
            weight: self.control_weight.unwrap_or(1.0),
            declined: is_control || self.response >= Outcome::Decline,
            backfilled: false,
            context: RowContext { reports, is_stopped, is_control, ..self.context },
        }
    }
}

/// Builds the set that a node would gather from these decisions.
pub fn build(query: SetQuery, observed: &mut dyn Iterator<Item = Observed>) -> TrainingSet {
    let mut selection = Selection::new(query.clone());
    for decision in observed.filter(|decision| decision.at <= query.as_of) {
        let is_history = decision.context.is_imported && query.has_whole_history();
        if is_history || decision.at >= query.window_start() {
            selection.add(decision.into_row(&query));
        } else {
            selection.count(LeftOut::BeforeWindow, 1);
        }
    }
    selection.finish()
}
