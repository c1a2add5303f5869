//! Tests of ensembles in a flow: classification and score, complete and with failed members.

use serde_json::{Value as Json, json};
use verdict_decisions::ModelFailure;

use super::support::{World, fields, object};

fn world(method: &str) -> World {
    let ensemble = json!({"ensemble": {"method": method, "members": [
        {"model": "a", "weight": 1.0}, {"model": "b", "weight": 3.0}]}});
    let classify = json!({"scheme": "test", "model": ensemble, "alternatives": 1});
    World::new(json!({"flow": "test", "fields": fields(), "classify": classify,
        "on_failure": {"model": "rules_only"}}))
    .model("a", &["x", "y"], &[0.9, 0.1])
    .model("b", &["y", "x"], &[0.6, 0.4])
}

fn check(world: &World, label: &str, confidence: f64, source: &str) {
    let answer = world.answer_to(json!({"text": "t"}));
    let class = &answer["classification"];
    assert_eq!(class["label"], json!(label), "{class}");
    let got = class["confidence"].as_f64().unwrap();
    assert!((got - confidence).abs() < 2e-6, "{class}");
    assert_eq!(class["source"], json!(source), "{class}");
}

#[test]
fn methods_combine_labels() {
    check(&world("weighted_average"), "x", 0.525, "ensemble:weighted_average(a@7,b@7)");
    check(&world("voting"), "y", 0.75, "ensemble:voting(a@7,b@7)");
    check(&world("best_single"), "x", 0.9, "ensemble:best_single(a@7,b@7)");
    let (x, y) = (0.9 * 0.4f64.powi(3), 0.1 * 0.6f64.powi(3));
    check(&world("stacking"), "x", x / (x + y), "ensemble:stacking(a@7,b@7)");
}

#[test]
fn members_without_output_are_ignored() {
    let one = world("weighted_average").fails("a", ModelFailure::Overloaded);
    check(&one, "y", 0.6, "ensemble:weighted_average(b@7)");
    let answer = one.answer_to(json!({"text": "t"}));
    assert_eq!(answer["degraded"], json!(["model_overloaded:a@7"]));
    assert_eq!(answer["outcome"], json!("approve"));
    assert_eq!(answer["models"][0]["failure"], json!("overloaded"));

    let none = world("voting").fails("a", ModelFailure::Failed).fails("b", ModelFailure::TimedOut);
    let answer = none.answer_to(json!({"text": "t"}));
    assert_eq!(answer["classification"], json!(null));
    assert_eq!(
        answer["degraded"],
        json!(["model_failed:a@7", "model_timed_out:b@7", "without_model:classify"])
    );
}

#[test]
fn scores_combine_probabilities() {
    let risk = |method: &str| -> Json {
        let ensemble = json!({"ensemble": {"method": method, "members": [
            {"model": "a", "weight": 1.0}, {"model": "forest", "weight": 1.0}]}});
        let models = json!({"risk": {"model": ensemble, "points_per_logit": 100.0}});
        World::new(json!({"flow": "test", "fields": fields(), "models": models}))
            .risk_model("a", 0.9)
            .anomaly_model("forest", 0.6)
            .answer_to(json!({"text": "t", "amount": 1}))
    };
    for (method, score) in
        [("weighted_average", 110), ("best_single", 220), ("voting", 400), ("stacking", 260)]
    {
        let answer = risk(method);
        assert_eq!(answer["risk"]["score"], json!(score), "{method} {answer}");
        assert_eq!(answer["models"][0]["points"], json!(null), "points are the ensemble's");
    }
}

/// Returns a flow that classifies by an ensemble. The rule set `words` says `y` with confidence 0.95.
fn world_of(ensemble: Json) -> World {
    world("voting")
        .with("classify", json!({"scheme": "test", "model": {"ensemble": ensemble}}))
        .rules(
            "words",
            json!([{"id": "w", "when": "text == 't'", "then": {"label": "y", "confidence": 0.95}}]),
        )
}

#[test]
fn soft_voting_pool_and_stacking_by_label_follow_their_formulas() {
    check(&world("soft_voting"), "x", 0.525, "ensemble:soft_voting(a@7,b@7)");
    check(&world("pool"), "x", 0.0576 / 0.0792, "ensemble:pool(a@7,b@7)");
    let stacked = world_of(json!({"method": "stacking", "intercepts": {"y": 2f64.ln()},
        "members": [{"model": "a"}, {"model": "b", "coefficients": {"x": 3}}]}));
    check(&stacked, "y", 0.12 / (0.12 + 0.0576), "ensemble:stacking(a@7,b@7)");
}

#[test]
fn a_calibration_follows_the_combination() {
    // The average gives x 0.65 and y 0.35.
    let doubled = 2f64.ln();
    for (calibration, label, confidence) in [
        (json!({"method": "temperature", "temperature": 0.5}), "x", 0.4225 / 0.545),
        (json!({"method": "platt", "slope": 1, "intercept": doubled}), "y", 0.7 / 1.35),
        (json!({"method": "isotonic", "points": [[-1, -2], [1, 2]]}), "x", 0.4225 / 0.545),
    ] {
        let world = world_of(json!({"method": "soft_voting", "calibration": calibration,
            "members": [{"model": "b"}, {"model": "a"}]}));
        check(&world, label, confidence, "ensemble:soft_voting(b@7,a@7)");
    }
}

#[test]
fn a_segment_calls_only_its_members() {
    let world = world_of(json!({"method": "best_single", "segment": "country",
        "members": [{"model": "a"}, {"model": "b", "values": ["DE", "AT"]}]}));
    for (country, model) in [(json!("AT"), "b@7"), (json!("FR"), "a@7"), (Json::Null, "a@7")] {
        let decided = world.decide(json!({"text": "t", "country": country}));
        let called: Vec<&str> = decided.record.open.calls.iter().map(|call| &*call.model).collect();
        assert_eq!(called, [model]);
    }
}

#[test]
fn a_rule_set_is_a_member_where_it_hits() {
    let mut world =
        world_of(json!({"method": "soft_voting", "members": [{"model": "a"}, {"rules": "words"}]}));
    check(&world, "y", 0.525, "ensemble:soft_voting(a@7,rules:words@12)");
    assert_eq!(world.answer_to(json!({"text": "other"}))["classification"]["confidence"], 0.9);
    // A set that also classifies by itself counts once.
    world.flow["classify"]["rules"] = json!(["words"]);
    world.flow["classify"]["accept_from"] = json!(0.99);
    check(&world, "y", 0.525, "ensemble:soft_voting(a@7,rules:words@12)");
}

#[test]
fn points_of_a_rule_set_are_a_risk_in_an_ensemble() {
    let ensemble = json!({"method": "stacking", "intercepts": {"bad": 1},
        "members": [{"model": "a"}, {"rules": "risk"}]});
    let models = json!({"risk": {"model": {"ensemble": ensemble}, "points_per_logit": 100}});
    let answer = World::new(json!({"flow": "test", "fields": fields(), "models": models}))
        .with("score", json!({"base": 300}))
        .risk_model("a", 0.8)
        .rules("risk", json!([{"id": "r", "when": "amount > 1", "then": {"points": 500}}]))
        .answer_to(json!({"text": "t", "amount": 2}));
    assert_eq!(answer["risk"]["score"], 677, "300 + 100 * (1 + 2 ln 4)");
    for (position, code) in ["R", "text"].into_iter().enumerate() {
        let reason = &answer["principal_reasons"][position];
        assert_eq!((&reason["code"], &reason["weight"]), (&json!(code), &json!(189)));
    }
}

#[test]
fn keys_without_an_effect_are_faults() {
    let by_value = json!([{"model": "a"}, {"model": "b", "values": ["DE"]}]);
    for (method, keys, fault) in [
        ("pool", json!({"intercepts": {"x": 1}}), "only the method stacking"),
        ("stacking", json!({"intercepts": {"z": 1}}), "has the label \"z\""),
        ("pool", json!({"members": [{"model": "a", "rules": "words"}]}), "either"),
        ("pool", json!({"members": [{"rules": "words"}]}), "needs a model"),
        ("pool", json!({"members": [{"model": "a"}, {"rules": "no"}]}), "no rule set no"),
        ("pool", json!({"members": [{"model": "a", "weight": 0}]}), "above 0"),
        ("pool", json!({"calibration": {"method": "isotonic", "points": []}}), "calibration"),
        ("pool", json!({"segment": "country", "members": by_value}), "best_single"),
        ("best_single", json!({"members": by_value}), "both or neither"),
        ("best_single", json!({"segment": "land", "members": by_value}), "no field"),
        ("best_single", json!({"segment": "age_days", "members": by_value}), "can be \"DE\""),
    ] {
        let mut ensemble = object(json!({"method": method, "members": [{"model": "a"}]}));
        ensemble.extend(object(keys));
        world_of(ensemble.into()).assert_fault(fault);
    }
}
