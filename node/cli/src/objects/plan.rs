//! The plan of `apply`: the changes that a folder makes, and what they keep or replace.

use std::collections::{BTreeMap, BTreeSet};

use verdict_api::GET_SESSION;
use verdict_config::catalogue::{CatalogueText, FOLDER_FILE};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Change;

use super::authors::LaterChange;
use super::bases::{Bases, ClusterState, Identity};
use super::later_changes::Comparison;
use super::{ApplyArgs, editions, fetch_kinds, guessed_base, reversals, texts};
use crate::Failure;
use crate::catalogue_dir::{self, LearntNote, PresentObject};
use crate::client::{Client, HttpClient, call_route};
use crate::merge::Strategy;
use crate::output::Output;

/// A folder that is about to be applied.
pub(super) struct Folder<'a> {
    text: &'a CatalogueText,
    /// Whether the objects come from files, and not from another cluster.
    has_files: bool,
    pub strategy: Strategy,
    pub bases: Bases,
}

/// The changes that make a node match a folder.
pub(super) struct Plan<'a> {
    pub folder: Folder<'a>,
    pub changes: Vec<Change>,
    /// The changes of the objects' texts.
    pub sources: Vec<Change>,
    /// Whether the results of learning differ from the folder.
    pub keeps_learnt: bool,
    pub later: Vec<LaterChange>,
    /// The cluster's objects that the folder lacks, and that the changes do not delete.
    pub unpruned: Vec<ObjectId>,
}

impl Plan<'_> {
    pub const fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.sources.is_empty()
    }
}

impl<'a> Folder<'a> {
    /// Chooses the strategy, and fetches the base. `--no-merge` also works without one.
    pub fn open(
        client: &mut HttpClient,
        text: &'a CatalogueText,
        identity: &Identity<'_>,
        arguments: &ApplyArgs,
        output: &Output,
    ) -> Result<Self, Failure> {
        let strategy = if arguments.prefer_folder {
            Strategy::PreferFolder
        } else if arguments.no_merge {
            Strategy::Replace
        } else {
            Strategy::Merge
        };

        let cluster = ClusterState::fetch(client)?;
        let bases = match Bases::fetch(client, &cluster, text, identity) {
            Err(Failure::Failed(reason)) if strategy == Strategy::Replace => {
                output.warn(format!("what the folder last applied is not known: {reason}"));
                Bases::default()
            }
            fetched => fetched?,
        };
        if bases.is_borrowed && strategy != Strategy::Replace {
            output.warn(format!(
                "the merge takes this folder for a clone of a similar one without a name, and \
                 removes nothing: give each folder its `name` in {FOLDER_FILE}"
            ));
        }
        Ok(Self { text, has_files: arguments.dir.is_some(), strategy, bases })
    }

    /// Compares the folder with the cluster's objects.
    pub fn plan(
        self,
        client: &mut HttpClient,
        present: &BTreeMap<ObjectId, PresentObject>,
        &ApplyArgs { prune, force_models, .. }: &ApplyArgs,
        output: &Output,
    ) -> Result<Plan<'a>, Failure> {
        let text = self.text;
        let is_merge = self.strategy != Strategy::Replace;
        let mut changes =
            catalogue_dir::changes(text, present, prune).map_err(anyhow::Error::from)?;

        let mut learnt = keep_learnt(client, text, &mut changes, force_models)?;
        if is_merge && !force_models {
            learnt.retain(|note| !note.is_replacement);
        }
        learnt.iter().for_each(|note| output.warn(&note.text));
        for held in catalogue_dir::describe_held_kills(text, present, prune) {
            output.warn(held);
        }
        for held in catalogue_dir::describe_held_lists(text, present, prune) {
            output.warn(held);
        }
        editions::drop_replaced(client, text, present, &mut changes, output);

        let is_unknown = self.bases.is_borrowed || self.bases.current().is_none();
        let mut guessing_for = None;
        if is_unknown && self.strategy == Strategy::Merge {
            guessing_for = Some(call_route(client, GET_SESSION.call(&()))?.read()?.name);
        }

        let comparison = Comparison {
            folder: text,
            present,
            bases: &self.bases,
            strategy: self.strategy,
            force_models,
            may_be_watched: self.has_files && is_merge,
            guessing_for,
        };
        let mut reconciled = comparison.reconcile(client, changes);
        let mut reversed = Vec::new();
        if reconciled.conflicts.is_empty() {
            reversed = reversals::find(client, &comparison, &reconciled);
            reconciled.conflicts =
                guessed_base::find_conflicts(&comparison, &reconciled.changes, &reversed);
        }
        if reconciled.conflicts.is_empty() {
            reconciled.conflicts = reversals::find_undone_rollbacks(&comparison, &reversed);
        }
        if !reconciled.conflicts.is_empty() {
            output.note("Nothing is applied, because of conflicts.");
            return Err(reconciled.conflicts.into());
        }

        reconciled.later.iter().for_each(|change| output.warn(change.describe()));
        reversed.iter().for_each(|change| output.warn(change.describe()));
        reconciled.later.extend(reversed);

        if is_merge {
            comparison.guard_experiments(&mut reconciled.changes);
        }

        let bases = is_merge.then_some(&self.bases);
        let sources = texts::changes(client, text, &reconciled, bases, output)?;

        let changed: BTreeSet<ObjectId> =
            reconciled.changes.iter().filter_map(|change| change.object().ok()).collect();
        let unpruned =
            present.keys().filter(|id| !changed.contains(*id) && !text.objects.contains_key(*id));
        Ok(Plan {
            folder: self,
            changes: reconciled.changes,
            sources,
            keeps_learnt: !learnt.is_empty(),
            later: reconciled.later,
            unpruned: unpruned.cloned().collect(),
        })
    }
}

/// Takes out of a folder's changes what would undo the cluster's learning.
fn keep_learnt(
    client: &mut dyn Client,
    text: &CatalogueText,
    changes: &mut Vec<Change>,
    force: bool,
) -> Result<Vec<LearntNote>, Failure> {
    let matters = |kind| catalogue_dir::shapes_learning(kind) || kind == ObjectKind::Rollout;
    if !changes.iter().any(|change| matters(change.kind)) {
        return Ok(Vec::new());
    }

    let present = fetch_kinds(client, catalogue_dir::shapes_learning)?;
    let mut notes = catalogue_dir::keep_learnt(text, &present, changes, force);
    if !force {
        notes.extend(catalogue_dir::keep_versions(text, &present, changes));
    }
    Ok(notes)
}

/// Like [`keep_learnt`], and warns of each difference.
pub(crate) fn merge_learnt(
    client: &mut dyn Client,
    text: &CatalogueText,
    changes: &mut Vec<Change>,
    force: bool,
    output: &Output,
) -> Result<(), Failure> {
    keep_learnt(client, text, changes, force)?.iter().for_each(|note| output.warn(&note.text));
    Ok(())
}
