//! The description of this process, by which two processes of one node decide which of them stays.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use verdict_config::TimestampMs;
use verdict_consensus::peers::PeerClients;
use verdict_consensus::{Peer, PeerChannel, PeerError, PeerFuture, PeerTransport};

/// The stage of a process. Of two processes, the one with the lower stage stays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Stage {
    #[default]
    Serving,
    Starting,
    Left,
}

/// One run of a node. The order of the fields decides which of two stays.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Process {
    pub(super) stage: Stage,
    pub(super) started_ms: i64,
    /// A random number that tells two processes apart.
    pub(super) run: u64,
    pub(super) node_id: u64,
    pub(super) address: String,
    /// The run of another process of this node that this one has met.
    pub(super) met: Option<u64>,
    /// Whether it left the service after it had served.
    pub(super) has_served: bool,
}

impl Process {
    pub(super) fn yields_to(&self, other: &Self) -> bool {
        self.run != other.run && other < self
    }
}

/// This process, and what it knows of another one with its identity.
pub(crate) struct Presence {
    pub(super) own: watch::Sender<Process>,
    /// The address of the other process, and the time of its last message.
    pub(super) twin: Mutex<Option<(String, Instant)>>,
    /// The last other process that has yielded after it had served.
    pub(super) served_twin: Mutex<Option<Process>>,
}

impl Presence {
    /// A node that has never run can have no clone.
    pub(crate) fn new(node_id: u64, has_run: bool) -> Arc<Self> {
        let stage = if has_run { Stage::Starting } else { Stage::Serving };
        let TimestampMs(started_ms) = verdict_supervision::clock::now();
        let own = Process { stage, started_ms, run: rand::random(), node_id, ..Process::default() };
        let (twin, served_twin) = Default::default();
        Arc::new(Self { own: watch::Sender::new(own), twin, served_twin })
    }

    /// Sets the peer address of this process.
    pub(crate) fn set_address(&self, address: &str) {
        self.own.send_modify(|own| address.clone_into(&mut own.address));
    }

    pub(super) fn own(&self) -> Process {
        self.own.borrow().clone()
    }

    /// Returns whether this process may act as its node.
    pub(crate) fn is_serving(&self) -> bool {
        self.own.borrow().stage == Stage::Serving
    }

    /// Returns whether this process has yielded to another one.
    pub(crate) fn has_left(&self) -> bool {
        self.own.borrow().stage == Stage::Left
    }

    /// Compares this process with one of the same node, and leaves if that one is the earlier.
    pub(super) fn meet(&self, other: &Process) {
        if self.own.borrow().run == other.run {
            return;
        }
        *self.twin.lock() = Some((other.address.clone(), Instant::now()));
        if other.has_served {
            *self.served_twin.lock() = Some(other.clone());
        }
        self.own.send_if_modified(|own| {
            own.met = Some(other.run);
            let leaves = own.stage != Stage::Left && own.yields_to(other);
            if leaves {
                own.has_served = own.stage == Stage::Serving;
                own.stage = Stage::Left;
            }
            leaves
        });
    }
}

/// The transport of the log. It holds messages back while this process may be a clone, because two
/// processes would vote twice.
pub(crate) struct GuardedTransport {
    pub(crate) clients: Arc<PeerClients>,
    pub(crate) presence: Arc<Presence>,
}

impl PeerTransport for GuardedTransport {
    fn call(
        &self,
        peer: Peer,
        channel: PeerChannel,
        request: Vec<u8>,
        timeout: Duration,
    ) -> PeerFuture<'_> {
        if self.presence.is_serving() {
            return self.clients.call(peer, channel, request, timeout);
        }
        Box::pin(async move {
            let mut own = self.presence.own.subscribe();
            let checked = async { own.wait_for(|own| own.stage != Stage::Starting).await.is_ok() };
            let _ = tokio::time::timeout(timeout, checked).await;
            if !self.presence.is_serving() {
                let cause = "another process may run as this node".to_owned();
                return Err(PeerError::Unreachable(cause));
            }
            self.clients.call(peer, channel, request, timeout).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(stage: Stage, started_ms: i64, run: u64) -> Process {
        Process { stage, started_ms, run, ..Process::default() }
    }

    #[test]
    fn the_original_learns_of_a_clone_only_if_that_has_served() {
        for has_served in [false, true] {
            let (original, clone) = (Presence::new(2, false), Presence::new(2, !has_served));
            original.own.send_modify(|own| own.started_ms = 0);
            clone.meet(&original.own());
            original.meet(&clone.own());
            assert!(original.is_serving() && clone.has_left());
            assert_eq!(original.served_twin.lock().is_some(), has_served);
        }
    }

    #[test]
    fn exactly_one_of_two_processes_yields() {
        let stays_and_yields = [
            (process(Stage::Serving, 1, 9), process(Stage::Serving, 2, 8)),
            (process(Stage::Starting, 5, 8), process(Stage::Starting, 5, 9)),
            // The clock of the one that starts is behind.
            (process(Stage::Serving, 2, 9), process(Stage::Starting, 1, 8)),
            // The original restarts beside a clone that has left.
            (process(Stage::Starting, 2, 9), process(Stage::Left, 1, 8)),
        ];
        for (stays, yields) in stays_and_yields {
            assert!(yields.yields_to(&stays) && !stays.yields_to(&yields), "{stays:?}");
        }
        let (before, now) = (process(Stage::Starting, 1, 8), process(Stage::Serving, 1, 8));
        assert!(!before.yields_to(&now), "a process meets itself");
    }
}
