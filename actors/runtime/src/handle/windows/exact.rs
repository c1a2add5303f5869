//! Exact windows for other members, and the windows of one key for operators.

use std::sync::Arc;

use verdict_config::{TimestampMs, Value};
use verdict_rules::WindowRead;
use verdict_window_counts::WindowParts;
use verdict_window_counts::exact::{ExactValues, ExactWindows, Reservation};

use crate::handle::parts::Windows;
use crate::serving::{ServedFlow, ServingState};

impl<'a> Windows<'a> {
    /// Returns this node's part in exact windows.
    #[must_use]
    pub fn exact_windows(self) -> &'a Arc<ExactWindows> {
        &self.core.windows.exact
    }

    /// Returns whether decisions need homes: a served flow or a challenger has an exact window, and
    /// the region has another member.
    #[must_use]
    pub fn has_exact_window(self) -> bool {
        let state = self.handle.serving();
        let others = state.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        let mut flows = state.flows.values().cloned().chain(others);
        self.core.windows.exact.has_peers() && flows.any(|served| served.flow.has_exact_window())
    }

    /// Reads the windows of a member's reservation and adds its events, in one step.
    #[must_use]
    pub fn reserve_exact(self, from: u64, reservation: &Reservation) -> ExactValues {
        self.core.windows.reserve_exact(&self.core.serving.state(), from, reservation)
    }

    /// Returns a window of a flow for a key, by node. It counts nothing.
    pub async fn window_parts(
        self,
        (state, served): (&ServingState, &ServedFlow),
        read: &WindowRead,
        key: &Value,
        as_of: TimestampMs,
    ) -> Option<WindowParts> {
        self.core.windows.inspect(state, served, read, key, as_of).await
    }
}
