//! The results of learning in the comparison of files with the catalogue.
//!
//! A folder has the model that somebody once trained, while the cluster has promoted its descendants
//! since. They stay with their thresholds, so that the next deployment does not undo the learning.
//! Lineages outlive jobs and the history, so only they decide what descends from what.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_config::catalogue::{CatalogueText, are_equivalent};
use verdict_config::definition::LearningJob;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Change, Op};

use super::PresentObject;

/// A sentence about a result of learning that differs from a folder.
#[derive(Debug)]
pub struct LearntNote {
    /// The sentence.
    pub text: String,
    /// Whether it announces a change. A merge may still keep the cluster's value, or refuse.
    pub is_replacement: bool,
}

/// Returns whether [`keep_learnt`] reads objects of a kind.
#[must_use]
pub const fn shapes_learning(kind: ObjectKind) -> bool {
    use ObjectKind::{Alias, Flow, Learning, Lineage, Model, RolloutState};
    matches!(kind, Alias | Flow | Learning | Lineage | Model | RolloutState)
}

/// Takes out of a folder's changes what would undo a promotion or a pause. With `force`, the folder's
/// models and thresholds win. Returns a sentence for each promotion that stays or is replaced.
pub fn keep_learnt(
    folder: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    changes: &mut Vec<Change>,
    force: bool,
) -> Vec<LearntNote> {
    let mut merge = Merge { folder, present, changes, force, notes: Vec::new() };
    for id in present.keys() {
        match id.kind {
            ObjectKind::Learning => merge.keep_pause(id.name.as_str()),
            ObjectKind::Alias | ObjectKind::Model => merge.keep_promotion(id),
            _ => {}
        }
    }
    merge.notes
}

/// Takes the models and rollouts of jobs out of the deletions, while the folder has the model that
/// learns. A rollback needs them. Returns a sentence if any stay.
pub fn keep_versions(
    folder: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    changes: &mut Vec<Change>,
) -> Option<LearntNote> {
    let count = changes.len();
    for (_, lineage) in present.iter().filter(|(id, _)| id.kind == ObjectKind::Lineage) {
        let name = text(&lineage.body["definition"]["learning"]);
        let flow = text(&lineage.body["definition"]["flow"]);
        let has = |kind, name: &str| !in_folder(folder, kind, name).is_null();
        let has_model = has(ObjectKind::Alias, name) || has(ObjectKind::Model, name);

        let job = LearningJob::id_of(name, lineage.body["number"].as_u64().unwrap_or_default());
        changes.retain(|change| {
            let is_needed = change.kind == ObjectKind::Model
                || (change.kind == ObjectKind::Rollout && has(ObjectKind::Flow, flow));
            !(has_model && is_needed && change.op == Op::Delete && change.name == job)
        });
    }

    let kept = count - changes.len();
    let text = format!("the models and rollouts of learning jobs are not pruned ({kept} in all)");
    (kept > 0).then_some(LearntNote { text, is_replacement: false })
}

/// The changes of a folder, while the results of learning are merged into them.
struct Merge<'a> {
    folder: &'a CatalogueText,
    present: &'a BTreeMap<ObjectId, PresentObject>,
    changes: &'a mut Vec<Change>,
    force: bool,
    notes: Vec<LearntNote>,
}

impl<'a> Merge<'a> {
    fn note_kept(&mut self, text: String) {
        self.notes.push(LearntNote { text, is_replacement: false });
    }

    fn note_replaced(&mut self, text: String) {
        self.notes.push(LearntNote { text, is_replacement: true });
    }

    fn keep_pause(&mut self, name: &str) {
        let kind = ObjectKind::Learning;
        if self.stored(kind, name)["paused"] == true
            && let Some(mut wanted) = self.put_value(kind, name)
            && wanted["paused"].is_null()
        {
            wanted["paused"] = true.into();
            self.amend(kind, name, &wanted);
            self.note_kept(format!(
                "the learning of {name} stays paused: end that with `verdict admin learning \
                 resume {name}`"
            ));
        }
    }

    /// Merges the promotions of an alias, or of a model that flows name directly.
    fn keep_promotion(&mut self, id: &ObjectId) {
        let name = id.name.as_str();
        let target = self.stored(ObjectKind::Alias, name)["model"].as_str().unwrap_or(name);
        let serving = self.stored(ObjectKind::Model, target);
        let wanted = self.wanted_hash(name);
        if !self.force && wanted != serving["content_hash"].as_str() && self.keep_rollback(id) {
            return;
        }

        let promotions = self.promotions(name, text(&serving["content_hash"]), wanted);
        let Some(oldest) = promotions.last() else { return };

        let label = format!("{target}@{}", text(&serving["manifest"]["version"]));
        let is_changed =
            self.changes.iter().any(|change| change.kind == id.kind && change.name == name);
        let is_ancestor = oldest["parent"].as_str() == wanted;
        let kept = self.put_value(id.kind, name).filter(|_| is_ancestor && !self.force);
        let is_replaced = is_changed && kept.is_none();

        if let Some(value) = kept {
            self.keep_model(id, value);
            self.note_kept(format!(
                "{name} keeps the promoted version {label}, which descends from the folder's \
                 model: `verdict apply --force-models` brings back the folder's"
            ));
        }

        // Behind an alias, the folder can also have another model under the promoted one's name.
        let is_overwritten = self
            .put_value(ObjectKind::Model, target)
            .is_some_and(|model| model["content_hash"] != serving["content_hash"]);
        if is_overwritten || is_replaced {
            self.note_replaced(format!(
                "the folder replaces the promoted version {label} of {name}"
            ));
        } else if !self.force {
            self.keep_thresholds(&label, &promotions);
        }
    }

    /// Puts the serving model into the folder's value, which still sets the owner and the purpose.
    fn keep_model(&mut self, id: &ObjectId, mut value: Json) {
        for field in ["model", "manifest", "files", "content_hash"] {
            if let Some(stored) = self.stored(id.kind, id.name.as_str()).get(field) {
                value[field] = stored.clone();
            }
        }
        self.amend(id.kind, id.name.as_str(), &value);
    }

    /// Keeps the serving model and its thresholds if the folder has a version that was rolled back,
    /// as an earlier export does. Returns whether it has.
    fn keep_rollback(&mut self, id: &ObjectId) -> bool {
        let name = id.name.as_str();
        let lineage = self.stored(ObjectKind::Lineage, self.wanted_hash(name).unwrap_or_default());
        let job = LearningJob::id_of(name, lineage["number"].as_u64().unwrap_or_default());
        let is_withdrawn = lineage["definition"]["learning"] == name
            && self.stored(ObjectKind::RolloutState, &job)["phase"] == "rolled_back";
        let Some(value) = self.put_value(id.kind, name).filter(|_| is_withdrawn) else {
            return false;
        };
        self.keep_model(id, value);

        let flow_name = text(&lineage["definition"]["flow"]);
        if let Some(mut flow) = self.put_value(ObjectKind::Flow, flow_name)
            && comparison(lineage)["moves_thresholds"] == true
            && comparison(lineage)["challenger"]["thresholds"] == thresholds_of(&flow)
        {
            flow["score"]["levels"] =
                self.stored(ObjectKind::Flow, flow_name)["score"]["levels"].clone();
            self.amend(ObjectKind::Flow, flow_name, &flow);
        }

        self.note_kept(format!(
            "{name} keeps its serving version, because the folder's {job} was rolled back: \
             `verdict apply --force-models` brings that back, with its thresholds"
        ));
        true
    }

    /// Returns the content hash of the model that the folder would serve under a name.
    fn wanted_hash(&self, name: &str) -> Option<&'a str> {
        let hash =
            |name: &str| in_folder(self.folder, ObjectKind::Model, name)["content_hash"].as_str();
        match in_folder(self.folder, ObjectKind::Alias, name)["model"].as_str() {
            Some(target) => {
                hash(target).or(self.stored(ObjectKind::Model, target)["content_hash"].as_str())
            }
            None => hash(name),
        }
    }

    /// Returns the lineages from the serving version back to the wanted one or the first, newest first.
    fn promotions(&self, name: &str, serving: &'a str, wanted: Option<&str>) -> Vec<&'a Json> {
        let mut lineages = Vec::new();
        let mut hash = serving;
        while Some(hash) != wanted && lineages.len() < self.present.len() {
            let lineage = self.stored(ObjectKind::Lineage, hash);
            if lineage["definition"]["learning"] != name {
                break;
            }
            lineages.push(lineage);
            hash = text(&lineage["parent"]);
        }
        lineages
    }

    /// Keeps the promoted thresholds if the folder has some that a promotion has replaced. Any other
    /// values are an edit, which wins.
    fn keep_thresholds(&mut self, label: &str, promotions: &[&Json]) {
        let mut moves = promotions.to_vec();
        moves.retain(|lineage| comparison(lineage)["moves_thresholds"] == true);
        let Some(&newest) = moves.first() else { return };

        let name = text(&newest["definition"]["flow"]);
        let stored = self.stored(ObjectKind::Flow, name);
        let Some(mut flow) = self.put_value(ObjectKind::Flow, name) else { return };
        let wanted = thresholds_of(&flow);
        let present = thresholds_of(stored);
        if wanted == present {
            return;
        }

        let is_outdated =
            moves.iter().any(|lineage| comparison(lineage)["champion"]["thresholds"] == wanted);
        let has_model = stages_of(stored).all(|model| stages_of(&flow).any(|own| own == model));
        if !is_outdated || !has_model {
            self.note_replaced(format!(
                "the flow {name} gets the folder's thresholds {wanted} in place of {present}, \
                 with which the promoted version {label} has served"
            ));
            return;
        }

        let promoted = &comparison(newest)["challenger"]["thresholds"];
        flow["score"]["levels"] =
            json!({ "medium": promoted[0], "high": promoted[1], "critical": promoted[2] });
        self.amend(ObjectKind::Flow, name, &flow);
        let verb = if *promoted == present { "keeps" } else { "returns to" };
        let text = format!(
            "the flow {name} {verb} the thresholds {promoted} of {label}: the folder's {wanted} \
             belong to an older version, and any other values would apply"
        );
        self.notes.push(LearntNote { text, is_replacement: *promoted != present });
    }

    /// Returns the value of an object in the catalogue, or null.
    fn stored(&self, kind: ObjectKind, name: &str) -> &'a Json {
        let object = object_id(kind, name).and_then(|id| self.present.get(&id));
        object.map_or(&Json::Null, |object| &object.body)
    }

    /// Returns the value that the changes put for an object.
    fn put_value(&self, kind: ObjectKind, name: &str) -> Option<Json> {
        let change =
            self.changes.iter().find(|change| change.kind == kind && change.name == name)?;
        serde_json::from_slice(change.body.as_deref()?).ok().filter(Json::is_object)
    }

    /// Gives the put of an object another value, or drops the put if it would change nothing.
    fn amend(&mut self, kind: ObjectKind, name: &str, value: &Json) {
        let stored = self.stored(kind, name);
        let is_same = object_id(kind, name).is_some_and(|id| are_equivalent(&id, stored, value));
        self.changes.retain_mut(|change| {
            if change.kind != kind || change.name != name {
                return true;
            }
            change.body = Some(value.to_string().into_bytes());
            !is_same
        });
    }
}

fn comparison(lineage: &Json) -> &Json {
    &lineage["report"]["comparison"]
}

fn thresholds_of(flow: &Json) -> Json {
    let levels = &flow["score"]["levels"];
    json!([levels["medium"], levels["high"], levels["critical"]])
}

/// Returns the model of each stage of a flow's score.
fn stages_of(flow: &Json) -> impl Iterator<Item = &Json> {
    flow["models"].as_object().into_iter().flatten().map(|(_, stage)| &stage["model"])
}

fn in_folder<'a>(folder: &'a CatalogueText, kind: ObjectKind, name: &str) -> &'a Json {
    let object = object_id(kind, name).and_then(|id| folder.objects.get(&id));
    object.map_or(&Json::Null, |object| &object.body)
}

fn object_id(kind: ObjectKind, name: &str) -> Option<ObjectId> {
    Some(ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}
