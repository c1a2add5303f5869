//! Signed answers to gates.

use ring::signature::{ED25519, UnparsedPublicKey};
use verdict_config::Fault;
use verdict_config::definition::{GateAnswer, RolloutAction, RolloutDefinition, RolloutState};

use super::{state_fault, written_state};
use crate::command::Change;

/// Returns the text that an answer signs. It fits one gate in one epoch of one run of one cluster.
#[must_use]
pub fn gate_message(key: &str, state: &RolloutState, answer: &GateAnswer) -> String {
    let RolloutState { run, epoch, step, .. } = state;
    let GateAnswer { gate, passed, at, .. } = answer;
    let cluster = answer.cluster.as_deref().unwrap_or_default();
    format!("verdict-gate-1 {cluster} {key} {run} {epoch} {step} {gate} {passed} {}", at.0)
}

/// Returns the answer, if the changes only answer a gate. The gate then decides who may make them.
#[must_use]
pub fn read_answer(changes: &[Change]) -> Option<GateAnswer> {
    let (_, state) = written_state(changes).filter(|_| changes.len() == 1)?;
    state.last.answer.filter(|_| state.last.action == RolloutAction::Answer)
}

/// Checks the signature of the answer that led to a state, if its gate asks for one.
pub(super) fn check_signature(
    definition: &RolloutDefinition,
    state: &RolloutState,
) -> Result<(), Fault> {
    let Some(answer) = &state.last.answer else { return Ok(()) };
    let gates = state.current_step(definition).map(|step| step.gates).unwrap_or_default();
    let gate = gates.into_iter().find(|gate| gate.name == answer.gate);
    let Some(key) = gate.and_then(|gate| gate.public_key) else { return Ok(()) };
    let message = gate_message(&definition.rollout, state, answer);
    let key = UnparsedPublicKey::new(&ED25519, hex::decode(key).unwrap_or_default());
    let signature = hex::decode(answer.signature.as_deref().unwrap_or_default());
    key.verify(message.as_bytes(), &signature.unwrap_or_default()).map_err(|_| {
        state_fault(format!("the signature is wrong: sign {message:?} with the key of the gate"))
    })
}
