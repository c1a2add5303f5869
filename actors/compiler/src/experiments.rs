//! The experiments, metrics and labels of a serving state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::{DecisionValue, LabelDefinition, MetricDefinition};
use verdict_config::{EvaluationVersion, FieldType};
use verdict_decisions::{CompiledFlow, FlowColumn};
use verdict_experiments::design::Design;
use verdict_experiments::event::TextHash;

/// The experiments of one revision, and what their metrics read.
#[derive(Debug, Default, PartialEq)]
pub struct ServedExperiments {
    /// The design of every experiment by its key. An unchanged design keeps its `Arc`.
    pub designs: BTreeMap<String, Arc<Design>>,
    /// All metrics by name.
    pub metrics: BTreeMap<String, Arc<MetricDefinition>>,
    /// All labels by name.
    pub labels: BTreeMap<String, Arc<LabelDefinition>>,
    /// Names of the outcomes that any metric or label reads.
    pub outcome_names: BTreeSet<String>,
    pub(super) fields: BTreeMap<String, Vec<MetricField>>,
}

/// A numeric column of a flow that a metric reads. It is never sensitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricField {
    /// The hash of its name.
    pub name: TextHash,
    /// Its position in the flow's columns.
    pub slot: u32,
}

impl ServedExperiments {
    /// Returns the fields of a flow that any metric reads. That includes metrics which no
    /// experiment names yet, because a running experiment may add them.
    #[must_use]
    pub fn fields_of(&self, flow: &str) -> &[MetricField] {
        self.fields.get(flow).map_or(&[], Vec::as_slice)
    }
}

/// Returns the names of the input fields that a metric reads.
pub(super) fn fields_read(metric: &MetricDefinition) -> impl Iterator<Item = &str> {
    let amounts =
        metric.sources().filter(|(_, source)| source.decision == Some(DecisionValue::Amount));
    let covariate = metric.covariate.as_ref().and_then(|covariate| covariate.field.as_deref());
    amounts.map(|(_, source)| source.field.as_deref().unwrap_or("amount")).chain(covariate)
}

/// Returns why a metric cannot read a field.
pub(super) fn field_problem(field: &FlowColumn) -> Option<&'static str> {
    match field.field_type {
        _ if field.is_sensitive => Some("is sensitive, and rows of units are not encrypted"),
        FieldType::Int | FieldType::Decimal | FieldType::Float => None,
        _ => Some("is no number"),
    }
}

/// Returns the columns that metrics may name. Older programs record only fields.
pub(super) fn metric_columns(flow: &CompiledFlow) -> &[FlowColumn] {
    let has_computed = flow.evaluation() >= EvaluationVersion::V3;
    let hidden = if has_computed { 0 } else { flow.computed_columns().len() };
    &flow.columns()[..flow.columns().len() - hidden]
}
