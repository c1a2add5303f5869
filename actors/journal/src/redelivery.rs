//! The first decision of a request that a queue delivers again, however old it is.

use super::{DecisionId, Journal, JournalError, content_hash, request_hash};

impl Journal {
    /// Returns a retained decision with this id and this body. A client may have used the id again
    /// for another request.
    ///
    /// # Errors
    /// The index of an older segment cannot be read.
    pub fn find_redelivered(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<Option<DecisionId>, JournalError> {
        let core = self.core();
        let request = request_hash(flow, request_id);
        // Records of older programs have the plain hash.
        let keyed = core.keys.hash(b"request body", &[body_sha256]);
        let bodies = [keyed as u64, content_hash(body_sha256) as u64];

        for segment in core.segments_with_request(request, i64::MIN) {
            if let Some(row) = segment.find_request(request)?
                && bodies.contains(&row.body)
            {
                return Ok(Some(DecisionId(row.id)));
            }
        }
        Ok(None)
    }
}
