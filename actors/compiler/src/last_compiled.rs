//! Shared last compiled state, from which the next compilation starts.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::ServingState;

/// The last compiled state. Clones share it: on a leader, the publisher serves the state that the
/// validator compiled. So the state is compiled and held in memory once.
#[derive(Clone, Default)]
pub struct LastCompiled(Arc<Mutex<Option<Arc<ServingState>>>>);

impl std::fmt::Debug for LastCompiled {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "LastCompiled({:?})", self.get().map(|state| state.revision))
    }
}

impl LastCompiled {
    /// Returns the state; `None` before the first compilation.
    #[must_use]
    pub fn get(&self) -> Option<Arc<ServingState>> {
        self.0.lock().clone()
    }

    /// Stores a compiled state.
    pub fn put(&self, state: Arc<ServingState>) {
        *self.0.lock() = Some(state);
    }

    /// Stores a serving state, unless a newer one is stored already.
    pub fn record_served(&self, state: &Arc<ServingState>) {
        let mut last = self.0.lock();
        if last.as_ref().is_none_or(|last| last.revision <= state.revision) {
            *last = Some(Arc::clone(state));
        }
    }
}
