//! The windows that have counts whose records are lost.
//!
//! Batches have brought those counts, so only the windows that their node had can have them. A window
//! that began later gets the event from its resend.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_journal::{DecisionId, Journal, JournalError};
use verdict_rules::WindowRead;
use verdict_supervision::clock;
use verdict_windows::lag::Departure;

use super::Filling;
use super::coverage::{Coverage, FILLING, Note, coverage_of, forwarded_id};
use super::ledger::WindowId;
use super::plan::{Counter, Plan};
use super::restored::of_members;

/// The evidence of which windows have the counts of a node that is gone.
pub(super) enum LostCounts {
    /// The last coverage of a removed member.
    OfMember(Coverage),
    /// The coverages of the nodes that hold the counts of a restore.
    Restored(Coverage),
    Unknown,
}

impl LostCounts {
    /// Reads the evidence for a node. One that was not removed may be from before a restore.
    pub fn read(own: &Journal, departures: &[Departure], node: u64) -> Self {
        if departures.iter().any(|gone| gone.node_id == node) {
            let coverage = coverage_of(own, Some(node));
            return if coverage.is_empty() { Self::Unknown } else { Self::OfMember(coverage) };
        }

        let coverages = [coverage_of(own, None)].into_iter().chain(of_members(own).0);

        // Each restored coverage names its journal, so only its holder forwards that note.
        let forwarded = forwarded_id(Note::Writes.id(0, 0));
        let restored: Coverage =
            coverages.filter(|coverage| coverage.contains_key(&forwarded)).flatten().collect();

        if restored.is_empty() { Self::Unknown } else { Self::Restored(restored) }
    }

    /// Returns whether a window has the counts; `None` if that is unknown.
    pub fn are_in(&self, window: WindowId, in_valkey: bool) -> Option<bool> {
        let part = match self {
            Self::OfMember(coverage) => coverage.get(&window),
            Self::Restored(coverage) if !in_valkey => coverage.get(&forwarded_id(window)),
            // Valkey may be newer than the backup, and has its own doubts after a restore.
            Self::Restored(_) | Self::Unknown => return None,
        };

        match part {
            Some(part) if part.missing_until_ms == FILLING => None,
            part => Some(part.is_some()),
        }
    }
}

/// A decision or a label that a node has counted and lost.
#[derive(Clone, Copy)]
pub(crate) struct LostFrame {
    pub id: u128,
    pub node: u64,
    pub at: TimestampMs,
    pub is_label: bool,
}

impl LostFrame {
    pub(crate) fn of_decision(id: DecisionId) -> Self {
        Self { id: id.0, node: id.node().into(), at: id.at(), is_label: false }
    }
}

/// What Valkey shows of a lost frame.
pub(crate) struct LostEvidence {
    /// Whether its key has its id; `None` if the key has forgotten the ids of that time.
    pub is_in_key: Option<bool>,
    /// Whether the key's server has lost all its data since.
    pub is_emptied: bool,
}

/// A double that begins to count in place of its lost first decision.
pub(crate) struct StandIn<'a> {
    pub flow: &'a str,
    pub lost: DecisionId,
    pub recorded_ms: i64,
    /// The arrival of its first outcome.
    pub labelled_ms: Option<i64>,
}

impl Filling {
    /// Marks the stopped windows that would lack a stand-in at their return, because their backfill
    /// begins after its record or its outcome. Blocking.
    pub(crate) fn mark_stopped_without(&self, stand_in: &StandIn<'_>) -> Result<(), JournalError> {
        let Some(book) = &mut self.known.lock().book else { return Ok(()) };
        let node = stand_in.lost.node().into();
        let lost = LostCounts::read(&self.journal, &self.peers.departures(), node);

        for (&window, entry) in &mut book.ledger.windows {
            let is_of_flow = entry.flow.as_deref() == Some(stand_in.flow);
            let Some((_, stopped_ms)) = entry.stopped.filter(|_| is_of_flow) else { continue };

            let would_lack = if entry.counts_labels {
                stand_in.labelled_ms.is_some_and(|at_ms| at_ms <= stopped_ms)
            } else {
                // Valkey can lose the count, and no frame has this window's event for a refill.
                let keeps_lost = !entry.in_valkey && lost.are_in(window, false) == Some(true);
                !keeps_lost && stand_in.recorded_ms <= stopped_ms
            };
            if would_lack {
                entry.corrected_ms = Some(clock::now().0);
            }
        }
        book.try_store(&self.journal)
    }

    /// Returns whether a window in Valkey lacks a lost frame, and marks the flow if that is unknown. A
    /// node can die after announcing an id, and before writing to Valkey. The caller must not hold the
    /// plan. Blocking.
    pub(crate) fn lacks_in_valkey(
        &self,
        flow: &str,
        window: WindowId,
        lost: LostFrame,
        evidence: &LostEvidence,
    ) -> bool {
        // After a restore, Valkey may have an earlier stand-in instead of the frame, and has its own doubts.
        let is_of_member = self.is_removed(lost.node);

        match evidence.is_in_key {
            Some(true) => false,
            Some(false) if is_of_member && self.has_begun(window, lost.at) => true,
            _ if evidence.is_emptied || !is_of_member => evidence.is_emptied,
            _ => {
                self.mark_unchecked_resend(flow, lost.at.0);
                false
            }
        }
    }

    /// Returns whether a window had begun at a time. Otherwise a backfill has counted, which leaves no ids.
    fn has_begun(&self, window: WindowId, at: TimestampMs) -> bool {
        let known = self.known.lock();
        let entry = known.book.as_ref().and_then(|book| book.ledger.windows.get(&window));
        entry.is_some_and(|entry| entry.began_ms <= Some(at.0))
    }

    /// Returns the windows over a flow that certainly lack what a lost node has counted.
    pub(crate) fn windows_without(
        &self,
        plan: &Plan,
        flow: &str,
        node: u64,
    ) -> BTreeMap<WindowId, Arc<WindowRead>> {
        let lost = LostCounts::read(&self.journal, &self.peers.departures(), node);
        let lacks = |counter: &&Counter| {
            counter.flow() == flow
                && lost.are_in(counter.id, counter.read.storage.in_valkey) == Some(false)
        };

        let lacking = plan.counters.values().filter(lacks);
        lacking.map(|counter| (counter.id, Arc::clone(&counter.read))).collect()
    }
}
