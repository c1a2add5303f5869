//! The outcomes of doubles, which must label the first decisions of their requests.
//!
//! A client whose response was lost has only the id of the double, while counts, exports and
//! training sets read the first decision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::Code;
use verdict_config::definition::Outcome;
use verdict_consensus::APPLICATIONS_SINCE;
use verdict_decisions::WindowEvent;
use verdict_journal::{DecisionId, OutcomeTarget, StoredOutcome};

use super::NewOutcomeInput;
use super::own_ids::IdQuery;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;
use crate::windows::filling::window_id;
use crate::windows::labels::{stored_outcomes, take_out_label};

/// What two decisions of one request share, unless the client has used its id for two requests, or
/// the nodes have judged differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The outcome.
    pub outcome: Outcome,
    /// A keyed checksum of the input. It is too short to reveal the input to another region.
    pub input: u16,
}

impl Outcomes<'_> {
    /// Returns the stored outcomes of those decisions that are doubles, each as an outcome of the
    /// first decision. That one counts the label, so the doubles' own labels leave the windows.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn of_doubles(
        self,
        mut ids: Vec<DecisionId>,
    ) -> Result<Vec<NewOutcomeInput>, RuntimeError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        ids.sort_unstable();
        ids.dedup();
        let read = move |core: &RuntimeCore| {
            let mut outcomes = Vec::new();
            for id in ids {
                match read_forwarded(core, id) {
                    // No retry would repair the journal, and an error would hold up other outcomes.
                    Err(error) if error.code() == Code::StateDamaged => {
                        tracing::warn!(decision = %id, %error, "outcomes cannot be read: check the disk");
                    }
                    found => outcomes.extend(found?),
                }
            }
            Ok(outcomes)
        };
        self.handle.blocking("outcomes", read).await
    }

    /// Counts the labels of forwarded outcomes at their doubles, because the first decisions are lost.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn count_at_doubles(
        self,
        forwarded: Vec<NewOutcomeInput>,
    ) -> Result<(), RuntimeError> {
        let count = move |core: &RuntimeCore| {
            for outcome in &forwarded {
                let double = core.recording.journal.decision_of_outcome(&outcome.id)?;
                if let Some((double, first)) = double.zip(outcome.decision()) {
                    super::labels::count_for_lost(core, double, first)?;
                }
            }
            Ok(())
        };

        self.handle.blocking("outcomes", count).await?;
        Ok(self.core.journals.own.sync_all_written().await?)
    }

    /// Returns the searches for the other records of doubles, each with the position of its double.
    /// Stand-ins need none, and a record that is gone or corrupted cannot become one.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn queries_of_doubles(
        self,
        doubles: Vec<DecisionId>,
    ) -> Result<Vec<IdQuery>, RuntimeError> {
        let read = move |core: &RuntimeCore| {
            let mut queries = Vec::new();
            for (position, double) in doubles.into_iter().enumerate() {
                let (stored, record) = match core.recording.read(&double.to_string()) {
                    Err(error) if !error.is_retryable() => continue,
                    found => found?,
                };
                let Some(request) = record.open.request else { continue };

                if core.recording.journal.stands_in_for(double)?.is_none() {
                    queries.push(IdQuery::of_request(position, stored.flow, &request.request_id));
                }
            }
            Ok(queries)
        };
        self.handle.blocking("outcomes", read).await
    }

    /// Makes a double stand in for its lost first decision, and counts what the windows lack of it.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn make_stand_in(self, double: DecisionId) -> Result<(), RuntimeError> {
        let mark = move |core: &RuntimeCore| {
            mark_stand_in(core, double)?;
            read_forwarded(core, double).map(drop)
        };
        self.handle.blocking("outcomes", mark).await
    }

    /// Returns what two decisions of one request should share; `None` for a record that is absent,
    /// erased or unreadable.
    ///
    /// # Errors
    /// The node stops.
    pub async fn fingerprint(self, id: DecisionId) -> Result<Option<Fingerprint>, RuntimeError> {
        self.handle.blocking("outcomes", move |core| Ok(read_fingerprint(core, id))).await
    }
}

fn mark_stand_in(core: &RuntimeCore, double: DecisionId) -> Result<(), RuntimeError> {
    let own = &core.journals.own;
    let journal = &core.recording.journal;
    let _erasures = own.delay_erasures();

    let Some(lost) = journal.first_of_double(double)? else { return Ok(()) };
    let (stored, record) = core.recording.read(&double.to_string())?;
    if record.is_erased() {
        own.renew_erasure_marks(journal, stored.written_at())?;
    }

    // A window that starts later must find the mark, so the plan stays until that is written.
    let plan = core.filling.plan();
    let lacking = core.filling.windows_without(&plan, &stored.flow, lost.node().into());
    let is_emptied = |event: &WindowEvent| {
        let series = own.series(&stored.flow, &event.read, &event.key);
        let valkey = core.valkey.as_ref().filter(|_| event.read.storage.in_valkey);
        valkey.is_some_and(|valkey| valkey.is_emptied_since(series.name(), lost.at()))
    };

    let mut missing = Vec::new();
    let mut kept = Vec::new();
    for reader in plan.readers_of(&stored.flow) {
        for event in reader.window_events(&record) {
            let window = window_id(&reader, &event.read);
            if lacking.contains_key(&window) || is_emptied(&event) {
                missing.push(event);
            } else {
                kept.push(event);
            }
        }
    }

    own.count_stand_in(&stored, &missing)?;
    Ok(journal.mark_stand_in(&stored, &kept)?)
}

fn read_fingerprint(core: &RuntimeCore, id: DecisionId) -> Option<Fingerprint> {
    let (stored, record) = core.recording.read(&id.to_string()).ok()?;
    let input = record.input().ok().filter(|_| !record.is_erased())?;
    let text = serde_json::to_string(&BTreeMap::from_iter(input)).ok()?;
    let hash = core.journals.own.shared_request(&stored.flow, &text)?;
    Some(Fingerprint { outcome: record.open.outcome, input: hash as u16 })
}

/// Returns the decision that gets the outcomes of a double; `None` for any other record. Blocking.
pub(super) fn first_decision(
    core: &RuntimeCore,
    id: DecisionId,
) -> Result<Option<DecisionId>, RuntimeError> {
    // Older programs refuse a forwarded outcome.
    if core.log.command_version() < APPLICATIONS_SINCE {
        return Ok(None);
    }
    Ok(core.recording.journal.first_of_double(id)?)
}

fn read_forwarded(
    core: &RuntimeCore,
    id: DecisionId,
) -> Result<Vec<NewOutcomeInput>, RuntimeError> {
    let Some(first) = first_decision(core, id)? else { return Ok(Vec::new()) };
    let forward = |stored: StoredOutcome| {
        let mut outcome: NewOutcomeInput = serde_json::from_slice(&stored.body).ok()?;
        // The correction of an imported event can be in the journal that has this id already.
        if first.node() == id.node() {
            outcome.id =
                format!("{first}-{:x}", verdict_journal::content_hash(outcome.id.as_bytes()));
        }
        Some(NewOutcomeInput {
            decision_id: Some(first.to_string()),
            source: stored.sender.source,
            key: stored.sender.key,
            is_forwarded: true,
            ..outcome
        })
    };
    let stored = core.recording.journal.outcomes_of(OutcomeTarget::Decision(id))?;
    if !stored.is_empty() {
        take_out_label(&core.journals.own, id, &stored_outcomes(&core.recording.journal, id)?)?;
    }
    if core.recording.journal.stands_in_for(id)?.is_some() {
        super::labels::count_for_lost(core, id, first)?;
        return Ok(Vec::new());
    }
    Ok(stored.into_iter().filter_map(forward).collect())
}
