//! The edits of flags, aliases, rule sets and flows that give the shipped arm to all units.
//!
//! They edit JSON and not typed values, so that every other member stays as its author wrote it.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};
use verdict_config::definition::{
    AliasDefinition, ArmDefinition, ArmVersion, ExperimentDefinition, merge_rules,
};
use verdict_config::flags::{FlagSet, FlagSources};
use verdict_config::{Code, Fault, ObjectId, ObjectKind};

use super::rule_sets::{edited_value, value_of};
use super::{find, find_value, flags_of, state_fault};
use crate::catalogue::{Catalogue, Object};

/// Members of a flag that send some contexts to its default variant before any experiment.
const GATES: [&str; 3] = ["segments", "prerequisites", "regions"];

/// New values of objects.
type Edits = BTreeMap<ObjectId, Json>;

/// Returns the edits that are missing for the shipped arm of an experiment. `stored` is the
/// catalogue before the request, which may itself delete the copy of a rule set.
pub(super) fn plan_edits(
    stored: &Catalogue,
    catalogue: &Catalogue,
    experiment: &ExperimentDefinition,
) -> Result<Edits, Fault> {
    let arm = experiment.shipped_arm.as_ref().and_then(|name| experiment.arm(name));
    let arm = arm.ok_or_else(|| state_fault("shipped_arm", "name the arm to ship"))?;
    let mut edits = Edits::new();
    for id in flags_of(catalogue, &experiment.experiment) {
        if let Some(flag) = find_value(catalogue, id.kind, id.name.as_str()) {
            let edited = edit_flag(flag, experiment, arm);
            require_reachable(id, &edited, arm)?;
            edits.insert(id.clone(), edited);
        }
    }
    if let Some(name) = experiment.flow.as_ref().filter(|_| arm.changes_flow()) {
        let flow = find(catalogue, ObjectKind::Flow, name).ok_or_else(|| gone("flow", name))?;
        let before = flow.json().ok().filter(Json::is_object).ok_or_else(|| gone("flow", name))?;
        let mut value = before.clone();
        edits.extend(edit_rule_sets(stored, catalogue, flow, experiment, arm)?);
        for (key, model) in &arm.models {
            let stage =
                value.pointer_mut(&stage_pointer(&before, key)).filter(|stage| stage.is_object());
            let choice = &mut stage.ok_or_else(|| gone("model", key))?["model"];
            let target = resolve_alias(catalogue, model);
            if choice.as_str().is_some_and(|present| resolve_alias(catalogue, present) == target) {
                continue;
            }
            let alias = choice.as_str().and_then(|name| find(catalogue, ObjectKind::Alias, name));
            let is_model = find(catalogue, ObjectKind::Model, &target).is_some();
            match alias.filter(|alias| is_model && has_one_use(catalogue, alias, experiment)) {
                Some(alias) => {
                    let mut moved: Map<String, Json> = alias.parse().unwrap_or_default();
                    moved.insert("model".to_owned(), target.into());
                    edits.insert(alias.id.clone(), moved.into());
                }
                None => *choice = model.as_str().into(),
            }
        }
        if let Some(levels) = arm.levels {
            let mut score = value["score"].as_object().cloned().unwrap_or_default();
            score.insert("levels".to_owned(), json!(levels));
            value["score"] = score.into();
        }
        if value != before {
            edits.insert(flow.id.clone(), value);
        }
    }
    Ok(edits)
}

/// Rejects an arm that would reach units about which the experiment says nothing.
pub(super) fn require_all_eligible(experiment: &ExperimentDefinition) -> Result<(), Fault> {
    if experiment.targeting.is_none() && experiment.regions.is_empty() {
        return Ok(());
    }
    let message = "the experiment had targeting or regions, and a shipped arm applies to all units: \
                   confirm that with the option `everyone` of `ship`";
    Err(state_fault("state", message))
}

/// Rejects a variant that nobody would get. A flag that refers to other objects does not compile
/// alone, and passes.
fn require_reachable(id: &ObjectId, flag: &Json, arm: &ArmDefinition) -> Result<(), Fault> {
    let key = id.name.as_str();
    let sources = FlagSources { flags: [(key, flag)].into(), ..FlagSources::default() };
    let Some(variant) = &arm.variant else { return Ok(()) };
    let Ok(flags) = FlagSet::compile(&sources) else { return Ok(()) };

    let is_given =
        flags.variant_reach(key).iter().any(|found| found.reachable && found.name == variant);
    if is_given || flags.is_switched_off(key) || !flags.targeting_always_wins(key) {
        return Ok(());
    }
    let message = format!(
        "the targeting of {id} gives everybody another variant than {variant}: change the targeting first"
    );
    Err(state_fault("state", message))
}

fn gone(what: &str, name: &str) -> Fault {
    let message =
        format!("the arm changes the {what} {name}, which is no longer in use: restore it");
    Fault::new(Code::UnknownReference, "shipped_arm", message)
}

fn edit_flag(
    mut flag: Map<String, Json>,
    experiment: &ExperimentDefinition,
    arm: &ArmDefinition,
) -> Json {
    flag.shift_remove("experiment");
    let Some(variant) = arm.variant.as_deref() else { return flag.into() };
    if GATES.iter().any(|gate| flag.get(*gate).is_some_and(|value| *value != json!([]))) {
        // A new default would also reach the contexts that the flag excludes.
        let mut rollout = json!({ "variant": variant, "percent": 100 });
        if let Some(unit) = experiment.unit.as_deref() {
            rollout["by"] = unit.into();
        }
        flag.insert("rollout".to_owned(), rollout);
    } else {
        flag.shift_remove("rollout");
        flag.insert("defaultVariant".to_owned(), variant.into());
    }
    flag.into()
}

/// Returns the JSON pointer to the stage of a flow whose model an arm replaces.
fn stage_pointer(flow: &Json, key: &str) -> String {
    if key == "classify" && flow[key].is_object() {
        "/classify".to_owned()
    } else {
        format!("/models/{key}")
    }
}

fn resolve_alias(catalogue: &Catalogue, name: &str) -> String {
    let alias = find_value::<AliasDefinition>(catalogue, ObjectKind::Alias, name);
    alias.map_or_else(|| name.to_owned(), |alias| alias.model)
}

/// Returns whether only the tested stage uses an alias, so that a move changes nothing else.
fn has_one_use(catalogue: &Catalogue, alias: &Object, experiment: &ExperimentDefinition) -> bool {
    let is_own = |id: &ObjectId| {
        id.kind == ObjectKind::Experiment && id.name.as_str() == experiment.experiment
    };
    let users = catalogue.referrers_of(&alias.id).filter(|id| !is_own(id));
    let references = users.filter_map(|id| catalogue.get(id)).flat_map(|user| &user.references);
    // The values of a flag can name models, and the index of references does not have them.
    let quoted = format!("\"{}\"", alias.id.name);
    let mut flags = catalogue.of_kind(ObjectKind::Flag);
    references.filter(|reference| reference.refers_to(&alias.id)).count() == 1
        && !flags.any(|flag| String::from_utf8_lossy(&flag.body).contains(&quoted))
}

/// Applies the arm's edits to the flow's own rule sets, which keep what was published meanwhile.
fn edit_rule_sets(
    stored: &Catalogue,
    catalogue: &Catalogue,
    flow: &Object,
    experiment: &ExperimentDefinition,
    arm: &ArmDefinition,
) -> Result<Edits, Fault> {
    let find_used = |name: &str| {
        let rule_set = find(catalogue, ObjectKind::RuleSet, name)?;
        catalogue.referrers_of(&rule_set.id).any(|id| *id == flow.id).then(|| rule_set.id.clone())
    };

    let mut edits = Edits::new();
    for edit in arm.rule_sets() {
        if matches!(edit.version, ArmVersion::Copy(copy) if find_used(copy).is_some()) {
            continue;
        }

        let missing = || gone("rule set", edit.rule_set);
        let id = find_used(edit.rule_set).ok_or_else(missing)?;
        let published = value_of(catalogue, edit.rule_set).ok_or_else(missing)?;
        let edited = edited_value(catalogue, edit).or_else(|| edited_value(stored, edit));
        let edited = edited.ok_or_else(|| gone("copy of the rule set", edit.rule_set))?;

        let merged = merge_rules(experiment.rule_bases.get(&edit.base_key()), &edited, &published);
        if merged.value != published {
            edits.insert(id, merged.value);
        }
    }
    Ok(edits)
}
