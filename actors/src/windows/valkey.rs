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

mod claims;
mod client;
mod reading;
mod sender;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use verdict_config::Fault;
use verdict_config::settings::WindowsSettings;
use verdict_journal::Journal;
use verdict_windows::valkey::{Folded, Key, LANES};

use crate::windows::filling::Filling;
use client::{Client, ServerState, Servers};
pub(crate) use reading::Lookup;
use view::View;

/// The memory for the buckets of busy keys, which a read then leaves on the server.
const CACHE_BYTES: u64 = 32 << 20;
/// The longest wait of a start for Valkey.
const START_WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Lane {
    view: ArcSwap<View>,
    /// Whether its server is checked, and took the last batch. Otherwise decisions do not wait for it.
    is_up: AtomicBool,
    /// The time since which the server has it; 0 while that is unknown.
    born_ms: AtomicI64,
    /// Reservations that no record has.
    cancelled: Mutex<Vec<(Key, u64)>>,
    /// Held while a batch is on its way, so that views keep their order.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Cached {
    version: [u8; 6],
    folded: Arc<Folded>,
    bytes: u32,
}

/// This node's access to Valkey.
pub(crate) struct Valkey {
    journal: Journal,
    filling: Arc<Filling>,
    client: ArcSwapOption<Client>,
    lanes: Vec<Lane>,
    cache: moka::sync::Cache<Key, Cached>,
    /// The cause of the last failure.
    failure: Mutex<Option<String>>,
    /// The servers by the name of their process, each with the time of its check.
    servers: Mutex<BTreeMap<String, (Instant, ServerState)>>,
}

impl Valkey {
    /// Checks the settings. Returns `None` if they name no server.
    pub fn new(journal: Journal, filling: Arc<Filling>) -> Result<Option<Arc<Self>>, Fault> {
        if filling.peers.settings().valkey.is_empty() {
            return Ok(None);
        }
        Servers::read(filling.peers.settings())?;
        journal.start_valkey(journal.places().end);
        let cache = moka::sync::Cache::builder()
            .max_capacity(CACHE_BYTES)
            .time_to_idle(Duration::from_secs(60))
            .weigher(|_, it: &Cached| it.bytes)
            .build();
        Ok(Some(Arc::new(Self {
            journal,
            filling,
            cache,
            client: ArcSwapOption::empty(),
            lanes: (0..LANES).map(|_| Lane::default()).collect(),
            failure: Mutex::default(),
            servers: Mutex::default(),
        })))
    }

    fn settings(&self) -> &WindowsSettings {
        self.filling.peers.settings()
    }

    fn lanes_down(&self) -> usize {
        self.lanes.iter().filter(|lane| !lane.is_up.load(Ordering::Acquire)).count()
    }

    /// Returns the time before which this Valkey has received nothing.
    pub fn born_ms(&self) -> i64 {
        self.lanes.iter().map(|lane| lane.born_ms.load(Ordering::Relaxed)).min().unwrap_or(0)
    }

    /// Returns why some keys cannot be read.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|_| self.lanes_down() > 0)
    }

    /// Returns what keeps windows from being complete.
    pub fn trouble(&self) -> Option<String> {
        if let Some(cause) = self.failure() {
            return Some(format!(
                "Valkey cannot be used, so decisions say windows_unavailable: {cause}"
            ));
        }
        let journals = self.journals();
        let is_behind =
            (0..LANES).any(|lane| journals.iter().any(|it| self.backlog(it, lane).is_some()));
        is_behind.then(|| "Valkey lacks events that this node is sending again: decisions say windows_partial until then".to_owned())
    }

    /// Returns whether a member has not written to this Valkey lately.
    pub fn lacks(&self, node: u64) -> bool {
        let silence = Duration::from_millis(self.settings().partial_after_ms);
        self.lanes.iter().all(|lane| lane.view.load().age_of(node).is_none_or(|age| age > silence))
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
