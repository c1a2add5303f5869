//! The windows that have counts whose records are lost.
//!
//! Batches have brought those counts, so only the windows that their node had can have them. A window
//! that began later gets the event from its resend.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_journal::Journal;
use verdict_rules::WindowRead;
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
    pub fn are_in(&self, window: WindowId, read: &WindowRead) -> Option<bool> {
        let part = match self {
            Self::OfMember(coverage) => coverage.get(&window),
            Self::Restored(coverage) if !read.storage.in_valkey => {
                coverage.get(&forwarded_id(window))
            }
            // Valkey may be newer than the backup, and has its own doubts after a restore.
            Self::Restored(_) | Self::Unknown => return None,
        };

        match part {
            Some(part) if part.missing_until_ms == FILLING => None,
            part => Some(part.is_some()),
        }
    }
}

impl Filling {
    /// Returns the windows over a flow that certainly lack what a lost node has counted.
    pub(crate) fn windows_without(
        &self,
        plan: &Plan,
        flow: &str,
        node: u64,
    ) -> BTreeMap<WindowId, Arc<WindowRead>> {
        let lost = LostCounts::read(&self.journal, &self.peers.departures(), node);
        let lacks = |counter: &&Counter| {
            counter.flow() == flow && lost.are_in(counter.id, &counter.read) == Some(false)
        };

        let lacking = plan.counters.values().filter(lacks);
        lacking.map(|counter| (counter.id, Arc::clone(&counter.read))).collect()
    }
}
