//! The parts of a session that the stores of windows set, beside the first read.

use std::sync::Arc;

use verdict_config::EvaluationVersion;
use verdict_config::Value;
use verdict_config::definition::WindowsFailurePolicy;

use super::Session;
use super::rules::convert_window_value;

impl Session {
    /// Marks that the store has failed. After [`Session::set_windows`] it may have evicted a window,
    /// and without that call it is away. It has no effect before evaluation version 4.
    pub fn mark_windows_failed(&mut self) {
        Arc::make_mut(&mut self.windows).has_failed =
            self.inputs.flow.evaluation >= EvaluationVersion::V4;
    }

    /// Returns whether failed windows lead to review.
    pub(crate) fn reviews_failed_windows(&self) -> bool {
        let policy = self.inputs.flow.definition.on_failure.windows;
        self.windows.has_failed && policy == Some(WindowsFailurePolicy::Review)
    }

    /// Replaces the value of the query at an index of [`Session::window_queries`]. Call it after
    /// [`Session::set_windows`]. `lag_ms` is that of the node that read the value, and the decision
    /// reports the highest lag.
    pub fn replace_window(&mut self, index: usize, value: Option<Value>, lag_ms: u64) {
        let Some(query) = self.queries.get(index) else { return };
        let windows = Arc::make_mut(&mut self.windows);
        windows.values[query.position] = value.and_then(|it| convert_window_value(it, &query.read));
        windows.features.take();
        windows.lag_ms = windows.lag_ms.max(Some(lag_ms));
    }
}
