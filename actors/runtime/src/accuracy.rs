//! The thresholds for target accuracies, as a decision reads them from the checkpoints.

use verdict_decisions::Session;

use crate::core::RuntimeCore;

/// The beginning of the checkpoint with the thresholds of a flow.
pub const ACCURACY_PREFIX: &str = "case/accuracy/";

/// Gives a session the thresholds of its flow, if that has a target accuracy.
pub(crate) fn supply(core: &RuntimeCore, session: &mut Session) {
    if session.flow().definition().accuracy().is_none() {
        return;
    }

    let stored = core.log.checkpoint(&format!("{ACCURACY_PREFIX}{}", session.flow().name()));
    let accuracy = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    session.set_accuracy(accuracy.unwrap_or_default(), &core.log.unit_key().unwrap_or_default());
}
