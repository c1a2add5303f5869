//! The other members as sources of window counts: who they are, and how far this node lags behind.
//!
//! The cluster's duties write this state, and decisions read it without a lock. On a single node
//! the roster is empty, and a decision pays for one atomic load.

mod departures;
mod pending;
mod quiet;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_config::settings::WindowsSettings;
use verdict_decisions::CompiledFlow;
use verdict_journal::JournalError;
use verdict_rules::WindowRead;
use verdict_time::BootInstant;
use verdict_windows::Origin;
use verdict_windows::lag::{self, Departure};

use crate::readings::Readings;
use departures::DepartureFile;
pub use pending::OutcomeNames;
use pending::PendingOutcomes;
pub use quiet::{Quiet, START_HOLD, StopProof};

/// The longest wait of a removal for the member's last counts.
const LAST_COUNTS_WAIT_MAX: Duration = Duration::from_secs(2);
/// The time after the last activity for which heartbeats keep their full rate.
const ACTIVE_TIME: Duration = Duration::from_secs(5);

/// Another member.
#[derive(Debug, Clone)]
pub struct WindowPeer {
    /// The node.
    pub node_id: u64,
    /// Its region, or an empty text.
    pub region: String,
    /// Microseconds from the start to its last complete batch; 0 without one.
    complete_us: Arc<AtomicU64>,
    /// The time for which it decides nothing.
    pub quiet: Arc<Quiet>,
    /// The time from which this process knows it as a member.
    pub known_since: Duration,
}

impl WindowPeer {
    /// Returns the time before which the member has no event that this node lacks. It may be ahead.
    #[must_use]
    pub fn counted_until(&self) -> Option<Duration> {
        self.complete_at().max(self.quiet.until())
    }

    fn complete_at(&self) -> Option<Duration> {
        let micros = self.complete_us.load(Ordering::Acquire);
        (micros > 0).then(|| Duration::from_micros(micros))
    }
}

/// How far the windows of one decision include the other members.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Horizon {
    /// The oldest complete batch of the members that serve the flow; `None` if one has sent none.
    oldest: Option<Duration>,
    has_members: bool,
    /// Whether events of a removed member may be missing.
    pub has_gap: bool,
}

/// The other members as sources of window counts.
pub struct WindowPeers {
    settings: WindowsSettings,
    started: BootInstant,
    roster: ArcSwap<Vec<WindowPeer>>,
    roster_version: AtomicU64,
    departures: DepartureFile,
    pending: RwLock<PendingOutcomes>,
    /// Whether there is no other member, and no removed one.
    is_alone: AtomicBool,
    recorded: Notify,
    /// The time of [`Self::now`] from which the exchange is idle.
    active_until: Mutex<Duration>,
    /// The window values that the newest decisions of all members have read.
    pub readings: Readings,
}

impl std::fmt::Debug for WindowPeers {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "WindowPeers({:?})", self.roster.load())
    }
}

impl WindowPeers {
    /// Creates the state without members, and reads the removed ones from the journal's folder.
    pub(crate) fn open(folder: &Path, settings: WindowsSettings) -> Self {
        let departures = DepartureFile::open(folder);
        Self {
            settings,
            started: BootInstant::now(),
            roster: ArcSwap::default(),
            roster_version: AtomicU64::new(0),
            is_alone: AtomicBool::new(departures.list.load().is_empty()),
            departures,
            pending: RwLock::default(),
            recorded: Notify::new(),
            active_until: Mutex::default(),
            readings: Readings::default(),
        }
    }

    /// Returns the settings of the exchange.
    #[must_use]
    pub const fn settings(&self) -> &WindowsSettings {
        &self.settings
    }

    /// Returns the time since the start, with the machine's sleep, in which the exchange measures.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the other members.
    #[must_use]
    pub fn roster(&self) -> Arc<Vec<WindowPeer>> {
        self.roster.load_full()
    }

    /// Returns a number that changes after the roster does. It is 0 before the first roster.
    #[must_use]
    pub fn roster_version(&self) -> u64 {
        self.roster_version.load(Ordering::Acquire)
    }

    /// Replaces the other members, each an id with its region. Those that stay keep their lag.
    /// `joined_after` is a time at which the new ones were no members yet, if that is known.
    pub fn set_roster<'a>(
        &self,
        others: impl Iterator<Item = (u64, &'a str)>,
        joined_after: Option<Duration>,
    ) {
        let known = self.roster.load();
        let peer = |(node_id, region): (u64, &str)| {
            let known = known.iter().find(|peer| peer.node_id == node_id);
            let quiet = match known {
                Some(peer) => Arc::clone(&peer.quiet),
                None => Arc::new(joined_after.map(Quiet::joined_after).unwrap_or_default()),
            };
            WindowPeer {
                quiet,
                node_id,
                region: region.to_owned(),
                complete_us: known.map(|peer| Arc::clone(&peer.complete_us)).unwrap_or_default(),
                known_since: known.map_or_else(|| self.now(), |peer| peer.known_since),
            }
        };
        let roster: Vec<WindowPeer> = others.map(peer).collect();
        let is_alone = roster.is_empty() && self.departures.list.load().is_empty();
        self.roster.store(Arc::new(roster));
        self.roster_version.fetch_add(1, Ordering::Release);
        self.is_alone.store(is_alone, Ordering::Release);

        let mut pending = self.pending.write();
        for removed in known.iter().filter(|peer| !self.is_member(peer.node_id)) {
            pending.set(Origin::Member(removed.node_id), OutcomeNames::default(), self.now());
        }
    }

    /// Returns whether a node is one of the other members.
    #[must_use]
    pub fn is_member(&self, node_id: u64) -> bool {
        self.roster.load().iter().any(|peer| peer.node_id == node_id)
    }

    /// Returns the names of the outcomes that wait in a node's outbox.
    #[must_use]
    pub fn pending_outcomes(&self, holder: Origin) -> OutcomeNames {
        self.pending.read().names_at(holder)
    }

    /// Replaces the names of the outcomes that wait in a node's outbox.
    pub fn set_pending_outcomes(&self, holder: Origin, names: OutcomeNames) {
        if self.pending_outcomes(holder) == names {
            return;
        }

        let mut pending = self.pending.write();
        // Nothing would end the late report of a removed member.
        if matches!(holder, Origin::Member(node_id) if !self.is_member(node_id)) {
            return;
        }
        let now = self.now();
        pending.forget_deliveries(now.saturating_sub(self.unmarked_lag_max()));
        pending.set(holder, names, now);
        drop(pending);

        self.note_activity();
        self.notify_record();
    }

    /// Returns the longest time for which this node can lack a member's event without a mark for its lag.
    fn unmarked_lag_max(&self) -> Duration {
        START_HOLD + Duration::from_millis(self.settings.partial_after_ms)
    }

    /// Returns whether a window may lack a label that waits in an outbox, or has just left one.
    /// The read of the window `began` at that instant, and its store has reported `lag_ms`.
    pub(crate) fn may_lack_label(
        &self,
        flow: &CompiledFlow,
        window: &WindowRead,
        began: Instant,
        lag_ms: u64,
    ) -> bool {
        if !window.counts_labels() {
            return false;
        }

        let pending = self.pending.read();
        let now = self.now();
        let oldest = now.saturating_sub(self.unmarked_lag_max());
        if pending.is_empty_since(oldest) {
            return false;
        }

        // A starting member takes outcomes during its quiet time, so only its batches count here.
        let mut counted_until = now.saturating_sub(began.elapsed() + Duration::from_millis(lag_ms));
        for peer in self.roster.load().iter() {
            counted_until = counted_until.min(peer.complete_at().unwrap_or_default());
        }

        let since = counted_until.max(oldest);
        let label = flow.counted_label(window.counted_flow(flow.name()));
        label.is_some_and(|label| {
            label.outcome_names().any(|name| pending.has_waited_since(name, since))
        })
    }

    /// Makes the coverage of a new member count.
    pub(crate) fn end_joining(&self, peer: &WindowPeer) {
        peer.quiet.is_new.store(false, Ordering::Release);
        self.roster_version.fetch_add(1, Ordering::Release);
    }

    /// Records that this node has everything that a member recorded before `at`, a time of
    /// [`Self::now`].
    pub fn record_complete(&self, node_id: u64, at: Duration) {
        let micros = u64::try_from(at.as_micros()).unwrap_or(u64::MAX);
        if let Some(peer) = self.roster.load().iter().find(|peer| peer.node_id == node_id) {
            peer.complete_us.fetch_max(micros, Ordering::AcqRel);
        }
    }

    /// Makes every lag unknown, because earlier batches no longer cover what this node needs.
    pub fn reset_lags(&self) {
        for peer in self.roster.load().iter() {
            peer.complete_us.store(0, Ordering::Release);
            peer.quiet.revoke(Duration::ZERO);
        }
    }

    /// Returns an instant before which a member recorded nothing that this node lacks; `None` for
    /// no member, or without a complete batch since the start.
    #[must_use]
    pub fn complete_at(&self, node_id: u64) -> Option<Instant> {
        Instant::now().checked_sub(self.lag_of(node_id)?)
    }

    /// Returns the age of [`Self::complete_at`].
    #[must_use]
    pub fn lag_of(&self, node_id: u64) -> Option<Duration> {
        let roster = self.roster.load();
        let peer = roster.iter().find(|peer| peer.node_id == node_id)?;
        peer.complete_at().map(|at| self.now().saturating_sub(at))
    }

    /// Returns the time between a member's last decision and its removal. A member with a larger lag
    /// at the removal may lack its last counts.
    #[must_use]
    pub fn last_counts_wait(&self) -> Duration {
        Duration::from_millis(self.settings.partial_after_ms).min(LAST_COUNTS_WAIT_MAX)
    }

    /// Returns the removed members that had events in windows.
    #[must_use]
    pub fn departures(&self) -> Arc<Vec<Departure>> {
        self.departures.list.load_full()
    }

    /// Adds a removed member or merges its entry, and stores the list if it changes. Blocking.
    ///
    /// # Errors
    /// The disk fails. The entry then holds until the process ends.
    pub fn merge_departure(&self, departure: Departure) -> Result<(), JournalError> {
        self.is_alone.store(false, Ordering::Release);
        self.departures.merge(departure)
    }

    /// Returns whether all records of a removed member have an heir, or are an accepted loss.
    #[must_use]
    pub fn is_settled(&self, node_id: u64) -> bool {
        self.departures.settled.load().contains(&node_id)
    }

    /// Lets the removed members wait for their heirs, unless the store still has their parts.
    pub(crate) fn check_departures(&self, stored_origins: &[u64]) {
        self.departures.limit_to(stored_origins);
    }

    /// Stores that a removed member is settled. Blocking.
    pub(crate) fn settle(&self, node_id: u64) -> Result<(), JournalError> {
        self.departures.settle(node_id)
    }

    /// Returns a future that ends with the next record of this node, polled or not.
    pub fn next_record(&self) -> Notified<'_> {
        self.recorded.notified()
    }

    /// Wakes the requests of members that wait for a change.
    pub fn notify_record(&self) {
        if !self.is_alone() {
            self.recorded.notify_waiters();
        }
    }

    /// Records that members need a low lag now, and wakes their requests if the exchange was idle.
    pub fn note_activity(&self) {
        let now = self.now();
        let idle_since = std::mem::replace(&mut *self.active_until.lock(), now + ACTIVE_TIME);

        if idle_since <= now {
            self.recorded.notify_waiters();
        }
    }

    /// Returns whether the last activity is so old that this node may send heartbeats slowly.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        *self.active_until.lock() <= self.now()
    }

    /// Returns whether there is no other member, and no removed one.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Acquire)
    }

    /// Returns how far a flow's windows include the others; `None` on a single node. Call it before
    /// the windows are read, so that it claims no batch that the reading lacks.
    pub(crate) fn horizon(
        &self,
        state: &ServingState,
        flow: &CompiledFlow,
        as_of: TimestampMs,
    ) -> Option<Horizon> {
        if self.is_alone() {
            return None;
        }
        let mut horizon =
            Horizon { oldest: Some(Duration::MAX), has_members: false, has_gap: false };
        let (roster, departures) = (self.roster.load(), self.departures.list.load());
        let mut previous = None;
        for read in flow.windows() {
            let counted = read.counted_flow(flow.name());
            horizon.has_gap |=
                departures.iter().any(|gone| gone.leaves_gap(counted, read.window_ms, as_of));
            if previous.replace(counted) == Some(counted) {
                continue;
            }
            let regions = state.regions_of_flow(counted).unwrap_or_default();
            for peer in roster.iter().filter(|peer| allows_region(regions, &peer.region)) {
                horizon.has_members = true;
                // `None` is less than every time.
                horizon.oldest = horizon.oldest.min(peer.counted_until());
            }
        }
        Some(horizon)
    }

    /// Returns the lag of a horizon in milliseconds, and whether it makes windows partial.
    pub(crate) fn judge(&self, horizon: Horizon) -> (u64, bool) {
        let lag_ms = if horizon.has_members { lag::lag_ms(horizon.oldest, self.now()) } else { 0 };
        (lag_ms, horizon.has_gap || lag_ms >= self.settings.partial_after_ms)
    }
}
