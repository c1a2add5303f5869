//! Rollouts in exports.
//!
//! A folder has no states. So an export writes each started rollout as a draft, and no other cluster
//! starts it by accident.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_config::definition::RolloutDefinition;
use verdict_config::{ObjectId, ObjectKind};

/// Returns the value that an export writes for an object. `stored` reads the catalogue.
pub fn exported_value(
    id: &ObjectId,
    value: &Json,
    stored: impl Fn(&ObjectId) -> Option<Json>,
) -> Json {
    if id.kind != ObjectKind::Rollout {
        return value.clone();
    }
    let mut value = value.clone();
    let state = stored(&ObjectId { kind: ObjectKind::RolloutState, name: id.name.clone() });
    if let Some((state, definition)) = state.zip(RolloutDefinition::deserialize(&value).ok())
        && state["definition_hash"] == definition.hash()
        && let Some(members) = value.as_object_mut()
    {
        members.insert("draft".to_owned(), true.into());
    }
    value
}
