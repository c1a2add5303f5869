//! The objects on which a run depends, and the changes that end it.
//!
//! A model's thresholds are part of a flow that people keep editing. So a run that moves a model with
//! its thresholds depends only on these three numbers, and its rollback restores only them.

use serde_json::{Value as Json, json};
use verdict_config::ObjectKind;
use verdict_config::definition::{RolloutDefinition, RolloutState};

use super::challenger::{edits_of, identity};
use super::{Objects, find, read, read_all};
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::digest::ContentHash;

/// The kind in the id of a base that covers only the thresholds of a flow.
const LEVELS: &str = "levels";

/// Returns the id under which a run depends on an object.
pub(super) fn base_id(
    rollout: &RolloutDefinition,
    state: &RolloutState,
    kind: ObjectKind,
    name: &str,
) -> String {
    let is_own_flow = kind == ObjectKind::Flow && rollout.flow.as_deref() == Some(name);
    if is_own_flow && state.is_paced && rollout.levels.is_some() && rollout.moves_model() {
        return format!("{LEVELS}/{name}");
    }
    format!("{kind}/{name}")
}

/// Returns whether an object is a flow of which a run has moved only the thresholds.
pub(super) fn has_only_levels(state: &RolloutState, kind: ObjectKind, name: &str) -> bool {
    kind == ObjectKind::Flow && state.bases.contains_key(&format!("{LEVELS}/{name}"))
}

pub(super) fn hash_of_base(objects: &Objects, id: &str) -> Option<String> {
    let (kind, name) = id.split_once('/')?;
    if kind == LEVELS {
        return Some(hash_levels(&find(objects, ObjectKind::Flow, name)?.body));
    }
    Some(find(objects, kind.parse().ok()?, name)?.hash.to_hex())
}

/// Hashes the values, so that their order and spelling in the flow do not count.
fn hash_levels(flow: &[u8]) -> String {
    let flow: Json = serde_json::from_slice(flow).unwrap_or_default();
    let levels = ["medium", "high", "critical"].map(|name| flow["score"]["levels"][name].as_f64());
    ContentHash::of(json!(levels).to_string().as_bytes()).to_hex()
}

/// Makes the bases expect the result of a change that the run itself makes.
pub(super) fn rebase(state: &mut RolloutState, change: &Change) {
    let text = change.body.as_deref();
    if has_only_levels(state, change.kind, &change.name) {
        state.bases.insert(format!("{LEVELS}/{}", change.name), text.map(hash_levels));
    } else if let Some(hash) = state.bases.get_mut(&format!("{}/{}", change.kind, change.name)) {
        *hash = text.map(|text| ContentHash::of(text).to_hex());
    }
}

/// Returns the states with which live runs go on after a migration has changed their objects.
pub(crate) fn follow_migration(stored: &Catalogue, migrated: &Catalogue) -> Vec<Change> {
    let mut changes = Vec::new();
    for before in read_all(stored) {
        let key = &before.definition.rollout;
        let Some(state) = before.live_state() else { continue };
        let Some(after) = read(migrated, key) else { continue };

        let mut next = state.clone();
        for (id, hash) in &mut next.bases {
            // A base that somebody else has changed still ends the run.
            if *hash == hash_of_base(&stored.objects, id) {
                *hash = hash_of_base(&migrated.objects, id);
            }
        }
        if after.definition != before.definition {
            next.definition_hash = after.definition.hash();
            if let Ok(challenger) = edits_of(&migrated.objects, &after.definition) {
                next.challenger_hash = identity(&challenger, &after.definition);
            }
        }

        if next != *state {
            changes.push(Change::put(ObjectKind::RolloutState, key, json!(next).to_string()));
        }
    }
    changes
}

/// Returns an object of a run that another change has replaced or deleted, as `kind/name`.
#[must_use]
pub fn changed_base<'a>(objects: &Objects, state: &'a RolloutState) -> Option<&'a str> {
    let changed = state.bases.iter().find(|(id, hash)| hash_of_base(objects, id) != **hash);
    changed.map(|(id, _)| id.as_str())
}

/// Counts the later promotions that have replaced what a watch guards.
#[must_use]
pub fn count_successors(catalogue: &Catalogue, state: &RolloutState) -> usize {
    let Some(id) = changed_base(&catalogue.objects, state).filter(|_| state.yields()) else {
        return 0;
    };
    let object_of = |id: &str| match id.split_once('/') {
        Some((LEVELS, name)) => format!("flow/{name}"),
        _ => id.to_owned(),
    };

    let objects = catalogue.of_kind(ObjectKind::RolloutState);
    let runs = objects.filter_map(|object| object.parse::<RolloutState>().ok());
    let successors = runs.filter(|other| {
        other.started_at > state.started_at
            && other.phase.is_promoted()
            && other.bases.keys().any(|base| object_of(base) == object_of(id))
    });
    successors.count()
}

/// Describes the change of the catalogue after which a run cannot go on.
#[must_use]
pub fn obsolete(
    catalogue: &Catalogue,
    rollout: &RolloutDefinition,
    state: &RolloutState,
) -> Option<String> {
    if let Some(id) = changed_base(&catalogue.objects, state) {
        // Elsewhere `failed` means that the champion is back.
        let effect = if state.phase.is_promoted() {
            "; the promotion stays without guardrails, and `verdict admin rollback --to` undoes it"
        } else {
            ""
        };
        return Some(format!("{id} was changed or deleted outside the rollout{effect}"));
    }

    let flow = rollout.flow.as_deref()?;
    let is_deleted = find(&catalogue.objects, ObjectKind::Flow, flow).is_none();
    is_deleted.then(|| format!("flow/{flow} was deleted"))
}
