//! The policy that keeps versions without a current validation out of use.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_config::definition::{VALIDATION_POLICY_NAME, ValidationPolicy};
use verdict_config::model::ModelObject;
use verdict_config::{Code, Fault, FromText, ObjectKind};

use super::{champion, find, find_value, read_validation};
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::rollouts;

/// Returns the names of models and aliases that a value can select. For a flag, any text may be one.
pub(super) fn selected_names(kind: ObjectKind, text: &[u8]) -> BTreeSet<String> {
    let references = kind.object_type().references_in_text(text, &|_, _| BTreeSet::new());
    let models = references.into_iter().filter(|it| it.kinds.contains(&ObjectKind::Model));
    let mut names: BTreeSet<String> = models.map(|it| it.name).collect();
    let member = match kind {
        ObjectKind::Flag => "variants",
        ObjectKind::Experiment => "arms",
        _ => return names,
    };
    let value: Json = serde_json::from_slice(text).unwrap_or_default();
    let mut pending = vec![&value[member]];
    while let Some(part) = pending.pop() {
        names.extend(part.as_str().map(str::to_owned));
        pending.extend(part.as_array().into_iter().flatten());
        pending.extend(part.as_object().into_iter().flat_map(serde_json::Map::values));
    }
    names
}

/// Returns the versions that a put brings into use, by name and content hash.
fn new_versions(before: &Catalogue, next: &Catalogue, change: &Change) -> Vec<(String, String)> {
    let (kind, text) = (change.kind, change.body.as_deref().unwrap_or_default());
    let old = find(before, kind, &change.name);
    let versions = |catalogue, text| -> Vec<(String, String)> {
        let models =
            selected_names(kind, text).into_iter().filter_map(|it| champion(catalogue, &it));
        models.map(|(name, model)| (name, model.content_hash)).collect()
    };
    let (known, mut found) = match kind {
        ObjectKind::Rollout => {
            let rollout = rollouts::read(next, &change.name).filter(|it| it.is_waiting());
            let changes =
                rollout.and_then(|it| rollouts::challenger(&next.objects, &it.definition).ok());
            return changes.iter().flatten().flat_map(|it| new_versions(next, next, it)).collect();
        }
        // A new name is only registered. Its first use is checked.
        ObjectKind::Model => {
            let read = |text: &[u8]| {
                let model = ModelObject::from_text(text).ok();
                Vec::from_iter(model.map(|it| (change.name.clone(), it.content_hash)))
            };
            let Some(old) = old else { return Vec::new() };
            (read(&old.body), read(text))
        }
        ObjectKind::Alias | ObjectKind::Flow | ObjectKind::Flag | ObjectKind::Experiment => {
            (old.map(|old| versions(before, &old.body)).unwrap_or_default(), versions(next, text))
        }
        _ => return Vec::new(),
    };
    found.retain(|(_, hash)| known.iter().all(|(_, other)| other != hash));
    found
}

/// Returns the policy, if it refuses anything.
pub(super) fn read_policy(catalogue: &Catalogue) -> Option<ValidationPolicy> {
    find_value::<ValidationPolicy>(catalogue, ObjectKind::Validation, VALIDATION_POLICY_NAME)
        .filter(|policy| policy.refuse_overdue || policy.refuse_missing)
}

/// Returns the fault of a change that brings a refused version into use.
pub(super) fn check(
    policy: &ValidationPolicy,
    before: &Catalogue,
    next: &Catalogue,
    change: &Change,
) -> Option<Fault> {
    new_versions(before, next, change).into_iter().find_map(|(name, hash)| {
        let problem = match read_validation(next, &hash) {
            Some(entry) if policy.refuse_overdue && entry.until <= next.at() => {
                format!("the validation of {name} ({hash:.12}) ended at {}", entry.until)
            }
            None if policy.refuse_missing => format!("{name} ({hash:.12}) has no validation"),
            _ => return None,
        };
        let message = format!("{problem}: review it, and use `verdict model validate`");
        Some(Fault::new(Code::ValidationOverdue, "", message))
    })
}
