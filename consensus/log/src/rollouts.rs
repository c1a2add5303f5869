//! The life cycle of rollouts in the catalogue. Pure.
//!
//! ```text
//!  verdict or verb ──> next state ──plan──> change set ──> leader: computes both again ──> log
//! ```
//!
//! The log holds ordinary puts and deletes, so the state machine has no code for rollouts. Each
//! change expects the revision that its plan has read: of two plans for one step, one applies.

mod bases;
mod challenger;
mod edits;
mod gates;
mod plan;
mod rules;
mod stamp;
mod start;
mod verb;

use std::sync::Arc;

use verdict_config::definition::{
    AUTOMATION_ACCOUNT_NAME, AUTOMATION_FREEZE_NAME, AUTOMATION_POLICY_NAME, Automation,
    RolloutDefinition, RolloutPhase, RolloutState, RolloutUndo,
};
use verdict_config::{
    Code, Fault, FromText, ObjectId, ObjectKind, ObjectName, ObjectType, OrderedMap,
};

use crate::catalogue::{Catalogue, Object};
use crate::command::Change;

pub(crate) use bases::follow_migration;
pub use bases::{changed_base, count_successors, obsolete};
pub use challenger::{challenger, embedded_models, restored_challengers};
pub use gates::{gate_message, read_answer};
pub use plan::plan;
pub(crate) use plan::{plan_deletions, reach};
pub use rules::SILENT_MEMBER_REQUEST;
pub use rules::is_timely;
pub(crate) use rules::{Commit, check_freeze};
pub use stamp::Stamp;
pub use start::{begin, check_plan, label_delay};
pub use verb::RolloutChange;

/// The objects of a catalogue or of a folder.
pub type Objects = OrderedMap<ObjectId, Arc<Object>>;

/// A rollout with its latest run.
#[derive(Debug, Clone, PartialEq)]
pub struct Rollout {
    /// The definition.
    pub definition: RolloutDefinition,
    /// The state, if this definition has started.
    pub state: Option<RolloutState>,
    /// The revision of the object `rollout_state/KEY`, or 0.
    pub state_revision: u64,
}

impl Rollout {
    /// Reads a rollout. Returns `None` if it is absent, or a free value of an older program.
    #[must_use]
    pub fn read(objects: &Objects, key: &str) -> Option<Self> {
        let definition: RolloutDefinition = find_value(objects, ObjectKind::Rollout, key)?;
        // The leader refuses edits of a live rollout, so only a finished run can have another hash.
        let state = find_value::<RolloutState>(objects, ObjectKind::RolloutState, key)
            .filter(|it| !it.phase.is_terminal() || it.definition_hash == definition.hash());
        let state_revision = revision_of(objects, ObjectKind::RolloutState, key);
        (definition.rollout == key).then_some(Self { definition, state, state_revision })
    }

    /// Returns whether the controller should [`begin`] a run.
    #[must_use]
    pub const fn is_waiting(&self) -> bool {
        self.state.is_none() && !self.definition.draft
    }

    fn is_waiting_or_live(&self) -> bool {
        self.is_waiting() || self.live_state().is_some()
    }

    /// Returns the state of a run that has not ended.
    #[must_use]
    pub fn live_state(&self) -> Option<&RolloutState> {
        self.state.as_ref().filter(|state| !state.phase.is_terminal())
    }

    /// Returns the changes that make the second serving state: the challenger, or after the promotion
    /// the previous champion. There is none for a ramp, after the end, and if a base has changed.
    #[must_use]
    pub fn overlay(&self, objects: &Objects) -> Option<Vec<Change>> {
        let state = self.live_state().filter(|state| changed_base(objects, state).is_none())?;
        let changes = if state.phase == RolloutPhase::Champion {
            undo(objects, &self.definition.rollout)?
        } else {
            challenger(objects, &self.definition).ok()?
        };
        Some(changes).filter(|changes| !changes.is_empty())
    }
}

/// Reads the rollout of a key.
#[must_use]
pub fn read(catalogue: &Catalogue, key: &str) -> Option<Rollout> {
    Rollout::read(&catalogue.objects, key)
}

/// Reads all rollouts, by key.
pub fn read_all(catalogue: &Catalogue) -> impl Iterator<Item = Rollout> + '_ {
    let objects = catalogue.of_kind(ObjectKind::Rollout);
    objects.filter_map(|object| read(catalogue, object.id.name.as_str()))
}

/// Returns [`Rollout::overlay`] for a key.
#[must_use]
pub fn overlay(catalogue: &Catalogue, key: &str) -> Option<Vec<Change>> {
    read(catalogue, key)?.overlay(&catalogue.objects)
}

/// Reads the freeze, the policy and the account.
#[must_use]
pub fn read_automation(catalogue: &Catalogue) -> Automation {
    let (objects, kind) = (&catalogue.objects, ObjectKind::Automation);
    Automation {
        freeze: find_value(objects, kind, AUTOMATION_FREEZE_NAME),
        policy: find_value(objects, kind, AUTOMATION_POLICY_NAME).unwrap_or_default(),
        account: find_value(objects, kind, AUTOMATION_ACCOUNT_NAME).unwrap_or_default(),
    }
}

/// Returns whether all automatic actions are stopped.
#[must_use]
pub fn is_frozen(catalogue: &Catalogue) -> bool {
    find(&catalogue.objects, ObjectKind::Automation, AUTOMATION_FREEZE_NAME).is_some()
}

/// Returns the fault for which a new rollout must wait until another one has ended.
pub(crate) fn find_rival(catalogue: &Catalogue, rollout: &RolloutDefinition) -> Option<Fault> {
    start::check_rivals(catalogue, rollout, Rollout::is_waiting_or_live).err()
}

/// Returns the key and the state that a plan writes. They are its first change.
#[must_use]
pub fn written_state(changes: &[Change]) -> Option<(&str, RolloutState)> {
    let change = changes.first().filter(|change| change.kind == ObjectKind::RolloutState)?;
    Some((&change.name, FromText::from_text(change.body.as_deref()?).ok()?))
}

/// Returns whether changes return traffic to the champion. They wait for no test and no node.
#[must_use]
pub fn is_withdrawal(changes: &[Change]) -> bool {
    written_state(changes).is_some_and(|(_, state)| state.last.action.is_withdrawal())
}

/// Returns whether only plans of rollouts change such objects. The leader checks that at the commit.
#[must_use]
pub const fn is_planned(object_type: ObjectType) -> bool {
    matches!(
        object_type,
        ObjectType::RolloutState | ObjectType::RolloutUndo | ObjectType::AutomationAccount
    )
}

/// Returns the changes that restore the previous champion.
fn undo(objects: &Objects, key: &str) -> Option<Vec<Change>> {
    let undo: RolloutUndo = find_value(objects, ObjectKind::RolloutUndo, key)?;
    let state: RolloutState = find_value(objects, ObjectKind::RolloutState, key)?;

    let mut edits = edits::Edits::new(objects);
    for object in &undo.objects {
        if bases::has_only_levels(&state, object.kind, &object.name) {
            edits.set_levels(&object.name, &object.body["score"]["levels"]).ok()?;
        } else {
            edits.set(object.kind, &object.name, &object.body);
        }
    }
    Some(edits.changes)
}

fn find<'a>(objects: &'a Objects, kind: ObjectKind, name: &str) -> Option<&'a Object> {
    let name = ObjectName::new(kind, name).ok()?;
    objects.get(&ObjectId { kind, name }).map(|object| &**object)
}

fn find_value<T: FromText>(objects: &Objects, kind: ObjectKind, name: &str) -> Option<T> {
    find(objects, kind, name)?.parse().ok()
}

fn revision_of(objects: &Objects, kind: ObjectKind, name: &str) -> u64 {
    find(objects, kind, name).map_or(0, |object| object.revision)
}

fn require_rollout(catalogue: &Catalogue, key: &str) -> Result<Rollout, Fault> {
    read(catalogue, key).ok_or_else(|| {
        let message = format!("there is no valid rollout {key:?}: put one, or correct the key");
        Fault::new(Code::ObjectNotFound, "key", message)
    })
}

fn state_fault(message: impl Into<String>) -> Fault {
    Fault::new(Code::RolloutState, "", message)
}

fn invalid(path: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::RolloutInvalid, path, message)
}
