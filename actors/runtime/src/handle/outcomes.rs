//! Reported outcomes of decisions and units, and the erasure of units.

mod doubles;
mod labels;
mod meaning;
mod own_ids;
mod preparation;
mod waiting;

use std::collections::BTreeMap;

use verdict_config::definition::NOTE_OUTCOME;
use verdict_config::{Code, Fault, Faults, TimestampMs};
use verdict_journal::{DecisionId, NewOutcome, OutcomeState, Sender};
use verdict_window_counts::backfill::imported::counted_flow;

pub use doubles::Fingerprint;
pub use own_ids::{IdMatch, IdQuery, OwnId};
pub use preparation::PreparedOutcome;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;
pub use crate::outcome_input::NewOutcomeInput;

/// Maximum outcomes in a request.
pub const OUTCOMES_MAX: usize = 10_000;
const ID_CHARS_MAX: usize = 128;
const UNIT_CHARS_MAX: usize = 256;
const TEXT_CHARS_MAX: usize = 256;
/// Maximum length of a note on a case in characters.
pub const NOTE_CHARS_MAX: usize = 2_000;
const SOURCE_CHARS_MAX: usize = 64;

impl Outcomes<'_> {
    /// Checks outcomes from a client without recording them: their format, their times, and their
    /// values for the metrics and labels that read them.
    ///
    /// # Errors
    /// `OutcomeInvalid` with every fault.
    pub fn check_outcomes(self, outcomes: &[NewOutcomeInput]) -> Result<(), RuntimeError> {
        if outcomes.len() > OUTCOMES_MAX {
            return Err(too_many_outcomes());
        }
        let mut faults = Faults::new();
        let (state, now) = (self.handle.serving(), verdict_supervision::clock::now());
        let readers = meaning::Readers::new(&state);
        let of_windows = state.outcomes_of_windows();
        for (position, outcome) in outcomes.iter().enumerate() {
            let found = (check_outcome(outcome.clone()).err().into_iter().flatten())
                .chain(readers.check_value(outcome))
                .chain(meaning::check_target(outcome, &of_windows))
                .chain(meaning::check_time(outcome, now));
            faults.extend(found.map(|fault| fault.under(&format!("outcomes[{position}]"))));
        }
        if faults.is_empty() { Ok(()) } else { Err(RuntimeError::OutcomeInvalid(faults)) }
    }

    /// Checks that no outcome belongs to a decision of another flow than the given ones, because
    /// the reporter's key is limited to them. Unknown decisions pass; recording reports them.
    ///
    /// # Errors
    /// `OutcomeInvalid` with every fault, or an error of the journal.
    pub async fn check_outcome_flows(
        self,
        outcomes: &[NewOutcomeInput],
        flows: &[String],
    ) -> Result<(), RuntimeError> {
        let ids: Vec<Option<DecisionId>> = outcomes.iter().map(NewOutcomeInput::decision).collect();
        let flows = flows.to_vec();
        self.handle
            .blocking("outcomes", move |core| {
                let mut faults = Faults::new();
                for (position, id) in ids.into_iter().enumerate() {
                    let Some(id) = id else { continue };
                    let record = core.recording.journal.get(id)?;
                    if record
                        .is_some_and(|record| !flows.iter().any(|it| it == counted_flow(&record)))
                    {
                        let message = format!("decision {id} is of a flow that the key is not for");
                        let path = format!("outcomes[{position}].decision_id");
                        faults.push(Fault::new(Code::Forbidden, path, message));
                    }
                }
                if faults.is_empty() { Ok(()) } else { Err(RuntimeError::OutcomeInvalid(faults)) }
            })
            .await
    }

    /// Records outcomes. Returns when they are durable, so an acknowledged outcome survives a power
    /// loss.
    ///
    /// # Errors
    /// `OutcomeInvalid` with every fault (then nothing is recorded), or an error of the journal.
    pub async fn record_outcomes(
        self,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeState>, RuntimeError> {
        self.record_prepared(self.prepare_outcomes(outcomes, BTreeMap::new()).await?).await
    }

    /// Destroys the key of a unit, which makes its sensitive fields unreadable, and erases its
    /// events. Returns, once the key is gone from the disk, whether it had a key or a decision.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn erase_unit(self, unit: &str) -> Result<bool, RuntimeError> {
        self.erase_unit_before(unit, None).await
    }

    /// Returns the time for a new order to erase a unit. It is later than that of every earlier
    /// order, whatever the clocks of the nodes that issued them.
    #[must_use]
    pub fn next_erasure_time(self, unit: &str) -> TimestampMs {
        self.core.recording.journal.next_erasure_time(unit)
    }

    /// Returns whether a unit's last erasure has a later date than an order.
    #[must_use]
    pub fn has_later_erasure(self, unit: &str, ordered: TimestampMs) -> bool {
        self.core.recording.journal.has_later_erasure(unit, ordered)
    }

    /// Destroys the key of a unit as [`Self::erase_unit`] does, but keeps a key made after
    /// `ordered`.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn erase_unit_before(
        self,
        unit: &str,
        ordered: Option<TimestampMs>,
    ) -> Result<bool, RuntimeError> {
        let _admitted = self.handle.admit()?;
        check_unit(unit)?;
        let journal = &self.core.recording.journal;
        let had_unit = self.has_unit(unit).await?;
        // The key goes first, because its erasure needs no free space on the disk.
        let found = journal.erase_unit_before(unit, ordered).await?;
        let in_others = self.handle.journals().erase_in_others(unit, ordered).await;
        if let Some(id) = self.handle.experiments().unit_id(unit) {
            let unit = unit.to_owned();
            let erasing = self.handle.blocking("erasure", move |core| {
                let journal = &core.recording.journal;
                let hidden = core.windows.erase(&unit, id, ordered);
                // A set that is being stored checks the tombstones after it has made its keys. So
                // this key goes after the tombstone, also if a full disk has refused that.
                journal.erase_sealing_key(id)?;
                Ok(hidden?)
            });
            journal.synced(erasing.await?).await?;
        }
        // An order spares what is newer.
        Ok(found | in_others? || (had_unit && !self.has_unit(unit).await?))
    }

    /// Returns whether a journal that this node writes has a key or a decision of a unit.
    ///
    /// # Errors
    /// The node stops.
    pub async fn has_unit(self, unit: &str) -> Result<bool, RuntimeError> {
        let (journals, unit) = (self.handle.journals().owned(), unit.to_owned());
        let search = move |core: &RuntimeCore| {
            // An erasure follows, and must know the newest `unit` and marks.
            crate::handle::apply_policy(core);
            Ok(journals.iter().any(|journal| journal.has_unit(&unit)))
        };
        self.handle.blocking("erasure", search).await
    }
}

/// Checks that a unit has a length that an erasure accepts.
pub(super) fn check_unit(unit: &str) -> Result<(), RuntimeError> {
    if unit.is_empty() || unit.chars().count() > UNIT_CHARS_MAX {
        return Err(RuntimeError::Invalid(format!("a unit has 1 to {UNIT_CHARS_MAX} characters")));
    }
    Ok(())
}

/// Returns the error for a request with more than [`OUTCOMES_MAX`] outcomes.
#[must_use]
pub fn too_many_outcomes() -> RuntimeError {
    let message = format!("at most {OUTCOMES_MAX} outcomes a request");
    RuntimeError::OutcomeInvalid(vec![Fault::new(Code::LimitExceeded, "outcomes", message)])
}

fn check_outcome(mut outcome: NewOutcomeInput) -> Result<NewOutcome, Faults> {
    let mut faults = Faults::new();
    let mut text = |path: &str, text: &str, most: usize| {
        let chars = text.chars().count();
        if chars == 0 || chars > most {
            let message = format!("{path} has 1 to {most} characters, got {chars}");
            faults.push(Fault::new(Code::OutcomeInvalid, path, message));
        }
    };
    text("id", &outcome.id, ID_CHARS_MAX);
    text("metric", &outcome.metric, 64);
    if let Some(unit) = &outcome.unit {
        text("unit", unit, UNIT_CHARS_MAX);
    }
    let sender = Sender { key: outcome.key.take(), source: outcome.source.take() };
    if let Some(source) = &sender.source {
        text("source", source, SOURCE_CHARS_MAX);
    }
    let mut fault = |path: &str, message: &str| {
        faults.push(Fault::new(Code::OutcomeInvalid, path, message));
    };
    // Reports of jobs show sources.
    if sender.source.as_ref().is_some_and(|source| source.contains(char::is_control)) {
        fault("source", "write a name without control characters");
    }
    let chars_max = if outcome.metric == NOTE_OUTCOME { NOTE_CHARS_MAX } else { TEXT_CHARS_MAX };
    match &outcome.value {
        serde_json::Value::Number(_) | serde_json::Value::Bool(_) => {}
        serde_json::Value::String(text) if text.chars().count() <= chars_max => {}
        _ => {
            fault("value", "a value is a number, a truth value or a text of at most 256 characters")
        }
    }
    let decision = match (&outcome.decision_id, &outcome.unit) {
        (Some(text), None) => match text.parse::<DecisionId>() {
            Ok(id) => Some(id),
            Err(_) => {
                fault("decision_id", "that is no decision id");
                None
            }
        },
        (None, Some(_)) => None,
        (Some(_), Some(_)) | (None, None) => {
            fault(
                "decision_id",
                "name a decision_id, a request_id or a unit, and only one of them",
            );
            None
        }
    };
    // Only the outcome of a unit has a key that an erasure destroys.
    if let (None, serde_json::Value::String(text)) = (&outcome.unit, &mut outcome.value) {
        *text = verdict_config::personal::redact(text).chars().take(chars_max).collect();
    }

    // The journal stores receipt and sender separately, because a retry must have the same bytes.
    outcome.is_forwarded = false;
    let body = serde_json::to_vec(&outcome).unwrap_or_default();
    if body.is_empty() {
        fault("", "the outcome cannot be written as JSON");
    }
    if !faults.is_empty() {
        return Err(faults);
    }
    let NewOutcomeInput { id, unit, .. } = outcome;
    Ok(NewOutcome { id, decision, unit, body, sender, ..NewOutcome::default() })
}
