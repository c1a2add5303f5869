//! The duties of a flow in a rollback: retention, marks of personal data, and monitoring.

use serde::Deserialize;
use serde_json::{Value as Json, json};
use verdict_config::definition::{
    FlowDefinition, LabelDefinition, RuleSetDefinition, keep_days_for_label,
};
use verdict_config::{ObjectId, ObjectKind};

use super::kills::keep_switches;
use super::{Plan, parse, repair, set_field, set_inner_field};

/// Returns the words for a duty that would end with a flow. The journal keeps its retention by itself.
pub(super) fn find_duty(plan: &Plan<'_>, present: &Json) -> Option<String> {
    let flow = read_with_rules(present, |name| plan.value_before(ObjectKind::RuleSet, name))?;
    if flow.monitoring().is_some() {
        return Some("its monitoring, and so it stays".to_owned());
    }
    flow.record.0.legal_days.map(|_| "its record.legal_days, and so it stays".to_owned())
}

/// Puts the present duties into a restored flow, and returns the words for them.
pub(super) fn protect(plan: &Plan<'_>, id: &ObjectId, restored: &mut Json) -> Vec<String> {
    let mut present = plan.value_before(id.kind, id.name.as_str());
    let is_deleted = present.is_null();
    if is_deleted {
        // Its records have outlived it.
        let deletion = plan.catalogue.history.of_object_after(id, 0).last();
        present = parse(deletion.and_then(|entry| plan.catalogue.value_before(entry)).as_deref());
    }

    let mut kept = keep_marks(&present, restored);
    if !is_deleted {
        kept.extend(keep_monitoring(plan, &present, restored));
        kept.extend(keep_switches(plan, &present, restored));
    }
    if !kept.is_empty() {
        repair(id, &present, restored);
    }
    kept.extend(keep_retention(plan, &present, restored));
    kept
}

/// Keeps the stronger mark of each field, also in the responses of sources.
fn keep_marks(present: &Json, restored: &mut Json) -> Vec<String> {
    let mut names = keep_marks_of_fields(present, restored);
    let sources = restored.get_mut("sources").and_then(Json::as_object_mut);
    for (name, source) in sources.into_iter().flatten() {
        let fields = keep_marks_of_fields(&present["sources"][name.as_str()], source);
        names.extend(fields.iter().map(|field| format!("sources.{name}.{field}")));
    }
    names.iter().map(|name| format!("the `sensitive` of {name}")).collect()
}

fn keep_marks_of_fields(present: &Json, restored: &mut Json) -> Vec<String> {
    // An erasure takes a field without a mark, and leaves one that says `false`.
    let strength = |field: &Json| match field["sensitive"].as_bool() {
        Some(false) => 0,
        None => 1,
        Some(true) => 2,
    };

    let mut names = Vec::new();
    let fields = restored.get_mut("fields").and_then(Json::as_object_mut);
    for (name, field) in fields.into_iter().flatten() {
        let marked = &present["fields"][name.as_str()];
        if marked.is_object() && strength(field) < strength(marked) {
            set_field(field, "sensitive", &marked["sensitive"]);
            names.push(name.clone());
        }
    }
    names
}

/// Parses a flow, with the monitoring that its rule sets imply.
fn read_with_rules(flow: &Json, read_rule_set: impl Fn(&str) -> Json) -> Option<FlowDefinition> {
    let flow = FlowDefinition::deserialize(flow).ok()?;
    let values = flow.rules.iter().map(|name| read_rule_set(name));
    let rule_sets: Vec<_> = values.flat_map(RuleSetDefinition::deserialize).collect();
    Some(flow.with_default_rescreen(rule_sets.iter()).into_owned())
}

/// Keeps each part of the monitoring that would end, for all units or for the idle ones.
fn keep_monitoring(plan: &Plan<'_>, present: &Json, restored: &mut Json) -> Option<String> {
    let present_flow =
        read_with_rules(present, |name| plan.value_before(ObjectKind::RuleSet, name))?;
    let monitoring = present_flow.monitoring()?;
    let earlier_flow =
        read_with_rules(restored, |name| plan.value_after(ObjectKind::RuleSet, name))?;
    let earlier = earlier_flow.monitoring();

    let mut lost = Vec::new();
    if present_flow.rescreens() && !earlier_flow.rescreens() {
        lost.push(("rescreen", json!(true)));
    }
    if monitoring.every.is_some() && earlier.is_none_or(|earlier| earlier.every.is_none()) {
        lost.push(("every", present["review"]["every"].clone()));
    }
    let idle_ms = monitoring.idle.map_or(i64::MAX, |idle| idle.0);
    if earlier.is_none_or(|earlier| earlier.idle.is_some_and(|idle| idle.0 < idle_ms)) {
        lost.push(("idle", present["review"]["idle"].clone()));
    }
    if lost.is_empty() {
        return None;
    }

    if earlier_flow.review.is_none() || earlier_flow.queue().is_none() {
        set_field(restored, "review", &present["review"]);
    }
    for (field, value) in lost {
        set_inner_field(restored, "review", field, &value);
    }
    if let (None, Some(unit)) = (&earlier_flow.unit, &present_flow.unit) {
        set_field(restored, "unit", &present["unit"]);
        if !earlier_flow.fields.contains_key(unit) {
            set_inner_field(restored, "fields", unit, &present["fields"][unit.as_str()]);
        }
    }
    Some("its monitoring".to_owned())
}

/// Keeps the longer retention, whether the flow, its label or the node's settings give it.
fn keep_retention(plan: &Plan<'_>, present: &Json, restored: &mut Json) -> Option<String> {
    let present_flow = FlowDefinition::deserialize(present).ok()?;
    let earlier_flow = FlowDefinition::deserialize(&*restored).ok()?;

    let days_without_own = |label: Option<Json>| {
        let label = label.and_then(|label| LabelDefinition::deserialize(&label).ok());
        let days = label.map_or(0, |label| keep_days_for_label(label.mature_after));
        days.max(plan.default_days)
    };
    let label = present_flow.label.as_ref().map(|name| plan.value_before(ObjectKind::Label, name));
    let present_days = present_flow.record.0.keep_days.unwrap_or(days_without_own(label));
    let label = earlier_flow.label.as_ref().map(|name| plan.value_after(ObjectKind::Label, name));
    let implied_days = days_without_own(label);

    let mut record = earlier_flow.record.clone();
    if record.0.keep_days.unwrap_or(implied_days) < present_days {
        // The days of a setting stay out of the flow, so that they still follow the setting.
        let is_implied = present_flow.record.0.keep_days.is_none() && implied_days >= present_days;
        record.0.keep_days = (!is_implied).then_some(present_days);
    }
    record.0.legal_days = record.0.legal_days.max(present_flow.record.0.legal_days);
    if record.0.legal_days > record.0.keep_days {
        record.0.keep_days = present_flow.record.0.keep_days;
        record.0.legal_days = present_flow.record.0.legal_days;
    }
    if record == earlier_flow.record {
        return None;
    }

    // The present spelling shows that nothing changes, if the rest is equal too.
    let is_present = record == present_flow.record;
    let value = if is_present { present["record"].clone() } else { json!(record) };
    set_field(restored, "record", &value);
    Some("the retention of its records".to_owned())
}
