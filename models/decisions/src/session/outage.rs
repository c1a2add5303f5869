//! The failure of a session's store of windows.

use std::sync::{Arc, OnceLock};

use verdict_config::definition::WindowsFailurePolicy;
use verdict_config::{EvaluationVersion, Value};
use verdict_rules::{Bound, Bounds};

use super::rules::convert_window_value;
use super::{ModelUse, Session, Windows};
use crate::flow::FlowSet;

impl Session {
    /// Marks that the store has failed. After [`Session::set_windows`] it may have evicted a window,
    /// and without that call it is away. It has no effect before evaluation version 4.
    pub fn mark_windows_failed(&mut self) {
        Arc::make_mut(&mut self.windows).has_failed =
            self.inputs.flow.evaluation >= EvaluationVersion::V4;
    }

    /// Replaces [`Session::set_windows`] while the store is away. The values cover only a part of the
    /// events, so the windows stay unknown, and conditions use the values as bounds. It has no effect
    /// before evaluation version 6.
    pub fn set_window_bounds(&mut self, values: Vec<Option<Value>>) {
        let inputs = &self.inputs;
        if inputs.flow.evaluation < EvaluationVersion::V6 {
            return;
        }

        let mut bounds =
            Bounds { windows: vec![None; inputs.flow.windows.len()], features: Vec::new() };
        let mut values = values.into_iter();
        for query in &self.queries {
            let value = values.next().flatten();
            let value = value.and_then(|value| convert_window_value(value, &query.read));
            bounds.windows[query.position] = Some(Bound::of_window(query.read.function, value));
        }
        let features =
            inputs.flow.features.evaluate_bounded(&inputs.facts, &mut bounds, inputs.as_of);

        let windows = Arc::make_mut(&mut self.windows);
        windows.values.fill(None);
        windows.features = OnceLock::from(features);
        windows.bounds = Some(Box::new(bounds));
    }

    /// Returns whether failed windows lead to review.
    pub(crate) fn reviews_failed_windows(&self) -> bool {
        let policy = self.inputs.flow.definition.on_failure.windows;
        self.windows.has_failed && policy == Some(WindowsFailurePolicy::Review)
    }

    /// Returns whether a model reads an unavailable window. To that model, every customer looks new.
    pub(crate) fn lacks_windows(&self, used: &ModelUse) -> bool {
        let Some(bounds) = &self.windows.bounds else { return false };
        let Some(call) = used.call.ok().and_then(|call| self.calls.get(call)) else { return false };

        let is_unavailable = |window: &usize| matches!(bounds.windows.get(*window), Some(Some(_)));
        call.model.windows.iter().any(is_unavailable)
    }
}

impl Windows {
    /// Returns the value of a window, or else its bound, for records and explanations.
    pub fn shown(&self, position: usize) -> Option<&Value> {
        match &self.bounds {
            Some(bounds) => bounds.windows.get(position)?.as_ref()?.value(),
            None => self.values.get(position)?.as_ref(),
        }
    }

    /// Returns the bounds in the order of a set's windows.
    pub fn bounds_of(&self, set: &FlowSet) -> Option<Bounds> {
        let bounds = self.bounds.as_ref()?;
        let bound = |position: &usize| bounds.windows.get(*position).cloned().flatten();

        let windows = set.windows.iter().map(bound).collect();
        Some(Bounds { features: bounds.features.clone(), windows })
    }
}
