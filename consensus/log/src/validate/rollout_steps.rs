//! The checks of rollouts in a change set, with a trial of each new challenger's promotion.

use std::sync::Arc;

use verdict_config::definition::{ROLLOUT_AUTHOR, RolloutAction};
use verdict_config::{Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::{Catalogue, Object, reference_index};
use crate::command::Change;
use crate::experiments::{self, Replaced};
use crate::references::check_references;
use crate::rollouts::{self, Commit, Rollout};

/// Returns the faults of a change set whose values and references are valid.
pub(super) fn check(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let Replaced { set, author, .. } = replaced;
    let is_concerned = |change: &Change| {
        matches!(change.kind, ObjectKind::Rollout | ObjectKind::Model)
            || rollouts::is_planned(change.object_type())
    };
    let mut faults = Faults::from_iter(rollouts::check_freeze(next, set, author));
    if !faults.is_empty() || (author != ROLLOUT_AUTHOR && !set.changes.iter().any(is_concerned)) {
        return faults;
    }
    let before = with_objects(next, replaced.touched, replaced.before);
    faults = Commit { before: &before, next, set, author }.check();
    if !faults.is_empty() {
        return faults;
    }
    let is_start = rollouts::written_state(&set.changes)
        .is_some_and(|(_, it)| it.last.action == RolloutAction::Start && !it.last.is_automatic());
    for (position, change) in set.changes.iter().enumerate() {
        let starting = match change.kind {
            ObjectKind::Rollout => rollouts::read(next, &change.name).filter(Rollout::is_waiting),
            ObjectKind::RolloutState if is_start => rollouts::read(next, &change.name),
            _ => None,
        };
        let found = starting.iter().flat_map(|rollout| try_promotion(next, rollout, replaced));
        faults.extend(found.map(|fault| fault.under(&format!("changes[{position}].body"))));
    }
    faults
}

/// Returns the faults for which the leader would refuse the promotion, with paths in the rollout.
fn try_promotion(catalogue: &Catalogue, rollout: &Rollout, replaced: Replaced<'_>) -> Faults {
    let changes = rollouts::challenger(&catalogue.objects, &rollout.definition).unwrap_or_default();
    let touched: Vec<ObjectId> = changes.iter().flat_map(Change::object).collect();
    let before: Vec<_> = touched.iter().map(|id| catalogue.get(id).cloned()).collect();
    let object = |(id, change): (&ObjectId, &Change)| {
        Some(Arc::new(Object::new(id.clone(), change.body.as_deref()?.into(), 0)))
    };
    let after: Vec<_> = touched.iter().zip(&changes).map(object).collect();
    let next = with_objects(catalogue, &touched, &after);
    let mut faults = check_references(&next, &touched);
    // The rollout's own check covers the objects in `changes`, but not the edited ones.
    for edited in after.iter().skip(rollout.definition.changes.len()).flatten() {
        let found = edited.id.object_type().validate_text(edited.id.name.as_str(), &edited.body);
        let describe = |it: Fault| {
            Fault::new(it.code, "", format!("{} at {}: {}", edited.id, it.path, it.message))
        };
        faults.extend(found.into_iter().map(describe));
    }
    let promotion = Replaced { touched: &touched, before: &before, ..replaced };
    faults.extend(experiments::check_rules(&next, promotion));
    faults
}

pub(super) fn with_objects(
    base: &Catalogue,
    ids: &[ObjectId],
    objects: &[Option<Arc<Object>>],
) -> Catalogue {
    let mut catalogue = base.clone();
    for (id, object) in ids.iter().zip(objects) {
        reference_index::remove_references(&mut catalogue, id);
        catalogue.objects.remove(id);
        if let Some(object) = object {
            catalogue.objects.insert(id.clone(), Arc::clone(object));
        }
    }
    ids.iter().for_each(|id| reference_index::index_references(&mut catalogue, id));
    catalogue
}
