//! A rollout that changes classes, and the reviewers who decide whether it goes on.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::Team;
use crate::experiments::support::put;
use crate::process::eventually;

/// Returns the rules of a flow that give banks this class. Everything else is a farm.
fn rules(flow: &str, of_banks: &str) -> Json {
    let rule = |id: &str, when: &str, label: &str| json!({ "id": id, "when": when, "then": { "label": label, "confidence": 0.95 } });
    json!({ "rule_set": flow, "flow": flow, "rules": [
        rule("bank", r#"text == "bank""#, of_banks),
        rule("farm", r#"text != "bank""#, "farm"),
    ]})
}

/// Rolls out another class for banks, with a reviewer who knows better. Returns the last report.
fn roll_out(team: &Team, name: &str, [champion, challenger]: [&str; 2], is_shadow: bool) -> Json {
    let flow = json!({ "flow": name, "review": { "queue": "desk" },
        "fields": { "text": { "type": "string" } },
        "classify": { "scheme": "sector", "rules": [name] } });
    team.put(&[put("flow", name, &flow), put("rule_set", name, &rules(name, champion))]);

    let rollout = json!({ "rollout": name, "flow": name,
        "changes": [{ "kind": "rule_set", "name": name, "body": rules(name, challenger) }],
        "steps": [{ "share": if is_shadow { 100 } else { 50 }, "shadow": is_shadow,
            "samples_min": 20, "duration_min": "1s" }] });
    team.put(&[put("rollout", name, &rollout)]);

    let mut texts = BTreeMap::new();
    let work = || {
        for (number, text) in ["bank", "farm"].into_iter().cycle().take(8).enumerate() {
            let line = format!("POST /v1/decisions/{name}");
            let request = json!({ "input": { "text": text } });
            let decision = team.send(number / 4, "decider", &line, &request).unwrap().body;
            texts.insert(decision["decision_id"].to_string(), text);
        }

        let next = || Some(team.ok("ann", "POST /v1/cases:next", &json!({}))["case"].take());
        while let Some(case) = next().filter(Json::is_object) {
            assert!(case["sampled"] == true && case["rollout_run"].is_number(), "{case}");
            assert_ne!(texts.get(&case["decisions"][0].to_string()), Some(&"farm"));
            let review = json!({ "reason": "legitimate", "code": "bank" });
            team.ok("ann", &format!("POST /v1/cases/{}:resolve", case["id"]), &review);
        }
        team.get("viewer", &format!("/v1/rollouts/{name}"))
    };
    eventually(work, |report| report["phase"] == "champion" || report["phase"] == "rolled_back")
}

#[test]
fn reviewers_decide_on_a_challenger_that_changes_classes() {
    let team = Team::new(&["eu", "eu"], "", json!({}));

    let better = roll_out(&team, "better", ["shop", "bank"], true);
    assert_eq!(better["phase"], "champion", "{better}");
    assert!(better["reason"].to_string().contains("the champion is right in 0"), "{better}");

    // Without a shadow step, the control gives the differences.
    let worse = roll_out(&team, "worse", ["bank", "shop"], false);
    assert_eq!(worse["phase"], "rolled_back", "{worse}");
    assert!(worse["reason"].to_string().contains("and the challenger in 0"), "{worse}");
}
