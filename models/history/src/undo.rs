//! The value that an object would have without one of its past changes.

use serde_json::{Map, Value as Json};

/// Takes the change from `before` to `after` back in `current`, and keeps all later changes. `None`
/// is an absent value. A part that a later change has replaced stays as it is.
#[must_use]
pub fn undo_change(
    before: Option<&Json>,
    after: Option<&Json>,
    current: Option<&Json>,
) -> Option<Json> {
    if after == current {
        return before.cloned();
    }
    if before == after {
        return current.cloned();
    }
    let (no_members, no_items) = (Json::Object(Map::new()), Json::Array(Vec::new()));
    let empty = if current?.is_array() { &no_items } else { &no_members };
    Some(match (before.unwrap_or(empty), after.unwrap_or(empty), current?) {
        (Json::Object(before), Json::Object(after), Json::Object(current)) => {
            Json::Object(undo_members(before, after, current))
        }
        (Json::Array(before), Json::Array(after), Json::Array(current)) => {
            let items =
                undo_members(&by_identity(before), &by_identity(after), &by_identity(current));
            items.into_values().collect()
        }
        (_, _, current) => current.clone(),
    })
}

type Members = Map<String, Json>;

fn undo_members(before: &Members, after: &Members, current: &Members) -> Members {
    let keys = current.keys().chain(before.keys().filter(|key| !current.contains_key(*key)));
    let undo = |key: &String| {
        let (before, after) = (before.get(key), after.get(key));
        // A rule that the change added goes, also if it was edited later. A list loses only entries.
        let is_added = before.is_none() && after.is_some_and(|it| it.get("id").is_some());
        let value = undo_change(before, after, current.get(key)).filter(|_| !is_added)?;
        Some((key.clone(), value))
    };
    keys.filter_map(undo).collect()
}

/// Returns the items of an array by what identifies them: the id of a rule, the value of an entry.
fn by_identity(items: &[Json]) -> Members {
    let mut members = Members::new();
    let mut repeats = std::collections::HashMap::<String, usize>::new();
    for item in items {
        let identity = ["id", "name", "value"].iter().find_map(|key| item.get(key)).unwrap_or(item);
        let count = repeats.entry(identity.to_string()).or_default();
        *count += 1;
        members.insert(format!("{count} {identity}"), item.clone());
    }
    members
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn later_changes_stay() {
        let before = json!({"rules": [{"id": "a", "when": "1"}, {"id": "gone"}], "base": 1});
        let after =
            json!({"rules": [{"id": "a", "when": "2"}, {"id": "new", "when": "3"}], "base": 2});
        let rules =
            json!([{"id": "a", "when": "2", "x": 0}, {"id": "new", "when": "4"}, {"id": "later"}]);
        let current = json!({"rules": rules, "base": 3});
        let rules = json!([{"id": "a", "when": "1", "x": 0}, {"id": "later"}, {"id": "gone"}]);
        let undone = undo_change(Some(&before), Some(&after), Some(&current));
        assert_eq!(undone, Some(json!({"rules": rules, "base": 3})));
        assert_eq!(undo_change(None, Some(&after), Some(&after)), None);
        assert_eq!(undo_change(Some(&before), None, None), Some(before));
    }
}
