//! The findings about changes that end a rollout, or the watch of its promotion.

use verdict_compiler::ObjectFinding;
use verdict_config::definition::{ChangeDraft, RolloutAction, RolloutPhase, RolloutState};
use verdict_config::{FromText, ObjectId, ObjectKind};
use verdict_consensus::rollouts::{changed_base, read, read_all, written_state};
use verdict_consensus::{Catalogue, ChangeSet};

use super::plans::preview;

/// The finding about a change that ends a rollout of rules before its promotion.
pub(super) const ENDS_ROLLOUT: &str = "ends_rollout";

pub(super) fn is_promoted(catalogue: &Catalogue, key: &str) -> bool {
    let state = read(catalogue, key).and_then(|rollout| rollout.state);
    state.is_some_and(|state| state.phase.is_promoted())
}

/// Returns a finding for each live rollout whose rules, model or thresholds a change set replaces.
pub(super) fn ended_watches(
    catalogue: &Catalogue,
    set: &ChangeSet,
    put: &[ObjectId],
) -> Vec<ObjectFinding> {
    use ObjectKind::{Alias, Flow, Model, RuleSet};

    let can_end = put.iter().any(|id| matches!(id.kind, Alias | Flow | Model | RuleSet));
    if !can_end || written_state(&set.changes).is_some() {
        return Vec::new();
    }

    let ended = read_all(catalogue).filter_map(|rollout| {
        describe_end(catalogue, set, put, &rollout.definition.rollout, rollout.live_state()?)
    });
    ended.collect()
}

/// Returns a warning if a change set is the verb `force` in a watch.
pub(super) fn forced_watch(set: &ChangeSet) -> Option<ObjectFinding> {
    let (key, state) = written_state(&set.changes)?;
    if state.last.action != RolloutAction::Force || state.phase != RolloutPhase::Completed {
        return None;
    }

    let object = set.changes.first()?.object().ok()?;
    let message = format!(
        "`force` ends the watch of the rollout {key} and discards its evidence, so neither harm \
         nor late labels can roll that promotion back. To go back, run `verdict admin rollout \
         abort {key}`"
    );
    Some(ObjectFinding::new(object, "ends_watch", String::new(), message))
}

fn describe_end(
    catalogue: &Catalogue,
    set: &ChangeSet,
    put: &[ObjectId],
    key: &str,
    state: &RolloutState,
) -> Option<ObjectFinding> {
    if changed_base(catalogue.objects_by_id(), state).is_some() {
        return None;
    }

    let next = preview(catalogue, set)?;
    let base = changed_base(next.objects_by_id(), state)?;
    let (kind, name) = base.split_once('/')?;
    let is_rule_set = kind == ObjectKind::RuleSet.as_str();
    let mut named = put.iter().filter(|id| id.name.as_str() == name);
    let object = named.find(|id| is_rule_set == (id.kind == ObjectKind::RuleSet))?;

    // A rollout that is on its way back, or that the same change deletes, has nothing to lose.
    let goes_on = state.phase != RolloutPhase::RollingBack && read(&next, key).is_some();
    let tests_rules = state.bases.keys().any(|id| id.starts_with("rule_set/"));
    let is_refused = !state.phase.is_promoted() && goes_on && tests_rules && !is_emergency(set);

    let (kind, effect) = if is_refused {
        let effect = format!(
            "the rollout {key}, whose rules are not promoted yet: wait for its end, or run `verdict \
             admin rollout abort {key}` first"
        );
        (ENDS_ROLLOUT, effect)
    } else if !state.phase.is_promoted() {
        ("ends_watch", format!("the rollout {key}, and its challenger gets no more traffic"))
    } else if is_rule_set {
        // The promoted rules may stay beside the edit, whereas a new model replaces the watched one.
        let effect = format!(
            "the watch of the rollout {key}, so neither harm nor `abort` can take its rules back: \
             abort it first, or wait for its end"
        );
        ("unwatched_rules", effect)
    } else {
        let effect = format!(
            "the watch of the rollout {key}, so late labels can no longer roll that promotion back"
        );
        ("ends_watch", effect)
    };
    let message = format!("this change of {base} ends {effect}");
    Some(ObjectFinding::new(object.clone(), kind, String::new(), message))
}

/// Returns whether a change set publishes a draft in an emergency.
fn is_emergency(set: &ChangeSet) -> bool {
    let puts = set.changes.iter().filter(|change| change.kind == ObjectKind::ChangeDraft);
    let drafts = puts.filter_map(|change| ChangeDraft::from_text(change.body.as_deref()?).ok());
    drafts.filter_map(|draft| draft.published).any(|publication| publication.emergency.is_some())
}
