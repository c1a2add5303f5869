//! Tests of a target accuracy in sessions.

use std::sync::Arc;

use serde_json::json;
use verdict_config::EvaluationVersion;
use verdict_config::definition::Outcome;
use verdict_decisions::accuracy::{AccuracyReport, CheckedRow, FlowAccuracy};
use verdict_rules::Scratch;

use super::support::{World, fields, request};

const SURE: [f32; 3] = [0.9, 0.06, 0.04];
const UNSURE: [f32; 3] = [0.5, 0.4, 0.1];

fn world(model: &str, scores: [f32; 3]) -> World {
    let classify = json!({ "scheme": "sector", "model": model, "accuracy": { "target": 0.9 } });
    let flow = json!({ "flow": "test", "unit": "name", "fields": fields(),
        "review": { "queue": "desk" }, "classify": classify });
    World::new(flow).model(model, &["44", "42", "23"], &scores)
}

fn check(scores: [f32; 3], code: &str) -> Vec<CheckedRow> {
    let world = world("first", scores);
    let mut session = world.begin(&world.compile(), request(json!({ "text": "roofing" })));
    world.drive(&mut session);
    vec![session.check_class(code).unwrap(); 50]
}

fn decide(world: &World, accuracy: &FlowAccuracy, unit: u32) -> (Outcome, AccuracyReport) {
    let input = json!({ "text": "roofing", "name": unit.to_string() });
    let mut session = world.begin(&world.compile(), request(input));
    session.set_accuracy(accuracy.clone(), &[7; 16]);
    world.drive(&mut session);

    let sealed = session.conclude(&mut Scratch::default()).seal(1, false).unwrap();
    world.assert_replays(&sealed.record);
    (sealed.decision.outcome, AccuracyReport::read(&sealed.answer).unwrap())
}

#[test]
fn a_threshold_parts_answers_from_short_lists_for_one_model() {
    let rows = [check(SURE, "44"), check(UNSURE, "42")].concat();
    let accuracy = FlowAccuracy::measure("test", 0.9, rows.len(), &rows);

    let (outcome, report) = decide(&world("first", SURE), &accuracy, 0);
    assert_eq!((outcome, report.answered), (Outcome::Approve, true));
    assert_eq!((report.thresholds.threshold, report.thresholds.answered_share), (Some(0.9), 0.5));

    let (outcome, report) = decide(&world("first", UNSURE), &accuracy, 0);
    assert_eq!((outcome, report.short_list.join(" ").as_str()), (Outcome::Review, "44 42"));

    let strange = world("first", SURE).answer("first", &SURE, Some(9.0));
    assert!(!decide(&strange, &accuracy, 0).1.answered);

    let (outcome, report) = decide(&world("second", SURE), &accuracy, 0);
    assert_eq!((outcome, report.thresholds.threshold), (Outcome::Review, None));
}

#[test]
fn a_threshold_serves_only_the_input_for_which_it_was_chosen() {
    let accuracy = FlowAccuracy::measure("test", 0.9, 50, &check(SURE, "44"));
    let threshold = |changed: &World| decide(changed, &accuracy, 0).1.thresholds.threshold;

    let mut changed = world("first", SURE);
    changed.flow["fields"]["text"]["description"] = json!("What the firm does.");
    changed.flow["fields"]["city"] = json!({ "type": "string" });
    assert_eq!(threshold(&changed), Some(0.9));

    changed.flow["fields"]["text"]["type"] = json!("symbol");
    assert_eq!(threshold(&changed), None);

    let [of_text, of_name] = ["text", "name"].map(|field| {
        let mut derived = world("first", SURE).with("features", json!({ "about": field }));
        derived.evaluation = EvaluationVersion::V5;

        let model = Arc::get_mut(derived.models.get_mut("first").unwrap()).unwrap();
        model.columns[0].name = "about".into();
        decide(&derived, &accuracy, 0).1.classifier
    });
    assert_ne!(of_text, of_name);
}

#[test]
fn a_threshold_serves_only_behind_the_rules_with_which_it_was_chosen() {
    let classifier = |word: &str, accept_from: f64| {
        let rule = json!({ "id": "shop", "when": format!("contains(text, {word:?})"),
            "then": { "label": "44", "confidence": 0.97 } });
        let mut world = world("first", SURE).rules("words", json!([rule]));
        world.flow["classify"]["rules"] = json!(["words"]);
        world.flow["classify"]["accept_from"] = json!(accept_from);

        decide(&world, &FlowAccuracy::default(), 0).1.classifier
    };

    assert_eq!(classifier("shop", 0.9), classifier("shop", 0.9));
    assert_ne!(classifier("shop", 0.9), classifier("store", 0.9));
    assert_ne!(classifier("shop", 0.9), classifier("shop", 0.99));
}

#[test]
fn the_sample_does_not_depend_on_the_confidence() {
    let [sure, unsure] = [SURE, UNSURE].map(|scores| {
        let world = world("first", scores);
        let is_sampled = |unit: &u32| decide(&world, &FlowAccuracy::default(), *unit).1.sampled;
        (0..300).filter(is_sampled).collect::<Vec<u32>>()
    });
    assert_eq!(sure, unsure);
    assert!((15..=45).contains(&sure.len()), "{sure:?}");
}

#[test]
fn a_shadow_model_borrows_no_threshold() {
    let model = json!({ "model": "first", "shadow": ["second"] });
    let classify = json!({ "scheme": "sector", "model": model, "accuracy": { "target": 0.9 } });
    let world = world("first", SURE).model("second", &["44", "42", "23"], &SURE);

    let response = world.with("classify", classify).full_answer_to(json!({ "text": "roofing" }));
    assert_eq!(response["shadow"][0]["label"], "44", "{response}");
    assert!(response["shadow"][0]["outcome"].is_null(), "{response}");
}

#[test]
fn texts_that_no_reviewer_can_classify_stay_below_the_threshold() {
    let rows =
        [check(SURE, "44"), check(UNSURE, "44"), check(UNSURE, ""), check(UNSURE, "")].concat();
    let measured = FlowAccuracy::measure("test", 0.9, rows.len(), &rows).classifiers.remove(0);

    assert_eq!((measured.without_code, measured.unknown_codes), (100, 0));
    assert_eq!(
        (measured.thresholds.threshold, measured.thresholds.answered_share),
        (Some(0.9), 0.25)
    );
    assert_eq!(measured.list_length, Some(1.0));
}
