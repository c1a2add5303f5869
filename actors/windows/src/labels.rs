//! Labels as events of windows.
//!
//! A decision's label is what the outcomes that have arrived so far mean. Each value that the label
//! takes is one event, at the time of the outcome that brought it, or at that of its decision in a
//! window with a delay. Maturity does not delay it, and silence is no event. An event has an id made
//! of decision and value, by which the journal counts it once. A reopened case takes its event out.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelDefinition, LabelValue};
use verdict_decisions::{CompiledFlow, DecisionRecord, WindowEvent};
use verdict_experiments::arrivals::Arrival;
use verdict_experiments::event::OutcomeEvent;
use verdict_experiments::label::Label;
use verdict_experiments::reopenings::is_reopening;
use verdict_journal::{DecisionId, Journal, JournalError, LabelTarget};

/// The events that one value of a decision's label adds to windows.
#[derive(Debug)]
pub struct LabelEvents {
    /// The id under which the journal stores them.
    pub once: u128,
    /// The position of the outcome that brought the value.
    pub outcome: usize,
    /// The position of the reopening that took the value back.
    pub withdrawn_by: Option<usize>,
    /// The events.
    pub events: Vec<WindowEvent>,
}

impl LabelEvents {
    /// Writes and counts the events, unless the journal has a frame with their id. Blocking.
    pub fn append(
        &self,
        journal: &Journal,
        flow: &str,
        recorded: TimestampMs,
    ) -> Result<(), JournalError> {
        let events = journal.name_events(flow, recorded, &self.events);
        journal.append_window_events(self.once, flow, recorded, &events).map(drop)
    }

    /// Takes the events out, also of windows that a completed backfill has given them. Blocking.
    pub fn take_out(
        &self,
        journal: &Journal,
        flow: &str,
        recorded: TimestampMs,
    ) -> Result<(), JournalError> {
        let Some(framed) = journal.window_events_once(self.once)? else { return Ok(()) };

        let mut backfilled = journal.name_events(flow, recorded, &self.events);
        backfilled.retain(|event| !framed.contains(&event.series));
        journal.take_out_with_backfilled(self.once, &backfilled)
    }
}

/// An outcome of a decision, with the time of its observation.
pub type TimedOutcome = (TimestampMs, OutcomeEvent);

/// Returns the stored outcomes that name a decision, in the order of their arrival. Blocking.
pub fn stored_outcomes(
    journal: &Journal,
    id: DecisionId,
) -> Result<Vec<TimedOutcome>, JournalError> {
    let (outcomes, _) = journal.label_outcomes(LabelTarget::Decision(id))?;
    Ok(outcomes.into_iter().map(|one| (TimestampMs(one.at_ms), one.event)).collect())
}

/// Returns the events that a decision's outcomes add to the windows of the reading flows.
pub fn label_events(
    readers: &[Arc<CompiledFlow>],
    id: DecisionId,
    record: &DecisionRecord,
    outcomes: &[TimedOutcome],
) -> Vec<LabelEvents> {
    collect_events(readers, id, &record.open.flow, outcomes, |reader, value, at| {
        reader.label_events(record, value, at)
    })
}

/// Returns the events of each value that a label takes, as `events_of` computes them.
pub(crate) fn collect_events(
    readers: &[Arc<CompiledFlow>],
    id: DecisionId,
    flow: &str,
    outcomes: &[TimedOutcome],
    events_of: impl Fn(&CompiledFlow, LabelValue, TimestampMs) -> Vec<WindowEvent>,
) -> Vec<LabelEvents> {
    let mut found: Vec<LabelEvents> = Vec::new();
    for reader in readers {
        let Some(label) = reader.counted_label(flow) else { continue };
        for (arrival, at) in timed_arrivals(label, outcomes) {
            let Arrival { position, value, generation, withdrawn_by } = arrival;
            let once = once_id(id, value, generation);
            let events = events_of(reader, value, at);
            match found.iter_mut().find(|known| known.once == once) {
                Some(known) => known.events.extend(events),
                None => found.push(LabelEvents { once, outcome: position, withdrawn_by, events }),
            }
        }
    }
    found.retain(|one| !one.events.is_empty());
    found
}

/// Returns each value that a label takes and that no reopening takes back, with the position and time
/// of the outcome that brings it.
pub fn arrivals(
    definition: &LabelDefinition,
    outcomes: &[TimedOutcome],
) -> Vec<(usize, LabelValue, TimestampMs)> {
    timed_arrivals(definition, outcomes)
        .filter(|(arrival, _)| arrival.withdrawn_by.is_none())
        .map(|(arrival, at)| (arrival.position, arrival.value, at))
        .collect()
}

fn timed_arrivals(
    definition: &LabelDefinition,
    outcomes: &[TimedOutcome],
) -> impl Iterator<Item = (Arrival, TimestampMs)> {
    let observations: Vec<_> =
        outcomes.iter().map(|(at, outcome)| (at.0, (outcome.name, outcome.value))).collect();

    Label::new(definition).arrivals(&observations).into_iter().map(|arrival| {
        // A date without a time may be up to a day ahead, and no window would count it yet.
        let (at, outcome) = &outcomes[arrival.position];
        (arrival, TimestampMs(at.0.min(outcome.received_ms)))
    })
}

/// Takes each value of a decision's label out of the windows of the `own` journal. Blocking.
pub fn take_out_label(
    own: &Journal,
    id: DecisionId,
    outcomes: &[TimedOutcome],
) -> Result<(), JournalError> {
    label_ids(id, outcomes).try_for_each(|once| own.take_out_window_events(once))
}

/// Returns the ids of all frames that a decision's label may have.
pub(crate) fn label_ids(id: DecisionId, outcomes: &[TimedOutcome]) -> impl Iterator<Item = u128> {
    let reopenings = outcomes.iter().filter(|(_, outcome)| is_reopening(outcome.name)).count();
    let values = [LabelValue::Positive, LabelValue::Negative];
    (0..=reopenings).flat_map(move |generation| values.map(|value| once_id(id, value, generation)))
}

fn once_id(id: DecisionId, value: LabelValue, generation: usize) -> u128 {
    let mut hasher = Sha256::new();
    hasher.update(id.0.to_le_bytes());
    hasher.update([u8::from(value == LabelValue::Positive)]);

    // The first generation has the id that journals of earlier releases have.
    if generation > 0 {
        hasher.update((generation as u64).to_le_bytes());
    }

    hasher.finalize().iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_experiments::event::{OutcomeValue, TextHash};

    use super::*;

    #[test]
    fn each_value_of_a_label_arrives_once_and_only_by_rank() {
        let definition = json!({"label": "fraud", "mature_after": "60d", "outcomes": [
            {"outcome": "reversed", "means": "negative"},
            {"outcome": "chargeback", "means": "positive"},
            {"outcome": "report", "means": "positive"},
        ]});
        let definition: LabelDefinition = serde_json::from_value(definition).unwrap();
        let arrive = |names: &[&str]| {
            let outcome = |name: &&str| {
                let (name, value) = (TextHash::new(name), OutcomeValue::Number(1.0));
                let event = OutcomeEvent {
                    id: name,
                    name,
                    value,
                    decision: None,
                    received_ms: 5,
                    is_random: false,
                };
                (TimestampMs(9), event)
            };
            arrivals(&definition, &names.iter().map(outcome).collect::<Vec<_>>())
        };
        let (positive, negative, at) = (LabelValue::Positive, LabelValue::Negative, TimestampMs(5));
        assert_eq!(arrive(&["other"]), []);
        assert_eq!(arrive(&["other", "report", "chargeback", "chargeback"]), [(1, positive, at)]);
        assert_eq!(arrive(&["chargeback", "reversed"]), [(0, positive, at), (1, negative, at)]);
        assert_eq!(arrive(&["reversed", "chargeback"]), [(0, negative, at)]);
    }
}
