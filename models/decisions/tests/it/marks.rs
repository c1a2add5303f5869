//! Tests of the marks for inputs and windows that differ from those of training.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelTask};
use verdict_config::time::DAY_MS;
use verdict_decisions::ModelInterface;
use verdict_rules::Scratch;

use super::support::{NOW, World, fields, request};

/// Returns a flow whose model has learnt from 100 days, and has always had `amount` and `tries`.
fn world(window: &str) -> World {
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
        "models": {"risk": {"model": "risk"}},
    }));
    let model = ModelInterface::from_manifest("risk", &manifest, "hash");
    world.models.insert("risk".to_owned(), Arc::new(model));
    world.answer("risk", &[0.1], None)
}

fn marks(world: &World, input: Json, age_days: i64) -> String {
    let mut session = world.begin(&world.compile(), request(input));
    world.drive(&mut session);
    let features = session.features();
    let mut decided = session.conclude(&mut Scratch::new());

    features.mark_absent_inputs(&mut decided.decision);
    let first_event = TimestampMs(NOW.0 - age_days * DAY_MS);
    features.mark_young_windows(&mut decided.decision, &|_| Some(first_event));
    assert!(!decided.decision.is_degraded());

    let sealed = decided.seal(1, false).unwrap();
    world.assert_replays(&sealed.record);
    sealed.decision.degraded.join(" ")
}

#[test]
fn only_fields_that_training_always_had_are_marked() {
    let world = world("1d");
    assert_eq!(marks(&world, json!({"amount": 1, "card": "c"}), 9), "");
    assert_eq!(marks(&world, json!({}), 9), "absent_input:amount absent_input:card");
}

#[test]
fn windows_are_young_for_a_quarter_of_the_learnt_past() {
    let input = json!({"amount": 1, "card": "c"});
    for (window, days) in [("ever", 25), ("28d", 7)] {
        assert_eq!(marks(&world(window), input.clone(), days - 1), "windows_young:risk");
        assert_eq!(marks(&world(window), input.clone(), days), "");
    }
}
