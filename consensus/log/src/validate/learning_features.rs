//! The gate for keys of objects that programs before version 9 or 11 cannot read.

use serde_json::Value as Json;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::LEARNING_SINCE;

/// The first version of the cluster whose API keys have a rate and the scope `backups`.
const KEY_LIMITS_SINCE: u16 = 11;

/// The keys that were added to kinds that existed before, each with its version.
const NEW_KEYS: &[(ObjectKind, &str, u16)] = &[
    (ObjectKind::Flow, "training", LEARNING_SINCE),
    (ObjectKind::Key, "labels", LEARNING_SINCE),
    (ObjectKind::Key, "backups", KEY_LIMITS_SINCE),
    (ObjectKind::Key, "requests_per_s", KEY_LIMITS_SINCE),
];

/// Rejects the objects with such a key, and online models, until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= KEY_LIMITS_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let value = || serde_json::from_slice::<Json>(&next.get(id)?.body).ok();
        let (feature, key, since) = if id.kind == ObjectKind::Model {
            let is_early =
                next.version() < LEARNING_SINCE && value()?["manifest"]["network"] == "linear";
            is_early
                .then(|| ("the network `linear`".to_owned(), "manifest.network", LEARNING_SINCE))?
        } else {
            let (_, key, since) = NEW_KEYS.iter().find(|(kind, key, since)| {
                let is_early = *kind == id.kind && next.version() < *since;
                is_early && value().is_some_and(|value| value.get(key).is_some())
            })?;
            (format!("the key `{key}`"), *key, *since)
        };
        let message = format!(
            "{feature} needs version {since} of the cluster, which has version {}: \
             upgrade every node first, and release the version if it is held",
            next.version()
        );
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body.{key}"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::validate::DefinitionValidator;

    fn is_accepted(version: u16, kind: ObjectKind, value: &Json) -> bool {
        let change_set = ChangeSet::new("r", "w", vec![Change::put(kind, "x", value.to_string())]);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        let catalogue = Catalogue::default().at_version(version);
        crate::apply(&catalogue, &Command::Propose(propose), 1, &DefinitionValidator).is_ok()
    }

    #[test]
    fn limits_of_api_keys_wait_for_their_version() {
        for (key, new) in [("backups", json!(true)), ("requests_per_s", json!(5))] {
            let value = json!({"role": "decider", "hash": "a".repeat(64), key: new});
            assert!(!is_accepted(KEY_LIMITS_SINCE - 1, ObjectKind::Key, &value));
            assert!(is_accepted(KEY_LIMITS_SINCE, ObjectKind::Key, &value));
        }
    }

    #[test]
    fn new_keys_wait_for_the_version_of_learning() {
        let check = |kind, mut value: Json, key: &str, new: Json| {
            assert!(is_accepted(LEARNING_SINCE - 1, kind, &value));
            value[key] = new;
            assert!(!is_accepted(LEARNING_SINCE - 1, kind, &value));
            assert!(is_accepted(LEARNING_SINCE, kind, &value));
        };
        check(ObjectKind::Flow, json!({"flow": "x", "fields": {}}), "training", json!({}));
        let key = json!({"role": "decider", "hash": "a".repeat(64)});
        check(ObjectKind::Key, key, "labels", json!(false));
        let model = ObjectKind::Model.object_type().properties().example.1;
        let online: Json = serde_json::from_str(&model.replace("ngram_mlp", "linear")).unwrap();
        let model = serde_json::from_str(model).unwrap();
        check(ObjectKind::Model, model, "manifest", online["manifest"].clone());
    }
}
