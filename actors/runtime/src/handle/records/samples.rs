//! The scoring of reviewed decisions by the present classifiers, on the node that has their records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_compiler::ServingState;
use verdict_config::ObjectKind;
use verdict_consensus::ContentHash;
use verdict_decisions::accuracy::CheckedRow;
use verdict_decisions::{OpenRecord, Session};
use verdict_journal::DecisionId;

use super::recorded_flow::flow_of;
use super::reviews::{is_unreadable, read};
pub use crate::accuracy::ACCURACY_PREFIX;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// The longest wait for one row's scores.
const SCORE_TIMEOUT: Duration = Duration::from_secs(5);

/// A hash of all that the classification of a flow depends on.
pub type SetupHash = [u8; 32];

/// Reviewed decisions to classify again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SampleQuery {
    /// Their flow.
    pub flow: String,
    /// The version of the flow that classifies.
    pub setup: SetupHash,
    /// The reviewer's code, by the id of the decision.
    pub codes: BTreeMap<u128, String>,
}

/// Returns the states that decide for a flow: the served one, then the overlay of a rollout.
fn find_setups(core: &RuntimeCore, flow: &str) -> Vec<(SetupHash, Arc<ServingState>)> {
    let served = core.serving.state();
    let overlay =
        served.rollouts.of_flow(flow).and_then(|rollout| rollout.last_compiled.load_full());

    let states = std::iter::once(served).chain(overlay);
    states.filter_map(|state| Some((hash_setup(&state, flow)?, state))).collect()
}

fn hash_setup(state: &ServingState, flow: &str) -> Option<SetupHash> {
    let flow = &state.flows.get(flow)?.flow;
    flow.definition().accuracy()?;

    let flags = state.objects_of(ObjectKind::Flag);
    let flags =
        flags.filter(|flag| flow.flag_keys().iter().any(|key| **key == *flag.id.name.as_str()));
    let targeting =
        state.objects_of(ObjectKind::Segment).chain(state.objects_of(ObjectKind::Experiment));

    let mut bytes = flow.describe_classification(&state.flags).into_bytes();
    bytes.extend(flags.chain(targeting).flat_map(|object| object.hash.0));
    Some(ContentHash::of(&bytes).0)
}

impl Records<'_> {
    /// Returns the versions of a flow that need thresholds, the served one first.
    #[must_use]
    pub fn classifier_setups(self, flow: &str) -> Vec<SetupHash> {
        find_setups(self.core, flow).into_iter().map(|(hash, _)| hash).collect()
    }

    /// Classifies the decisions that this journal has. A row is `None` if no model takes part.
    ///
    /// # Errors
    /// An error of the journal or of a model, or this node does not serve the version yet.
    pub async fn check_sample(
        self,
        query: SampleQuery,
    ) -> Result<Vec<(u128, Option<CheckedRow>)>, RuntimeError> {
        let begin = move |core: &RuntimeCore| begin_sessions(core, query);
        let sessions = self.handle.blocking("sample", begin).await?;

        let mut rows = Vec::new();
        for (id, code, mut session) in sessions {
            // One row at a time leaves the model's queue to decisions.
            for call in session.model_calls() {
                let deadline = Instant::now() + SCORE_TIMEOUT;
                let scores =
                    self.core.inference.predict(&call.content_hash, call.row, deadline).await;
                let scores =
                    scores.map_err(|error| RuntimeError::ReplayUnavailable(error.to_string()))?;
                session.set_output(call.call, Ok(scores));
            }
            rows.push((id, session.check_class(&code)));
        }
        Ok(rows)
    }
}

fn begin_sessions(
    core: &RuntimeCore,
    query: SampleQuery,
) -> Result<Vec<(u128, String, Session)>, RuntimeError> {
    let setups = find_setups(core, &query.flow);
    let Some((_, state)) = setups.iter().find(|(hash, _)| *hash == query.setup) else {
        let detail = "this node serves another version of the flow";
        return Err(RuntimeError::ReplayUnavailable(detail.to_owned()));
    };

    let mut sessions = Vec::new();
    for (id, code) in query.codes {
        match begin_session(core, state, DecisionId(id)) {
            Ok(Some(session)) => sessions.push((id, code, session)),
            Err(error) if !is_unreadable(&error) => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(sessions)
}

fn begin_session(
    core: &RuntimeCore,
    state: &ServingState,
    id: DecisionId,
) -> Result<Option<Session>, RuntimeError> {
    let Some((record, _)) = read(core, id)? else { return Ok(None) };
    let Some(served) = state.flows.get(&*record.open.flow) else { return Ok(None) };

    // The old version knows the order of the recorded windows, and is costly to compile.
    let decided_by = if served.flow.classifies_by_windows() {
        let (stored, _) = core.recording.read(&id.to_string())?;
        Some(flow_of(core, &record.open, OpenRecord::stored_flow(&stored.open))?)
    } else {
        None
    };
    Ok(served.flow.reclassify(&record, decided_by.as_deref(), &state.flags, core.region_in(state)))
}
