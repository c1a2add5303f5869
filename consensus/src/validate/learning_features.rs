//! The gate for keys of objects that programs before continuous learning cannot read.

use serde_json::Value as Json;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::LEARNING_SINCE;

/// The keys that version 9 added to kinds that existed before.
const NEW_KEYS: &[(ObjectKind, &str)] =
    &[(ObjectKind::Flow, "training"), (ObjectKind::Key, "labels")];

/// Rejects the objects with such a key, and online models, until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= LEARNING_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let value = || serde_json::from_slice::<Json>(&next.get(id)?.body).ok();
        let (feature, key) = if id.kind == ObjectKind::Model {
            let is_online = value()?["manifest"]["network"] == "linear";
            is_online.then(|| ("the network `linear`".to_owned(), "manifest.network"))?
        } else {
            let (_, key) = NEW_KEYS.iter().find(|(kind, _)| *kind == id.kind)?;
            value()?.get(key).map(|_| (format!("the key `{key}`"), *key))?
        };
        let message = format!(
            "{feature} needs version {LEARNING_SINCE} of the cluster, which has version {}: \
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
