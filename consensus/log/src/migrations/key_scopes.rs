//! The migration of API keys that had the scope `labels` without stating it.

use verdict_config::ObjectKind;
use verdict_config::definition::KeyDefinition;
use verdict_config::settings::Role;

use crate::catalogue::{Catalogue, Object};
use crate::command::Change;

/// Returns the changes that let every key go on sending what it sends.
pub(super) fn changes(catalogue: &Catalogue) -> Vec<Change> {
    catalogue.of_kind(ObjectKind::Key).filter_map(|object| state_labels(object)).collect()
}

fn state_labels(object: &Object) -> Option<Change> {
    let key: KeyDefinition = object.parse().ok()?;
    if key.hash.is_none() || key.labels.is_some() || key.role == Role::Operator {
        return None;
    }

    let mut value = object.json().ok()?;
    value.as_object_mut()?.insert("labels".to_owned(), true.into());
    Some(Change::put(ObjectKind::Key, object.id.name.as_str(), value.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::apply::replace_objects;

    #[test]
    fn only_a_key_that_would_lose_the_scope_gets_it() {
        let hash = "0".repeat(64);
        let put = |name: &str, value: Json| Change::put(ObjectKind::Key, name, value.to_string());
        let keys = [
            put("shop", json!({ "role": "decider", "hash": hash })),
            put("web", json!({ "role": "decider", "hash": hash, "labels": false })),
            put("admin", json!({ "role": "operator", "hash": hash })),
            put("analysts", json!({ "role": "viewer", "group": "analysts" })),
        ];
        let mut catalogue = Catalogue::default();
        replace_objects(&mut catalogue, &keys);

        let migration = changes(&catalogue);
        assert_eq!(migration.len(), 1);
        replace_objects(&mut catalogue, &migration);
        let shop = catalogue.find(ObjectKind::Key, "shop").unwrap().json().unwrap();
        assert_eq!(shop, json!({ "role": "decider", "hash": hash, "labels": true }));
    }
}
