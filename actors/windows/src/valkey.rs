//! Windows in Valkey.
//!
//! ```text
//! decision ──> read the keys, and reserve its entries ──> rules ──> record
//!                         │                                           │
//!                      Valkey <── entries with the journal's cursor <─┴── outbox, or else the journal
//! ```
//!
//! A reservation makes a limit exact among parallel requests, and expires. Only the journal's entries
//! last, and a cursor lets each arrive once. A reader adds those of its own node that still wait.

mod client;
mod connecting;
mod cursor;
mod discovery;
mod feed;
mod generations;
mod key_read;
mod losses;
mod reading;
mod refill;
mod scripts;
mod sender;
mod server_state;
mod stages;
mod view;
mod watching;
mod writing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use verdict_config::Fault;
use verdict_config::settings::WindowsSettings;
use verdict_journal::Journal;
use verdict_windows::valkey::{Key, LANES};

use crate::backfill::Backfill;
use crate::migrations::first_layout::{self, Sender};
use client::Client;
use connecting::{Credentials, read_addresses};
pub use feed::{Replica, Replicas};
pub(crate) use reading::Lookup;
use server_state::ServerState;
use view::{Times, View};
use writing::Storage;

/// The longest wait of a start for Valkey.
const START_WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Lane {
    view: ArcSwap<View>,
    /// Whether its server is checked, and took the last batch. Otherwise decisions do not wait for it.
    is_up: AtomicBool,
    /// Whether its last batch has failed. A check passes also if only writes of entries fail.
    has_failed_batch: AtomicBool,
    /// The time since which the server has it; 0 while that is unknown.
    born_ms: AtomicI64,
    /// The same by the server's clock.
    server_born_ms: AtomicI64,
    /// Reservations that no record has.
    cancelled: Mutex<Vec<(Key, u64)>>,
    /// Held while a batch is on its way, so that views keep their order.
    turn: tokio::sync::Mutex<()>,
}

impl Lane {
    /// Notes its age from a response. A slow response dates the birth too late, so the fastest counts.
    fn note_age(&self, age_ms: i64, times: Times) {
        let server_born_ms = times.server_ms - age_ms;
        let born_ms = times.node_ms - age_ms;

        if self.server_born_ms.swap(server_born_ms, Ordering::Relaxed) == server_born_ms {
            self.born_ms.fetch_min(born_ms, Ordering::Relaxed);
        } else {
            self.born_ms.store(born_ms, Ordering::Relaxed);
        }
    }
}

/// This node's access to Valkey.
pub struct Valkey {
    journal: Journal,
    replicas: Arc<dyn Replicas>,
    backfill: Arc<Backfill>,
    client: ArcSwapOption<Client>,
    lanes: Vec<Lane>,
    storage: Storage,
    /// The estimates of the refills from this node's journals, and from replicas.
    seconds_left: Mutex<[Option<u64>; 2]>,
    /// The cause of the last failure.
    failure: Mutex<Option<String>>,
    /// Why no Sentinel names a primary any more.
    sentinel_failure: Mutex<Option<String>>,
    /// The servers by the name of their process, each with the time of its check.
    servers: Mutex<BTreeMap<String, (Instant, ServerState)>>,
}

impl Valkey {
    /// Checks the settings. Returns `None` if they name no server.
    pub(crate) fn new(
        replicas: Arc<dyn Replicas>,
        backfill: Arc<Backfill>,
    ) -> Result<Option<Arc<Self>>, Fault> {
        if backfill.peers.settings().valkey.is_empty() {
            return Ok(None);
        }
        Self::check_settings(backfill.peers.settings())?;

        let journal = backfill.journal.clone();
        journal.start_valkey(journal.places().end);
        let lanes: Vec<Lane> = (0..LANES).map(|_| Lane::default()).collect();
        for (lane, seen) in lanes.iter().zip(losses::read_seen(&journal)) {
            lane.view.store(Arc::new(View::after_restart(seen)));
        }

        Ok(Some(Arc::new(Self {
            journal,
            replicas,
            backfill,
            client: ArcSwapOption::empty(),
            lanes,
            storage: Storage::default(),
            seconds_left: Mutex::default(),
            failure: Mutex::default(),
            sentinel_failure: Mutex::default(),
            servers: Mutex::default(),
        })))
    }

    /// Reads the addresses and the files of the settings. It opens no connection.
    pub fn check_settings(settings: &WindowsSettings) -> Result<(), Fault> {
        if !read_addresses(settings)?.is_empty() {
            Credentials::read(settings)?;
        }
        Ok(())
    }

    fn settings(&self) -> &WindowsSettings {
        self.backfill.peers.settings()
    }

    /// Returns whether a lane must stay untouched until every member is upgraded.
    fn holds_writes(&self, lane: usize) -> bool {
        let view = self.lanes[lane].view.load();
        let peers = &self.backfill.peers;

        // Before the first roster, any other node may be a member.
        let is_other_member = |node: &u64| match peers.roster_version() {
            0 => *node != u64::from(self.journal.id().node()),
            _ => peers.is_member(*node),
        };
        let senders = view.nodes().filter(is_other_member).filter_map(|node| {
            let is_heard = peers.complete_at(node).is_some();
            Some(Sender { silence: view.age_of(node)?, is_heard })
        });

        first_layout::holds_writes(view.has_extended_cursor(), senders)
    }

    fn is_up(&self, lane: usize) -> bool {
        self.lanes[lane].is_up.load(Ordering::Acquire)
    }

    fn lanes_down(&self) -> usize {
        self.lanes.iter().filter(|lane| !lane.is_up.load(Ordering::Acquire)).count()
    }

    /// Returns the time before which this generation has received nothing.
    fn born_ms(&self) -> i64 {
        self.lanes.iter().map(|lane| lane.born_ms.load(Ordering::Relaxed)).min().unwrap_or(0)
    }

    /// Returns why some keys cannot be read.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|_| self.lanes_down() > 0)
    }

    /// Returns what keeps windows from being complete.
    pub fn trouble(&self) -> Option<String> {
        let is_failing = self.lanes_down() > 0
            || self.lanes.iter().any(|lane| lane.has_failed_batch.load(Ordering::Relaxed));
        if is_failing && let Some(cause) = self.failure.lock().clone() {
            return Some(format!(
                "Valkey cannot be used, so decisions say windows_unavailable: {cause}"
            ));
        }
        if (0..LANES).any(|lane| self.storage.is_full(lane)) {
            return Some(
                "Valkey is full, so new events wait in the journals: raise its maxmemory"
                    .to_owned(),
            );
        }
        if (0..LANES).any(|lane| self.holds_writes(lane)) {
            return Some(
                "a member may still run the release before the compact layout, so new events wait in \
                 the journals: upgrade every node"
                    .to_owned(),
            );
        }
        self.describe_lack_of_room()
            .or_else(|| self.describe_refill())
            .or_else(|| self.describe_loss())
    }

    /// Returns whether a member has not written to this Valkey lately.
    pub fn lacks(&self, node: u64) -> bool {
        self.lanes.iter().all(|lane| self.is_silence(lane.view.load().age_of(node)))
    }

    /// Returns the used and the available memory of the fullest server.
    pub fn memory(&self) -> Option<(u64, u64)> {
        let servers = self.servers.lock();
        let sizes = servers
            .values()
            .map(|(_, it)| (it.used_bytes, it.bytes_max))
            .filter(|(_, max)| *max > 0);
        sizes.max_by_key(|(used, max)| used.saturating_mul(1_000) / max)
    }

    /// Waits until Valkey has what the last process left unsent, or fails.
    pub async fn wait_for_start(&self) {
        let deadline = Instant::now() + START_WAIT;
        let outbox = self.journal.valkey();
        let is_ready = || self.lanes_down() == 0 && outbox.waiting.is_sent(outbox.opened_end.0);
        while self.journal.window_key().is_some()
            && !is_ready()
            && self.failure().is_none()
            && Instant::now() < deadline
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_does_not_make_a_lane_younger() {
        let lane = Lane::default();
        let born_after = |age_ms, server_ms, node_ms| {
            lane.note_age(age_ms, Times { server_ms, node_ms, asked: Duration::ZERO });
            lane.born_ms.load(Ordering::Relaxed)
        };

        assert_eq!(born_after(0, 1_000, 5_300), 5_300);
        assert_eq!(born_after(1_000, 2_000, 6_001), 5_001);
        assert_eq!(born_after(2_000, 3_000, 7_800), 5_001);
        assert_eq!(born_after(0, 4_000, 8_001), 8_001);
    }
}
