//! Migrations of what releases stored in this feature's checkpoints.

use serde_json::Value as Json;

/// Returns a stored list of losses with a kind for each. Up to fc2ac888, only its text had the kind.
pub(crate) fn add_loss_kinds(stored: &[u8]) -> serde_json::Result<Json> {
    let mut ledger: Json = serde_json::from_slice(stored)?;

    let entries = ledger.get_mut("entries").and_then(Json::as_array_mut).into_iter().flatten();
    for loss in entries.filter_map(|entry| entry.get_mut("loss")?.as_object_mut()) {
        let part = loss.get("part").and_then(Json::as_str).unwrap_or_default();
        let kind = Json::from(kind_of(part));
        loss.entry("kind").or_insert(kind);
    }
    Ok(ledger)
}

/// Returns the stored name of a kind.
fn kind_of(part: &str) -> &'static str {
    match part {
        "the whole journal" => "journal",
        "window counts in a regional backup" => "regional_counts",
        _ if part.starts_with("window counts of a recovered journal") => "recovered_counts",
        _ if part.starts_with("window counts") => "counts",
        _ => "records",
    }
}
