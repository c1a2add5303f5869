//! The ids that this node is importing at the moment.
//!
//! A node claims its ids before it asks the other members for them, and until they are in its journal.
//! So of two nodes that import one id, at least one finds the other's claim or its record.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The hashes of the ids of one request. Dropping it ends the claim.
#[derive(Debug, Default)]
pub struct ImportClaim(Arc<HashSet<u128>>);

/// The claims of the requests in progress.
#[derive(Default)]
pub struct ImportClaims(Mutex<Vec<Weak<HashSet<u128>>>>);

impl ImportClaims {
    /// Claims the hashes of some ids.
    pub fn add(&self, requests: HashSet<u128>) -> ImportClaim {
        let claim = ImportClaim(Arc::new(requests));

        let mut claims = self.0.lock();
        claims.retain(|claim| claim.strong_count() > 0);
        claims.push(Arc::downgrade(&claim.0));

        claim
    }

    /// Returns whether a request in progress has claimed one of these hashes.
    pub fn contains_any(&self, requests: &HashSet<u128>) -> bool {
        self.0.lock().iter().filter_map(Weak::upgrade).any(|claim| !claim.is_disjoint(requests))
    }
}
