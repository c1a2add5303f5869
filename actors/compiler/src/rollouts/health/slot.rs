//! A place for a value that a background task prepares.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

/// The time from the first reader on for which readers wait. It covers the compilation after an
/// ordinary change, so that such a change moves no unit to the champion and back.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// A value that is set once.
pub struct Slot<T> {
    value: OnceLock<Arc<T>>,
    released: CancellationToken,
    wait_until: OnceLock<Instant>,
}

impl<T> Default for Slot<T> {
    fn default() -> Self {
        let released = CancellationToken::new();
        Self { value: OnceLock::new(), released, wait_until: OnceLock::new() }
    }
}

impl<T> Slot<T> {
    /// Returns the value without waiting.
    pub fn get(&self) -> Option<&Arc<T>> {
        self.value.get()
    }

    /// Sets the value, and ends all waits.
    pub fn set(&self, value: Arc<T>) {
        drop(self.value.set(value));
        self.release();
    }

    /// Ends all present and future waits.
    pub fn release(&self) {
        self.released.cancel();
    }

    /// Returns the value, if necessary after a short wait that ends by `deadline`.
    pub async fn wait(&self, deadline: Instant) -> Option<&Arc<T>> {
        if self.get().is_none() {
            let until = deadline.min(*self.wait_until.get_or_init(|| Instant::now() + WAIT_MAX));
            let _ = tokio::time::timeout_at(until.into(), self.released.cancelled()).await;
        }
        self.get()
    }
}
