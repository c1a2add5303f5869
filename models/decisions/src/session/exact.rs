//! The failure of a session's store of windows.

use std::sync::Arc;

use verdict_config::EvaluationVersion;
use verdict_config::definition::WindowsFailurePolicy;

use super::Session;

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
}
