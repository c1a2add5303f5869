//! The backfill: a window that starts to count gets the past from all journals that this node owns.
//!
//! ```text
//! change ──> plan: every record counts the window from here on ──> ledger: the gap before it
//!                                                                      │
//! decisions <── coverage of all members <── batches <── own buckets <──┴── scan of the gap
//! ```
//!
//! A record's head lists the series that it counted, and a scan adds only the others. The same scan
//! carries windows over to the cluster's window key: it renames the series that a head lists under
//! the node's own name. Without a window key nothing is backfilled, and `WindowAges` applies.

mod accepted;
mod claims;
mod coverage;
mod duplicates;
mod first_events;
mod handover;
pub mod imported;
mod imports;
mod inherited;
mod inventory;
mod ledger;
mod members;
mod migrations;
mod plan;
mod replicas;
mod report;
mod scan;
mod step;
mod tracker;
mod valkey;
mod worker;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use verdict_compiler::{ServedFlow, ServingState};
use verdict_config::TimestampMs;
use verdict_config::settings::WindowsSettings;
use verdict_decisions::Session;
use verdict_journal::{Journal, JournalError, JournalRecovery, PastEvents, Place as Offset};
use verdict_rules::window::WindowMeasure;
use verdict_supervision::clock;
use verdict_windows::COVERAGE_BYTES_MAX;
use verdict_windows::valkey::Generation;

use crate::causes::Cause;
use crate::migrations::window_ages::WindowAges;
use crate::peers::{WindowPeer, WindowPeers};
pub use accepted::LostEvents;
pub use claims::{ImportClaim, ImportClaims};
use coverage::{BACKFILLING, COMPLETE, Coverages};
pub use first_events::FirstEvents;
pub use handover::{OpenHandover, Recovery};
use imported::FirstDecisions;
pub use imports::Imports;
use inventory::Inventory;
pub use members::Members;
pub use plan::Plan;
pub use replicas::{ReplicaGap, ReplicaPage, ReplicaQuery};
pub use report::Report;
pub use scan::{Sources, is_decided_again};
use tracker::Tracker;
pub(crate) use valkey::ValkeyWindows;
pub use worker::Task;

/// Interval between two looks at the coverage while a change waits.
const WAIT_INTERVAL: Duration = Duration::from_millis(1);

/// The state of backfills on this node. Locks are taken in the order of the fields.
pub struct Backfill {
    /// Held while imported events are stored, so that each is stored once.
    import_turn: Mutex<FirstDecisions>,
    /// The ids that are being imported.
    import_claims: ImportClaims,
    /// Held during a step of the scan, and during a change of the key. It has the last window's id.
    turn: Mutex<u64>,
    known: Mutex<Known>,
    plan: RwLock<Plan>,
    pub(crate) journal: Journal,
    /// The journals of nodes that are gone, which this node keeps.
    pub(crate) inherited: Mutex<Vec<Journal>>,
    ages: WindowAges,
    /// The time from which the windows have the events of each flow.
    pub first_events: FirstEvents,
    pub(crate) peers: Arc<WindowPeers>,
    /// The segments in which this start has found lost records.
    corrupted: Vec<Range<Offset>>,
    /// The time until which the journal lacks events, or [`COMPLETE`].
    lost_ms: AtomicI64,
    /// Copies from the ledger, which the tasks of Valkey read without waiting for the disk.
    pub(crate) generation: ArcSwap<Generation>,
    pub(crate) is_stale: AtomicBool,
    /// Number of window keys that this process has used.
    keys: AtomicU64,
    /// Number of plans that brought a window.
    plans: AtomicU64,
    /// Whether series under the node's own names are left.
    has_old_names: AtomicBool,
    /// Whether a gap may be open.
    is_busy: AtomicBool,
    /// Whether cursors have changed outside a step.
    needs_checkpoint: AtomicBool,
    /// Whether members may take this node for quiet at its start: it is new, or had stopped in order.
    starts_quiet: AtomicBool,
    has_stopped: AtomicBool,
    /// Signal for the worker after a gap has opened.
    wake: Notify,
}

#[derive(Default)]
struct Known {
    /// `None` without a window key.
    tracker: Option<Tracker>,
    /// The flows of the last observed state.
    flows: Arc<BTreeMap<String, Arc<ServedFlow>>>,
    /// Whether the plan may have flows of overlays, which can end without a change of any flow.
    has_overlays: bool,
}

/// What a decision found before it read its windows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BeforeRead {
    keys: u64,
    is_partial: bool,
}

impl Backfill {
    /// Reads the ledger, and plans the windows of the first state. Blocking.
    pub fn open(
        journal: Journal,
        inherited: Vec<Journal>,
        recovery: &JournalRecovery,
        settings: WindowsSettings,
        state: &ServingState,
    ) -> Self {
        let peers = Arc::new(WindowPeers::open(journal.folder(), settings));
        let forgotten = recovery.needs_filling.then(|| Tracker::forget(&journal)).flatten();
        peers.check_departures(&journal.windows().origins());

        let this = Self {
            import_turn: Mutex::default(),
            import_claims: ImportClaims::default(),
            turn: Mutex::new(0),
            known: Mutex::default(),
            plan: RwLock::default(),
            ages: WindowAges::open(journal.folder(), journal.clone()),
            keys: AtomicU64::new(journal.window_key().is_some().into()),
            lost_ms: AtomicI64::new(journal.lost_until().map_or(COMPLETE, |until| until.0)),
            generation: ArcSwap::default(),
            is_stale: AtomicBool::new(false),
            corrupted: journal.corrupted_segments(&recovery.damage),
            needs_checkpoint: AtomicBool::new(false),
            starts_quiet: AtomicBool::new(journal.window_key().is_none()),
            has_stopped: AtomicBool::new(false),
            journal,
            inherited: Mutex::new(inherited),
            first_events: FirstEvents::default(),
            peers,
            plans: AtomicU64::new(0),
            has_old_names: AtomicBool::new(false),
            is_busy: AtomicBool::new(false),
            wake: Notify::new(),
        };
        this.observe(state);
        this.open_tracker(&mut this.known.lock(), forgotten);
        this
    }

    /// Installs the cluster's window key, and begins to carry the windows over to it. Blocking.
    pub fn install_key(&self, key: [u8; 32]) -> Result<(), JournalError> {
        let (_turn, mut known) = (self.turn.lock(), self.known.lock());
        if self.journal.window_key() == Some(key) {
            return Ok(());
        }
        // Series under the new names are empty at first, and no decision may take them for complete.
        self.journal.windows().set_coverage(Vec::new());
        self.keys.fetch_add(1, Ordering::SeqCst);
        self.is_busy.store(true, Ordering::SeqCst);
        self.wake.notify_one();
        let installed = {
            // No record may name its series before this step and be written after it.
            let mut plan = self.plan.write();
            let installed = self.journal.install_window_key(key);
            plan.renamed_at = Some(Instant::now());
            installed
        };
        self.open_tracker(&mut known, None);
        if known.tracker.is_none() {
            self.keys.store(0, Ordering::SeqCst);
        }
        installed
    }

    fn open_tracker(&self, known: &mut Known, forgotten: Option<Inventory>) {
        let Some(key) = self.journal.window_key() else { return };
        let plan = self.plan.read();
        let inherited = self.inherited.lock().clone();
        let tracker =
            known.tracker.insert(Tracker::open(&self.journal, &key, &plan, &self.ages, &inherited));
        forgotten.into_iter().for_each(|inventory| tracker.take_back(inventory));

        self.starts_quiet
            .fetch_or(std::mem::take(&mut tracker.ledger.has_stopped), Ordering::AcqRel);
        self.has_old_names.store(tracker.find_old_names(&self.journal), Ordering::Release);
        tracker.add_corrupted(&self.corrupted, self.journal.places().start);
        tracker.add_older_flows(known.flows.keys(), &self.journal);
        tracker.add_flows(known.flows.keys(), self.journal.places().end);
        tracker.stop_others(&plan, self.journal.places().end);
        tracker.start(&plan, self.journal.places().end);
        drop(plan);

        self.announce(tracker);
    }

    /// Stores the ledger, gives decisions and members the coverage, and wakes the worker.
    fn announce(&self, tracker: &mut Tracker) {
        let inherited = self.inherited.lock().clone();
        tracker.forget_cursors(&inherited);
        for gone in self.peers.departures().iter() {
            // Its heir counts the same events.
            self.journal.windows().forget_replicas(gone.node_id);
        }

        self.journal.start_window_offsets();
        let adopted = self.follow_handovers(tracker, &inherited);
        tracker.add_lost(self.lost_until_ms());

        self.first_events.merge(&mut tracker.ledger.first_events_ms);
        tracker.store(&self.journal);
        if tracker.has_gap() {
            self.is_busy.store(true, Ordering::SeqCst);
            self.wake.notify_one();
        }
        self.generation.store(Arc::new(tracker.ledger.generation.clone()));
        self.is_stale.store(tracker.ledger.stale_ms.is_some(), Ordering::Release);

        let mut coverage = tracker.encode_coverage(&self.journal);
        if coverage.len() > COVERAGE_BYTES_MAX {
            coverage.clear();
            tracing::error!("the flows have too many windows, so all are partial: remove some");
        }

        let store = self.journal.windows();
        if adopted.is_empty() {
            store.set_note(tracker.encode_note());
            store.set_coverage(coverage);
        } else {
            store.adopt(&adopted, coverage, tracker.encode_note());
        }
        self.peers.notify_record();
    }

    /// Replaces the plan. The ledger has the end of a window before records can lack it, and the
    /// start of a window only after they all have it.
    fn replace_plan(&self, known: &mut Known, next: Plan) {
        if next.counters.values().any(|it| it.read.storage.in_valkey) {
            self.journal.start_valkey(self.journal.places().end);
        }
        let Some(tracker) = &mut known.tracker else {
            *self.plan.write() = next;
            return;
        };
        tracker.stop_others(&next, self.journal.places().end);
        tracker.store(&self.journal);
        let end = {
            let mut plan = self.plan.write();
            let is_wider = next.counters.keys().any(|id| !plan.counters.contains_key(id));
            self.plans.fetch_add(is_wider.into(), Ordering::SeqCst);
            *plan = next;
            self.journal.places().end
        };
        tracker.start(&self.plan.read(), end);
        self.announce(tracker);
    }

    /// Lets the new windows of a state count, although it is not served yet. Returns whether there
    /// are any to backfill. Blocking.
    pub fn prepare(&self, state: &ServingState) -> bool {
        let known = &mut *self.known.lock();
        let is_changed = !Arc::ptr_eq(&known.flows, &state.flows);
        let Some(tracker) = known.tracker.as_mut().filter(|_| is_changed) else { return false };
        tracker.add_flows(state.flows.keys(), self.journal.places().end);
        let mut next = Plan { revision: state.revision, ..self.plan.read().clone() };
        let new = state.flows.values().filter(|served| next.add(&served.flow)).count();
        if new > 0 {
            self.replace_plan(known, next);
        }
        new > 0
    }

    /// Returns the windows of `state` that `before` lacks, each with its regions.
    fn new_windows<'a>(
        state: &'a ServingState,
        before: &ServingState,
    ) -> Vec<(ledger::WindowId, &'a [String])> {
        let (mut old, mut new) = (Plan::default(), Plan::default());
        before.flows.values().for_each(|served| _ = old.add(&served.flow));
        state.flows.values().for_each(|served| _ = new.add(&served.flow));
        let added = new.counters.values().filter(|it| !old.counters.contains_key(&it.id));
        added.map(|it| (it.id, state.regions_of_flow(it.flow()).unwrap_or_default())).collect()
    }

    /// Waits until this node and the members that are not silent have backfilled the new windows of a
    /// state, at most `windows.fill_wait_ms` and until `is_urgent`. Blocking.
    pub fn wait_for_members(
        &self,
        state: &ServingState,
        before: &ServingState,
        is_urgent: impl Fn() -> bool,
    ) {
        let (windows, settings) = (Self::new_windows(state, before), self.peers.settings());
        let deadline = Instant::now() + Duration::from_millis(settings.fill_wait_ms);
        let silent_after = Duration::from_millis(settings.partial_after_ms);
        let mut seen = None;
        while Instant::now() < deadline && !is_urgent() {
            let roster = self.peers.roster();
            let is_live = |peer: &&WindowPeer| {
                self.peers.lag_of(peer.node_id).is_some_and(|lag| lag < silent_after)
            };
            let live: Vec<&WindowPeer> = roster.iter().filter(is_live).collect();
            let now = Some((self.journal.windows().coverage_version(), live.len()));
            if std::mem::replace(&mut seen, now) != now {
                let all = Coverages::read(&self.journal, live.into_iter());
                if windows
                    .iter()
                    .all(|(id, regions)| all.missing_until_ms(*id, regions) < BACKFILLING)
                {
                    return;
                }
            }
            std::thread::sleep(WAIT_INTERVAL);
        }
    }

    /// Waits until this node has backfilled its own parts, at most `windows.fill_wait_ms`.
    pub async fn wait_for_own_parts(&self) {
        let deadline = Instant::now() + Duration::from_millis(self.peers.settings().fill_wait_ms);
        while self.is_busy() && Instant::now() < deadline {
            tokio::time::sleep(WAIT_INTERVAL).await;
        }
    }

    /// Plans exactly the windows of a state that is about to be served. Blocking, unless the flows
    /// are unchanged.
    pub fn observe(&self, state: &ServingState) {
        let known = &mut *self.known.lock();
        if self.keys.load(Ordering::SeqCst) == 0 {
            self.ages.observe(state, clock::now());
        }
        let has_overlays = !state.rollouts.live.is_empty();
        let had_overlays = std::mem::replace(&mut known.has_overlays, has_overlays);
        let flows = std::mem::replace(&mut known.flows, Arc::clone(&state.flows));
        if Arc::ptr_eq(&flows, &state.flows) && !had_overlays && !has_overlays {
            return;
        }
        let renamed_at = self.plan.read().renamed_at;
        let mut next = Plan { revision: state.revision, renamed_at, ..Plan::default() };
        state.flows.values().for_each(|served| _ = next.add(&served.flow));
        let overlays = state.rollouts.live.iter().filter_map(|rollout| rollout.other_flow());
        overlays.for_each(|served| next.add_overlay(&served.flow));
        self.replace_plan(known, next);
    }

    /// Adds the windows of an overlay's flow. Blocking.
    pub fn observe_overlay(&self, served: &ServedFlow) {
        let known = &mut *self.known.lock();
        if known.tracker.is_none() {
            self.ages.observe_overlay(served, clock::now());
        }
        known.has_overlays = true;
        let mut next = self.plan.read().clone();
        next.add_overlay(&served.flow);
        self.replace_plan(known, next);
    }

    /// Returns the plan. A record must be written before the guard is dropped.
    pub fn plan(&self) -> RwLockReadGuard<'_, Plan> {
        self.plan.read()
    }

    /// Returns a number that changes when the plan gets a window.
    pub fn plan_version(&self) -> u64 {
        self.plans.load(Ordering::SeqCst)
    }

    /// Extends the gaps of label windows to the end of the journal. Outcomes are too many to be
    /// written under the plan's lock, so their writer calls this if the plan changed meanwhile.
    /// Blocking.
    pub fn refill_labels(&self) {
        let known = &mut *self.known.lock();
        let Some(tracker) = &mut known.tracker else { return };
        for counter in self.plan.read().counters.values().filter(|it| it.read.counts_labels()) {
            let entry = tracker.ledger.windows.get_mut(&counter.id);
            if let Some(gap) = entry.and_then(|entry| entry.gaps.last_mut()) {
                gap.end = self.journal.places().end;
            }
        }
        self.announce(tracker);
    }

    /// Returns whether a gap may be open.
    pub fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::SeqCst)
    }

    /// Returns whether a window of a flow may include lost events. It stands in for the ledger.
    fn includes_lost(&self, served: &ServedFlow) -> bool {
        let lost_ms = self.lost_ms.load(Ordering::SeqCst);
        let includes = |span| clock::now().0 < coverage::partial_until_ms(span, lost_ms);
        lost_ms != COMPLETE && served.flow.windows().iter().any(|read| includes(read.span()))
    }

    /// Prepares the read of a session's windows. The coverage is taken first, so that it claims
    /// nothing that the read lacks.
    pub(crate) fn before_read(
        &self,
        state: &ServingState,
        served: &ServedFlow,
        session: &Session,
    ) -> BeforeRead {
        let keys = self.keys.load(Ordering::SeqCst);
        if keys == 0 {
            let is_partial = served.windows.get().is_some_and(|it| it.is_partial(session));
            return BeforeRead { keys, is_partial: is_partial || self.includes_lost(served) };
        }
        let is_partial = self.is_uncovered(state, served, |windows| windows.is_partial(session));
        if self.has_old_names.load(Ordering::Acquire) {
            self.rename_series(session);
        }
        BeforeRead { keys, is_partial }
    }

    /// Returns whether a window that was just read lacks events of the past.
    pub(crate) fn is_partial(&self, before: BeforeRead) -> bool {
        before.is_partial || before.keys != self.keys.load(Ordering::SeqCst)
    }

    /// Returns the cause for which [`Self::is_partial`] has just held for a flow.
    pub(crate) fn cause_of_partial(&self, served: &ServedFlow) -> Cause {
        match served.coverage.load().as_deref() {
            Some((_, windows)) if windows.last_ms != BACKFILLING => Cause::MissingEvents,
            None if self.includes_lost(served) => Cause::MissingEvents,
            _ => Cause::Backfill,
        }
    }

    /// Returns whether one of the selected windows of a flow lacks events of the past. Call it before
    /// a read that has no session.
    pub(crate) fn lacks_past(
        &self,
        state: &ServingState,
        served: &ServedFlow,
        as_of: TimestampMs,
        is_read: impl Fn(&verdict_rules::WindowRead) -> bool,
    ) -> bool {
        let lacks = |windows: &verdict_compiler::FlowWindows| {
            let mut reads = served.flow.windows().iter().zip(&windows.until_ms);
            reads.any(|(read, until_ms)| as_of.0 < *until_ms && is_read(read))
        };
        if self.keys.load(Ordering::SeqCst) == 0 {
            return served.windows.get().is_some_and(lacks) || self.includes_lost(served);
        }
        self.is_uncovered(state, served, lacks)
    }

    fn is_uncovered(
        &self,
        state: &ServingState,
        served: &ServedFlow,
        is_partial: impl Fn(&verdict_compiler::FlowWindows) -> bool,
    ) -> bool {
        let coverage_version = self.journal.windows().coverage_version();
        let versions = [coverage_version, self.peers.roster_version(), state.revision];
        if let Some((known, windows)) = served.coverage.load().as_deref()
            && *known == versions
        {
            return is_partial(windows);
        }
        let roster = self.peers.roster();
        let windows = Coverages::read(&self.journal, roster.iter()).of_flow(state, &served.flow);
        let is_partial = is_partial(&windows);
        served.coverage.store(Some(Arc::new((versions, windows))));
        is_partial
    }

    /// Renames the series that a request reads. Its key gives both names, also if no record does.
    fn rename_series(&self, session: &Session) {
        for query in session.window_queries() {
            let (reader, read) = (session.flow().name(), &query.read);
            if WindowMeasure::of(read.function) != WindowMeasure::Values && !read.storage.in_valkey
            {
                let old = self.journal.legacy_series(reader, read, &query.key);
                let mut past = PastEvents::default();
                past.rename(old, self.journal.series(reader, read, &query.key));
                self.journal.add_past(read.counted_flow(reader), past, None);
            }
        }
    }
}
