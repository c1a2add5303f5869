//! The last accepted key of a connection. It spares most requests the comparison with every key.

use std::sync::Arc;

use parking_lot::Mutex;
use verdict_consensus::Proof;

use super::{Caller, KeyRing, equal};

/// A caller with the revision that accepted its key. Clones share it.
#[derive(Clone, Default)]
pub struct LastKey(Arc<Mutex<Option<(u64, Caller)>>>);

impl KeyRing {
    /// Returns what [`Self::caller`] returns, and checks a repeated key once for each revision.
    #[must_use]
    pub fn caller_after(&self, last: &LastKey, key: &str) -> Option<Caller> {
        // It is read first, so that a change during the check causes another check.
        let revision = self.catalogue.as_ref().map_or(0, |keys| keys.revision());
        let mut last = last.0.lock();
        // A proxy sends the keys of many clients over one connection.
        if let Some((accepted_at, caller)) = &*last
            && let Some(Proof::ApiKey(accepted)) = &caller.proof
            && *accepted_at == revision
            && equal(accepted.as_bytes(), key.as_bytes())
            && !caller.known.has_expired()
        {
            return Some(caller.clone());
        }
        let caller = self.caller(key)?;
        *last = (!caller.known.is_session).then(|| (revision, caller.clone()));
        Some(caller)
    }
}
