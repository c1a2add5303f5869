//! The leader's check that no person changes a guarded object alone. Pure.
//!
//! The proposer calls it for every change set, so it covers every way in. A guarded change passes
//! only beside the draft that it publishes, and only the leader writes drafts.

mod effects;

use serde_json::Value as Json;
use verdict_config::definition::{
    ChangeDraft, DraftedChange, GuardDefinition, LEARNING_AUTHOR, LearningJob, RolloutAction,
    RolloutPhase, Transition, is_cluster_author,
};
use verdict_config::settings::Role;
use verdict_config::{Code, FromText, ObjectKind, ObjectType};

use self::effects::{Effects, Place, any_addition};
use crate::catalogue::{Catalogue, Object};
use crate::command::{Change, ChangeSet, Op};
use crate::digest::ContentHash;
use crate::lists::ListIntent;
use crate::proof::Denied;
use crate::rollouts;

/// What the guards of some changes demand together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demand {
    /// The first guarded object, as `KIND/NAME`, and the change that alters it if that is another.
    pub object: String,
    /// The weakest role that may approve.
    pub role: Role,
    /// The weakest role that may override; `None` if a guard itself changes.
    pub override_role: Option<Role>,
    /// The revision at which the newest of these guards changed.
    revision: u64,
    /// The revision at which the newest of the guarded objects changed.
    object_revision: u64,
}

impl Demand {
    /// Returns whether a draft has the approval of a second person with the role.
    #[must_use]
    pub fn is_met_by(&self, draft: &ChangeDraft) -> bool {
        draft.approvals.iter().any(|approval| {
            approval.role >= self.role
                && approval.content == draft.content
                && !draft.authors.iter().any(|author| is_same_person(author, &approval.by))
        })
    }

    /// Returns the error for a change without that approval.
    #[must_use]
    pub fn refusal(&self) -> Denied {
        let Self { object, role, .. } = self;
        let detail =
            format!("{object} is guarded: a second person with the role {role} must approve");
        Denied::new(Code::ApprovalMissing, detail)
    }
}

/// Returns whether two names count as one person. A sign-on writes an address in lower case, and a key
/// may not.
#[must_use]
pub fn is_same_person(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// Returns whether a stored draft is open, without parsing its changes. `published` is its last field.
#[must_use]
pub fn is_open(draft: &Object) -> bool {
    draft.body.ends_with(b"\"published\":null}")
}

/// Returns the changes of a draft as the log takes them.
#[must_use]
pub fn changes_of(draft: &ChangeDraft) -> Vec<Change> {
    let convert = |drafted: &DraftedChange| {
        let DraftedChange { kind, name, body, patch, .. } = drafted;
        let change = match body.is_null() {
            true => Change::delete(*kind, name),
            false => Change::put(*kind, name, body.to_string()),
        };
        let op = if *patch { Op::Patch } else { change.op };
        Change { op, expected_revision: drafted.expectation(), ..change }
    };
    draft.changes.iter().map(convert).collect()
}

/// Returns the hash of a draft's reason and changes, which an approval names.
#[must_use]
pub fn content_of(draft: &ChangeDraft) -> String {
    ContentHash::of(&serde_json::to_vec(&(&draft.why, &draft.changes)).unwrap_or_default()).to_hex()
}

/// Returns what the guards demand for changes, or `None` if one person may make them.
#[must_use]
pub fn demand(catalogue: &Catalogue, changes: &[Change]) -> Option<Demand> {
    find_demand(catalogue, changes, false)
}

/// Like [`demand`]. `is_import` says that the changes bring a publisher's files.
fn find_demand(catalogue: &Catalogue, changes: &[Change], is_import: bool) -> Option<Demand> {
    let guards = catalogue.of_kind(ObjectKind::Guard);
    let guards: Vec<(u64, GuardDefinition)> =
        guards.filter_map(|object| Some((object.revision, object.parse().ok()?))).collect();
    let mut effects = Effects::new(catalogue, is_import);
    let mut found: Option<Demand> = None;
    for change in changes.iter().filter(|_| !guards.is_empty()) {
        let altered = match is_urgent(catalogue, change) {
            true => find_stopped_rules(catalogue, change),
            false => effects.find(change),
        };
        for (kind, name) in altered {
            for (revision, guard) in guards.iter().filter(|(_, it)| it.covers(kind, &name)) {
                let all = found.get_or_insert_with(|| Demand {
                    object: describe(kind, &name, change),
                    role: guard.role,
                    override_role: Some(guard.override_role),
                    revision: 0,
                    object_revision: 0,
                });
                all.role = all.role.max(guard.role);
                all.revision = all.revision.max(*revision);
                let changed = catalogue.find(kind, &name).map_or(0, |object| object.revision);
                all.object_revision = all.object_revision.max(changed);
                let overriding = all.override_role.filter(|_| kind != ObjectKind::Guard);
                all.override_role = overriding.map(|role| role.max(guard.override_role));
            }
        }
    }
    found
}

fn describe(kind: ObjectKind, name: &str, cause: &Change) -> String {
    if kind == cause.kind && name == cause.name {
        return format!("{kind}/{name}");
    }
    format!("{kind}/{name} (which {}/{} alters)", cause.kind, cause.name)
}

/// Returns whether a change only stops something: a kill switch, a freeze, or the end of a key.
fn is_urgent(catalogue: &Catalogue, change: &Change) -> bool {
    match (change.object_type(), change.op) {
        (ObjectType::Key, Op::Delete) | (ObjectType::AutomationFreeze, Op::Put) => true,
        (ObjectType::Flag, Op::Put) => is_kill(catalogue, change).unwrap_or(false),
        _ => false,
    }
}

/// Returns the rule sets that a kill switch stops, with their flows. It waits for no other guard.
fn find_stopped_rules(catalogue: &Catalogue, change: &Change) -> Vec<Place> {
    // A search of its own, because a shared one would omit these objects for the other changes.
    let mut altered = Effects::new(catalogue, false).find(change);
    let stops_rules = altered.iter().any(|(kind, _)| *kind == ObjectKind::RuleSet);
    altered
        .retain(|(kind, _)| stops_rules && matches!(kind, ObjectKind::RuleSet | ObjectKind::Flow));
    altered
}

/// Returns whether a change only sets `off`, to a variant that is safe by the approved flag.
fn is_kill(catalogue: &Catalogue, change: &Change) -> Option<bool> {
    type Fields = serde_json::Map<String, Json>;
    let mut before: Fields = catalogue.get(&change.object().ok()?)?.parse().ok()?;
    let mut after = Fields::from_text(change.body.as_deref()?).ok()?;
    let present = before.shift_remove("off").filter(Json::is_string);
    let wanted = after.shift_remove("off")?;
    let value = before.get("variants")?.get(wanted.as_str()?)?;
    // A move from another kill to the default would lift that kill.
    let usual = present.as_ref().or_else(|| before.get("defaultVariant"));
    let is_named = [usual, before.get("killVariant")].contains(&Some(&wanted));
    Some(before == after && (is_named || value.as_bool() == Some(false)))
}

fn parse_put<T: FromText>(set: &ChangeSet, kind: ObjectKind) -> Option<T> {
    let mut puts = set.changes.iter().filter(|change| change.kind == kind);
    puts.find_map(|change| T::from_text(change.body.as_deref()?).ok())
}

/// Checks a change set against the guards of the catalogue before it.
///
/// # Errors
/// [`Code::ApprovalMissing`] with the first guarded object.
pub fn check(catalogue: &Catalogue, set: &ChangeSet, author: &str) -> Result<(), Denied> {
    if catalogue.of_kind(ObjectKind::Guard).next().is_none() || catalogue.is_repeat(set) {
        return Ok(());
    }
    if let Some((key, state)) = rollouts::written_state(&set.changes) {
        return check_step(catalogue, key, &state.last);
    }
    if author == LEARNING_AUTHOR {
        return check_learning(catalogue, set);
    }
    if is_cluster_author(author) {
        return Ok(());
    }

    let intent = ListIntent::of_request(set);
    let is_import = intent.is_import() && !intent.asks_for_older;
    let Some(demand) = find_demand(catalogue, &set.changes, is_import) else { return Ok(()) };
    let draft = parse_put::<ChangeDraft>(set, ObjectKind::ChangeDraft).unwrap_or_default();
    let is_allowed = draft.published.as_ref().is_some_and(|publication| {
        let may_override = demand.override_role.is_some_and(|role| publication.role >= role);
        demand.is_met_by(&draft) || (may_override && publication.emergency.is_some())
    });
    if is_allowed { Ok(()) } else { Err(demand.refusal()) }
}

/// Checks the start of a rollout, and a person's abort after its end. The steps between need nothing.
fn check_step(catalogue: &Catalogue, key: &str, step: &Transition) -> Result<(), Denied> {
    let is_start = step.action == RolloutAction::Start;
    let ended = rollouts::read(catalogue, key).filter(|_| !step.is_automatic());
    // A watch of months must not leave a guarded object open to one person for that long.
    let is_extended = ended.as_ref().is_some_and(|rollout| {
        rollout.state.iter().any(|state| rollout.definition.is_watch_extended(state, step.at))
    });
    let ended = ended.and_then(|rollout| Some((rollout.state?.phase, rollout.state_revision)));
    let ended = ended.filter(|(phase, _)| phase.is_terminal());
    let is_late_abort = step.action.is_withdrawal()
        && (is_extended || matches!(ended, Some((RolloutPhase::Completed, _))));
    let rollout = catalogue.find(ObjectKind::Rollout, key).filter(|_| is_start || is_late_abort);
    let Some(rollout) = rollout else { return Ok(()) };
    let put = Change::put(ObjectKind::Rollout, key, &*rollout.body);
    let Some(Demand { object, revision, object_revision, .. }) = demand(catalogue, &[put]) else {
        return Ok(());
    };
    let detail = if is_late_abort {
        format!("the rollout has ended, and {object} is guarded: roll back by a draft")
    } else if ended.is_some_and(|(_, ended_at)| ended_at > rollout.revision) {
        format!("the rollout has ended, and {object} is guarded: publish it again as a draft")
    } else if revision > rollout.revision {
        format!("the rollout is older than the guard of {object}: publish it as a draft")
    } else if object_revision > rollout.revision {
        format!(
            "the rollout is older than a guarded object that it alters: publish {key} as a draft"
        )
    } else {
        return Ok(());
    };
    Err(Denied::new(Code::ApprovalMissing, detail))
}

/// Checks that reviewers may add to a list, because their queue of a revision has passed its guards.
///
/// # Errors
/// [`Code::ApprovalMissing`].
pub fn check_listing(catalogue: &Catalogue, list: &str, queue_revision: u64) -> Result<(), Denied> {
    let guarded = demand(catalogue, &[any_addition(list)]);
    guarded.filter(|it| it.revision > queue_revision).map_or(Ok(()), |Demand { object, .. }| {
        let detail =
            format!("the queue is older than the guard of {object}: publish it as a draft");
        Err(Denied::new(Code::ApprovalMissing, detail))
    })
}

/// Checks that a person has approved the model which a learning job rolls out to a guarded place.
fn check_learning(catalogue: &Catalogue, set: &ChangeSet) -> Result<(), Denied> {
    let is_rollout = |it: &&Change| it.kind == ObjectKind::Rollout && it.op == Op::Put;
    let rollouts: Vec<Change> = set.changes.iter().filter(is_rollout).cloned().collect();
    let job = parse_put::<LearningJob>(set, ObjectKind::LearningJob);
    let is_approved = job.is_some_and(|job| job.approved_by.is_some());
    demand(catalogue, &rollouts).filter(|_| !is_approved).map_or(
        Ok(()),
        |Demand { object, .. }| {
            let detail = format!("{object} is guarded: name `approvers` in the learning object");
            Err(Denied::new(Code::ApprovalMissing, detail))
        },
    )
}
