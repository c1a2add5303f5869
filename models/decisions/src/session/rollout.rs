//! The parts of a session that a rollout sets and reads.

use std::sync::Arc;

use super::begin::window_queries;
use super::rules::convert_window_value;
use super::{Features, Session};
use crate::decision::Exposure;

impl Session {
    /// Puts a rollout's exposure before the others. Call it directly after `begin`: it has no effect
    /// once the inputs are shared.
    pub fn expose(&mut self, exposure: Exposure) {
        if let Some(inputs) = Arc::get_mut(&mut self.inputs) {
            let others = inputs.exposures.iter().cloned();
            inputs.exposures = std::iter::once(exposure).chain(others).collect();
        }
    }

    /// Takes the values of the windows that another session of the same request has read too.
    pub fn share_windows(&mut self, other: &Features) {
        let Features(other_inputs, other_windows) = other;
        if self.windows.bounds.is_some() || other_windows.bounds.is_some() {
            return;
        }

        let other_queries = window_queries(other_inputs);
        for query in &self.queries {
            let mut others = other_queries.iter();
            let same = others.find(|it| it.read.has_same_value(&query.read) && it.key == query.key);
            let Some(same) = same else { continue };
            let value = other_windows.values[same.position].clone();
            Arc::make_mut(&mut self.windows).values[query.position] =
                value.and_then(|value| convert_window_value(value, &query.read));
        }
    }

    /// Returns the exposures in the order of evaluation.
    #[must_use]
    pub fn exposures(&self) -> &[Exposure] {
        &self.inputs.exposures
    }

    /// Returns the probability of the score with this key, 0 to 1, once its models have answered.
    #[must_use]
    pub fn risk_probability(&self, key: &str) -> Option<f64> {
        let risk = self.inputs.flow.definition.models.get_index_of(key)?;
        let output = self.risk_output(risk)?;
        let mut models = self.calls.iter().map(|call| &call.model);
        let is_regression = models.any(|it| it.is_regression() && it.source == output.source);
        (!is_regression).then_some(output.probability)
    }

    /// Returns the size of the input as canonical JSON in bytes.
    #[must_use]
    pub fn input_bytes(&self) -> usize {
        self.inputs.input_open.len() + self.inputs.input_sensitive.len()
    }
}
