//! The places of connections: who gets one when all are taken.
//!
//! At the limit, a new connection takes the place of the longest idle one. If all are busy, it gets
//! one of a few reserved places for a moment. There health checks and operators get their response,
//! and all others get status 429.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Counter, Unit, counter, describe_counter};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::activity::Activity;

/// Number of places beyond the limit.
pub const RESERVED_MAX: usize = 32;
/// Longest use of a reserved place.
const RESERVED_TIME_MAX: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_CLOSED: &str = "verdict_http_idle_connections_closed_total";

/// The regular places of a listener.
pub struct Places {
    regular_max: usize,
    taken: Mutex<Taken>,
    idle_closed: Counter,
}

#[derive(Default)]
struct Taken {
    next_id: u64,
    by_id: HashMap<u64, Arc<Activity>>,
}

/// The place of one connection. Dropping it frees the place.
pub struct Place {
    pub activity: Arc<Activity>,
    /// `None` for a reserved place.
    id: Option<u64>,
    places: Arc<Places>,
    _socket: OwnedSemaphorePermit,
}

impl Places {
    pub fn new(regular_max: usize) -> Self {
        describe_counter!(IDLE_CLOSED, Unit::Count, "Idle connections closed for new ones.");
        Self { regular_max, taken: Mutex::default(), idle_closed: counter!(IDLE_CLOSED) }
    }

    /// Returns the place of a new connection. `socket` bounds regular and reserved places together.
    pub fn take(self: &Arc<Self>, socket: OwnedSemaphorePermit) -> Place {
        let activity = Arc::new(Activity::new());
        let mut taken = self.taken.lock();
        if taken.by_id.len() >= self.regular_max {
            let now = Instant::now();
            let idle = taken.by_id.iter().filter_map(|(id, it)| Some((it.idle_since(now)?, *id)));
            if let Some(longest) = idle.min().and_then(|(_, id)| taken.by_id.remove(&id)) {
                longest.evicted.notify_one();
                self.idle_closed.increment(1);
            }
        }
        let id = (taken.by_id.len() < self.regular_max).then_some(taken.next_id);
        if let Some(id) = id {
            taken.next_id += 1;
            taken.by_id.insert(id, Arc::clone(&activity));
        }
        Place { activity, id, places: Arc::clone(self), _socket: socket }
    }
}

impl Place {
    pub const fn is_reserved(&self) -> bool {
        self.id.is_none()
    }

    /// Completes when the connection must be closed.
    pub async fn lost(&self) {
        if !self.is_reserved() {
            self.activity.evicted.notified().await;
        }
        // A request may have begun since the eviction.
        let until = Instant::now() + RESERVED_TIME_MAX;
        while self.activity.idle_since(Instant::now()).is_none() && Instant::now() < until {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.places.taken.lock().by_id.remove(&id);
        }
    }
}
