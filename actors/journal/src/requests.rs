//! Table of requests in progress. It allows one decision per `request_id` at a time.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

const SHARDS: usize = 16;

/// A request that is being decided.
#[derive(Debug)]
pub struct PendingRequest {
    pub body: u128,
    /// Dropped when the request ends.
    ended: watch::Sender<()>,
}

impl PendingRequest {
    pub fn ended(&self) -> watch::Receiver<()> {
        self.ended.subscribe()
    }
}

pub type Shard = HashMap<u128, PendingRequest>;

/// All requests that are being decided. The node's admission limits their number.
#[derive(Debug, Default)]
pub struct InFlight {
    shards: [Mutex<Shard>; SHARDS],
}

impl InFlight {
    pub fn shard(&self, request: u128) -> MutexGuard<'_, Shard> {
        self.shards[(request >> 64) as usize % SHARDS].lock()
    }
}

/// Reservation of a `request_id`. It ends when the record is written or the guard is dropped.
#[derive(Debug)]
pub struct RequestGuard {
    pub(super) request: u128,
    pub(super) body: u128,
    /// The request's hash under the window key, and the changes of that key until then.
    pub(super) shared: Option<u128>,
    pub(super) key_changes: u64,
    is_repeat: bool,
    is_replacement: bool,
    in_flight: Arc<InFlight>,
}

impl RequestGuard {
    /// Reserves a request in its locked shard.
    pub fn take(in_flight: &Arc<InFlight>, shard: &mut Shard, request: u128, body: u128) -> Self {
        shard.insert(request, PendingRequest { body, ended: watch::Sender::new(()) });
        let in_flight = Arc::clone(in_flight);
        Self {
            request,
            body,
            shared: None,
            key_changes: 0,
            is_repeat: false,
            is_replacement: false,
            in_flight,
        }
    }

    /// Marks that another member has decided and counted this request, and cannot be asked.
    pub const fn mark_repeat(&mut self) {
        self.is_repeat = true;
    }

    /// Returns whether the decision must add nothing to windows.
    pub const fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    /// Marks that another member has decided this request, and has lost the record.
    pub const fn mark_replacement(&mut self) {
        self.is_replacement = true;
    }

    /// Returns whether the decision must count in place of a lost one.
    pub const fn is_replacement(&self) -> bool {
        self.is_replacement
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.in_flight.shard(self.request).remove(&self.request);
    }
}
