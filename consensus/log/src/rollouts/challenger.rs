//! The objects of a challenger, its identity, and the models that it needs.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use verdict_config::definition::RolloutDefinition;
use verdict_config::kinds::Ownership;
use verdict_config::model::ModelObject;
use verdict_config::{Fault, ObjectId, ObjectKind};

use super::edits::Edits;
use super::{Objects, read_all, read_automation, written_state};
use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet};
use crate::digest::ContentHash;

/// Returns the changes that turn the champion into the challenger. A ramp has none.
///
/// # Errors
/// An object or a variant that the rollout names does not exist. The path is in the rollout.
pub fn challenger(objects: &Objects, rollout: &RolloutDefinition) -> Result<Vec<Change>, Fault> {
    Ok(edits_of(objects, rollout)?.changes)
}

pub(super) fn edits_of<'a>(
    objects: &'a Objects,
    rollout: &RolloutDefinition,
) -> Result<Edits<'a>, Fault> {
    let mut edits = Edits::new(objects);
    for (position, change) in rollout.changes.iter().enumerate() {
        if change.body.is_null() {
            edits.require(change.kind, &change.name, &format!("changes[{position}].name"))?;
        }
        edits.set(change.kind, &change.name, &change.body);
    }
    for (name, model) in &rollout.aliases {
        edits.move_alias(name, model, &format!("aliases.{name}"))?;
    }
    for (name, variant) in &rollout.flags {
        edits.turn_flag(name, variant, &format!("flags.{name}"))?;
    }
    if let Some((levels, name)) = rollout.levels.as_ref().zip(rollout.flow.as_ref()) {
        edits.set_levels(name, &json!(levels))?;
    }
    Ok(edits)
}

/// Returns the hash of a challenger. A model counts by its content, so a new name changes nothing.
pub(super) fn identity(challenger: &Edits<'_>, rollout: &RolloutDefinition) -> String {
    let content = |name: &str| challenger.get(ObjectKind::Model, name)["content_hash"].clone();
    let describe = |(kind, name): (ObjectKind, &str)| {
        let value = match (kind, challenger.get(kind, name)) {
            (ObjectKind::Model, _) => content(name),
            (ObjectKind::Alias, alias) => content(alias["model"].as_str().unwrap_or_default()),
            (ObjectKind::Experiment, experiment) => experiment["started_at"].clone(),
            (_, Json::Object(mut members)) => {
                members.retain(|key, _| key != "description" && !Ownership::KEYS.contains(&&**key));
                members.into()
            }
            (_, other) => other,
        };
        (format!("{kind}/{name}"), value)
    };
    let mut all = json!(rollout.targets().into_iter().map(describe).collect::<BTreeMap<_, _>>());
    all.sort_all_objects();
    ContentHash::of(all.to_string().as_bytes()).to_hex()
}

/// Returns the rollouts whose withdrawn challenger a change set gives to all units, by their keys,
/// each with one of the changed objects.
#[must_use]
pub fn restored_challengers(catalogue: &Catalogue, set: &ChangeSet) -> BTreeMap<String, ObjectId> {
    let withdrawn = read_automation(catalogue).account.withdrawn;
    if withdrawn.is_empty() || written_state(&set.changes).is_some() {
        return BTreeMap::new();
    }
    let (before, mut after) = (Edits::new(&catalogue.objects), Edits::new(&catalogue.objects));
    after.changes.clone_from(&set.changes);
    // The restored revision still has a rollout that was deleted or edited since.
    let older = set.restores.as_ref().and_then(|it| catalogue.at_revision(it.to_revision).ok());
    let rollouts = read_all(catalogue).chain(older.iter().flat_map(read_all));
    let restored = rollouts.map(|rollout| rollout.definition).filter_map(|rollout| {
        let targets = rollout.targets();
        let change = set.changes.iter().find(|it| targets.contains(&(it.kind, &*it.name)))?;
        let (hash, object) = (identity(&after, &rollout), change.object().ok()?);
        let is_restored = withdrawn.contains(&hash) && hash != identity(&before, &rollout);
        is_restored.then_some((rollout, object))
    });
    let mut restored: Vec<_> = restored.collect();

    // All rollouts of the same objects match. The one that tested these values may be deleted.
    let has_tested = |rollout: &RolloutDefinition| {
        edits_of(&catalogue.objects, rollout)
            .is_ok_and(|own| identity(&own, rollout) == identity(&after, rollout))
    };
    if restored.iter().any(|(rollout, _)| has_tested(rollout)) {
        restored.retain(|(rollout, _)| has_tested(rollout));
    }
    restored.into_iter().map(|(rollout, object)| (rollout.rollout, object)).collect()
}

/// Returns the models that the rollout's objects name on one side: the champion's or the challenger's.
pub(super) fn named_models(side: &Edits<'_>, rollout: &RolloutDefinition) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (kind, name) in rollout.targets() {
        let text = side.text(kind, name).unwrap_or_default();
        let references = kind.object_type().references_in_text(text, &|_, _| BTreeSet::new());
        let models = references.into_iter().filter(|it| it.kinds.contains(&ObjectKind::Model));
        names.extend(models.map(|reference| reference.name));
        if kind == ObjectKind::Flag {
            let flag = side.get(kind, name);
            let value = &flag["variants"][flag["defaultVariant"].as_str().unwrap_or_default()];
            names.extend(value.as_str().or_else(|| value["model"].as_str()).map(str::to_owned));
        }
    }
    names.retain(|name| side.text(ObjectKind::Model, name).is_some());
    names
}

/// Returns the models inside the value of a `rollout`, `rollout_undo` or `draft`. Nodes keep their blobs.
#[must_use]
pub fn embedded_models(kind: ObjectKind, text: &[u8]) -> Vec<ModelObject> {
    #[derive(Deserialize)]
    struct Embedded<'a> {
        kind: ObjectKind,
        #[serde(borrow)]
        body: &'a RawValue,
    }
    #[derive(Deserialize)]
    struct Holder<'a> {
        #[serde(borrow, alias = "objects")]
        changes: Vec<Embedded<'a>>,
    }
    if !matches!(kind, ObjectKind::Rollout | ObjectKind::RolloutUndo | ObjectKind::ChangeDraft) {
        return Vec::new();
    }
    let all = serde_json::from_slice::<Holder<'_>>(text).map(|it| it.changes).unwrap_or_default();
    let models = all.into_iter().filter(|object| object.kind == ObjectKind::Model);
    models.filter_map(|model| serde_json::from_str(model.body.get()).ok()).collect()
}
