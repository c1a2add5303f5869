//! The window values that an import sends with each row, because a node's windows know only the present.

use serde_json::Value as Json;
use verdict_config::Value;
use verdict_decisions::RequestRejected;

use super::{PastDecision, Timeline};

impl Timeline {
    /// Returns the texts of the flow's windows, in the order of [`Self::read_and_count`].
    #[must_use]
    pub fn window_texts(&self) -> Vec<String> {
        self.flow.windows().iter().map(|read| read.text.clone()).collect()
    }

    /// Returns the windows as they were before a decision, and then counts it with its own outcome.
    ///
    /// # Errors
    /// Those of [`Self::begin`].
    pub fn read_and_count(&mut self, past: &PastDecision) -> Result<Vec<Json>, RequestRejected> {
        let session = self.begin(past)?;
        self.count(&session, past, past.outcome);

        let values = session.window_values().iter();
        Ok(values.map(|value| value.as_ref().map_or(Json::Null, Value::to_json)).collect())
    }
}
