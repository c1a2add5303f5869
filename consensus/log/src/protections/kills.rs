//! Kill switches in a rollback: the killed flag itself, and the rules and stages that it stops.

use serde_json::Value as Json;
use verdict_config::{ObjectId, ObjectKind};

use super::{Plan, repair, set_field, set_inner_field};

/// Returns the words for the kill switch of a flag, if it is set.
pub(super) fn describe_kill(flag: &Json) -> Option<String> {
    flag["off"].is_string().then(|| "its kill switch".to_owned())
}

/// Makes a restored flag give everybody the value that the present kill gives.
pub(super) fn keep_kill(id: &ObjectId, present: &Json, restored: &mut Json) -> Option<String> {
    let variant = present["off"].as_str()?;
    let earlier = restored.clone();

    // A disabled flag has no value, also if it is killed.
    for field in ["off", "state"] {
        set_field(restored, field, &present[field]);
    }
    set_inner_field(restored, "variants", variant, &present["variants"][variant]);
    if *restored == earlier {
        return None;
    }

    repair(id, present, restored);
    describe_kill(present)
}

/// Keeps the `flag` of each restored rule whose flag is killed.
pub(super) fn keep_rule_flags(plan: &Plan<'_>, present: &Json, restored: &mut Json) -> Vec<String> {
    let mut kept = Vec::new();
    let Some(rules) = restored.get_mut("rules").and_then(Json::as_array_mut) else { return kept };

    for killed in present["rules"].as_array().into_iter().flatten() {
        if is_killed(plan, &killed["flag"])
            && let Some(rule) = rules.iter_mut().find(|rule| rule["id"] == killed["id"])
            && rule["flag"] != killed["flag"]
        {
            set_field(rule, "flag", &killed["flag"]);
            kept.push(format!("the killed flag of the rule {}", killed["id"]));
        }
    }
    kept
}

/// Keeps each switch of a flow whose flag is killed.
pub(super) fn keep_switches(plan: &Plan<'_>, present: &Json, restored: &mut Json) -> Vec<String> {
    let mut kept = Vec::new();
    for (stage, flag) in present["switches"].as_object().into_iter().flatten() {
        if is_killed(plan, flag) && restored["switches"][stage.as_str()] != *flag {
            set_inner_field(restored, "switches", stage, flag);
            kept.push(format!("the killed flag of switches.{stage}"));
        }
    }
    kept
}

fn is_killed(plan: &Plan<'_>, flag: &Json) -> bool {
    flag.as_str().is_some_and(|name| plan.value_before(ObjectKind::Flag, name)["off"].is_string())
}
