//! The leader's check at the commit.

use std::cell::LazyCell;

use verdict_config::definition::{FlowDefinition, LEARNING_AUTHOR, LearningDefinition};
use verdict_config::model::ModelTask;
use verdict_config::{Code, Fault, Faults, ObjectKind};

use super::validation::{self, selected_names};
use super::verb::{LearningChange, WrittenVerb, written_verb};
use super::{champion, find, find_value, is_planned, state_fault};
use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet, Op};
use crate::rollouts::{is_timely, is_withdrawal};

/// The most quarantines. Every manifest lists them.
const QUARANTINES_MAX: usize = 64;

/// Returns the faults of a change set whose values and references are valid. `before` computes the
/// catalogue before it, which most change sets do not need.
pub fn check_commit(
    before: impl FnOnce() -> Catalogue,
    next: &Catalogue,
    set: &ChangeSet,
    author: &str,
) -> Faults {
    let before = LazyCell::new(before);
    if author != LEARNING_AUTHOR && set.changes.iter().any(|it| is_planned(it.object_type())) {
        return Faults::from_iter(check_verb(&before, next, set, author).err());
    }
    if set.restores.is_some() || is_withdrawal(&set.changes) {
        return Faults::new();
    }
    let policy = validation::read_policy(next);
    let check = |(position, change): (usize, &Change)| {
        let fault = match (change.kind, change.op) {
            (_, Op::Delete) => None,
            (ObjectKind::Learning, _) => check_definition(next, &change.name),
            (ObjectKind::Quarantine, _) => check_quarantines(next),
            _ => validation::check(policy.as_ref()?, &before, next, change),
        };
        Some(fault?.under(&format!("changes[{position}].body")))
    };
    set.changes.iter().enumerate().filter_map(check).collect()
}

fn check_verb(
    before: &Catalogue,
    next: &Catalogue,
    set: &ChangeSet,
    author: &str,
) -> Result<(), Fault> {
    let forged = || state_fault("these changes are not the plan of a verb: send the verb again");
    let WrittenVerb { verb, at, .. } = written_verb(&set.changes).ok_or_else(forged)?;
    if !is_timely(at, next.at()) {
        return Err(state_fault(format!(
            "its time cannot be right at {}: check the clocks",
            next.at()
        )));
    }
    let (request_id, why) = (set.request_id.clone(), set.why.clone());
    let planned =
        LearningChange { request_id, why, by: author.to_owned(), verb }.changes(before, at)?;
    let sent = set.changes.iter().map(|change| Change { blob: None, ..change.clone() });
    if set.restores.is_none() && sent.eq(planned) { Ok(()) } else { Err(forged()) }
}

/// Checks that jobs of a learning object could get labels, and that a rollout could judge them.
fn check_definition(catalogue: &Catalogue, name: &str) -> Option<Fault> {
    let definition: LearningDefinition = find_value(catalogue, ObjectKind::Learning, name)?;
    let invalid = |path, message: String| Some(Fault::new(Code::LearningInvalid, path, message));
    let object = find(catalogue, ObjectKind::Flow, &definition.flow)?;
    let flow = &definition.flow;
    if object.parse::<FlowDefinition>().ok()?.label.is_none() {
        return invalid(
            "flow",
            format!("the flow {flow} has no labels: name a `label` in it first"),
        );
    }
    if champion(catalogue, name)?.1.manifest.task != ModelTask::Classification {
        return invalid(
            "learning",
            format!("{name} does not learn from labels: name a classifier"),
        );
    }
    let is_read = |flag: &&std::sync::Arc<crate::Object>| {
        catalogue.referrers_of(&flag.id).any(|user| *user == object.id)
    };
    let flags = catalogue.of_kind(ObjectKind::Flag).filter(is_read).map(|flag| &**flag);
    if !flags.chain([object]).any(|it| selected_names(it.id.kind, &it.body).contains(name)) {
        let message =
            format!("the flow {flow} never calls {name}: write the name that the flow uses");
        return invalid("learning", message);
    }
    None
}

fn check_quarantines(catalogue: &Catalogue) -> Option<Fault> {
    let message = format!("there are at most {QUARANTINES_MAX} quarantines: delete an old one");
    (catalogue.of_kind(ObjectKind::Quarantine).count() > QUARANTINES_MAX)
        .then(|| Fault::new(Code::LimitExceeded, "", message))
}
