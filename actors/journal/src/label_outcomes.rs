//! The outcomes that decide labels: those of this node's decisions, and copies of those of units.
//!
//! An outcome of a unit is stored where it arrives, but labels decisions on all nodes. So each node
//! stores a copy of its event, also the node that has the original. A label then depends on one
//! journal alone. A copy is `[head length u32][head][events as in a frame with events]`.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_experiments::event::{Event, EventKind, OutcomeEvent, OutcomeValue, TextHash, UnitId};

use super::event_part::{NewEvents, Parts};
use super::frame::{KIND_OUTCOME_COPY, WITH_EVENTS};
use super::head::{CopyHead, read_head};
use super::index::{COPY_BODY, is_reported};
use super::places::PlacePage;
use super::{Cursor, DecisionId, FollowedItem, Items, Journal, JournalError, Place, Sender};

/// The most outcomes of one decision or unit that count. The oldest ones do.
const TARGET_OUTCOMES_MAX: usize = 10_000;

/// The subject of an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LabelTarget {
    /// One decision.
    Decision(DecisionId),
    /// The bytes of the [`UnitId`], little-endian.
    Unit(u128),
}

/// An outcome in the journal.
#[derive(Debug, Clone)]
pub struct PlacedOutcome {
    /// Its place in the journal.
    pub place: Place,
    /// Its time.
    pub at_ms: i64,
    /// The outcome itself.
    pub event: OutcomeEvent,
    /// Who reported it.
    pub sender: Sender,
}

/// An outcome that names a unit. It has only hashes of the unit and of texts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct UnitOutcome {
    /// The unit.
    pub unit: UnitId,
    /// The outcome applies to the unit's decisions until this time.
    pub at_ms: i64,
    /// The outcome.
    pub event: OutcomeEvent,
}

impl UnitOutcome {
    fn of(Event { unit, at_ms, kind }: Event) -> Option<Self> {
        let EventKind::Outcome(event) = kind else { return None };
        event.decision.is_none().then_some(Self { unit, at_ms, event })
    }
}

/// Outcomes of units that one node received.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct UnitOutcomePage {
    /// At most 4,096 outcomes.
    pub outcomes: Vec<UnitOutcome>,
    /// The start of the next page.
    pub next: Cursor,
    /// Whether the node had no further outcomes.
    pub is_end: bool,
    /// The sender of each outcome.
    pub senders: Vec<Sender>,
}

/// The parts of a stored body that labels read.
#[derive(Deserialize)]
struct Body {
    metric: String,
    value: serde_json::Value,
    at: Option<TimestampMs>,
}

impl Journal {
    /// Returns the first page of the targets that got outcomes in a range.
    pub fn targets_in(&self, range: &Range<Place>) -> Result<PlacePage<LabelTarget>, JournalError> {
        Ok(self.outcome_rows(range)?.select(|row| {
            if row.body == COPY_BODY {
                return Some(LabelTarget::Unit(row.target));
            }
            // The hash of a unit may look like an id, but then no such decision is found.
            let id = DecisionId(row.target);
            (is_reported(&row) && id.node() == self.core().node)
                .then_some(LabelTarget::Decision(id))
        }))
    }

    /// Returns the outcomes of a target with their repeats, and the number of unreadable ones.
    pub fn label_outcomes(
        &self,
        target: LabelTarget,
    ) -> Result<(Vec<PlacedOutcome>, u64), JournalError> {
        let (LabelTarget::Decision(DecisionId(key)) | LabelTarget::Unit(key)) = target;
        let places = self.places_of(key, Place::default(), TARGET_OUTCOMES_MAX + 1)?;
        let mut outcomes = Vec::new();
        for &place in places.iter().take(TARGET_OUTCOMES_MAX) {
            let Some((kind, payload)) = self.frame_at(place)? else { continue };
            let Ok(parts) = Parts::split(kind, &payload) else { continue };
            let read = match target {
                LabelTarget::Decision(id) => self.read_reported(id, &parts),
                LabelTarget::Unit(_) => self.read_copy(parts.plain),
            };
            let sender = parts.sender();
            outcomes.extend(read.map(|(at_ms, event)| PlacedOutcome {
                place,
                at_ms,
                event,
                sender,
            }));
        }
        let unreadable = (places.len() - outcomes.len()) as u64;
        if let LabelTarget::Unit(unit) = target {
            let unit = UnitId(unit.to_le_bytes());
            outcomes.retain(|one| !self.core().tombstones.covers(unit, one.event.received_ms));
        }
        Ok((outcomes, unreadable))
    }

    pub(super) fn read_reported(
        &self,
        id: DecisionId,
        parts: &Parts<'_>,
    ) -> Option<(i64, OutcomeEvent)> {
        let stored = self.core().read_outcome(parts).ok()??;
        let body: Body = serde_json::from_slice(&stored.body).ok()?;
        let event = OutcomeEvent {
            id: TextHash::new(&stored.id),
            name: TextHash::new(&body.metric),
            value: OutcomeValue::from_json(&body.value)?,
            decision: Some(id.0),
            received_ms: stored.received_at.0,
            is_random: false,
        };
        Some((body.at.unwrap_or(stored.received_at).0, event))
    }

    pub(super) fn read_copy(&self, payload: &[u8]) -> Option<(i64, OutcomeEvent)> {
        let parts = Parts::split(WITH_EVENTS, read_head::<CopyHead>(payload).ok()?.1).ok()?;
        let copy = UnitOutcome::of(parts.decode_events(&self.core().keys)?.pop()?)?;
        Some((copy.at_ms, copy.event))
    }

    /// Returns the outcomes of units with one of these names that clients sent to this node.
    pub fn unit_outcomes(
        &self,
        from: Cursor,
        names: &BTreeSet<TextHash>,
    ) -> Result<UnitOutcomePage, JournalError> {
        // An older program's place beyond the end does not show how much of the journal is lost.
        let is_lost = from == Cursor::at(from.place) && from.place > self.places().end;
        let from = if is_lost { Cursor::default() } else { from };

        let waits_for_repair = self.first_lacking(from.place).is_some();
        let (items, progress) = self.follow_page(Items::Outcomes, from)?;

        let core = self.core();
        let mut outcomes = Vec::new();
        let mut senders = Vec::new();
        for FollowedItem { place, id, .. } in items {
            let id = DecisionId(id);
            if id.node() == core.node && self.contains(id)? {
                continue;
            }
            let Some((kind, payload)) = self.frame_at(place)? else {
                metrics::counter!("verdict_evidence_missing_total", "reason" => "unreadable")
                    .increment(1);
                continue;
            };
            let parts = Parts::split(kind, &payload).ok();
            let events =
                parts.and_then(|parts| parts.decode_events(&core.keys)).unwrap_or_default();
            let found = core.tombstones.filter(events).into_iter().filter_map(UnitOutcome::of);
            outcomes.extend(found.filter(|outcome| names.contains(&outcome.event.name)));
            senders.resize(outcomes.len(), parts.map(|parts| parts.sender()).unwrap_or_default());
        }

        let is_end = !progress.more && !waits_for_repair;
        Ok(UnitOutcomePage { outcomes, next: progress.next, is_end, senders })
    }

    /// Stores the copy of an outcome, unless the journal has it or its unit is erased.
    pub fn copy_outcome(&self, outcome: UnitOutcome, sender: &Sender) -> Result<(), JournalError> {
        let (core, UnitOutcome { unit, at_ms, event }) = (self.core(), outcome);
        if event.decision.is_some() || core.tombstones.covers(unit, event.received_ms) {
            return Ok(());
        }
        let parts = [&unit.0[..], &event.id.0.to_le_bytes(), &event.received_ms.to_le_bytes()];
        let id = core.keys.hash(b"outcome copy", &parts);
        if core.find_outcome(id)?.is_some() {
            return Ok(());
        }
        // Retention goes by this time, so it must not come from another node.
        let received_ms = core.now().0;
        let head = CopyHead { id, unit: u128::from_le_bytes(unit.0), received_ms };
        let events = [Event { unit, at_ms, kind: EventKind::Outcome(event) }];
        let written = core.write(
            KIND_OUTCOME_COPY | sender.flag(),
            NewEvents { received_ms, events: &[] },
            &head,
            |buffer| {
                NewEvents { received_ms, events: &events }.push(&core.keys, buffer);
                sender.push(buffer);
            },
            |index, offset| index.push_copy(&head, offset),
        );
        written.map(drop)
    }
}
