//! The dismissals of a unit, as a decision reads them from the checkpoints.

use serde_json::Value as Json;
use verdict_experiments::event::UnitId;
use verdict_journal::DecisionId;

use crate::core::RuntimeCore;

/// The beginning of the checkpoints `UNIT/FLOW` with what the cluster has noted about units.
pub const NOTES_PREFIX: &str = "case/unit/";

/// Returns the keys of a unit's dismissals that hold.
pub(crate) fn dismissed_keys(core: &RuntimeCore, flow: &str, unit: &str) -> Vec<String> {
    let Some(unit) = core.log.unit_key().map(|key| UnitId::new(&key, unit)) else {
        return Vec::new();
    };
    let notes = core.log.checkpoint(&format!("{NOTES_PREFIX}{}/{flow}", hex::encode(unit.0)));
    let notes: Json = notes.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
    let key_of = |dismissal: &Json| {
        // The leader removes those of an erased unit a moment later.
        let decision: DecisionId = dismissal["hit"]["decision_id"].as_str()?.parse().ok()?;
        let is_erased = core.journals.owned().iter().any(|it| it.is_erased(unit, decision.at()));
        let holds = dismissal["taken_back"].is_null() && !is_erased;
        dismissal["hit"]["id"].as_str().filter(|_| holds).map(str::to_owned)
    };
    notes["dismissals"].as_array().into_iter().flatten().filter_map(key_of).collect()
}
