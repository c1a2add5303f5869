//! Exposures and outcomes as people and their tools read them.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{DecisionValue, MetricDefinition, MetricSource, Outcome};

use crate::classes::is_review_outcome;
use crate::design::Design;
use crate::event::{Event, EventKind, OutcomeValue, TextHash};

/// The record of a flag evaluation that was an exposure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExposureRecord {
    /// Id of the record. An outcome can name it as its `decision_id`.
    pub id: String,
    /// Time when the request arrived.
    pub at: TimestampMs,
    /// The revision of the evaluation.
    pub revision: u64,
    /// The flag's key.
    pub flag: String,
    /// The variant that the client received.
    pub variant: Option<String>,
    /// The experiment's key.
    pub experiment: String,
    /// The arm.
    pub arm: String,
    /// Whether the arm was forced.
    pub forced: bool,
    /// The unit; `null` below the role `operator`, and if `erased`.
    pub unit: Option<String>,
    /// Whether the unit was erased.
    pub erased: bool,
}

/// The kind of an exported line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExportedKind {
    /// A decision or a flag evaluation in the experiment.
    #[default]
    Exposure,
    /// A reported outcome that the experiment's metrics read.
    Outcome,
}

/// An exposure or an outcome of one unit. Both have the same members, so that they fit one table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExportedEvent {
    /// The kind.
    pub kind: ExportedKind,
    /// The id of the exposure's record, or the client's id of the outcome.
    pub id: String,
    /// The node that has the record.
    pub node_id: u16,
    /// The time that metrics use.
    pub at: TimestampMs,
    /// The time by which `since` and `until` select the line.
    pub recorded_at: TimestampMs,
    /// The keyed hash of the unit, equal on all nodes.
    pub unit_hash: String,
    /// The unit; `null` below the role `operator`, and if its record is gone.
    pub unit: Option<String>,
    /// The exposure's record, or the one that the outcome names.
    pub decision_id: Option<String>,
    /// The arm of an exposure.
    pub arm: Option<String>,
    /// The slice of the allocation, from 0.
    pub slice: Option<u32>,
    /// Whether the arm was forced.
    pub forced: Option<bool>,
    /// The segments that the unit was in.
    pub segments: Vec<String>,
    /// The outcome of a decision; `null` for a flag evaluation.
    pub outcome: Option<Outcome>,
    /// The time of a decision in microseconds.
    pub latency_us: Option<u32>,
    /// Whether a decision was degraded.
    pub degraded: Option<bool>,
    /// The numeric fields of a decision that the metrics read.
    pub fields: BTreeMap<String, f64>,
    /// The `metric` of an outcome.
    pub metric: Option<String>,
    /// The value of an outcome, unless it is a text. True is 1, and false is 0.
    pub value: Option<f64>,
    /// The value of an outcome, if it is a text.
    pub text: Option<String>,
}

/// The events that the result of one experiment depends on.
#[derive(Debug)]
pub struct ExportSelection<'a> {
    design: &'a Design,
    run: u64,
    outcomes: BTreeSet<TextHash>,
    fields: BTreeMap<TextHash, &'a str>,
}

impl<'a> ExportSelection<'a> {
    /// Collects the outcomes and fields that an experiment reads.
    #[must_use]
    pub fn new(design: &'a Design) -> Self {
        let sources = design.metrics.iter().flat_map(sources_of);
        let covariates = design.metrics.iter().flat_map(|metric| &metric.covariate);
        let of_labels = design.labels.values().flat_map(|label| label.outcome_names());
        let outcomes = (sources.clone().flat_map(|source| &source.outcome))
            .chain(covariates.clone().flat_map(|covariate| &covariate.outcome))
            .map(String::as_str)
            .chain(of_labels);
        let fields = sources
            .filter(|source| source.decision == Some(DecisionValue::Amount))
            .map(|source| source.field.as_deref().unwrap_or("amount"))
            .chain(covariates.filter_map(|covariate| covariate.field.as_deref()));
        Self {
            design,
            run: design.experiment.run_id(),
            outcomes: outcomes.map(TextHash::new).collect(),
            fields: fields.map(|name| (TextHash::new(name), name)).collect(),
        }
    }

    /// Returns the names of the outcomes that the experiment reads.
    #[must_use]
    pub const fn outcomes(&self) -> &BTreeSet<TextHash> {
        &self.outcomes
    }

    /// Reviewers' codes are not in [`Self::outcomes`], because only their flow limits their regions.
    fn reads(&self, name: TextHash) -> bool {
        self.outcomes.contains(&name)
            || (!self.design.class_metrics.is_empty() && is_review_outcome(name))
    }

    /// Returns the line of an event, or `None` if the experiment does not read it. The caller adds
    /// what only the record has: ids, texts, the unit and the time of recording.
    #[must_use]
    pub fn select(&self, event: &Event) -> Option<ExportedEvent> {
        let experiment = &self.design.experiment;
        let mut line = ExportedEvent { at: TimestampMs(event.at_ms), ..ExportedEvent::default() };
        match &event.kind {
            EventKind::Decision(decision) => {
                let exposed = decision.exposures.iter().find(|exposed| exposed.run == self.run)?;
                line.arm =
                    experiment.arms.get(usize::from(exposed.arm)).map(|arm| arm.name.clone());
                line.slice =
                    experiment.slice_at(exposed.position).and_then(|at| at.try_into().ok());
                line.forced = Some(exposed.forced);
                line.segments = (experiment.segments.keys().zip(0..u64::BITS))
                    .filter(|(_, bit)| exposed.segments >> bit & 1 == 1)
                    .map(|(name, _)| name.clone())
                    .collect();
                line.outcome = decision.outcome;
                line.latency_us = decision.outcome.map(|_| decision.latency_us);
                line.degraded = decision.outcome.map(|_| decision.degraded);
                line.fields = (decision.fields.iter())
                    .filter_map(|(name, value)| {
                        Some(((*self.fields.get(name)?).to_owned(), *value))
                    })
                    .collect();
            }
            EventKind::Outcome(outcome) if self.reads(outcome.name) => {
                line.kind = ExportedKind::Outcome;
                if let OutcomeValue::Number(number) = outcome.value {
                    line.value = Some(number);
                }
            }
            EventKind::Outcome(_) | EventKind::Erasure => return None,
        }
        line.unit_hash = format!("{:032x}", u128::from_be_bytes(event.unit.0));
        Some(line)
    }
}

fn sources_of(metric: &MetricDefinition) -> impl Iterator<Item = &MetricSource> + Clone {
    std::iter::once(&metric.source).chain(&metric.denominator)
}
