//! Tests of principal reasons, and of what a response and a replay report about models.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::EvaluationVersion;
use verdict_config::model::{ColumnKind, ModelColumn, ModelTask};
use verdict_decisions::replay::RecomputedOutput;
use verdict_decisions::{
    Decision, DecisionRecord, ModelFailure, ModelInterface, ReplayOptions, replay,
};
use verdict_rules::Scratch;

use super::support::{World, flow, rule};

/// Returns a flow whose model reads `text`, `amount` and `age_days`, and gives 400 points.
fn world(rules: Json) -> World {
    let mut world = World::new(flow())
        .with("models", json!({"risk": {"model": "m", "points_per_logit": 100}}))
        .risk_model("m", 0.99)
        .rules("risk", rules);
    world.flow["fields"]["amount"]["description"] = json!("Amount in euros");
    let numbers = ["amount", "age_days"]
        .map(|name| ModelColumn { name: name.to_owned(), kind: ColumnKind::Number });
    model(&mut world).columns.extend(numbers);
    world
}

fn model(world: &mut World) -> &mut ModelInterface {
    Arc::make_mut(world.models.get_mut("m").unwrap())
}

fn reviewed() -> World {
    world(json!([
        {"id": "big", "description": "A large sum", "when": "amount >= 1", "then": {"points": 250}},
        rule("small", "fraud", json!({"points": 10})),
        rule("known", "fraud", json!({"points": -20})),
        rule("stop", "fraud", json!({"outcome": "review"})),
    ]))
}

fn decide(world: &World, contributions: Option<[f64; 3]>) -> Decision {
    let mut decided = world.decide(json!({"text": "t", "amount": 2}));
    if let Some(values) = contributions {
        decided
            .pending_reasons
            .take()
            .unwrap()
            .complete(Some(&[values.to_vec()]), &mut decided.decision);
    }
    let sealed = decided.seal(1, false).unwrap();
    world.assert_replays(&sealed.record);
    sealed.decision
}

fn weights(decision: &Decision) -> Vec<(&str, i32)> {
    decision.principal_reasons.iter().map(|reason| (&*reason.code, reason.weight)).collect()
}

/// Returns the record of a decision as a program before cluster version 6 wrote it.
fn older_record(world: &World) -> DecisionRecord {
    let mut decided = world.decide(json!({"amount": 2}));
    let mut answer = json!(decided.decision);
    answer.as_object_mut().unwrap().remove("principal_reasons");
    decided.record.open.answer = answer.to_string().into_bytes();
    decided.record
}

#[test]
fn rules_and_columns_are_ranked_by_points_after_the_settling_rule() {
    let decision = decide(&reviewed(), Some([1.0, 3.0, -2.0]));
    let expected = json!([
        {"code": "STOP", "text": null, "source": "rule:stop", "weight": 0},
        {"code": "amount", "text": "Amount in euros", "source": "model:m@7", "weight": 300},
        {"code": "BIG", "text": "A large sum", "source": "rule:big", "weight": 250},
        {"code": "text", "text": null, "source": "model:m@7", "weight": 100},
    ]);
    assert_eq!(json!(decision.principal_reasons), expected);
    assert!(decision.degraded.is_empty());
    let two = reviewed().with("principal_reasons", json!({"count": 2}));
    assert_eq!(
        weights(&decide(&two, Some([0.0, -1.0, f64::NAN]))),
        [("STOP", 0), ("MODEL_RISK", 400)]
    );
}

#[test]
fn the_reason_of_a_whole_model_has_a_text_from_version_3_on() {
    let sentence = "The details of the request, taken together, indicate a higher risk.";
    for (version, text) in [(EvaluationVersion::V2, None), (EvaluationVersion::V3, Some(sentence))]
    {
        let mut world = reviewed();
        world.evaluation = version;
        let decision = decide(&world, Some([0.0, -1.0, 0.0]));
        let reason = &decision.principal_reasons[1];
        assert_eq!((&*reason.code, reason.text.as_deref()), ("MODEL_RISK", text));
    }
}

#[test]
fn negative_points_per_logit_reverse_the_columns() {
    let models = json!({"risk": {"model": "m", "label": "good", "points_per_logit": -100}});
    let decision = decide(&reviewed().with("models", models), Some([1.0, 3.0, -2.0]));
    assert_eq!(weights(&decision)[1], ("age_days", 400));
}

#[test]
fn beyond_the_budget_only_rules_are_ranked() {
    for world in [reviewed(), reviewed().with("principal_reasons", json!({"budget_ms": 0}))] {
        let decision = decide(&world, None);
        assert_eq!(weights(&decision), [("STOP", 0), ("BIG", 250), ("SMALL", 10)]);
        assert_eq!(json!(decision.degraded), json!(["reasons_partial"]));
    }
}

#[test]
fn a_floor_weighs_what_it_added() {
    let world = world(json!([rule("floor", "fraud", json!({"floor": 900}))]));
    assert_eq!(weights(&decide(&world, Some([1.0, 0.0, 0.0]))), [("FLOOR", 500), ("text", 400)]);
}

#[test]
fn an_approval_has_no_reasons_and_needs_no_explanation() {
    let decided = reviewed().decide(json!({"amount": 0}));
    assert!(decided.decision.principal_reasons.is_empty() && decided.pending_reasons.is_none());
}

#[test]
fn a_record_from_before_principal_reasons_replays() {
    reviewed().assert_replays(&older_record(&reviewed()));
}

#[test]
fn a_lost_device_is_reported_and_a_replay_notices_the_other_engine() {
    let mut world = reviewed();
    let recomputed = [RecomputedOutput { call: 0, output: world.answers["m"].clone() }];
    world.answers.get_mut("m").unwrap().as_mut().unwrap().kernel.push_str("+fallback");
    let sealed = world.decide(json!({"amount": 0})).seal(1, false).unwrap();
    assert_eq!(
        json!([sealed.decision.outcome, sealed.decision.degraded]),
        json!(["approve", ["device_lost:m"]])
    );
    let options = ReplayOptions { recomputed: Some(&recomputed), tolerance: None };
    let replayed =
        replay(&sealed.record, &world.compile(), options, &mut Scratch::default()).unwrap();
    assert_eq!((replayed.equal, replayed.engine_changed), (true, Some(true)));
}

#[test]
fn an_embedding_model_fits_no_flow() {
    let mut world = reviewed();
    model(&mut world).task = ModelTask::Embedding;
    world.assert_fault("verdict train --encoder");
}

#[test]
fn rules_read_the_value_of_a_regression_and_nothing_takes_it_for_a_probability() {
    let regression = |stage: Json| {
        let rules =
            json!([{"id": "loss", "when": "scores.risk > 900.0", "then": {"outcome": "review"}}]);
        let mut world =
            world(rules).with("models", json!({"risk": stage})).risk_model("spare", 0.1);
        let interface = model(&mut world);
        (interface.task, interface.labels) = (ModelTask::Regression, Vec::new());
        world
    };
    for (value, outcome) in [(1_250.5, "review"), (-3.0, "approve")] {
        let world = regression(json!({"model": "m"})).answer("m", &[value], None);
        let sealed = world.decide(json!({"amount": 0})).seal(1, false).unwrap();
        assert_eq!(json!(sealed.decision.outcome), outcome);
        assert_eq!(sealed.decision.models[0].score, Some(value.into()));
        world.assert_replays(&sealed.record);
    }
    regression(json!({"model": "m", "points_per_logit": 100})).assert_fault("has no logit");
    let ensemble = json!({"method": "voting", "members": [{"model": "m"}, {"model": "spare"}]});
    regression(json!({"model": {"ensemble": ensemble}})).assert_fault("combines probabilities");
    let failed = regression(json!({"model": "m"}))
        .with("on_failure", json!({"model": "fallback_model", "fallback_model": "spare"}))
        .fails("m", ModelFailure::Failed);
    let degraded = &failed.answer_to(json!({"amount": 0}))["degraded"];
    assert_eq!(degraded, &json!(["model_failed:m@7", "without_model:scores.risk"]));
}

#[test]
fn a_classifier_replaces_a_failed_anomaly_model_only_in_older_records() {
    let mut world = reviewed()
        .with("on_failure", json!({"model": "fallback_model", "fallback_model": "spare"}))
        .risk_model("spare", 0.1)
        .fails("m", ModelFailure::Failed);
    let replaced = older_record(&world);
    model(&mut world).task = ModelTask::Anomaly;
    world.assert_replays(&replaced);
    let answer = world.answer_to(json!({"amount": 0}));
    assert_eq!(answer["degraded"], json!(["model_failed:m@7", "without_model:scores.risk"]));
    assert_eq!(answer["outcome"], "review");
}
