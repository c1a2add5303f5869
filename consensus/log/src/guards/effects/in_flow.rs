//! The rule sets and aliases that another part of their flow can alter or overrule. Pure.

use verdict_config::ObjectKind::{self, Alias, Flow, RuleSet};

use super::{Place, find_referrers, find_used, parse_json, stored};
use crate::catalogue::Catalogue;

/// Returns those that a flag can switch off.
pub(super) fn find_switched(catalogue: &Catalogue, flow: &str, flag: &str) -> Vec<Place> {
    let value = parse_json(stored(catalogue, Flow, flow));
    let switches = value["switches"].as_object().into_iter().flatten();
    let stages = switches.filter(|(_, name)| *name == flag);
    let kinds = stages.flat_map(|(stage, _)| kinds_of_stage(stage));
    kinds.flat_map(|kind| find_used(catalogue, flow, *kind)).collect()
}

/// Returns those that get another switch, other values or a further rule set beside them, by the new
/// value of their flow.
pub(super) fn find_altered(catalogue: &Catalogue, flow: &str, text: &[u8]) -> Vec<Place> {
    let (before, after) = (parse_json(stored(catalogue, Flow, flow)), parse_json(text));
    let switches = after["switches"].as_object().into_iter().flatten();
    let stages = switches.filter(|(stage, flag)| before["switches"][stage.as_str()] != **flag);
    let mut kinds: Vec<ObjectKind> =
        stages.flat_map(|(stage, _)| kinds_of_stage(stage)).copied().collect();
    for part in ["windows", "features"] {
        let mut columns = before[part].as_object().into_iter().flatten();
        if columns.any(|(name, column)| after[part][name.as_str()] != *column) {
            kinds.extend([RuleSet, Alias]);
        }
    }
    let known = before["rules"].as_array().map(Vec::as_slice).unwrap_or_default();
    if after["rules"].as_array().into_iter().flatten().any(|name| !known.contains(name)) {
        kinds.push(RuleSet);
    }
    kinds.into_iter().flat_map(|kind| find_used(catalogue, flow, kind)).collect()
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
