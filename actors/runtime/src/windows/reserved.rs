//! The reservations of a decision in Valkey, from its read to its record.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_windows::valkey::Key;

/// The store that holds reservations.
pub(crate) trait Reservations: Send + Sync {
    fn cancel(&self, key: Key, id: u64);
}

/// The reservations of one decision. Those that are left at its end are cancelled.
pub(crate) struct Reserved {
    pub valkey: Arc<dyn Reservations>,
    pub id: u64,
    pub keys: SmallVec<[Key; 4]>,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.keys.iter().for_each(|key| self.valkey.cancel(*key, self.id));
    }
}
