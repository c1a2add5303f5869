//! Tests of inputs and windows that differ from those of training.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::definition::Outcome;
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelScores, ModelTask};
use verdict_config::time::DAY_MS;
use verdict_config::{EvaluationVersion, TimestampMs};
use verdict_decisions::{Decision, ModelInterface};
use verdict_rules::Scratch;

use super::support::{NOW, World, fields, request};

/// Returns a flow whose model has learnt from 100 days, and has always had `amount` and `tries`.
fn world(window: &str, score: f32) -> World {
    let column = |name: &str| ModelColumn { name: name.to_owned(), kind: ColumnKind::Number };
    let columns = ["amount", "age_days", "tries"].map(column).to_vec();
    let manifest = ModelManifest {
        training_period: Some([TimestampMs(0), TimestampMs(100 * DAY_MS)]),
        reference_profile: Some(json!({"columns": {
            "amount": {"number": {"missing": 0}},
            "age_days": {"number": {"missing": 1}},
            "tries": {"number": {"missing": 0}},
        }})),
        ..ModelManifest::new(ModelTask::Anomaly, "test", columns)
    };

    let mut world = World::new(json!({
        "flow": "test",
        "fields": fields(),
        "windows": {"tries": {"of": "count", "over": window, "key": "card"}},
        "models": {"risk": {"model": "risk", "points_per_logit": 200, "points_max": 1000}},
        "principal_reasons": {"count": 0},
    }));
    let model = ModelInterface::from_manifest("risk", &manifest, "hash");
    world.models.insert("risk".to_owned(), Arc::new(model));
    let output = ModelScores { scores: vec![score], ood_distance: None, kernel: "trees".into() };
    world.answers.insert("risk".to_owned(), Ok(output));
    world
}

fn decide(world: &World, input: Json, age_days: i64) -> Decision {
    let mut session = world.begin(&world.compile(), request(input));
    session.find_young_models(&|_| Some(TimestampMs(NOW.0 - age_days * DAY_MS)));
    world.drive(&mut session);

    let sealed = session.conclude(&mut Scratch::new()).seal(1, false).unwrap();
    assert!(!sealed.decision.is_degraded());
    world.assert_replays(&sealed.record);
    sealed.decision
}

fn marks(world: &World, input: Json, age_days: i64) -> String {
    decide(world, input, age_days).degraded.join(" ")
}

fn whole_input() -> Json {
    json!({"amount": 1, "card": "c"})
}

#[test]
fn only_fields_that_training_always_had_are_marked() {
    let world = world("1d", 0.1);
    assert_eq!(marks(&world, whole_input(), 9), "");
    assert_eq!(marks(&world, json!({}), 9), "absent_input:amount absent_input:card");
}

#[test]
fn an_absent_input_raises_an_approval_and_lowers_nothing() {
    let outcome = |world: &World| decide(world, json!({"card": "c"}), 9).outcome;
    assert_eq!(decide(&world("1d", 0.1), whole_input(), 9).outcome, Outcome::Approve);
    assert_eq!(outcome(&world("1d", 0.1)), Outcome::Review);
    assert_eq!(outcome(&world("1d", 0.999)), Outcome::Decline);

    let fails_open = world("1d", 0.1).with("on_failure", json!({"model": "rules_only"}));
    assert_eq!(outcome(&fails_open), Outcome::Approve);
    let earlier = World { evaluation: EvaluationVersion::V5, ..world("1d", 0.1) };
    assert_eq!(outcome(&earlier), Outcome::Approve);
}

#[test]
fn a_rule_is_not_decisive_where_an_absent_input_asks_for_the_same_review() {
    let rules = json!([{"id": "watched", "when": "card == \"c\"", "then": {"outcome": "review"}}]);
    let world = world("1d", 0.1).rules("risk", rules).with("rules", json!(["risk"]));

    for (input, decisive) in [(whole_input(), 1), (json!({"card": "c"}), 0)] {
        let mut session = world.begin(&world.compile(), request(input));
        world.drive(&mut session);
        let features = session.features();
        let decided = session.conclude(&mut Scratch::new());
        assert_eq!(decided.rules.decisive(&features).len(), decisive);
    }
}

#[test]
fn windows_are_young_for_a_quarter_of_the_learnt_past() {
    for (window, days) in [("ever", 25), ("28d", 7)] {
        assert_eq!(marks(&world(window, 0.1), whole_input(), days - 1), "windows_young:risk");
        assert_eq!(marks(&world(window, 0.1), whole_input(), days), "");
    }
}

#[test]
fn a_young_model_adds_no_points_unless_the_flow_says_so() {
    let world = world("28d", 0.999);
    assert_eq!(decide(&world, whole_input(), 7).outcome, Outcome::Decline);

    let young = decide(&world, whole_input(), 0);
    assert_eq!(young.outcome, Outcome::Approve);
    assert_eq!(young.models[0].points, None);

    let goes_on = world.with("on_failure", json!({"young_windows": "continue"}));
    let young = decide(&goes_on, whole_input(), 0);
    assert_eq!(young.outcome, Outcome::Decline);
    assert_eq!(young.degraded.join(" "), "windows_young:risk");
}

#[test]
fn a_young_classifier_gives_no_label() {
    let mut world = world("28d", 0.1)
        .with("models", json!({}))
        .with("classify", json!({"scheme": "kinds", "model": "risk"}))
        .answer("risk", &[0.9, 0.1], None);
    let classifier = ModelInterface {
        task: ModelTask::Classification,
        labels: vec!["shop".into(), "casino".into()],
        ..ModelInterface::clone(&world.models["risk"])
    };
    world.models.insert("risk".to_owned(), Arc::new(classifier));
    assert!(decide(&world, whole_input(), 7).classification.is_some());

    let young = decide(&world, whole_input(), 0);
    assert_eq!(young.classification, None);
    assert_eq!(young.outcome, Outcome::Review);
}
