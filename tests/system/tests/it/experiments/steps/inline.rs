//! Inline experiments, and experiments that older programs stored.

use serde_json::{Map, Value as Json, json};
use verdict_compiler::{CatalogueObjects, Compilation, CompileOptions, compile};
use verdict_config::definition::ExperimentState::{Running, Stopped};
use verdict_config::flags::EvaluationContext;
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_rules::RuleLimits;

use super::leader::{Leader, experiment, flag, flag_draft, put, refused, with};

fn inline(key: &str, share: f64, weight: u32) -> Json {
    flag(json!({ "experiment": { "key": key, "salt": "s", "share": share, "arms": [
        { "variant": "off", "weight": 7 },
        { "variant": "on", "weight": weight },
        { "variant": "on", "weight": 1, "arm": "third" },
    ]}}))
}

fn compiled(leader: &Leader) -> Compilation {
    let options = CompileOptions { limits: RuleLimits::default(), check: true };
    compile(&CatalogueObjects::from(&leader.catalogue), None, options)
}

#[test]
fn none_of_100_000_units_changes_its_arm_in_the_conversion() {
    let stored = inline("e", 61.803, 3);
    let holdouts =
        put("setting/experiments", &json!({ "holdouts": [{ "name": "h", "share": 9 }] }));
    let before = compiled(&Leader::with(vec![put("flag/f", &stored)])).state.unwrap();
    let mut leader = Leader::with(vec![holdouts]);
    leader.send(vec![put("flag/f", &stored)]).unwrap();
    assert_eq!(leader.value("flag/f")["experiment"], "e");
    let after = compiled(&leader).state.unwrap();
    let (attributes, mut assigned) = (Map::new(), 0);
    for unit in (0..100_000).map(|unit| format!("unit-{unit}")) {
        let context = EvaluationContext::new(Some(&unit), &attributes);
        let [old, new] = [&before, &after].map(|state| {
            let resolved = state.flags.evaluate("f", &context, TimestampMs(9_000));
            (resolved.variant, resolved.assignment.map(|assignment| assignment.arm))
        });
        assert_eq!(old, new, "{unit}");
        assigned += u32::from(new.1.is_some());
    }
    assert!(assigned.abs_diff(61_803) < 600, "{assigned}");
}

#[test]
fn a_new_or_changed_inline_experiment_needs_a_releaser() {
    let stored = Leader::with(vec![put("flag/f", &inline("e", 10.0, 3))]);
    let mut converted = Leader::with(Vec::new());
    converted.send(vec![put("flag/f", &inline("e", 10.0, 3))]).unwrap();
    for leader in [stored, converted] {
        leader.as_role(Role::Editor).send(vec![put("flag/f", &inline("e", 10.0, 3))]).unwrap();
        for change in [
            put("flag/f", &inline("e", 20.0, 3)),
            put("flag/f", &inline("e", 10.0, 4)),
            put("flag/f", &inline("other", 10.0, 3)),
            put("flag/f", &flag(json!({}))),
            put("flag/g", &inline("e", 10.0, 3)),
        ] {
            assert_eq!(
                leader.as_role(Role::Editor).send(vec![change.clone()]),
                refused(Code::Forbidden, "")
            );
            leader.clone().send(vec![change]).unwrap();
        }
        let other_arms = leader.clone().send(vec![put("flag/g", &inline("e", 10.0, 4))]);
        assert_eq!(other_arms, refused(Code::ExperimentCollision, "experiment"));
    }
}

#[test]
fn other_arms_begin_a_new_run_until_the_experiment_measures() {
    let mut leader = Leader::with(Vec::new());
    let [first, wider, other] = [(10.0, 3), (20.0, 3), (20.0, 4)].map(|(share, weight)| {
        leader
            .send(["flag/f", "flag/g"].map(|name| put(name, &inline("e", share, weight))).into())
            .unwrap();
        leader.experiment("e")["started_at"].clone()
    });
    assert!(first == wider && wider != other);
    leader.send(vec![put("flag/g", &flag(json!({})))]).unwrap();
    leader.edit("e", json!({ "metrics": ["converted"], "analysis": { "alpha": 0.01 } })).unwrap();
    let fixed = refused(Code::ExperimentState, "experiment");
    assert_eq!(leader.send(vec![put("flag/f", &inline("e", 20.0, 5))]), fixed);
    leader.verb("e", Stopped).unwrap();
    assert_eq!(leader.send(vec![put("flag/f", &inline("e", 30.0, 4))]), fixed);
}

#[test]
fn a_stored_inline_experiment_never_blocks_a_kill_switch() {
    for key in ["e", "No Name"] {
        let stored = with(inline(key, 10.0, 3), json!({ "regions": ["eu"] }));
        let mut leader = Leader::with(vec![put("flag/f", &stored)]).as_role(Role::Editor);
        leader.regions = Some(vec!["eu".into()]);
        leader.send(vec![put("flag/f", &with(stored, json!({ "off": "off" })))]).unwrap();
        assert_eq!(leader.value("flag/f")["off"], "off");
    }
}

#[test]
fn a_rollout_starts_no_inline_experiment() {
    let mut leader = Leader::with(vec![put("flag/f", &flag(json!({})))]);
    let change = json!({ "kind": "flag", "name": "f", "body": inline("e", 10.0, 3) });
    let rollout = json!({ "rollout": "r", "flow": "pay", "draft": true, "changes": [change] });
    let sent = leader.send(vec![put("rollout/r", &rollout)]);
    assert_eq!(sent, refused(Code::ExperimentState, "experiment"));
}

#[test]
fn free_json_is_a_draft_with_a_finding() {
    let mut leader =
        Leader::with(vec![put("experiment/e", &json!({ "flag": "f", "state": "running" }))]);
    let report = compiled(&leader).report;
    assert!(
        report.is_clean() && report.findings.iter().any(|finding| finding.kind == "incomplete")
    );
    assert_eq!(leader.verb("e", Running), refused(Code::ExperimentInvalid, "arms"));
    leader.role = Role::Editor;
    leader.send(vec![experiment(&flag_draft("e"))]).unwrap();
    leader.roll_back(1).unwrap();
    assert_eq!(leader.experiment("e")["arms"], json!([]));
}
