//! Killed flags in the comparison of files with the catalogue.
//!
//! An operator kills a flag in an incident, while the files still have its old value. The kill holds
//! until somebody lifts it, so that the next deployment does not restart the incident.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use verdict_config::catalogue::CatalogueText;
use verdict_config::{ObjectId, ObjectKind};

use super::PresentObject;

/// Returns the variant that a killed flag gives to everybody.
pub(crate) fn killed_variant<'a>(id: &ObjectId, body: &'a Json) -> Option<&'a str> {
    body["off"].as_str().filter(|_| id.kind == ObjectKind::Flag)
}

/// Returns the wanted value with the kill of the present one, if it would lift or change that kill.
pub(crate) fn hold_kill(id: &ObjectId, wanted: &Json, present: &Json) -> Option<Json> {
    let variant = killed_variant(id, present).filter(|variant| wanted["off"] != *variant)?;
    let mut held = wanted.as_object()?.clone();
    held.insert("off".to_owned(), variant.into());

    // A disabled flag would not serve the kill's variant.
    if present["state"] == "ENABLED" {
        held.insert("state".to_owned(), present["state"].clone());
    }
    Some(held.into())
}

/// Returns a sentence for each kill that holds against a folder.
pub(crate) fn describe_held_kills(
    desired: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    prune: bool,
) -> Vec<String> {
    let held = present.iter().filter_map(|(id, found)| {
        let (name, variant) = (&id.name, killed_variant(id, &found.body)?);
        let differs = desired.objects.get(id).map_or(prune, |file| file.body["off"] != variant);
        differs.then(|| describe_kill(name.as_str(), variant))
    });
    held.collect()
}

/// Returns the sentence about a kill that a change leaves in place.
pub(crate) fn describe_kill(name: &str, variant: &str) -> String {
    format!(
        "the flag {name} stays killed and gives {variant} to everybody: lift that with \
         `verdict admin flag kill {name} --undo`"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::ObjectName;

    use super::*;

    #[test]
    fn a_file_that_disables_a_killed_flag_leaves_it_enabled() {
        let name = ObjectName::new(ObjectKind::Flag, "model-on").unwrap();
        let id = ObjectId { kind: ObjectKind::Flag, name };
        let killed = json!({ "state": "ENABLED", "off": "off" });

        assert_eq!(hold_kill(&id, &json!({ "state": "DISABLED" }), &killed), Some(killed));
    }
}
