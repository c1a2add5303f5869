//! The design of an experiment: its object, with the metrics and labels that it names.

use std::collections::BTreeMap;

use verdict_config::definition::{ExperimentDefinition, LabelDefinition, MetricDefinition};

/// An experiment with everything that its result depends on.
#[derive(Debug, Clone, PartialEq)]
pub struct Design {
    /// The experiment.
    pub experiment: ExperimentDefinition,
    /// Its metrics, then those of its guardrails, each once. Summaries have the same order.
    pub metrics: Vec<MetricDefinition>,
    /// The labels that the metrics read, by name.
    pub labels: BTreeMap<String, LabelDefinition>,
}
