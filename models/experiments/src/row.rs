//! The row of a unit: the set of its decisions and outcomes.
//!
//! Insertion is commutative and idempotent, and the limits keep the earliest events. So two homes
//! that received the same events have the same bytes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use smallvec::SmallVec;

use crate::event::{DecisionEvent, DecodeError, EventKind, OutcomeEvent, Reader, TextHash, Writer};

/// A row stores this many times the outcomes that it admits. Several nodes may acknowledge outcomes
/// of one unit at the same time, or while its homes are away.
const OUTCOME_SLACK: usize = 2;
/// A row stores this many times the decisions that one run may have.
const DECISION_SLACK: usize = 8;

/// The events of a unit with their times, by id. Ids of decisions ascend with time.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Row {
    pub decisions: BTreeMap<u128, (i64, DecisionEvent)>,
    pub outcomes: BTreeMap<TextHash, (i64, OutcomeEvent)>,
}

impl Row {
    pub(crate) fn unpack(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut row = Self::default();
        row.insert_packed(bytes).map(|()| row)
    }

    pub(crate) fn insert_packed(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader(bytes);
        while !reader.0.is_empty() {
            let (at_ms, kind) = reader.body()?;
            self.insert(at_ms, kind);
        }
        Ok(())
    }

    pub(crate) fn pack(&self) -> Box<[u8]> {
        let mut bytes = Vec::with_capacity(self.len() * 64);
        let mut writer = Writer(&mut bytes);
        self.decisions.values().for_each(|(at_ms, decision)| writer.decision(*at_ms, decision));
        self.outcomes.values().for_each(|(at_ms, outcome)| writer.outcome(*at_ms, outcome));
        // A copy has the exact size. An allocator may ignore a request to shrink.
        bytes.as_slice().into()
    }

    pub(crate) fn len(&self) -> usize {
        self.decisions.len() + self.outcomes.len()
    }

    /// Returns the runs that the unit was exposed to, ascending.
    pub(crate) fn runs(&self) -> SmallVec<[u64; 8]> {
        let mut runs = SmallVec::new();
        for exposed in self.decisions.values().flat_map(|(_, decision)| &decision.exposures) {
            if let Err(position) = runs.binary_search(&exposed.run) {
                runs.insert(position, exposed.run);
            }
        }
        runs
    }

    /// Returns whether the row has an event with the same id.
    pub(crate) fn contains(&self, kind: &EventKind) -> bool {
        match kind {
            EventKind::Decision(decision) => self.decisions.contains_key(&decision.id),
            EventKind::Outcome(outcome) => self.outcomes.contains_key(&outcome.id),
            EventKind::Erasure => false,
        }
    }

    /// Adds an event, and returns whether the row changed.
    pub(crate) fn insert(&mut self, at_ms: i64, kind: EventKind) -> bool {
        match kind {
            EventKind::Decision(decision) => self.insert_decision(at_ms, decision),
            EventKind::Outcome(outcome) => self.insert_outcome(at_ms, outcome),
            EventKind::Erasure => false,
        }
    }

    fn insert_decision(&mut self, at_ms: i64, mut decision: DecisionEvent) -> bool {
        // Copies of a decision can differ in their exposures, because each home deletes runs itself.
        let (before, exposures) = match self.decisions.entry(decision.id) {
            Entry::Vacant(entry) => (0, &mut entry.insert((at_ms, decision)).1.exposures),
            Entry::Occupied(entry) => {
                let exposures = &mut entry.into_mut().1.exposures;
                let before = exposures.len();
                exposures.append(&mut decision.exposures);
                (before, exposures)
            }
        };
        exposures.sort_by_key(|exposed| exposed.run);
        exposures.dedup_by_key(|exposed| exposed.run);
        exposures.len() > before
    }

    fn insert_outcome(&mut self, at_ms: i64, outcome: OutcomeEvent) -> bool {
        // The bytes break the tie between outcomes that two nodes received in one millisecond.
        let precedence = |(at_ms, outcome): &(i64, OutcomeEvent)| {
            let mut bytes = Vec::new();
            Writer(&mut bytes).outcome(*at_ms, outcome);
            (outcome.received_ms, bytes)
        };
        let (known, new) = (self.outcomes.get(&outcome.id), (at_ms, outcome));
        let wins = known.is_none_or(|known| precedence(&new) < precedence(known));
        if wins {
            self.outcomes.insert(outcome.id, new);
        }
        wins
    }

    /// Removes the latest events beyond the limits, and returns how many each run lost.
    ///
    /// Exposures have a limit for each run, so that a busy unit can still enter a new experiment.
    pub(crate) fn trim(&mut self, events_max: usize) -> BTreeMap<u64, u64> {
        let mut lost = BTreeMap::new();
        if self.decisions.len() > events_max {
            let (mut seen, mut kept) = (BTreeMap::new(), 0);
            self.decisions.retain(|_, (_, decision)| {
                decision.exposures.retain(|exposed| {
                    let count = seen.entry(exposed.run).or_insert(0);
                    *count += 1;
                    let fits = *count <= events_max && kept < events_max * DECISION_SLACK;
                    if !fits {
                        *lost.entry(exposed.run).or_default() += 1;
                    }
                    fits
                });
                kept += usize::from(!decision.exposures.is_empty());
                !decision.exposures.is_empty()
            });
        }
        let excess = self.outcomes.len().saturating_sub(events_max * OUTCOME_SLACK);
        if excess > 0 {
            let receipts =
                self.outcomes.iter().map(|(id, (_, outcome))| (outcome.received_ms, *id));
            let mut receipts: Vec<_> = receipts.collect();
            receipts.sort_unstable();
            for (_, id) in receipts.iter().rev().take(excess) {
                self.outcomes.remove(id);
            }
            for run in self.runs() {
                *lost.entry(run).or_default() += excess as u64;
            }
        }
        lost
    }

    /// Removes and returns the events that nodes received until `at_ms`.
    pub(crate) fn take_until(&mut self, at_ms: i64) -> Self {
        let decisions = self.decisions.extract_if(.., |_, (decided_ms, _)| *decided_ms <= at_ms);
        let outcomes = self.outcomes.extract_if(.., |_, (_, outcome)| outcome.received_ms <= at_ms);
        Self { decisions: decisions.collect(), outcomes: outcomes.collect() }
    }
}
