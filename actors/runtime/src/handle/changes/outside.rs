//! The checks of a change for lists of names, Valkey and the duties of compliance.

use verdict_compiler::{CatalogueObjects, ObjectFault, ObjectFinding, ServingState};
use verdict_config::definition::{
    ListDefinition, ListPatch, Maintainer, RolloutDefinition, RowChange,
};
use verdict_config::time::DAY_MS;
use verdict_config::{Code, Fault, Field, ObjectKind};
use verdict_consensus::{Catalogue, Change, Op};
use verdict_supervision::clock;

use crate::core::RuntimeCore;

/// Returns a fault for each list that gets a date in the future. Every real edition would be older.
pub(super) fn future_editions(
    changes: &[Change],
    next: &CatalogueObjects,
    serving: &ServingState,
) -> Vec<ObjectFault> {
    let fault_of = |change: &Change| {
        let object = change.object().ok()?;
        let date = next.objects.get(&object)?.list().ok()?.published?;
        let stored = serving.objects_of(ObjectKind::List).find(|list| list.id == object);
        let stored_date = stored.and_then(|list| list.list().ok()?.published);

        // A publisher's day can begin before that of UTC.
        if date.days_until(clock::now()) >= -1 || stored_date == Some(date) {
            return None;
        }
        let message = format!("the date {date} is in the future: give the day of the edition");
        Some(ObjectFault { object, fault: Fault::new(Code::InvalidValue, "published", message) })
    };
    let lists = changes.iter().filter(|change| change.kind == ObjectKind::List);
    lists.filter(|change| change.op == Op::Put).filter_map(fault_of).collect()
}

/// Returns a fault for each list of names or of a publisher that would lose half of its entries, also by
/// a rollout.
pub(super) fn shrinking_lists(
    changes: &[Change],
    catalogue: &Catalogue,
    serving: &ServingState,
) -> Vec<ObjectFault> {
    let find_guarded = |name: &str| {
        let mut screens = serving.flows.values().flat_map(|served| served.flow.screens());
        let stored =
            serving.objects_of(ObjectKind::List).find(|list| list.id.name.as_str() == name);
        let before = stored?.list().ok()?;
        let is_published = before.managed_by == Some(Maintainer::Publisher);
        (is_published || screens.any(|screen| **screen.list == *name)).then_some(before)
    };
    let check = |name: &str, body: &[u8]| {
        let before = find_guarded(name)?;
        serde_json::from_slice::<ListDefinition>(body).ok()?.shrinking_fault(&before, clock::now())
    };
    let check_patch = |change: &Change| {
        let list = find_guarded(&change.name)?;
        let now = clock::now();
        let patch = ListPatch::read(change.body.as_deref()?).ok()?;
        if patch.count() == patch.add.len() {
            return None;
        }
        let before = catalogue.rows_of(&change.name);
        let (after, _) = before.patched(&list, &patch, RowChange::default()).ok()?;
        after.merged(&list, now).shrinking_fault(&before.merged(&list, now), now)
    };
    let fault_of = |change: &Change| {
        let fault = match change.kind {
            ObjectKind::List if change.op == Op::Patch => check_patch(change),
            ObjectKind::List => check(&change.name, change.body.as_deref()?),
            ObjectKind::Rollout => {
                let changes = serde_json::from_slice::<RolloutDefinition>(change.body.as_ref()?)
                    .ok()?
                    .changes;
                let mut lists = changes.iter().filter(|it| it.kind == ObjectKind::List);
                lists.find_map(|it| check(&it.name, it.body.to_string().as_bytes()))
            }
            _ => None,
        };
        Some(ObjectFault { object: change.object().ok()?, fault: fault? })
    };
    changes.iter().filter_map(fault_of).collect()
}

/// Returns a finding for each flow that gives up the monitoring of its units or a mark `sensitive`, or
/// shortens a retention.
pub(super) fn dropped_duties(
    core: &RuntimeCore,
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let default_days = core.recording.journal.default_keep_days();
    let mut findings = Vec::new();
    for object in before.objects_of(ObjectKind::Flow) {
        let [new, old] = [state, before].map(|state| {
            let flow = state.flows.get(object.id.name.as_str()).map(|it| it.flow.definition());
            flow.map_or((false, None), |it| (it.monitoring().is_some(), it.record.0.legal_days))
        });
        let mut add = |kind: &str, path: &str, message: &str| {
            let id = object.id.clone();
            findings.push(ObjectFinding::new(id, kind, path.to_owned(), message.to_owned()));
        };
        if old.0 && !new.0 {
            let message = "the monitoring of all units ends, and in seven days their records beyond keep_days go";
            add("flow", "review", message);
        }
        let name = object.id.name.as_str();
        let days = state.keep_days(name, default_days).unwrap_or(default_days);
        if state.flows.contains_key(name)
            && days < before.keep_days(name, default_days).unwrap_or(default_days)
        {
            let message =
                format!("in seven days the cluster deletes records older than {days} days");
            add("retention_shortened", "record.keep_days", &message);

            if matures_later(state, name, days) {
                let message = format!(
                    "records would go after {days} days, before their label is mature, so late \
                     outcomes would find no decision: raise keep_days, or remove it"
                );
                add("retention_below_label", "record.keep_days", &message);
            }
        }
        for field in unmarked_fields(state, before, name) {
            let message = format!("viewers and exports would get new values of {field} in clear");
            add("sensitive_removed", &format!("fields.{field}"), &message);
        }
        if new.1 < old.1 {
            let message = "units that are under legal retention now can then be erased";
            add("legal_retention_shortened", "record.legal_days", message);
        }
    }
    findings
}

/// Returns whether the label of a flow needs more than some days to mature.
fn matures_later(state: &ServingState, flow: &str, days: u32) -> bool {
    let name = state.flows.get(flow).and_then(|served| served.flow.definition().label.as_ref());
    let label = name.and_then(|name| state.experiments.labels.get(name));
    label.is_some_and(|label| label.mature_after.0 > i64::from(days) * DAY_MS)
}

/// Returns the fields that a flow keeps without their mark `sensitive`.
fn unmarked_fields(state: &ServingState, before: &ServingState, flow: &str) -> Vec<String> {
    let Some((new, old)) = state.flows.get(flow).zip(before.flows.get(flow)) else {
        return Vec::new();
    };

    let mut names = Vec::new();
    for (name, field) in &new.flow.definition().fields {
        let was_marked = old.flow.definition().fields.get(name).is_some_and(Field::is_sensitive);
        if was_marked && !field.is_sensitive() {
            names.push(name.clone());
        }
    }
    names
}

/// Returns a fault for each flow that moves to a Valkey which this node cannot use.
pub(super) fn unusable_valkey(
    core: &RuntimeCore,
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFault> {
    let unset =
        || Some("the setting windows.valkey names no server: set it on every node".to_owned());
    let Some(cause) = core.windows.valkey.as_ref().map_or_else(unset, |it| it.failure()) else {
        return Vec::new();
    };
    let uses = |state: &ServingState, name: &str| {
        state.flows.get(name).is_some_and(|it| it.flow.definition().uses_valkey())
    };
    let moved = state
        .objects_of(ObjectKind::Flow)
        .filter(|it| uses(state, it.id.name.as_str()) && !uses(before, it.id.name.as_str()));
    let fault =
        Fault::new(Code::InvalidValue, "window_store", format!("Valkey cannot be used: {cause}"));
    moved.map(|it| ObjectFault { object: it.id.clone(), fault: fault.clone() }).collect()
}
