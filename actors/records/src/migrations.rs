//! Migrations of what releases stored in this feature's checkpoints.

use serde_json::Value as Json;

use crate::losses::LossKind;

/// Returns a stored list of losses with a kind for each. Up to fc2ac888, only its text had the kind.
pub(crate) fn add_loss_kinds(stored: &[u8]) -> serde_json::Result<Json> {
    let mut ledger: Json = serde_json::from_slice(stored)?;

    let entries = ledger.get_mut("entries").and_then(Json::as_array_mut).into_iter().flatten();
    for loss in entries.filter_map(|entry| entry.get_mut("loss")?.as_object_mut()) {
        let part = loss.get("part").and_then(Json::as_str).unwrap_or_default();
        let kind = serde_json::to_value(kind_of(part))?;
        loss.entry("kind").or_insert(kind);
    }
    Ok(ledger)
}

fn kind_of(part: &str) -> LossKind {
    match part {
        "the whole journal" => LossKind::Journal,
        "window counts in a regional backup" => LossKind::RegionalCounts,
        _ if part.starts_with("window counts of a recovered journal") => LossKind::RecoveredCounts,
        _ if part.starts_with("window counts") => LossKind::Counts,
        _ => LossKind::Records,
    }
}
