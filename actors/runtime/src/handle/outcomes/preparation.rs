//! The events of reported outcomes. They are computed before anything is written, so that the
//! homes of their units can reject them.

use std::collections::BTreeMap;

use verdict_config::{Code, Fault, Faults, TimestampMs};
use verdict_experiments::event::{Event, EventKind, OutcomeEvent, OutcomeValue, TextHash, UnitId};
use verdict_journal::{DecisionId, JournalRole, KnownOutcome, NewOutcome, OutcomeState};
use verdict_labels::origin::RANDOM_SOURCE;
use verdict_window_counts::labels::TimedOutcome;

use super::{NewOutcomeInput, OUTCOMES_MAX, check_outcome, labels, meaning, too_many_outcomes};
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;

/// A valid outcome that is ready for [`crate::Outcomes::record_prepared`].
#[derive(Debug, Clone)]
pub struct PreparedOutcome {
    /// The state by the present content of the journal.
    pub state: OutcomeState,
    /// One event for each unit, if a metric or a label reads the outcome. A repeated outcome has
    /// its original events, and a conflict has none.
    pub events: Vec<Event>,
    /// The events of its decision, if this node has the record and the outcome is read.
    pub decision_events: Vec<Event>,
    pub(super) outcome: NewOutcome,
    /// The outcome as labels read it.
    timed: Option<TimedOutcome>,
}

impl Outcomes<'_> {
    /// Returns whether a metric or a label reads the outcomes with this `metric`.
    #[must_use]
    pub fn reads_outcome(self, name: &str) -> bool {
        self.handle.serving().experiments.outcome_names.contains(name)
    }

    /// Returns why an outcome counts nowhere: `unread` for its name, or `unknown_value`.
    #[must_use]
    pub fn uncounted_reason(self, outcome: &NewOutcomeInput) -> Option<&'static str> {
        if !self.reads_outcome(&outcome.metric) {
            return Some("unread");
        }
        (!meaning::is_value_read(&self.handle.serving(), outcome)).then_some("unknown_value")
    }

    /// Returns the events of an outcome that is received now, for the given units.
    #[must_use]
    pub fn outcome_events(self, input: &NewOutcomeInput, units: &[UnitId]) -> Vec<Event> {
        let units = if self.reads_outcome(&input.metric) { units } else { &[] };
        events_of(input, units, verdict_supervision::clock::now())
    }

    /// Returns the decisions that outcomes name and this node's journal lacks, ascending.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn absent_decisions(
        self,
        outcomes: &[NewOutcomeInput],
    ) -> Result<Vec<u128>, RuntimeError> {
        self.absent_records(outcomes.iter().filter_map(NewOutcomeInput::decision).collect()).await
    }

    /// Returns those of some records that the journal lacks, ascending.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn absent_records(self, mut ids: Vec<DecisionId>) -> Result<Vec<u128>, RuntimeError> {
        ids.sort_unstable();
        ids.dedup();
        self.handle
            .blocking("outcomes", move |core| {
                let mut absent = Vec::new();
                for id in ids {
                    absent.extend((!core.recording.journal.contains(id)?).then_some(id.0));
                }
                Ok(absent)
            })
            .await
    }

    /// Checks the format of outcomes and computes their events. `found` has the units of decisions
    /// whose records are not on this node.
    ///
    /// # Errors
    /// `OutcomeInvalid` with every fault, or an error of the journal. A decision of this node must
    /// be in the journal or in `found`; the caller checks those of other nodes.
    pub async fn prepare_outcomes(
        self,
        outcomes: Vec<NewOutcomeInput>,
        found: BTreeMap<u128, Vec<UnitId>>,
    ) -> Result<Vec<PreparedOutcome>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        if outcomes.len() > OUTCOMES_MAX {
            return Err(too_many_outcomes());
        }
        let handle = self.handle.clone();
        self.handle
            .blocking("outcomes", move |_| {
                let (mut prepared, mut faults) =
                    (Vec::with_capacity(outcomes.len()), Faults::new());
                for (position, input) in outcomes.iter().enumerate() {
                    match handle.outcomes().prepare_outcome(input, &found) {
                        Ok(outcome) => prepared.push(outcome),
                        Err(RuntimeError::OutcomeInvalid(own)) => {
                            let place = format!("outcomes[{position}]");
                            faults.extend(own.into_iter().map(|fault| fault.under(&place)));
                        }
                        Err(error) => return Err(error),
                    }
                }
                if !faults.is_empty() {
                    return Err(RuntimeError::OutcomeInvalid(faults));
                }
                mark_repeats(&mut prepared);
                Ok(prepared)
            })
            .await
    }

    /// Writes prepared outcomes with their events, and returns when they are durable.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn record_prepared(
        self,
        outcomes: Vec<PreparedOutcome>,
    ) -> Result<Vec<OutcomeState>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let new = outcomes.iter().filter(|one| one.state == OutcomeState::Recorded);
        let (backfill, timed) = (&self.core.windows.backfill, new.filter_map(|one| one.timed));
        let plan_version = backfill.plan_version();
        let counted = labels::select_counted(&backfill.plan(), timed);
        let role = self.core.recording.journal.role();
        // The owner of a copy counts the labels when it gets the outcomes.
        if !counted.is_empty() && role != JournalRole::Copy {
            self.handle
                .blocking("outcomes", move |core| labels::count_labels(core, counted))
                .await?;
            if role == JournalRole::Inherited {
                self.core.journals.own.sync_all_written().await?;
            }
        }
        let outcomes =
            outcomes.into_iter().map(|one| NewOutcome { events: one.events, ..one.outcome });
        let states = self.core.recording.journal.record_outcomes(outcomes.collect()).await;
        if backfill.plan_version() != plan_version {
            let refill = |core: &crate::core::RuntimeCore| {
                core.windows.backfill.refill_labels();
                Ok(())
            };
            self.handle.blocking("outcomes", refill).await?;
        }
        Ok(states?)
    }

    fn prepare_outcome(
        self,
        input: &NewOutcomeInput,
        found: &BTreeMap<u128, Vec<UnitId>>,
    ) -> Result<PreparedOutcome, RuntimeError> {
        let journal = &self.core.recording.journal;
        let mut outcome = check_outcome(input.clone()).map_err(RuntimeError::OutcomeInvalid)?;
        // Programs from before the key cannot read an encrypted outcome.
        outcome.encrypt = self.core.log.unit_key().is_some();
        if let Some(id) = outcome.decision
            && id.node() == self.core.options.node_id
            && !found.contains_key(&id.0)
            && !journal.contains(id)?
        {
            let fault = Fault::new(
                Code::DecisionNotFound,
                "decision_id",
                format!("there is no decision {id}"),
            );
            return Err(RuntimeError::OutcomeInvalid(vec![fault]));
        }
        let (mut units, decision_events) = match outcome.decision {
            _ if !self.reads_outcome(&input.metric) => Default::default(),
            Some(id) => match found.get(&id.0) {
                Some(units) => (units.clone(), Vec::new()),
                None => self.read_units(id).or_else(|error| skip_corrupted(id, error))?,
            },
            None => (
                input
                    .unit
                    .iter()
                    .filter_map(|unit| self.handle.experiments().unit_id(unit))
                    .collect(),
                Vec::new(),
            ),
        };
        let (state, events) = match journal.known_outcome(&outcome)? {
            KnownOutcome::Absent => (
                OutcomeState::Recorded,
                events_of(input, &units, verdict_supervision::clock::now()),
            ),
            KnownOutcome::Other => (OutcomeState::Conflict, Vec::new()),
            KnownOutcome::Same(events) => (OutcomeState::Repeated, events),
            KnownOutcome::WithoutEvents(received) => {
                units.retain(|unit| !journal.is_erased(*unit, received));
                (OutcomeState::Repeated, events_of(input, &units, received))
            }
        };
        let timed = timed_outcome(input, verdict_supervision::clock::now());
        Ok(PreparedOutcome { state, events, decision_events, outcome, timed })
    }

    /// Returns the units that a decision exposed and its own unit, and the decision's events.
    fn read_units(self, id: DecisionId) -> Result<(Vec<UnitId>, Vec<Event>), RuntimeError> {
        let recording = &self.core.recording;
        // An imported event or decision is part of no experiment.
        let Some(stored) = recording.journal.get(id)?.filter(|stored| stored.is_live()) else {
            return Ok(Default::default());
        };
        let mut units: Vec<UnitId> = stored.events.iter().map(|event| event.unit).collect();
        let own =
            recording.unit_of(&stored)?.and_then(|unit| self.handle.experiments().unit_id(&unit));
        units.extend(
            own.filter(|own| !units.contains(own) && !recording.journal.is_erased(*own, stored.at)),
        );
        Ok((units, stored.events))
    }
}

/// Lets an outcome pass whose decision is corrupted. No retry would repair the record.
fn skip_corrupted<T: Default>(id: DecisionId, error: RuntimeError) -> Result<T, RuntimeError> {
    if error.code() != Code::StateDamaged {
        return Err(error);
    }
    metrics::counter!("verdict_outcomes_uncounted_total", "reason" => "corrupted").increment(1);
    tracing::warn!(decision = %id, %error, "an outcome counts in no experiment, because its decision cannot be read: check the disk");
    Ok(T::default())
}

/// Treats outcomes whose id is earlier in the same request as the journal will.
fn mark_repeats(outcomes: &mut [PreparedOutcome]) {
    let mut first_by_id: BTreeMap<&str, &PreparedOutcome> = BTreeMap::new();
    for one in outcomes.iter_mut().filter(|one| one.state == OutcomeState::Recorded) {
        match first_by_id.get(one.outcome.id.as_str()) {
            Some(first) if first.outcome.body == one.outcome.body => {
                (one.state, one.events) = (OutcomeState::Repeated, first.events.clone());
            }
            Some(_) => (one.state, one.events) = (OutcomeState::Conflict, Vec::new()),
            None => {
                first_by_id.insert(&one.outcome.id, one);
            }
        }
    }
}

fn timed_outcome(input: &NewOutcomeInput, received: TimestampMs) -> Option<TimedOutcome> {
    let value = OutcomeValue::from_json(&input.value)?;
    let outcome = OutcomeEvent {
        id: TextHash::new(&input.id),
        name: TextHash::new(&input.metric),
        value,
        decision: input.decision().map(|id| id.0),
        received_ms: received.0,
        is_random: input.source.as_deref() == Some(RANDOM_SOURCE),
    };
    Some((input.at.unwrap_or(received), outcome))
}

fn events_of(input: &NewOutcomeInput, units: &[UnitId], received: TimestampMs) -> Vec<Event> {
    let timed = timed_outcome(input, received).filter(|_| !input.is_forwarded);
    let Some((TimestampMs(at_ms), outcome)) = timed else { return Vec::new() };
    units.iter().map(|&unit| Event { unit, at_ms, kind: EventKind::Outcome(outcome) }).collect()
}
