//! The rule sets and aliases that another part of their flow can alter or overrule. Pure.

use serde_json::{Value as Json, json};
use verdict_config::FromText;
use verdict_config::ObjectKind::{self, Alias, Flow, RuleSet};
use verdict_config::definition::FlowDefinition;

use super::{Place, find_referrers, find_used, parse_json, stored};
use crate::catalogue::Catalogue;

/// The parts of a flow that decide whether its rules run, and what becomes of a hit.
const RULE_CONDITIONS: [&str; 6] =
    ["unit", "review", "abstain", "on_failure", "cost_units_max", "window_store"];
/// The keys of a field that do not alter what a rule reads.
const FIELD_NOTES: [&str; 4] = ["description", "sensitive", "indexed", "learn"];

/// Returns those that a flag can switch off.
pub(super) fn find_switched(catalogue: &Catalogue, flow: &str, flag: &str) -> Vec<Place> {
    let value = parse_json(stored(catalogue, Flow, flow));
    let switches = value["switches"].as_object().into_iter().flatten();
    let stages = switches.filter(|(_, name)| *name == flag);
    let kinds = stages.flat_map(|(stage, _)| kinds_of_stage(stage));
    kinds.flat_map(|kind| find_used(catalogue, flow, *kind)).collect()
}

/// Returns those that get another switch, other values, another effect or a further rule set beside
/// them, by the new value of their flow.
pub(super) fn find_altered(catalogue: &Catalogue, flow: &str, text: &[u8]) -> Vec<Place> {
    let before = read_flow(stored(catalogue, Flow, flow));
    let after = read_flow(text);

    let switches = after["switches"].as_object().into_iter().flatten();
    let stages = switches.filter(|(stage, flag)| before["switches"][stage.as_str()] != **flag);
    let mut kinds: Vec<ObjectKind> =
        stages.flat_map(|(stage, _)| kinds_of_stage(stage)).copied().collect();
    for part in ["windows", "features", "sources"] {
        let mut columns = before[part].as_object().into_iter().flatten();
        if columns.any(|(name, column)| after[part][name.as_str()] != *column) {
            kinds.extend([RuleSet, Alias]);
        }
    }
    if after["mode"] == "shadow" && before["mode"] != "shadow" {
        kinds.extend([RuleSet, Alias]);
    }

    let known = before["rules"].as_array().map(Vec::as_slice).unwrap_or_default();
    let wanted = after["rules"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut fields = before["fields"].as_object().into_iter().flatten();
    if wanted.iter().any(|name| !known.contains(name))
        || RULE_CONDITIONS.iter().any(|part| before[*part] != after[*part])
        || fields.any(|(name, field)| is_read_otherwise(field, &after["fields"][name.as_str()]))
    {
        kinds.push(RuleSet);
    }
    let mut altered: Vec<Place> =
        kinds.into_iter().flat_map(|kind| find_used(catalogue, flow, kind)).collect();

    // A dropped rule set may still be in use, but only to classify.
    let moves_score = before["score"] != after["score"]
        || before["training"]["control_group"] != after["training"]["control_group"];
    for name in known.iter().filter_map(Json::as_str) {
        let is_dropped = !wanted.iter().any(|other| other == name);
        if is_dropped || (moves_score && has_points(stored(catalogue, RuleSet, name))) {
            altered.push((RuleSet, name.to_owned()));
        }
    }
    altered
}

/// Parses a flow, so that a default is equal whether it is written or not.
fn read_flow(text: &[u8]) -> Json {
    FlowDefinition::from_text(text).map_or_else(|_| parse_json(text), |flow| json!(flow))
}

/// A field that a rule reads cannot be removed, so only a field that stays counts.
fn is_read_otherwise(before: &Json, after: &Json) -> bool {
    let Some((old, new)) = before.as_object().zip(after.as_object()) else { return false };
    let mut keys = old.keys().chain(new.keys()).filter(|key| !FIELD_NOTES.contains(&key.as_str()));
    keys.any(|key| old.get(key) != new.get(key))
}

/// Returns whether a rule set can act through the score.
fn has_points(rule_set: &[u8]) -> bool {
    let value = parse_json(rule_set);
    value["rules"].as_array().into_iter().flatten().any(|rule| {
        let parts = [&rule["then"]["points"], &rule["then"]["floor"], &rule["table"]];
        parts.iter().any(|part| !part.is_null())
    })
}

/// Returns those whose declines a rule set with this value can suppress.
pub(super) fn find_overruled(catalogue: &Catalogue, rule_set: &str, text: &[u8]) -> Vec<Place> {
    if !has_allow(text) {
        return Vec::new();
    }
    let flows = find_referrers(catalogue, &(RuleSet, rule_set.to_owned()), Flow);
    flows.iter().flat_map(|(_, flow)| find_used(catalogue, flow, RuleSet)).collect()
}

pub(super) fn has_allow(rule_set: &[u8]) -> bool {
    let value = parse_json(rule_set);
    value["rules"].as_array().into_iter().flatten().any(|rule| rule["then"]["allow"] == true)
}

/// Returns the kinds that lose their effect if a stage is off.
fn kinds_of_stage(stage: &str) -> &'static [ObjectKind] {
    match stage {
        "rules" | "classify_rules" => &[RuleSet],
        "models" | "classify_model" => &[Alias],
        "shadow" => &[],
        _ => &[RuleSet, Alias],
    }
}
