//! Drafts: named change sets with their comments, backtest and approvals.
//!
//! ```text
//!  save ──> waiting ──approve──> ready ──publish──> published
//!    ▲         └──── an object changes ──> outdated ─┐
//!    └───────────────────────────────────────────────┘
//! ```
//!
//! Every node shows them, and only the leader writes them. The log's guards then take a change only
//! beside its approved draft (`verdict_consensus::guards`).

pub(crate) mod publication;
mod requests;
mod rights;
mod schedule;

use verdict_api::{DraftList, DraftState, DraftView, ObjectReference};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::Caller;
use verdict_config::definition::{ChangeDraft, DraftedChange, RolloutDefinition};
use verdict_config::{Code, FromText, ObjectKind};
use verdict_consensus::guards::{changes_of, demand, is_open};
use verdict_consensus::rollouts::challenger;
use verdict_consensus::{Catalogue, Change, ChangeSet, Object};

/// The most drafts that are not published.
const OPEN_MAX: usize = 200;
/// The most published drafts of a list.
const LISTED_MAX: usize = 100;

fn refusal(detail: impl Into<String>) -> ClusterError {
    ClusterError::new(Code::DraftState, detail, false)
}

fn revision_of(catalogue: &Catalogue, kind: ObjectKind, name: &str) -> u64 {
    catalogue.find(kind, name).map_or(0, |object| object.revision)
}

pub(crate) fn view(
    catalogue: &Catalogue,
    name: &str,
    (revision, draft): (u64, ChangeDraft),
) -> DraftView {
    let is_open = draft.published.is_none();
    let demand = is_open.then(|| demand(catalogue, &changes_of(&draft))).flatten();
    let has_moved = |change: &&DraftedChange| {
        let stored = catalogue.find(change.kind, &change.name);
        let is_stale = |expected| !catalogue.is_as_expected(stored, change.patch, expected);
        is_open && change.expectation().map_or(stored.is_none(), is_stale)
    };
    let reference = |it: &DraftedChange| ObjectReference { kind: it.kind, name: it.name.clone() };
    let conflicts: Vec<_> = draft.changes.iter().filter(has_moved).map(reference).collect();
    let state = match &demand {
        _ if !is_open => DraftState::Published,
        _ if !conflicts.is_empty() => DraftState::Outdated,
        Some(demand) if !demand.is_met_by(&draft) => DraftState::Waiting,
        _ if draft.schedule.is_some() => DraftState::Scheduled,
        _ => DraftState::Ready,
    };
    let needs = demand.map(|demand| demand.role);
    DraftView { name: name.to_owned(), revision, state, needs, conflicts, draft }
}

fn check_scope(
    catalogue: &Catalogue,
    caller: &Caller,
    draft: &ChangeDraft,
) -> Result<(), ClusterError> {
    for change in &draft.changes {
        caller.require_kind(change.kind)?;
    }
    let covered = caller.scope().covers(&ChangeSet::new("", "", changes_of(draft)), catalogue);
    covered.map_err(|outside| ClusterError::new(Code::OutOfScope, format!("{outside}."), false))
}

/// Returns a draft.
///
/// # Errors
/// There is none of this name, or it is outside the caller's scope.
pub fn get(catalogue: &Catalogue, caller: &Caller, name: &str) -> Result<DraftView, ClusterError> {
    let object = catalogue.find(ObjectKind::ChangeDraft, name);
    let Some(stored) = object.and_then(|it| Some((it.revision, it.parse().ok()?))) else {
        let detail = "There is no such draft: `verdict drafts list` shows them.";
        return Err(ClusterError::new(Code::ObjectNotFound, detail, false));
    };
    check_scope(catalogue, caller, &stored.1)?;
    Ok(view(catalogue, name, stored))
}

/// Returns the changes that a backtest of a draft compares. A rollout counts as its challenger.
///
/// # Errors
/// The draft has an effect that a backtest would miss in silence.
pub fn tested_changes(
    catalogue: &Catalogue,
    draft: &ChangeDraft,
) -> Result<Vec<Change>, ClusterError> {
    let mut tested = Vec::new();
    for (drafted, change) in draft.changes.iter().zip(changes_of(draft)) {
        let untested =
            |what| refusal(format!("A backtest cannot run {what}: draft the change itself."));
        match (change.kind, change.body.as_deref()) {
            (ObjectKind::Rollout, Some(text)) => {
                let rollout = RolloutDefinition::from_text(text).ok();
                let changes =
                    rollout.and_then(|it| challenger(catalogue.objects_by_id(), &it).ok());
                let is_drafted = |it: &Change| {
                    draft.changes.iter().any(|own| (own.kind, &own.name) == (it.kind, &it.name))
                };
                let changes = changes.filter(|all| !all.is_empty() && !all.iter().any(is_drafted));
                tested.extend(changes.ok_or_else(|| {
                    untested("a ramp, or a rollout of objects that the draft changes")
                })?);
            }
            (ObjectKind::Experiment, _) if drafted.body["state"] == "running" => {
                return Err(untested("the arms of an experiment"));
            }
            _ => tested.push(change),
        }
    }
    Ok(tested)
}

fn newest_first(catalogue: &Catalogue) -> Vec<&Object> {
    let mut all: Vec<&Object> =
        catalogue.of_kind(ObjectKind::ChangeDraft).map(|it| &**it).collect();
    all.sort_by_key(|object| std::cmp::Reverse(object.revision));
    all
}

/// Returns the open drafts and the newest published ones, as far as the caller's scope covers them.
#[must_use]
pub fn list(catalogue: &Catalogue, caller: &Caller) -> DraftList {
    let all = newest_first(catalogue).into_iter().enumerate();
    let listed = all.filter(|(position, object)| *position < LISTED_MAX || is_open(object));
    let mut drafts: Vec<_> =
        listed.flat_map(|(_, it)| get(catalogue, caller, it.id.name.as_str())).collect();
    for change in drafts.iter_mut().flat_map(|it| &mut it.draft.changes) {
        if let Some(fields) = change.body.as_object_mut() {
            fields.clear();
        }
    }
    DraftList { drafts }
}
