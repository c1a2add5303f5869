//! The backfill from the replicas of a member that is away.
//!
//! Each node asks the holder of a replica for the events, and keeps them only until the member returns
//! or is removed. The window stays marked, because a replica may lack the member's last records.
//! Valkey could not drop the events again, so those of its windows stay in memory too.

use serde::{Deserialize, Serialize};
use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_journal::{Journal, JournalId, Place, RecordReadError};
use verdict_rules::window::{WindowMeasure, WindowSpan};
use verdict_supervision::clock;
use verdict_windows::{Event, EventValue, ReplicaScan, Scope};

use super::Members;
use super::coverage::{Note, coverage_of, inventory_of};
use super::inherited::{JournalEnd, Pass};
use super::inventory::{Share, Skipped, WHOLE};
use super::ledger::WindowId;
use super::plan::Counter;
use super::scan::{Job, Scan, Sources};
use crate::peers::WindowPeer;

/// A request for the next events that a replica adds to a window.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ReplicaQuery {
    /// The journal of the replica.
    pub journal: JournalId,
    window: WindowId,
    from: Place,
}

/// The events of one step through a replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplicaPage {
    scope: Scope,
    events: Vec<ReplicaEvent>,
    next: Place,
}

#[derive(Debug, Serialize, Deserialize)]
struct ReplicaEvent {
    series: u128,
    span: WindowSpan,
    measure: WindowMeasure,
    at: TimestampMs,
    value: Option<EventValue>,
}

impl From<Event> for ReplicaEvent {
    fn from(Event { series, span, measure, at, value, .. }: Event) -> Self {
        Self { series, span, measure, at, value }
    }
}

impl ReplicaEvent {
    fn into_event(self) -> Event {
        let Self { series, span, measure, at, value } = self;
        Event { series, span, measure, at, value, settled: None, in_valkey: false }
    }
}

/// The part of a replica that a window lacks.
#[derive(Debug)]
pub struct ReplicaGap {
    /// The request for its first events.
    pub query: ReplicaQuery,
    member: u64,
    scan: ReplicaScan,
}

/// Returns whether a region may keep the events of a window.
fn is_kept_in(state: &ServingState, counter: &Counter, region: &str) -> bool {
    let regions = state.regions_of_flow(counter.flow());
    regions.is_some_and(|regions| allows_region(regions, region))
}

impl Members<'_> {
    /// Returns the windows that a member did not count when it sent its last batch.
    pub fn windows_new_to(&self, state: &ServingState, peer: &WindowPeer) -> Vec<WindowId> {
        let coverage = coverage_of(&self.backfill.journal, Some(peer.node_id));
        let store = self.backfill.journal.windows();
        let is_in_transfer = coverage.is_empty() && store.origins().contains(&peer.node_id);
        if is_in_transfer || store.cursor(peer.node_id).is_in_backlog() {
            // The pages so far have brought an unknown share of its counts.
            return Vec::new();
        }

        let plan = self.backfill.plan.read();
        let kept =
            plan.counters.values().filter(|counter| is_kept_in(state, counter, &peer.region));

        // Only a coverage shows that the member has sent no backfill to Valkey.
        let kept = kept.filter(|counter| !counter.read.storage.in_valkey || !coverage.is_empty());
        kept.map(|counter| counter.id).filter(|id| !coverage.contains_key(id)).collect()
    }

    /// Returns what the windows lack of a journal whose owner is away.
    pub fn replica_gaps(
        &self,
        state: &ServingState,
        owner: &WindowPeer,
        journal: JournalId,
    ) -> Vec<ReplicaGap> {
        let member = owner.node_id;
        let inventory = inventory_of(&self.backfill.journal, Some(member)).unwrap_or_default();

        let mut gaps = Vec::new();
        for window in self.windows_new_to(state, owner) {
            let scan = self
                .backfill
                .journal
                .windows()
                .replica_scan(member, Note::Offset.id(journal.0, window));
            let counted = inventory.journals.get(&journal.0).map(|shares| shares.of(window).offset);
            let from = scan.offset.map(Place).max(counted);
            if from != Some(WHOLE) {
                let query = ReplicaQuery { journal, window, from: from.unwrap_or_default() };
                gaps.push(ReplicaGap { query, member, scan });
            }
        }

        // A batch may have arrived before a scan took its state. The store detects any later one.
        let still_new = self.windows_new_to(state, owner);
        gaps.retain(|gap| still_new.contains(&gap.query.window));
        gaps
    }

    /// Reads one step of a replica for a node in `region`. Returns `None` if this node does not have
    /// the window yet, or the region may not get it. Blocking.
    pub fn read_replica(
        &self,
        sources: Sources<'_>,
        journal: Journal,
        query: ReplicaQuery,
        region: &str,
    ) -> Result<Option<ReplicaPage>, RecordReadError> {
        let counter = self.backfill.plan.read().counters.get(&query.window).cloned();
        let Some(counter) = counter.filter(|counter| is_kept_in(sources.state, counter, region))
        else {
            return Ok(None);
        };

        let end = journal.places().end;
        let readers = self.backfill.plan.read().readers_of(counter.flow());
        let job = Job {
            flow: counter.flow().to_owned(),
            readers,
            window_ms: counter.read.window_ms,
            counts_labels: counter.read.counts_labels(),
            counters: vec![counter],
            shares: vec![Share { skipped: Skipped::Counted, ..Share::default() }],
            range: query.from.min(end)..end,
            flow_start: None,
            corrupted: Vec::new(),
            carries: false,
            pass: Some(Pass { journal, end: JournalEnd { offset: end, at_ms: None } }),
            first_event_ms: None,
            inherited: Vec::new(),
        };
        let mut scanned = Scan::new(sources, &job).run()?;

        let past = scanned.for_valkey.remove(&query.window).unwrap_or(scanned.past);
        let events = past.into_events().into_iter().map(ReplicaEvent::from).collect();
        Ok(Some(ReplicaPage { scope: Scope::of_flow(&job.flow), events, next: scanned.next }))
    }

    /// Counts a page, unless its member has returned or is removed. Returns whether it did. Blocking.
    pub fn add_from_replica(&self, gap: &ReplicaGap, page: ReplicaPage) -> bool {
        // A removal drops the events under this lock.
        let _known = self.backfill.known.lock();
        let is_removed =
            self.backfill.peers.departures().iter().any(|gone| gone.node_id == gap.member);
        if is_removed || page.next <= gap.query.from {
            return false;
        }

        let events: Vec<Event> = page.events.into_iter().map(ReplicaEvent::into_event).collect();
        let store = self.backfill.journal.windows();
        store.add_from_replica(&gap.scan, page.scope, &events, page.next.0, clock::now())
    }
}
