//! The rules of the life cycle, through plan, permission and the leader's validator in one process.

#[path = "steps/inline.rs"]
mod inline;
#[path = "steps/leader.rs"]
mod leader;
#[path = "steps/shipping.rs"]
mod shipping;

use serde_json::{Value as Json, json};
use verdict_config::definition::ExperimentState::{Archived, Paused, Running, Shipped, Stopped};
use verdict_config::settings::Role;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::{Change, ChangeSet};

use super::support::draft;
use leader::{Leader, experiment, flag, flag_draft, put, refused, with};

#[test]
fn only_the_steps_of_the_life_cycle_are_possible() {
    for (way, possible) in [
        (&[][..], &[Running][..]),
        (&[Running], &[Paused, Stopped, Shipped]),
        (&[Running, Paused], &[Running, Stopped]),
        (&[Running, Stopped], &[Shipped, Archived]),
        (&[Running, Shipped], &[Archived]),
        (&[Running, Stopped, Archived], &[]),
    ] {
        let mut leader = Leader::with(vec![experiment(&draft("e"))]);
        for state in way {
            leader.verb("e", *state).unwrap();
        }
        for state in [Running, Paused, Stopped, Shipped, Archived] {
            let by_verb = leader.clone().verb("e", state);
            assert_eq!(by_verb.is_ok(), possible.contains(&state), "{way:?} {state}: {by_verb:?}");
            let arm = (state == Shipped).then_some("strict");
            let by_put = leader.clone().edit("e", json!({ "state": state, "shipped_arm": arm }));
            assert_eq!(
                by_put.is_ok(),
                by_verb.is_ok() || way.last() == Some(&state),
                "{way:?} {state}"
            );
        }
        let to_draft = experiment(&with(draft("e"), json!({ "state": "draft" })));
        assert_eq!(leader.clone().send(vec![to_draft]).is_ok(), way.is_empty());
        let deleted = leader.send(vec![Change::delete(ObjectKind::Experiment, "e")]);
        assert_eq!(deleted.is_ok(), matches!(way.last(), None | Some(Archived)), "{way:?}");
    }
}

#[test]
fn the_leader_refuses_an_edit_of_what_the_start_has_fixed() {
    let segments =
        json!({ "a": { "==": [{ "var": "amount" }, 1] }, "b": { "==": [{ "var": "amount" }, 2] } });
    let leader = Leader::running(&with(draft("e"), json!({ "segments": segments })));
    let arms = draft("e")["arms"].clone();
    for (key, value) in [
        ("salt", json!("other")),
        ("unit", json!("card")),
        ("arms", json!([arms[1], arms[0]])),
        ("arms", weighted(10)),
        ("layer", json!({ "name": "l", "from": 0, "until": 50 })),
        ("holdouts", json!([{ "name": "h", "share": 1 }])),
        ("segments", json!({ "b": segments["b"], "a": segments["a"] })),
        ("analysis", json!({ "alpha": 0.1 })),
        ("metrics", json!([])),
        ("slices", json!([{ "until": 100, "weights": [10, 90] }])),
        ("started_at", json!("1970-01-01T00:00:00Z")),
    ] {
        let edited = vec![experiment(&with(leader.experiment("e"), json!({ key: value })))];
        let expected = refused(Code::ExperimentState, key);
        assert_eq!(leader.clone().send(edited.clone()), expected);
        // A node that skips the plan gets no further.
        assert_eq!(leader.clone().apply(ChangeSet::new("unplanned", "w", edited)), expected);
    }
}

fn weighted(control: u32) -> Json {
    let mut arms = draft("e")["arms"].clone();
    (arms[0]["weight"], arms[1]["weight"]) = (json!(control), json!(100 - control));
    arms
}

#[test]
fn slices_open_with_the_weights_of_their_time_and_never_close() {
    let file = |allocation: f64, control| {
        vec![experiment(&with(
            draft("e"),
            json!({ "allocation": allocation, "arms": weighted(control) }),
        ))]
    };
    let mut leader = Leader::with(file(0.001, 50));
    let started = leader.verb("e", Running).unwrap();
    let first = leader.experiment("e");
    for (allocation, control) in [(40.0, 20), (5.0, 30), (30.0, 40)] {
        leader.send(file(allocation, control)).unwrap();
    }
    let slices =
        json!([{ "until": 0.001, "weights": [50, 50] }, { "until": 40.0, "weights": [20, 80] }]);
    assert_eq!(leader.experiment("e")["slices"], slices);
    leader.roll_back(started).unwrap();
    assert_eq!(leader.experiment("e"), with(first, json!({ "slices": slices })));
}

#[test]
fn no_rollback_resumes_a_stopped_run() {
    let mut leader = Leader::running(&draft("e"));
    let (running, first) = (leader.catalogue.revision(), leader.experiment("e"));
    leader.verb("e", Stopped).unwrap();
    assert_eq!(leader.roll_back(running), refused(Code::ExperimentState, "to_revision"));
    leader.verb("e", Shipped).unwrap();
    leader.roll_back(running).unwrap();
    assert_eq!(leader.experiment("e")["state"], "stopped");
    leader.roll_back(running - 1).unwrap();
    let mut again = leader.clone();
    again.verb("e", Running).unwrap();
    assert_ne!(again.experiment("e")["started_at"], first["started_at"]);
    leader.roll_back(running).unwrap();
    assert_eq!(leader.experiment("e")["state"], "stopped");
}

#[test]
fn metrics_and_labels_keep_their_meaning_until_the_archive() {
    let label = |days: &str, owner: &str| {
        let outcomes = json!([{ "outcome": "chargeback", "means": "positive" }]);
        put(
            "label/fraud",
            &json!({ "label": "fraud", "owner": owner, "outcomes": outcomes, "mature_after": days }),
        )
    };
    let metric = |kind: &str| {
        put(
            "metric/fraud",
            &json!({ "metric": "fraud", "type": kind, "source": { "label": "fraud" } }),
        )
    };
    let mut leader = Leader::running(&draft("e"));
    let guarded = json!({ "guardrails": [{ "metric": "fraud" }] });
    assert_eq!(
        leader.edit("e", guarded.clone()),
        refused(Code::UnknownReference, "guardrails[0].metric")
    );
    leader.send(vec![label("60d", "ann"), metric("binary")]).unwrap();
    leader.edit("e", guarded).unwrap();
    leader.verb("e", Stopped).unwrap();
    leader.send(vec![label("1440h", "bo")]).unwrap();
    for edit in [label("1d", "bo"), metric("count")] {
        assert_eq!(leader.send(vec![edit]), refused(Code::ExperimentState, ""));
    }
    leader.verb("e", Archived).unwrap();
    leader.send(vec![label("1d", "bo"), metric("count")]).unwrap();
}

#[test]
fn a_start_is_refused_if_units_could_get_two_treatments() {
    let layer = |name: &str, from: u32| json!({ "layer": { "name": name, "from": from, "until": from + 50 } });
    let mut leader =
        Leader::running(&with(draft("e"), with(layer("l", 0), json!({ "regions": ["eu"] }))));
    leader.verb("e", Paused).unwrap();
    for (members, path) in [
        (json!({}), Some("arms")),
        (layer("other", 50), Some("arms")),
        (layer("l", 49), Some("layer")),
        (with(layer("l", 50), json!({ "unit": "amount" })), Some("unit")),
        (layer("l", 50), None),
        (json!({ "regions": ["us"] }), None),
    ] {
        let mut leader = leader.clone();
        leader.send(vec![experiment(&with(draft("second"), members))]).unwrap();
        let expected = path.map(|path| (Code::ExperimentCollision, path.to_owned()));
        assert_eq!(leader.verb("second", Running).err(), expected);
    }
}

#[test]
fn the_setting_has_the_limits_and_the_global_holdouts() {
    let mut leader = Leader::with(vec![experiment(&draft("e"))]);
    for (key, path) in [
        ("running_max", "state"),
        ("running_per_flow_max", "state"),
        ("arms_max", "arms"),
        ("metrics_max", "metrics"),
    ] {
        leader.send(vec![put("setting/experiments", &json!({ key: 0 }))]).unwrap();
        assert_eq!(leader.verb("e", Running), refused(Code::ExperimentLimit, path));
    }
    leader
        .send(vec![put(
            "setting/experiments",
            &json!({ "holdouts": [{ "name": "year", "share": 2 }] }),
        )])
        .unwrap();
    leader.verb("e", Running).unwrap();
    // Neither new limits nor the file from before the start change a run.
    leader
        .send(vec![put("setting/experiments", &json!({ "arms_max": 0 })), experiment(&draft("e"))])
        .unwrap();
    leader.verb("e", Stopped).unwrap();
    assert_eq!(
        leader.experiment("e")["holdouts"],
        json!([{ "name": "year", "share": 2.0, "global": true }])
    );
}

#[test]
fn a_flag_that_joins_a_running_experiment_meets_the_limit_of_its_flow() {
    let flow = json!({ "flow": "switched", "fields": { "n": { "type": "int" } }, "switches": { "flow": "f" } });
    let mut leader = Leader::with(vec![
        experiment(&flag_draft("e")),
        put("flag/f", &flag(json!({}))),
        put("flow/switched", &flow),
        put("setting/experiments", &json!({ "running_per_flow_max": 0 })),
    ]);
    leader.verb("e", Running).unwrap();
    let named = flag(json!({ "experiment": "e" }));
    leader.send(vec![put("flag/other", &named)]).unwrap();
    assert_eq!(
        leader.send(vec![put("flag/f", &named)]),
        refused(Code::ExperimentLimit, "experiment")
    );
}

#[test]
fn an_editor_changes_drafts_and_no_assignment() {
    let named = flag(json!({ "experiment": "e" }));
    let mut leader = Leader::with(vec![experiment(&flag_draft("e")), put("flag/f", &named)]);
    let changes = [
        experiment(&with(flag_draft("e"), json!({ "allocation": 5 }))),
        put("flag/second", &named),
        put("flag/f", &flag(json!({}))),
        Change::delete(ObjectKind::Flag, "f"),
        Change::put(ObjectKind::Flag, "escaped", named.to_string().replace("exp", "\\u0065xp")),
    ];
    for change in &changes {
        leader.as_role(Role::Editor).send(vec![change.clone()]).unwrap();
    }
    let forbidden = refused(Code::Forbidden, "");
    assert_eq!(leader.as_role(Role::Editor).edit("e", json!({ "state": "running" })), forbidden);
    leader.verb("e", Running).unwrap();
    for change in changes {
        assert_eq!(leader.as_role(Role::Editor).send(vec![change]), forbidden);
    }
    leader
        .as_role(Role::Editor)
        .send(vec![put("flag/f", &with(named, json!({ "off": "off" })))])
        .unwrap();
}

#[test]
fn an_experiment_stays_within_the_regions_of_its_flow() {
    let limit = |leader: &mut Leader, regions: Json| {
        let flow = with(leader.value("flow/pay"), json!({ "regions": regions }));
        leader.send(vec![put("flow/pay", &flow)])
    };
    let mut shared = Leader::running(&draft("e"));
    assert_eq!(limit(&mut shared, json!(["eu"])), refused(Code::ExperimentState, "regions"));
    let late = shared.edit("e", json!({ "own_homes": true }));
    assert_eq!(late, refused(Code::ExperimentState, "own_homes"));

    let mut leader = Leader::with(vec![experiment(&draft("e"))]);
    assert_eq!(limit(&mut leader, json!(["eu", "eu"])), refused(Code::DuplicateName, "regions[1]"));
    limit(&mut leader, json!(["eu", "us"])).unwrap();
    let outside = leader.edit("e", json!({ "regions": ["ap"] }));
    assert_eq!(outside, refused(Code::ExperimentInvalid, "regions"));
    leader.edit("e", json!({ "regions": ["us"] })).unwrap();
    leader.verb("e", Running).unwrap();
    // A file without the members that the cluster writes stays valid.
    leader.send(vec![experiment(&with(draft("e"), json!({ "regions": ["us"] })))]).unwrap();
    assert_eq!(leader.experiment("e")["own_homes"], true);
    assert_eq!(limit(&mut leader, json!(["eu"])), refused(Code::ExperimentInvalid, "regions"));
    leader.verb("e", Stopped).unwrap();
    limit(&mut leader, json!(["eu"])).unwrap();
}
