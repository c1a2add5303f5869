//! The changes that a cluster got after a folder's base: `apply` keeps them, or names what it replaces.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_config::catalogue::CatalogueText;
use verdict_config::definition::{ExperimentDefinition, ExperimentState, inline_experiment};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::Change;

use super::authors::{self, LaterChange, walk_history};
use super::bases::Bases;
use crate::catalogue_dir::{PresentObject, experiment_id};
use crate::client::HttpClient;
use crate::merge::{
    Edit, FolderObject, FolderSide, Merged, MergedChange, Strategy, WATCHED_REASON, base_of,
};

/// The most conflicts that are shown for one object.
const CONFLICTS_MAX: usize = 50;

/// A folder, its past, and the cluster's objects.
pub(super) struct Comparison<'a> {
    pub folder: &'a CatalogueText,
    pub present: &'a BTreeMap<ObjectId, PresentObject>,
    pub bases: &'a Bases,
    pub strategy: Strategy,
    pub force_models: bool,
    /// Whether a node may have watched the folder, as it does those of `quickstart` and the demo.
    pub may_be_watched: bool,
    /// The caller's name, if this is a merge and the cluster does not know the folder.
    pub guessing_for: Option<String>,
}

/// The changes of a folder, after the cluster's later changes were considered.
#[derive(Default)]
pub(super) struct Reconciled {
    pub changes: Vec<Change>,
    pub later: Vec<LaterChange>,
    pub conflicts: Faults,
    /// The objects that will differ from the folder, with their values.
    pub merged: BTreeMap<ObjectId, Option<Json>>,
    /// The objects in which an unknown folder replaces what its author has applied from another one.
    pub own_work: BTreeSet<ObjectId>,
}

impl Comparison<'_> {
    /// Compares each change of a folder with its object's base.
    pub fn reconcile(&self, client: &HttpClient, changes: Vec<Change>) -> Reconciled {
        let mut result = Reconciled::default();
        for mut change in changes {
            let id = change.object().ok();
            let merged = id.as_ref().and_then(|id| self.examine(client, id, &change, &mut result));
            if let Some((id, merged)) = id.zip(merged) {
                change.body = merged.value.as_ref().map(|value| value.to_string().into_bytes());
                result.merged.insert(id, merged.value);
                if merged.is_applied {
                    continue;
                }
            }
            result.changes.push(change);
        }
        result
    }

    /// Makes the puts of inline experiments safe against an edit that arrives before them. The
    /// revision that a flag expects does not cover its experiment's object.
    pub fn guard_experiments(&self, changes: &mut Vec<Change>) {
        let flags = changes.iter_mut().filter(|change| change.kind == ObjectKind::Flag);
        let puts: Vec<Change> = flags.filter_map(|flag| self.split_experiment(flag)).collect();

        for put in puts {
            if !changes.iter().any(|change| change.kind == put.kind && change.name == put.name) {
                changes.push(put);
            }
        }
    }

    /// Returns the put of an experiment whose run a flag changes. An unchanged one becomes its key.
    fn split_experiment(&self, change: &mut Change) -> Option<Change> {
        let mut flag: Json = serde_json::from_slice(change.body.as_deref()?).ok()?;
        let before = self.stored(&change.object().ok()?)?;
        let rule = inline_experiment(&flag).filter(|rule| before["experiment"] == rule.key)?;
        let object = self.present.get(&experiment_id(&rule.key)?)?;
        let (mut experiment, _) = ExperimentDefinition::from_stored(&rule.key, &object.body);

        if experiment.agrees_with(&rule) {
            flag["experiment"] = rule.key.into();
            change.body = Some(flag.to_string().into_bytes());
            return None;
        }
        if experiment.state != ExperimentState::Running || !experiment.has_arms_of(&rule) {
            return None;
        }

        experiment.take_eligibility(&rule);
        let body = experiment.to_json().to_string();
        Some(
            Change::put(ObjectKind::Experiment, rule.key.as_str(), body).expecting(object.revision),
        )
    }

    /// Adds the later changes and conflicts of one object. Returns the merge, if it replaces the change.
    fn examine(
        &self,
        client: &HttpClient,
        id: &ObjectId,
        change: &Change,
        result: &mut Reconciled,
    ) -> Option<Merged> {
        let stored = self.present.get(id).map(|object| &object.body);
        let file = self.folder.objects.get(id).map(|object| &object.body);
        let watched = stored.and(file).and_then(|_| self.watched_base(client, id));
        let key = id.to_string();
        let base = self.bases.current().and_then(|base| base.get(&key)).or(watched.as_ref());

        let object = FolderObject {
            id,
            base,
            file,
            strategy: self.strategy,
            force_models: self.force_models,
        };
        let MergedChange { ours, merged } = object.merge(change, |id| self.stored(id))?;

        // The caller's own earlier `apply` is no colleague's work.
        let is_own = |caller: &String| authors::was_applied_by(client, id, caller);
        if merged.has_conflict() && file.is_some() && self.guessing_for.as_ref().is_some_and(is_own)
        {
            result.own_work.insert(id.clone());
            return None;
        }

        let side = FolderSide { id, base, value: ours.as_ref() };
        let later = authors::find(client, side, &merged.edits);
        let is_forced =
            self.force_models && matches!(id.kind, ObjectKind::Model | ObjectKind::Alias);
        if self.strategy == Strategy::Replace || is_forced {
            result.later.extend(later);
            return None;
        }

        let conflicts = merged.edits.iter().filter(|edit| edit.is_conflict);
        if self.strategy == Strategy::Merge {
            let shown = conflicts.clone().take(CONFLICTS_MAX);
            result.conflicts.extend(shown.map(|edit| self.describe_conflict(side, edit, &later)));
        }

        let replaced: BTreeSet<&str> = conflicts.map(Edit::label).collect();
        for kept in [false, true] {
            for mut change in later.iter().cloned() {
                change.kept = kept;
                change.places.retain(|place| replaced.contains(place.as_str()) != kept);
                result.later.extend((!change.places.is_empty()).then_some(change));
            }
        }

        Some(merged)
    }

    /// Returns the last save in a watched folder as the base of a folder that has no other.
    fn watched_base(&self, client: &HttpClient, id: &ObjectId) -> Option<Json> {
        if !self.may_be_watched || self.bases.current().is_some() {
            return None;
        }

        let mut saved = None;
        walk_history(client, id, true, &mut |entry| {
            if entry.why.starts_with(WATCHED_REASON) {
                saved = entry.after.as_ref().map(|version| version.body.clone());
            }
            !entry.why.starts_with(WATCHED_REASON)
        });
        saved.filter(Json::is_object).map(|body| base_of(id, &body))
    }

    pub fn stored(&self, id: &ObjectId) -> Option<Json> {
        Some(self.present.get(id)?.body.clone())
    }

    fn describe_conflict(&self, side: FolderSide<'_>, edit: &Edit, later: &[LaterChange]) -> Fault {
        let is_cause =
            |change: &&LaterChange| change.places.iter().any(|place| place == edit.label());
        let authors: Vec<String> =
            later.iter().filter(is_cause).map(LaterChange::describe_author).collect();
        let mut message = format!(
            "{} has a conflict in {}, {}",
            side.id,
            edit.describe_sides(),
            authors.join(" and ")
        );
        if side.base.is_none() {
            message.push_str(". The cluster has no record that this folder applied the object");
        }
        message.push_str(": write the cluster's side into the file, or add --prefer-folder");

        let file = self.folder.objects.get(side.id).map_or(&Json::Null, |object| &object.body);
        let item_path = ["rules", "entries"].into_iter().find_map(|field| {
            let own = edit.ours.as_ref()?;
            let key = ["id", "value"].into_iter().find(|key| own[*key].is_string())?;
            let position = file[field].as_array()?.iter().position(|item| item[key] == own[key])?;
            Some(format!("{field}[{position}]"))
        });
        let field_path = Some(edit.place.clone()).filter(|place| !place.contains(' '));
        let path = item_path.or(field_path).unwrap_or_default();
        self.folder.locate(side.id, Fault::new(Code::ChangeConflict, path, message))
    }
}
