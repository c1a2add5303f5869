//! The migration that writes out as configuration what version 13 did by default.
//!
//! It covers only the new defaults that would stop something that runs.

#[cfg(test)]
mod tests;

use serde_json::{Value as Json, json};
use verdict_config::ObjectKind;

use super::entries::MIGRATION_AUTHOR;
use crate::apply::replace_objects;
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::digest::ContentHash;
use crate::rollouts;

/// The kinds whose values this migration can change.
const KINDS: [ObjectKind; 2] = [ObjectKind::Flow, ObjectKind::RuleSet];

/// Returns the changes of the objects that serve, also on the other side of a live rollout.
pub(super) fn changes(catalogue: &Catalogue) -> Vec<Change> {
    let mut changes = Vec::new();
    for object in KINDS.into_iter().flat_map(|kind| catalogue.of_kind(kind)) {
        let Ok(mut value) = object.json() else { continue };
        if keep_behaviour(catalogue, object.id.kind, &mut value) {
            changes.push(Change::put(object.id.kind, object.id.name.as_str(), value.to_string()));
        }
    }

    for rollout in rollouts::read_all(catalogue) {
        let Some(overlay) = rollout.overlay(&catalogue.objects) else { continue };
        let other_side = with_changes(catalogue, &overlay);
        let key = &rollout.definition.rollout;

        let is_promoted = rollout.live_state().is_some_and(|state| state.phase.is_promoted());
        if is_promoted {
            changes.extend(migrate_embedded(&other_side, ObjectKind::RolloutUndo, key, "objects"));
        }
        let challenger = if is_promoted { catalogue } else { &other_side };
        changes.extend(migrate_embedded(challenger, ObjectKind::Rollout, key, "changes"));
    }
    changes
}

/// Migrates the values that a rollback takes from the time before the migration.
pub(super) fn migrate_restored(catalogue: &Catalogue, changes: &mut [Change]) {
    if !changes.iter().any(|change| predates_migration(catalogue, change)) {
        return;
    }

    let restored = with_changes(catalogue, changes);
    for change in changes.iter_mut().filter(|change| predates_migration(catalogue, change)) {
        let text = change.body.as_deref().unwrap_or_default();
        let Ok(mut value) = serde_json::from_slice::<Json>(text) else { continue };
        if keep_behaviour(&restored, change.kind, &mut value) {
            change.body = Some(value.to_string().into_bytes());
        }
    }
}

/// Returns whether the migration changed an object, and nobody has put the change's value since.
fn predates_migration(catalogue: &Catalogue, change: &Change) -> bool {
    let Some(text) = change.body.as_deref().filter(|_| KINDS.contains(&change.kind)) else {
        return false;
    };
    let Ok(id) = change.object() else { return false };

    let hash = ContentHash::of(text);
    let entries = catalogue.history.of_object_after(&id, 0);
    let mut since = entries.skip_while(|entry| entry.head.author.name != MIGRATION_AUTHOR);
    since.next().is_some()
        && since.all(|entry| entry.after.as_ref().is_none_or(|after| after.hash != hash))
}

fn with_changes(catalogue: &Catalogue, changes: &[Change]) -> Catalogue {
    let mut changed = catalogue.clone();
    replace_objects(&mut changed, changes);
    changed
}

/// Returns the put of an object whose `field` lists the values of other objects, if one changes.
fn migrate_embedded(side: &Catalogue, kind: ObjectKind, key: &str, field: &str) -> Option<Change> {
    let mut holder = side.find(kind, key)?.json().ok()?;

    let mut is_changed = false;
    for object in holder.get_mut(field)?.as_array_mut()? {
        let embedded_kind = object["kind"].as_str()?.parse().ok()?;
        is_changed |= keep_behaviour(side, embedded_kind, object.get_mut("body")?);
    }
    is_changed.then(|| Change::put(kind, key, holder.to_string()))
}

/// Edits a value so that it goes on working as before. Returns whether it changed.
fn keep_behaviour(catalogue: &Catalogue, kind: ObjectKind, value: &mut Json) -> bool {
    match kind {
        ObjectKind::Flow => keep_young_models(value),
        ObjectKind::RuleSet => remove_idle_flags(catalogue, value),
        _ => false,
    }
}

/// Lets the models of a flow go on while its windows are young. Only a node knows whether they are.
fn keep_young_models(flow: &mut Json) -> bool {
    let has_entries = |field: &str| flow[field].as_object().is_some_and(|map| !map.is_empty());
    let has_model = has_entries("models") || !flow["classify"]["model"].is_null();
    let has_windows = has_entries("windows") || flow["features"].to_string().contains("window_");
    if !has_model || !has_windows || !flow["on_failure"]["young_windows"].is_null() {
        return false;
    }

    let policies = flow.as_object_mut().map(|flow| flow.entry("on_failure").or_insert(json!({})));
    let Some(Json::Object(policies)) = policies else { return false };
    policies.insert("young_windows".to_owned(), "continue".into());
    true
}

/// Removes `flag` from each rule whose flag is disabled or missing. Such a rule ran for everybody.
fn remove_idle_flags(catalogue: &Catalogue, rule_set: &mut Json) -> bool {
    let is_idle = |key: &str| {
        let flag = catalogue.find(ObjectKind::Flag, key).and_then(|flag| flag.json().ok());
        flag.is_none_or(|flag| flag["state"] == "DISABLED")
    };
    let rules = rule_set.get_mut("rules").and_then(Json::as_array_mut);

    let mut is_changed = false;
    for rule in rules.into_iter().flatten().filter_map(Json::as_object_mut) {
        if rule.get("flag").and_then(Json::as_str).is_some_and(is_idle) {
            rule.shift_remove("flag");
            is_changed = true;
        }
    }
    is_changed
}
