//! The first responses to requests that a queue delivers again.

use super::Handle;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::recording::DecisionResponse;
use crate::retries::Retry;

impl Handle {
    /// Returns the responses that this journal has, each with the position of its request.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub async fn find_redelivered(
        &self,
        requests: Vec<(usize, Retry)>,
    ) -> Result<Vec<(usize, DecisionResponse)>, RuntimeError> {
        let _admitted = self.admit()?;
        let search = move |core: &RuntimeCore| {
            let journal = &core.recording.journal;
            let mut found = Vec::new();
            for (position, Retry { flow, request_id, body_sha256 }) in requests {
                let Some(id) = journal.find_redelivered(&flow, &request_id, &body_sha256)? else {
                    continue;
                };
                match core.recording.first_response(id) {
                    // The record has expired before its segment.
                    Err(RuntimeError::DecisionNotFound(_)) => {}
                    response => found.push((position, response?)),
                }
            }
            Ok(found)
        };
        let found = self.blocking("redelivery", search).await?;

        // A first request may still wait for its sync, and a repeat must not respond earlier.
        if !found.is_empty() {
            self.core.recording.journal.sync_all_written().await?;
        }
        Ok(found)
    }
}
