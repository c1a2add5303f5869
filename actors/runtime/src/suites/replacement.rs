//! The models that a change replaces: behind an alias, a name, a flag's default or a stage of a flow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::definition::AliasDefinition;
use verdict_config::model::ModelObject;
use verdict_config::{ObjectId, ObjectKind, ObjectName, OrderedMap};
use verdict_consensus::Object;

pub(super) type Objects = OrderedMap<ObjectId, Arc<Object>>;

/// One version of a model.
#[derive(Debug, Clone)]
pub struct ModelVersion {
    /// The name of its object.
    pub name: String,
    /// The content hash of its folder.
    pub hash: String,
    /// The size of its files.
    pub bytes: u64,
}

/// A model that takes a place.
pub(super) struct Replacement {
    pub new: ModelVersion,
    pub old: Option<ModelVersion>,
    /// The names whose suites apply: those of both models, their aliases and their flags.
    pub names: BTreeSet<String>,
}

pub(super) fn find<'a>(
    objects: &'a Objects,
    kind: ObjectKind,
    name: &str,
) -> Option<&'a Arc<Object>> {
    objects.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

/// Returns the version behind the name of a model or an alias.
pub(super) fn resolve(objects: &Objects, name: &str) -> Option<ModelVersion> {
    let name = match find(objects, ObjectKind::Alias, name) {
        Some(alias) => alias.parse::<AliasDefinition>().ok()?.model,
        None => name.to_owned(),
    };
    let model: ModelObject = find(objects, ObjectKind::Model, &name)?.parse().ok()?;
    let bytes = model.files.iter().map(|file| file.size).fold(0, u64::saturating_add);
    Some(ModelVersion { name, hash: model.content_hash, bytes })
}

/// Returns the version behind the name of a suite.
pub(super) fn occupant(objects: &Objects, name: &str) -> Option<ModelVersion> {
    resolve(objects, name).or_else(|| resolve(objects, &default_value(objects, name)?))
}

fn default_value(objects: &Objects, flag: &str) -> Option<String> {
    let flag = find(objects, ObjectKind::Flag, flag)?.json().ok()?;
    flag["variants"][flag["defaultVariant"].as_str()?].as_str().map(str::to_owned)
}

/// Returns the places for models in an object. Each has the names that lead to its model, in order.
fn places(objects: &Objects, id: &ObjectId) -> BTreeMap<String, Vec<String>> {
    let through_flag = |flag: String| default_value(objects, &flag).map(|model| vec![flag, model]);
    let name = id.name.as_str().to_owned();
    let only = match (id.kind, objects.get(id)) {
        (ObjectKind::Alias, _) => Some(vec![name]),
        (ObjectKind::Flag, _) => through_flag(name),
        (ObjectKind::Model, _) => {
            // A new folder under the same name also changes every alias and flag that leads to it.
            let suites = (objects.range_by(|id| id.kind < ObjectKind::Suite))
                .take_while(|(id, _)| id.kind == ObjectKind::Suite)
                .map(|(id, _)| id.name.as_str().to_owned())
                .filter(|suite| occupant(objects, suite).is_some_and(|model| model.name == name));
            Some(suites.chain([name.clone()]).collect())
        }
        (ObjectKind::Flow, Some(flow)) => {
            let all = id.object_type().references_in_text(&flow.body, &|_, _| BTreeSet::new());
            let deciding = all.into_iter().filter(|found| !found.path.contains(".shadow["));
            let places = deciding.filter_map(|found| {
                let path = found.path.trim_end_matches(".flag").trim_end_matches(".model");
                match found.kinds {
                    [ObjectKind::Model, ..] => Some((path.to_owned(), vec![found.name])),
                    [ObjectKind::Flag] => Some((path.to_owned(), through_flag(found.name)?)),
                    _ => None,
                }
            });
            return places.collect();
        }
        _ => None,
    };
    only.map(|names| (String::new(), names)).into_iter().collect()
}

/// Returns the models that take a place because an object changed.
pub(super) fn replacements(before: &Objects, after: &Objects, id: &ObjectId) -> Vec<Replacement> {
    let old_places = places(before, id);
    let old_version = |names: &Vec<String>| resolve(before, names.last()?);
    // A model that only moves within a flow replaces nothing.
    let present: BTreeSet<String> =
        old_places.values().filter_map(old_version).map(|model| model.hash).collect();
    let found = places(after, id).into_iter().filter_map(|(path, names)| {
        let new = resolve(after, names.last()?).filter(|new| !present.contains(&new.hash))?;
        let old_names = old_places.get(&path);
        let old = old_names.and_then(old_version);
        let of_models = old.iter().chain([&new]).map(|model| &model.name);
        let names = old_names.into_iter().flatten().chain(&names).chain(of_models);
        Some(Replacement { names: names.cloned().collect(), new, old })
    });
    found.collect()
}
