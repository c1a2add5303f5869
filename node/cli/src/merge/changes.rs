//! The merge of one change of a folder with the catalogue. `apply` and a watched folder both call it.

use serde_json::Value as Json;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Change;

use super::editions::{copy_edition, copy_facts, take_edition};
use super::hashed_lists::follow_hashing;
use super::{FolderSide, Merged, matches};
use crate::catalogue_dir::{exported_value, has_foreign_entries, is_applied};

/// The treatment of the changes that a cluster got after a folder's base.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// The folder overwrites them.
    Replace,
    /// They stay, and a conflict refuses the folder.
    Merge,
    /// A merge in which the folder wins each conflict.
    PreferFolder,
}

/// One object as a folder has it now, and as it was before.
pub struct FolderObject<'a> {
    /// The object.
    pub id: &'a ObjectId,
    /// Its base, if the folder has one.
    pub base: Option<&'a Json>,
    /// The value of its file, or `None` if the file is deleted.
    pub file: Option<&'a Json>,
    /// The strategy of the whole folder.
    pub strategy: Strategy,
    /// Whether the file's thresholds replace promoted ones.
    pub force_models: bool,
}

/// A change that meets later changes of the cluster.
pub struct MergedChange {
    /// The value that took part as the folder's side.
    pub ours: Option<Json>,
    /// The result.
    pub merged: Merged,
}

impl FolderObject<'_> {
    /// Merges the object's put or delete. Returns `None` if it replaces no later change. `stored` reads
    /// the catalogue.
    #[must_use]
    pub fn merge(
        &self,
        change: &Change,
        stored: impl Fn(&ObjectId) -> Option<Json>,
    ) -> Option<MergedChange> {
        let Self { id, base, file, .. } = *self;
        let present = stored(id);
        let hashed_base = follow_hashing(id, base, file, present.as_ref());
        let base = hashed_base.as_ref().or(base);
        if matches(base, present.as_ref()) {
            return None;
        }

        // The steps that have ended an experiment are no edits that its deletion could take back.
        let is_archived = id.kind == ObjectKind::Experiment
            && present
                .as_ref()
                .is_some_and(|value| value["state"] == ExperimentState::Archived.as_str());
        if is_archived && base.is_some() && file.is_none() {
            return None;
        }

        // The put has what a folder always keeps, such as promoted thresholds. That is no edit of the
        // folder, so it must not cause a conflict.
        let mut ours = wanted_value(id, change, present.as_ref());
        let mut theirs = present.clone().map(|value| self.comparable_value(value, &stored));
        let has_facts = file
            .zip(present.as_ref())
            .is_some_and(|(file, present)| has_foreign_entries(id, file, present));
        if has_facts && let Some((theirs, wanted)) = theirs.as_mut().zip(ours.as_ref()) {
            copy_facts(wanted, theirs);
        }
        let lists = ours.as_ref().zip(theirs.as_ref());
        let edition = lists.and_then(|(ours, theirs)| take_edition(id, base, ours, theirs));
        if edition.is_some() {
            theirs.clone_from(&edition);
        }

        let side = FolderSide { id, base, value: ours.as_ref() };
        let mut merged = side.merge_with(theirs.as_ref(), &stored);
        if merged.has_conflict() && self.strategy != Strategy::Replace && !has_facts {
            let as_written = FolderSide { id, base, value: file };
            let second = as_written.merge_with(theirs.as_ref(), &stored);
            if !second.has_conflict() {
                ours = file.cloned();
                merged = second;
            }
        }
        if merged.edits.is_empty() {
            return None;
        }

        // A merge brings entries of one name together, but the checksum covers their order.
        if let Some((edition, value)) = edition.as_ref().zip(merged.value.as_mut()) {
            copy_edition(edition, value);
        }
        if theirs != present || !merged.is_applied {
            let value = merged.value.as_ref();
            merged.is_applied = value.is_some_and(|value| is_applied(id, value, &stored));
        }
        Some(MergedChange { ours, merged })
    }

    /// Returns the cluster's value in the form that the folder's file has.
    fn comparable_value(
        &self,
        mut value: Json,
        stored: impl Fn(&ObjectId) -> Option<Json>,
    ) -> Json {
        let Some(file) = self.file else { return value };

        match self.id.kind {
            ObjectKind::Rollout if file["draft"] == true => {
                value = exported_value(self.id, &value, stored);
            }
            ObjectKind::Flow if self.force_models && self.strategy != Strategy::Replace => {
                if let Some(levels) = file["score"].get("levels") {
                    value["score"]["levels"] = levels.clone();
                }
            }
            _ => {}
        }
        value
    }
}

/// Returns the value that a change would store. A running experiment keeps its slices and times.
pub(crate) fn wanted_value(id: &ObjectId, change: &Change, stored: Option<&Json>) -> Option<Json> {
    let body: Json = serde_json::from_slice(change.body.as_deref()?).ok()?;
    let Some(stored) = stored.filter(|_| id.kind == ObjectKind::Experiment) else {
        return Some(body);
    };

    let (present, _) = ExperimentDefinition::from_stored(id.name.as_str(), stored);
    let completed = ExperimentDefinition::from_put(id.name.as_str(), &body, Some(&present));
    Some(completed.map_or(body, |experiment| experiment.to_json()))
}
