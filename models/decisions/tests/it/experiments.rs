//! Arms that set models, rule sets and thresholds. `answer_to` also replays each decision.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{DecideRequest, ExplainOptions, NoModels, explain};
use verdict_rules::Scratch;

use super::support::{NOW, World, flow, request, rule};

/// Returns a running experiment whose arm `new` has a weight and sets something.
fn experiment(key: &str, weight: u32, mut arm: Json) -> Json {
    (arm["name"], arm["weight"]) = (json!("new"), json!(weight));
    json!({"experiment": key, "flow": "test", "state": "running",
        "arms": [{"name": "old", "weight": 100 - weight}, arm]})
}

fn strict_levels() -> Json {
    json!({"levels": {"medium": 10, "high": 20, "critical": 900}})
}

fn other_rules() -> Json {
    json!({"rules": {"risk": "next"}})
}

fn world() -> World {
    let busy =
        json!({"id": "busy", "when": "window_count(\"1h\", card) > 5", "then": {"points": 1}});
    World::new(flow())
        .with("unit", json!("card"))
        .with("models", json!({"fraud": {"model": "champion", "points_per_logit": 100}}))
        .rules("risk", json!([rule("large", "fraud", json!({"points": 50}))]))
        .rules("next", json!([busy, rule("large", "fraud", json!({"points": 70}))]))
        .window("window_count(\"1h\", card)", Value::Int(0))
        .risk_model("champion", 0.5)
        .risk_model("challenger", 0.9)
}

fn input(card: u32) -> Json {
    json!({"card": format!("c{card}"), "amount": 5, "text": "t", "country": "NL"})
}

#[test]
fn each_combination_of_arms_decides_like_the_flow_that_has_their_parts() {
    let all = world()
        .experiment(experiment("levels", 50, strict_levels()))
        .experiment(experiment("model", 50, json!({"models": {"fraud": "challenger"}})))
        .experiment(experiment("rules", 50, other_rules()));
    let mut combinations = BTreeSet::new();
    for card in 0..48 {
        let answer = all.answer_to(input(card));
        let is_new = [0, 1, 2].map(|position| answer["exposures"][position]["arm"] == "new");
        combinations.insert(is_new);
        let mut plain = world();
        if is_new[0] {
            plain.flow["score"] = strict_levels();
        }
        if is_new[1] {
            plain.flow["models"]["fraud"]["model"] = json!("challenger");
        }
        if is_new[2] {
            plain.flow["rules"] = json!(["next"]);
        }
        let expected = plain.answer_to(input(card));
        for key in
            ["outcome", "risk", "reasons", "principal_reasons", "rules", "models", "degraded"]
        {
            assert_eq!(answer[key], expected[key], "{key} of {is_new:?}");
        }
        let explained = [&all, &plain].map(|world| {
            let (record, options) = (world.decide(input(card)).record, ExplainOptions::default());
            let found =
                explain(&record, &world.compile(), options, &mut Scratch::default()).unwrap();
            json!([found.points, found.hits, found.misses, found.stages])
        });
        assert_eq!(explained[0], explained[1]);
    }
    assert_eq!(combinations.len(), 8);
    assert!(all.compile().calls_model("hash-of-challenger", &all.flags));
}

#[test]
fn the_control_counts_in_a_window_that_only_another_arm_reads() {
    for (weight, read) in [(0, 0), (100, 1)] {
        let world = world().experiment(experiment("e", weight, other_rules()));
        assert_eq!(world.decide(input(1)).window_events.len(), 1);
        assert_eq!(
            world.begin(&world.compile(), request(input(1))).window_positions().count(),
            read
        );
    }
}

#[test]
fn snoozes_flags_and_ensembles_follow_a_replaced_rule_set() {
    let replace = |world: World| world.experiment(experiment("e", 100, other_rules()));
    let snoozed = replace(world()).snooze("snooze-1", "large", "c1", TimestampMs(NOW.0 + 1));
    assert_eq!(snoozed.answer_to(input(1))["rules"]["snoozed"], json!(["large"]));

    let switched = json!([{"id": "r", "when": "amount > 1", "flag": "on", "then": {"points": 9}}]);
    let off = replace(world().rules("next", switched)).flag("on", json!(false));
    assert_eq!(off.answer_to(input(1))["rules"]["hits"], json!([]));

    let mut joined = replace(world());
    joined.flow["models"]["fraud"]["model"] = json!({"ensemble": {"method": "soft_voting",
        "members": [{"model": "champion"}, {"rules": "risk"}]}});
    assert!(joined.answer_to(input(1))["reasons"].to_string().contains("rules:next@12"));
}

#[test]
fn an_arm_sets_the_model_of_the_classification() {
    let world = world()
        .with("classify", json!({"scheme": "s", "model": "x"}))
        .model("x", &["a", "b"], &[0.9, 0.1])
        .model("y", &["a", "b"], &[0.1, 0.9])
        .experiment(experiment("e", 100, json!({"models": {"classify": "y"}})));
    assert_eq!(world.answer_to(input(1))["classification"]["source"], "model:y@7");
}

#[test]
fn flags_that_name_the_experiment_decide_who_takes_part() {
    let mut arm = strict_levels();
    arm["variant"] = json!("on");
    let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on",
        "experiment": "e", "targeting": {"if": [{"==": [{"var": "card"}, "c0"]}, "on", null]}});
    let world = world()
        .with("switches", json!({"score": "f", "shadow": "g"}))
        .experiment(experiment("e", 100, arm))
        .flag_body("f", flag.clone())
        .flag_body("g", flag);
    for (card, exposures, enrolments, level) in [(0, 0, 0, "low"), (1, 2, 1, "high")] {
        let answer = world.answer_to(input(card));
        assert_eq!(answer["exposures"].as_array().unwrap().len(), exposures);
        assert_eq!(answer["risk"]["level"], level);
        let features = world.begin(&world.compile(), request(input(card))).features();
        assert_eq!(features.enrolments().count(), enrolments);
    }
}

#[test]
fn the_kill_switch_of_a_model_stops_its_challenger() {
    let mut flag = json!({"state": "ENABLED", "variants": {"on": "champion", "off": "none"},
        "defaultVariant": "on"});
    let world = world()
        .with("models", json!({"fraud": {"model": {"flag": "f"}}}))
        .experiment(experiment("e", 100, json!({"models": {"fraud": "challenger"}})))
        .flag_body("f", flag.clone());
    assert_eq!(world.answer_to(input(1))["models"][0]["model"], "challenger@7");
    flag["off"] = json!("off");
    let answer = world.flag_body("f", flag).answer_to(input(1));
    assert_eq!((&answer["models"], &answer["exposures"]), (&json!([]), &json!([])));
}

#[test]
fn a_client_enters_no_experiment_by_its_own_time_or_by_a_test() {
    let (mut ended, mut open) =
        (experiment("ended", 100, json!({})), experiment("open", 100, json!({})));
    (ended["until"], open["from"], open["unit"]) = (json!(NOW), json!(NOW), json!("country"));
    let world = world().experiment(ended).experiment(open);
    let earlier = || DecideRequest { as_of: Some(TimestampMs(NOW.0 - 1)), ..request(input(1)) };
    assert_eq!(
        json!(world.decide_request(earlier()).decision.exposures),
        json!([{"kind": "experiment", "key": "open", "flag": null, "arm": "new", "unit": "country",
            "forced": false}])
    );
    for (test, units) in [(false, vec!["NL"]), (true, vec![])] {
        let features =
            world.begin(&world.compile(), DecideRequest { test, ..earlier() }).features();
        assert_eq!(features.enrolments().map(|(unit, _)| unit).collect::<Vec<_>>(), units);
    }
}

#[test]
fn the_tests_of_a_flow_run_outside_its_experiments() {
    let tests =
        json!([{"input": input(1), "models": {"champion": 0.5}, "expect": {"level": "low"}}]);
    let world = world().with("tests", tests).experiment(experiment("e", 100, strict_levels()));
    assert_eq!(world.compile().run_tests(&world.flags, &NoModels).faults(), []);
}

#[test]
fn parts_that_do_not_fit_are_faults_of_the_experiment() {
    for (arm, path, text) in [
        (json!({"rules": {"absent": "next"}}), "rules.absent", "no rule set absent to replace"),
        (json!({"rules": {"risk": "absent"}}), "rules.risk", "there is no rule set absent"),
        (json!({"rules": {"risk": "next"}}), "rules.risk", "already has another place"),
        (json!({"models": {"classify": "champion"}}), "models.classify", "one of [\"fraud\"]"),
        (json!({"models": {"fraud": "absent"}}), "models.fraud", "there is no model absent"),
        (json!({"models": {"fraud": "colours"}}), "models.fraud", "colours"),
    ] {
        let world = world()
            .with("rules", json!(["risk", "next"]))
            .model("colours", &["red", "blue"], &[0.5, 0.5])
            .experiment(experiment("e", 50, arm));
        world.assert_fault(text);
        let faults = super::support::faults_of(world.try_compile().unwrap_err());
        assert_eq!(faults[0].path, format!("experiment/e.arms[1].{path}"));
    }
}

#[test]
fn a_challenger_with_the_other_positive_label_reverses_the_risk() {
    let mut world = world();
    let reverses =
        |world: &World| world.compile().reverses_risk("fraud", "challenger", &world.flags);
    assert!(!reverses(&world));
    let challenger = std::sync::Arc::make_mut(world.models.get_mut("challenger").unwrap());
    challenger.positive_label = Some("good".to_owned());
    assert!(reverses(&world));
    world.flow["models"]["fraud"]["label"] = json!("bad");
    assert!(!reverses(&world));
}
