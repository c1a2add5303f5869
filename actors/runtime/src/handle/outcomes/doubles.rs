//! The outcomes of doubles, which must label the first decisions of their requests.
//!
//! A client whose response was lost has only the id of the double, while counts, exports and
//! training sets read the first decision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::Code;
use verdict_config::definition::Outcome;
use verdict_journal::{DecisionId, OutcomeTarget, StoredOutcome};
use verdict_window_counts::labels::{stored_outcomes, take_out_label};

use super::NewOutcomeInput;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Outcomes;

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

    /// Returns what two decisions of one request should share; `None` for a record that is absent,
    /// erased or unreadable.
    ///
    /// # Errors
    /// The node stops.
    pub async fn fingerprint(self, id: DecisionId) -> Result<Option<Fingerprint>, RuntimeError> {
        self.handle.blocking("outcomes", move |core| Ok(read_fingerprint(core, id))).await
    }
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
    Ok(stored.into_iter().filter_map(forward).collect())
}
