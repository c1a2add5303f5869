//! The speculative apply of a leader: the catalogue that it computed before the entry is committed.
//!
//! The leader applies change sets to check them. If their entry is committed at the expected index
//! on the expected catalogue, the leader reuses the result. Other nodes apply the entry, and so
//! does a leader that expected another index. Both ways give the same catalogue, which the equal
//! state hashes of all nodes confirm.

use std::sync::Arc;

use openraft::EntryPayload as Content;

use super::types::{Entry, EntryPayload};
use crate::catalogue::Catalogue;

/// The precomputed result of an entry that is being replicated.
pub struct SpeculativeApply {
    /// The proposed entry.
    pub payload: EntryPayload,
    /// The expected index in the log.
    pub index: u64,
    /// The catalogue on which the entry was evaluated.
    pub base: Arc<Catalogue>,
    /// The catalogue after the entry.
    pub next: Arc<Catalogue>,
}

impl SpeculativeApply {
    /// Returns the precomputed catalogue if the entry, its index and the current catalogue are the
    /// expected ones.
    pub fn for_entry(&self, entry: &Entry, met: &Arc<Catalogue>) -> Option<Arc<Catalogue>> {
        let Content::Normal(payload) = &entry.payload else { return None };
        let expected = entry.log_id.index == self.index
            && Arc::ptr_eq(met, &self.base)
            && *payload == self.payload;
        expected.then(|| Arc::clone(&self.next))
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::super::types::LogId;
    use super::*;
    use crate::catalogue::Limits;

    #[test]
    fn a_result_is_reused_only_for_the_expected_entry_index_and_catalogue() {
        let catalogue = || Arc::new(Catalogue::new(Limits::default()));
        let (base, next, other) = (catalogue(), catalogue(), catalogue());
        let payload = |text: &str| EntryPayload(text.as_bytes().into());
        let prepared =
            SpeculativeApply { payload: payload("a"), index: 7, base: Arc::clone(&base), next };
        let entry = |index, text| Entry {
            log_id: LogId::new(CommittedLeaderId::new(1, 1), index),
            payload: Content::Normal(payload(text)),
        };
        assert!(prepared.for_entry(&entry(7, "a"), &base).is_some());
        assert!(prepared.for_entry(&entry(8, "a"), &base).is_none());
        assert!(prepared.for_entry(&entry(7, "b"), &base).is_none());
        assert!(prepared.for_entry(&entry(7, "a"), &other).is_none());
    }
}
