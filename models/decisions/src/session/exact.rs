//! The parts of a session that the home of an exact window sets.

use std::sync::Arc;

use verdict_config::Value;

use super::Session;
use super::rules::convert_window_value;

impl Session {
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
