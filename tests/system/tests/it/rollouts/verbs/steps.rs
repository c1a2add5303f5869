//! The effect of each transition and strategy, and of other changes on a rollout.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::definition::RolloutAction::{
    Abort, Advance, Fail, Force, Rollback, Start, StepDown,
};
use verdict_config::definition::{ROLLOUT_AUTHOR, TimeWindow};
use verdict_consensus::{plan_rollback, rollouts};

use super::leader::{Leader, assert_refused, model, rollout, with};

#[test]
fn default_steps_reach_the_champion_and_an_abort_still_undoes_it() {
    let mut leader = Leader::after_steps(0, json!({ "steps": [] }));
    for expected in [
        "shadow 100 old new",
        "canary 1 old new",
        "canary 5 old new",
        "canary 25 old new",
        "canary 50 old new",
        "champion 100 new old",
        "completed 0 new -",
    ] {
        leader.judge(Advance).unwrap();
        assert_eq!(leader.summary(), expected);
    }
    assert_eq!(leader.value("alias/risk")["owner"], "fraud");
    assert_refused(leader.judge(Rollback), "has ended");
    leader.verb("bob", Abort).unwrap();
    assert_eq!(leader.summary(), "rolled_back 0 old -");
    let counts = rollouts::read_automation(&leader.catalogue).account.statistics;
    assert_eq!((counts.started, counts.completed, counts.rolled_back), (1, 0, 1));
}

#[test]
fn each_strategy_is_one_entry_also_after_the_promotion() {
    let members = json!({ "segments": { "big": { ">": [{ "var": "amount" }, 9] } },
        "rollback": { "flags": { "f": "off" }, "fallback": "safe", "stop_experiments": ["e"] } });
    let promoted = Leader::after_steps(3, members);
    let abort = |way: Json, expected: &str| {
        let mut leader = promoted.clone();
        assert_eq!(leader.verb_with("bob", Abort, way), Ok(promoted.catalogue.revision() + 1));
        assert_eq!(leader.summary(), expected);
        leader
    };
    let immediate = abort(json!({}), "rolled_back 0 old -");
    assert_eq!(immediate.value("experiment/e")["state"], "stopped");
    assert_eq!(immediate.value("flag/f")["defaultVariant"], "off");
    assert!(immediate.value("flag/f")["targeting"].is_object());
    let turned = abort(json!({ "strategy": "flag" }), "rolled_back 0 old -");
    assert!(turned.value("flag/f")["targeting"].is_null());
    abort(json!({ "strategy": "fallback" }), "rolled_back 0 safe -");
    let mut partial = abort(json!({ "segment": "big" }), "canary 50 old new");
    assert_refused(partial.judge(Advance), "a promotion would reach");
    assert_refused(partial.verb_with("bob", Abort, json!({ "segment": "x" })), "no such segment");
    let regional = abort(json!({ "region": "eu" }), "canary 50 old new");
    assert_eq!(regional.state().traffic.unwrap().excluded_regions, ["eu"]);
    let mut gradual = abort(json!({ "strategy": "gradual" }), "rolling_back 50 old new");
    for expected in ["rolling_back 5 old new", "rolled_back 0 old -"] {
        gradual.judge(StepDown).unwrap();
        assert_eq!(gradual.summary(), expected);
    }
    let plan = json!({ "rollback": { "strategy": "fallback", "fallback": "none" } });
    let mut rules_only = Leader::after_steps(1, plan);
    rules_only.judge(Rollback).unwrap();
    assert!(rules_only.value("flow/pay")["models"].is_null());
}

#[test]
fn a_ramp_raises_the_allocation_and_its_rollback_pauses_the_experiment() {
    let mut leader = Leader::after_steps(2, json!({ "aliases": {}, "experiment": "e" }));
    assert_eq!(leader.value("experiment/e")["allocation"], 50.0);
    assert_eq!(leader.value("experiment/e")["slices"].as_array().unwrap().len(), 3);
    leader.judge(Rollback).unwrap();
    assert_eq!(leader.value("experiment/e")["state"], "paused");
}

#[test]
fn the_put_refuses_a_rollout_that_could_not_run() {
    let object =
        |kind, name, body| json!({ "changes": [{ "kind": kind, "name": name, "body": body }] });
    let mut leader = Leader::new();
    for (members, words) in [
        (json!({ "aliases": { "risk": "old" } }), "equals the champion"),
        (json!({ "aliases": { "risk": "gone" } }), "no model named"),
        (json!({ "flags": { "f": "blue" } }), "no variant"),
        (json!({ "steps": [{ "share": 80 }] }), "at most 50"),
        (json!({ "guardrails": [{ "measure": "brier" }] }), "needs labels"),
        (json!({ "rollback": { "fallback": "gone" } }), "no model named"),
        (object("key", "mine", json!({ "role": "operator" })), "write one of"),
        (object("alias", "other", json!({ "model": "gone" })), "no model named"),
    ] {
        assert_refused(leader.put("ann", "rollout/r", &rollout(members)), words);
    }
    leader.put("ann", "flow/b", &with(leader.value("flow/pay"), json!({ "flow": "b" }))).unwrap();
    assert_refused(leader.put("ann", "rollout/r", &rollout(json!({}))), "also changes flow/b");
    leader.put("ann", "rollout/r", &rollout(json!({ "other_flows": ["b"] }))).unwrap();
    assert_refused(leader.put("ann", "rollout/s", &rival()), "r is live for flow/pay");
}

fn rival() -> Json {
    rollout(json!({ "rollout": "s", "aliases": {}, "flags": { "f": "off" } }))
}

#[test]
fn a_model_and_its_thresholds_move_together_and_keep_other_edits_of_the_flow() {
    let levels = json!({ "medium": 10, "high": 20, "critical": 30 });
    let mut leader = Leader::after_steps(2, json!({ "levels": levels }));
    let before = leader.value("flow/pay")["score"]["levels"].clone();

    for (action, model, levels) in [(Advance, "new", levels), (Rollback, "old", before)] {
        let edited = with(leader.value("flow/pay"), json!({ "description": model }));
        let revision = leader.put("bob", "flow/pay", &edited).unwrap();

        assert_eq!(leader.judge(action), Ok(revision + 1));
        assert_eq!(leader.value("alias/risk")["model"], model);
        assert_eq!(leader.value("flow/pay")["score"]["levels"], levels);
        assert_eq!(leader.value("flow/pay")["description"], model);
    }
}

#[test]
fn a_watch_lets_another_rollout_start_and_still_rolls_back() {
    let mut leader = Leader::after_steps(3, json!({}));
    leader.put("ann", "rollout/s", &rival()).unwrap();
    assert_refused(leader.verb_with("ann", Abort, json!({ "strategy": "gradual" })), "s is live");
    leader.judge(Rollback).unwrap();
    assert_eq!(leader.summary(), "rolled_back 0 old -");
}

#[test]
fn the_controller_skips_only_default_steps() {
    let skip = json!({ "to": { "step": 4 } });
    let mut leader = Leader::after_steps(1, json!({ "steps": [] }));
    assert_refused(leader.verb_with("ann", Force, skip.clone()), "no destination");
    leader.verb_with(ROLLOUT_AUTHOR, Advance, skip.clone()).unwrap();
    assert_eq!(leader.summary(), "canary 50 old new");

    let mut listed = Leader::after_steps(1, json!({ "steps": vec![json!({ "share": 5 }); 5] }));
    assert_refused(listed.verb_with(ROLLOUT_AUTHOR, Advance, skip), "default steps");
}

#[test]
fn a_late_abort_does_not_split_the_flow_of_another_rollout() {
    let mut leader = Leader::after_steps(4, json!({}));
    leader.put("ann", "rollout/s", &rival()).unwrap();
    assert_refused(leader.verb_with("ann", Abort, json!({ "strategy": "gradual" })), "s is live");
    leader.verb("ann", Abort).unwrap();
}

#[test]
fn only_a_person_starts_a_withdrawn_challenger_again() {
    let mut leader = Leader::after_steps(1, json!({}));
    assert_refused(leader.put("ann", "rollout/r", &rollout(json!({ "alpha": 0.1 }))), "is live");
    let live = leader.catalogue.revision();
    leader.judge(Rollback).unwrap();
    leader.put("bob", "rollout/r", &rollout(json!({ "alpha": 0.01, "owner": "bob" }))).unwrap();
    leader.put("bob", "automation/freeze", &json!({})).unwrap();
    assert!(plan_rollback(&leader.catalogue, "back", "w", live, &[]).is_err());
    assert_eq!(leader.summary(), "rolled_back 0 old -");

    leader.put("ann", "rollout/r", &Json::Null).unwrap();
    assert!(leader.value("rollout_state/r").is_null());
    leader.put("ann", "model/renamed", &model(2)).unwrap();
    let again = rollout(json!({ "aliases": { "risk": "renamed" } }));
    assert_refused(leader.put("ann", "rollout/r", &again), "withdrawn before");
    leader.put("ann", "rollout/r", &with(again, json!({ "draft": true }))).unwrap();
    leader.verb("ann", Start).unwrap();
    assert_eq!(leader.summary(), "registered 0 old renamed");
}

#[test]
fn a_persons_change_ends_the_split_and_is_never_overwritten() {
    let moved = json!({ "model": "safe" });
    for (object, value) in
        [("model/new", &Json::Null), ("model/new", &model(9)), ("alias/risk", &moved)]
    {
        let mut leader = Leader::after_steps(2, json!({}));
        leader.put("bob", object, value).unwrap();
        assert_eq!(rollouts::overlay(&leader.catalogue, "r"), None);
        assert_refused(leader.verb("ann", Force), "changed outside");
        leader.judge(Fail).unwrap();
    }
    let mut promoted = Leader::after_steps(3, json!({}));
    assert_refused(promoted.put("bob", "model/old", &Json::Null), "for a rollback");
    promoted.put("bob", "alias/risk", &moved).unwrap();
    assert_refused(promoted.judge(Rollback), "changed outside");
}

#[test]
fn a_start_does_not_undo_a_change_that_is_newer_than_the_rollout() {
    let change = json!({ "kind": "alias", "name": "risk", "body": { "model": "new" } });
    let whole = json!({ "aliases": {}, "changes": [change] });
    let mut ended = Leader::after_steps(3, whole.clone());
    ended.judge(Rollback).unwrap();
    ended.verb("ann", Start).unwrap();
    ended.verb("ann", Abort).unwrap();
    let mut waiting = Leader::new();
    waiting.put("ann", "rollout/r", &with(rollout(whole), json!({ "draft": true }))).unwrap();
    for mut leader in [ended, waiting] {
        leader.put("bob", "alias/risk", &json!({ "model": "safe" })).unwrap();
        assert_refused(leader.verb("ann", Start), "would undo that");
    }
}

#[test]
fn windows_follow_local_time_and_never_stop_a_rollback() {
    let night =
        json!({ "days": ["sat"], "from": "22:00", "until": "04:00", "zone": "Europe/Berlin" });
    let window: TimeWindow = serde_json::from_value(night.clone()).unwrap();
    // Summer time begins in this night.
    let at = |time: &str| TimestampMs::parse(&format!("2026-03-{time}:00Z")).unwrap();
    let times = ["28T01:00", "28T20:59", "28T21:00", "29T01:59", "29T02:00"];
    assert_eq!(times.map(|time| window.contains(at(time))), [false, false, true, true, false]);
    let mut leader = Leader::after_steps(0, json!({ "windows": [night] }));
    leader.now = at("28T21:00");
    leader.judge(Advance).unwrap();
    leader.now = at("29T02:00");
    assert_refused(leader.judge(Advance), "outside");
    leader.judge(Rollback).unwrap();
}
