//! The limits of people, of outside systems and of the controller, as the leader applies them.

use serde_json::{Value as Json, json};
use verdict_admin::KeyFile;
use verdict_config::definition::RolloutAction::{
    Abort, Advance, Answer, Approve, Force, Freeze, Pause, Resume, Rollback, Start,
};
use verdict_config::definition::{GateAnswer, ROLLOUT_AUTHOR};
use verdict_consensus::ChangeSet;
use verdict_consensus::permissions::Scope;
use verdict_consensus::rollouts::SILENT_MEMBER_REQUEST;

use super::leader::{HOUR_MS, Leader, assert_refused, put, rollout, with};

#[test]
fn the_author_alone_cannot_pass_an_approval() {
    let steps = json!({ "steps": [{ "share": 5, "approval": "1h" }] });
    let mut leader = Leader::new();
    leader
        .put("ann", "rollout/r", &with(rollout(steps.clone()), json!({ "draft": true })))
        .unwrap();
    leader.put("bob", "rollout/r", &rollout(steps)).unwrap();
    leader.begin();
    assert_refused(leader.judge(Advance), "needs an approval");
    assert_refused(leader.verb("ann", Approve), "you are its author");
    assert_refused(leader.verb("ann", Force), "another releaser");
    assert_refused(leader.verb_with("ann", Approve, json!({ "by": "bob" })), "not the plan");
    leader.clone().verb("bob", Force).unwrap();
    leader.verb("bob", Approve).unwrap();
    leader.now.0 += HOUR_MS - 1_000;
    let in_time = leader.plan(Advance);
    leader.clone().apply(ROLLOUT_AUTHOR, in_time.clone()).unwrap();
    leader.now.0 += 1_000;
    assert_refused(leader.apply(ROLLOUT_AUTHOR, in_time), "needs an approval");
    leader.verb("ann", Abort).unwrap();
    let without = rollout(json!({ "draft": true }));
    assert_refused(leader.put("ann", "rollout/r", &without), "without an approval");
}

#[test]
fn the_leader_takes_only_the_exact_plan_and_only_once() {
    let mut leader = Leader::after_steps(1, json!({}));
    let (step, alias) = (leader.plan(Advance), put("alias/risk", &json!({ "model": "safe" })));
    assert_refused(leader.apply("ann", step.clone()), "not the plan");
    assert_refused(leader.apply(ROLLOUT_AUTHOR, step[..1].to_vec()), "not the plan");
    let more = [step.clone(), vec![alias.clone()]].concat();
    assert_refused(leader.apply(ROLLOUT_AUTHOR, more), "not the plan");
    assert_refused(leader.apply(ROLLOUT_AUTHOR, vec![alias.clone()]), "only takes steps");
    assert_refused(leader.apply("ann", vec![alias, step[0].clone()]), "the cluster writes");
    for object in ["rollout_state/r", "automation/account"] {
        assert_refused(leader.put("ann", object, &Json::Null), "the cluster writes");
    }
    assert_refused(leader.verb_with("ann", Abort, json!({ "evidence": 1 })), "only the controller");
    let other_way = leader.verb_with(ROLLOUT_AUTHOR, Rollback, json!({ "strategy": "gradual" }));
    assert_refused(other_way, "another strategy");
    assert_refused(leader.judge(Force), "needs a person");
    leader.apply(ROLLOUT_AUTHOR, step.clone()).unwrap();
    assert_refused(leader.apply(ROLLOUT_AUTHOR, step), "came first");
}

#[test]
fn a_freeze_stops_rollbacks_too_and_a_pause_does_not() {
    let mut leader = Leader::after_steps(1, json!({}));
    leader.verb("ann", Pause).unwrap();
    assert_refused(leader.judge(Advance), "paused");
    leader.clone().judge(Rollback).unwrap();
    leader.verb("ann", Freeze).unwrap();
    assert_refused(leader.judge(Rollback), "frozen");
    leader.verb("ann", Resume).unwrap();

    let planned = leader.plan(Rollback);
    leader.put("ann", "automation/freeze", &json!({})).unwrap();
    assert_refused(leader.apply(ROLLOUT_AUTHOR, planned.clone()), "frozen");
    let any = vec![put("setting/x", &json!(1))];
    assert_refused(leader.apply("duty:allocation", any.clone()), "frozen");
    let removal = ChangeSet::new(SILENT_MEMBER_REQUEST, "w", any.clone());
    assert_refused(leader.commit("duty:members", removal), "frozen");
    leader.apply("duty:authority", any).unwrap();
    leader.clone().verb("ann", Abort).unwrap();
    leader.put("ann", "automation/freeze", &Json::Null).unwrap();
    leader.apply(ROLLOUT_AUTHOR, planned).unwrap();
}

#[test]
fn budget_and_cool_down_stop_advances_and_never_a_rollback() {
    let mut leader = Leader::after_steps(1, json!({}));
    leader
        .put("ann", "automation/policy", &json!({ "actions_per_day": 1, "cool_down": "30h" }))
        .unwrap();
    assert_refused(leader.judge(Advance), "budget");
    leader.judge(Rollback).unwrap();
    leader.verb("ann", Start).unwrap();
    leader.verb("ann", Force).unwrap();
    leader.now.0 += 24 * HOUR_MS;
    assert_refused(leader.judge(Advance), "cool-down");
    leader.now.0 += 6 * HOUR_MS;
    leader.judge(Advance).unwrap();
}

#[test]
fn gates_take_only_fresh_answers_of_their_own_keys() {
    let signer = KeyFile::generate("audit", None).unwrap().signer().unwrap();
    let gates = json!([{ "name": "audit", "public_key": hex::encode(signer.public()) },
        { "name": "calls", "key": "desk", "max": 3 }]);
    let steps = json!([{ "share": 5, "gates": gates }, { "share": 50, "gates": gates }]);
    let mut leader = Leader::after_steps(1, json!({ "steps": steps }));
    let sign = |leader: &Leader, passed| {
        let answer =
            GateAnswer { gate: "audit".into(), passed, at: leader.now, ..Default::default() };
        let signature = Some(hex::encode(signer.sign_answer("r", &leader.state(), &answer)));
        GateAnswer { signature, ..answer }
    };
    let send = |leader: &mut Leader, key: &str, answer: &GateAnswer| {
        leader.verb_with(key, Answer, json!({ "answer": answer }))
    };
    assert_refused(leader.judge(Advance), "audit has no answer");
    let early = sign(&leader, true);
    send(&mut leader, "shop", &early).unwrap();
    let veto = sign(&leader, false);
    let flipped = GateAnswer { passed: true, ..veto.clone() };
    assert_refused(send(&mut leader, "shop", &flipped), "signature is wrong");
    send(&mut leader, "shop", &veto).unwrap();
    assert_refused(send(&mut leader, "shop", &early), "a newer one");
    let pass = sign(&leader, true);
    send(&mut leader, "shop", &pass).unwrap();

    let calls =
        |value| GateAnswer { gate: "calls".into(), passed: true, value, ..Default::default() };
    assert_refused(send(&mut leader, "ann", &calls(Some(1.0))), "another key");
    send(&mut leader, "desk", &calls(Some(4.0))).unwrap();
    assert_refused(leader.judge(Advance), "calls does not pass");
    send(&mut leader, "desk", &calls(Some(3.0))).unwrap();
    let mut later = leader.clone();
    later.now.0 += HOUR_MS;
    assert_refused(later.judge(Advance), "a newer answer");
    leader.judge(Advance).unwrap();
    assert_refused(send(&mut leader, "shop", &pass), "signature is wrong");
}

#[test]
fn a_scope_must_cover_every_object_that_a_rollout_can_change() {
    let flows = ["pay".to_owned()];
    let outside = |leader: &Leader, changes| {
        let scope = Scope { flows: Some(&flows), regions: None };
        scope.covers(&leader.set(changes), &leader.catalogue).err().map(|outside| outside.what)
    };
    let own = json!({ "aliases": {}, "levels": { "medium": 1, "high": 2, "critical": 3 } });
    let list = json!([{ "kind": "list", "name": "l", "body": { "entries": [] } }]);
    for (members, expected) in [
        (json!({}), None),
        (json!({ "aliases": { "risk": "new" } }), Some("alias/risk")),
        (json!({ "changes": list }), Some("list/l")),
        (json!({ "rollback": { "flags": { "f": "off" } } }), Some("flag/f")),
    ] {
        let members = with(own.clone(), members);
        let creation = vec![put("rollout/r", &rollout(members.clone()))];
        assert_eq!(outside(&Leader::new(), creation).as_deref(), expected);
        let live = Leader::after_steps(1, members);
        assert_eq!(outside(&live, live.plan(Advance)).as_deref(), expected);
    }
    assert!(outside(&Leader::new(), vec![put("automation/freeze", &json!({}))]).is_some());
}
