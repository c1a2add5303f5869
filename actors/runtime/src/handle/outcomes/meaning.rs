//! Checks of an outcome against the clock, and against the metrics and labels that read it.
//!
//! Only the node that receives an outcome makes them. So an acknowledged outcome is never rejected
//! because a metric changed while it waited in an outbox.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{
    CODE_OUTCOME, MetricDefinition, MetricType, REOPENING_OUTCOME, RESOLUTION_OUTCOME,
    SAMPLE_OUTCOME,
};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_experiments::event::OutcomeValue;
use verdict_experiments::label::PASSED;

use super::NewOutcomeInput;
use crate::serving::ServingState;

/// Maximum time in milliseconds by which an outcome may be ahead of the clock. It allows for a
/// date without a time from any time zone.
const AHEAD_MS_MAX: i64 = 86_400_000;
/// The largest magnitude of a value that a metric reads. Sums of rows are exact up to it.
const MAGNITUDE_MAX: f64 = 1e15;

/// The types that the readers of one outcome need, each with the kind and name of one reader.
#[derive(Default)]
struct ExpectedTypes<'a> {
    number: Option<(&'static str, &'a str)>,
    text: Option<(&'static str, &'a str)>,
}

/// The expectations of all metrics and labels, by the name of the outcome.
pub(super) struct Readers<'a>(BTreeMap<&'a str, ExpectedTypes<'a>>);

impl<'a> Readers<'a> {
    pub(super) fn new(state: &'a ServingState) -> Self {
        let mut readers = Self(BTreeMap::new());
        let any_number = [Json::from(0)];
        for (name, metric) in &state.experiments.metrics {
            for source in std::iter::once(&metric.source).chain(&metric.denominator) {
                let Some(outcome) = &source.outcome else { continue };
                let values =
                    if source.values.is_empty() { &any_number } else { &source.values[..] };
                readers.add(outcome, ("metric", name), values);
            }
            if let Some(outcome) = metric.covariate.as_ref().and_then(|one| one.outcome.as_ref()) {
                readers.add(outcome, ("metric", name), &any_number);
            }
        }
        for (name, label) in &state.experiments.labels {
            for rule in &label.outcomes {
                readers.add(&rule.outcome, ("label", name), &rule.values);
            }
        }
        readers
    }

    fn add(&mut self, outcome: &'a str, reader: (&'static str, &'a str), values: &[Json]) {
        let expected = self.0.entry(outcome).or_default();
        for value in values {
            let slot = if value.is_string() { &mut expected.text } else { &mut expected.number };
            slot.get_or_insert(reader);
        }
    }

    /// Checks the value. If the readers disagree about its type, both types pass: a new metric
    /// must not lock out the outcomes of an existing one.
    pub(super) fn check_value(&self, outcome: &NewOutcomeInput) -> Option<Fault> {
        let NewOutcomeInput { metric, value, .. } = outcome;
        let expected = self.0.get(metric.as_str())?;
        let message = match (value, expected.number, expected.text) {
            (Json::String(_), Some((kind, name)), None) => format!(
                "the {kind} {name} reads {metric:?} as a number: send a number, true or false, \
                 without quotes"
            ),
            (Json::String(text), None, None)
                if text == "0" || text.eq_ignore_ascii_case("false") =>
            {
                format!("any text means that {metric:?} has happened: send false, without quotes")
            }
            (Json::Number(_) | Json::Bool(_), None, Some((kind, name))) => {
                format!("the {kind} {name} compares {metric:?} with texts: send a text")
            }
            (Json::Number(number), ..)
                if number.as_f64().is_none_or(|number| number.abs() > MAGNITUDE_MAX) =>
            {
                format!("send a number between -{MAGNITUDE_MAX:e} and {MAGNITUDE_MAX:e}")
            }
            _ => return None,
        };
        Some(Fault::new(Code::OutcomeInvalid, "value", message))
    }
}

/// Returns whether a metric or a label gives a meaning to the value of an outcome. False and 0
/// always mean that nothing happened.
pub(super) fn is_value_read(state: &ServingState, outcome: &NewOutcomeInput) -> bool {
    let value = OutcomeValue::from_json(&outcome.value);
    let takes = |name: &String, values: &[Json]| {
        let is_listed = || values.iter().any(|listed| OutcomeValue::from_json(listed) == value);
        let is_zero = value == Some(OutcomeValue::Number(0.0));
        *name == outcome.metric && (values.is_empty() || is_zero || is_listed())
    };
    let mut rules = state.experiments.labels.values().flat_map(|label| &label.outcomes);
    let mut stops = state.experiments.labels.values().flat_map(|label| &label.stops);
    let is_read_by = |metric: &Arc<MetricDefinition>| {
        // In a mean, a value that is not listed counts as 0.
        let takes_all = matches!(metric.r#type, MetricType::Mean | MetricType::Quantile);
        let mut covariate = metric.covariate.iter().flat_map(|covariate| &covariate.outcome);
        covariate.any(|name| takes(name, &[]))
            || metric.sources().any(|(_, source)| {
                let values = if takes_all { &[] } else { &source.values[..] };
                source.outcome.as_ref().is_some_and(|name| takes(name, values))
            })
    };
    [RESOLUTION_OUTCOME, CODE_OUTCOME, SAMPLE_OUTCOME, REOPENING_OUTCOME]
        .contains(&outcome.metric.as_str())
        || rules.any(|rule| takes(&rule.outcome, &rule.values))
        || stops.any(|stop| {
            takes(&stop.outcome, &stop.values) || takes(&stop.outcome, &[PASSED.into()])
        })
        || state.experiments.metrics.values().any(is_read_by)
}

/// Rejects an outcome of a unit if a window counts its label. It would label every earlier decision
/// of the unit, so it is no single event, and the window would miss it unnoticed.
pub(super) fn check_target(
    outcome: &NewOutcomeInput,
    of_windows: &BTreeMap<String, Arc<str>>,
) -> Option<Fault> {
    let flow = of_windows.get(&outcome.metric).filter(|_| outcome.decision_id.is_none())?;
    let message = format!(
        "a window of flow {flow} counts {:?} by the fields of its decision: send the decision_id or \
         the request_id in place of the unit",
        outcome.metric
    );
    Some(Fault::new(Code::OutcomeInvalid, "decision_id", message))
}

/// Rejects a time far in the future.
pub(super) fn check_time(outcome: &NewOutcomeInput, now: TimestampMs) -> Option<Fault> {
    let at = outcome.at.filter(|at| at.0.saturating_sub(now.0) > AHEAD_MS_MAX)?;
    let message =
        format!("{at} is more than a day ahead of {now}: correct the time or leave it out");
    Some(Fault::new(Code::OutcomeInvalid, "at", message))
}
