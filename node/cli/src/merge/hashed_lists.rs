//! The base of a list whose values the cluster has hashed since the folder last applied them.

use serde_json::Value as Json;
use verdict_config::definition::ListKey;
use verdict_config::{ObjectId, ObjectKind};

use super::hashes::{group, outline, read_groups};

/// Returns the base with the cluster's hashes in place of its clear values, if it is older than they are.
/// A merge would else take the hash of a value that the file has dropped for somebody's new entry.
pub(super) fn follow_hashing(
    id: &ObjectId,
    base: Option<&Json>,
    file: Option<&Json>,
    present: Option<&Json>,
) -> Option<Json> {
    let base = base.filter(|_| id.kind == ObjectKind::List)?;
    let applied = read_groups(base["entries"].as_array()?);
    let entries = &present?["entries"];
    let stored = group(entries)?;
    stored.values().find(|entries| ListKey::is_secret_hash(entries.key))?;

    let wanted = group(&file?["entries"])?;
    let mut hashes = stored.iter().chain(&wanted);
    let knows_hashes = hashes.any(|(key, entries)| {
        ListKey::is_secret_hash(entries.key) && applied.contains_key(key.as_str())
    });
    let has_lost_values = applied.keys().any(|key| !stored.contains_key(*key));
    if knows_hashes || !has_lost_values {
        return None;
    }

    let mut base = base.clone();
    base["entries"] = outline("entries", entries);
    Some(base)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_consensus::Change;

    use super::*;

    #[test]
    fn only_a_base_with_clear_values_follows_the_cluster() {
        let id = Change::delete(ObjectKind::List, "l").object().unwrap();
        let key = ListKey::new(Some([1; 16]));
        let entry = |text: &str| json!({ "value": key.hash(&key.id().unwrap(), text) });
        let file = json!({ "entries": [entry("anna")] });
        let present = json!({ "entries": [entry("anna"), entry("bo")] });
        let follow = |applied: &Json| {
            follow_hashing(&id, Some(&outline("", applied)), Some(&file), Some(&present))
        };

        let clear = json!({ "entries": [{ "value": "anna" }, { "value": "bo" }] });
        assert_eq!(follow(&clear), Some(outline("", &present)));
        assert_eq!(follow(&file), None, "a colleague has added the second entry");
        assert_eq!(follow(&json!({ "entries": [] })), None);
    }
}
