//! Imported decisions: ordinary records of a flow that are dated back.
//!
//! Searches and labels go by a record's own time, which its id has too. Retention and the times of
//! segments go by the time of the import, so the journal stays in the order of writing.
//!
//! The low half of the id is that of the request's hash. This marks the record, and lets the index of
//! requests find an id of any time. The time of the import takes the place of the body's hash.

use verdict_config::TimestampMs;

use super::columns::{Row, import_key};
use super::pack::Pack;
use super::{DecisionId, Journal, JournalError, Place, RequestGuard};

impl Journal {
    /// Returns the id of the imported decision with a request's hash.
    #[must_use]
    pub fn imported_decision_id(&self, request: u128, at: TimestampMs) -> DecisionId {
        DecisionId::new(at, self.core().node, request as u64)
    }

    /// Reserves a request's hash for an imported decision. Returns `None` if a decision of any age has
    /// it, other than a test. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn reserve_imported(&self, request: u128) -> Result<Option<RequestGuard>, JournalError> {
        let core = self.core();
        let imported_ms = core.now().0.cast_unsigned();

        let mut shard = core.in_flight.shard(request);
        if shard.contains_key(&request) {
            return Ok(None);
        }
        let guard = RequestGuard::take(&core.in_flight, &mut shard, request, imported_ms.into());

        // The search may read the archive, and decisions wait for the shard.
        drop(shard);
        if self.has_request(request)? {
            for id in self.records_of_request(request)? {
                if self.get(id)?.is_some_and(|stored| !stored.test && !stored.is_import()) {
                    return Ok(None);
                }
            }
        }

        Ok(Some(guard))
    }

    /// Returns whether the row of a flow's record is that of an imported decision. It reads no record.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn is_imported(&self, place: Place, row: &Row) -> Result<bool, JournalError> {
        let key = import_key(row.id);
        if row.request != 0 {
            return Ok(import_key(row.request) == key);
        }

        // The rows of a compacted segment lack their requests.
        let has_key = |pack: &Pack| {
            Ok(pack.index.span.has_imports()
                && pack.offsets_of_request(key)?.contains(&place.offset()))
        };
        let segment = self.first_segment(&(place..place.after()));
        segment.and_then(|segment| segment.with_pack(has_key)).unwrap_or(Ok(false))
    }
}
