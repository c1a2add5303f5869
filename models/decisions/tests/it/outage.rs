//! Tests of decisions whose store of windows is away, so that they have only bounds.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::definition::Outcome;
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_config::{EvaluationVersion, Value};
use verdict_decisions::{DecisionRecord, Session};
use verdict_rules::Scratch;

use super::support::{World, fields, request};

/// Returns a flow whose rule declines if its condition is true, and reviews if that is unknown.
fn world(condition: &str) -> World {
    let window = |of: &str| json!({"of": of, "over": "1h", "key": "card", "value": "amount"});
    let windows = json!({
        "tries": {"of": "count", "over": "1h", "key": "card"},
        "of_country": {"of": "count", "over": "1h", "key": "country"},
        "spent": window("sum"),
        "least": window("min"),
        "usual": window("mean"),
    });
    let features = json!({"total": "windows.spent + amount", "is_busy": "windows.tries >= 3"});
    let rule =
        json!({"id": "r", "when": condition, "unknown": "review", "then": {"outcome": "decline"}});

    World::new(json!({"flow": "test", "fields": fields(), "rules": ["risk"]}))
        .with("windows", windows)
        .with("features", features)
        .rules("risk", Json::Array(vec![rule]))
}

/// Begins a payment of 50, for which the node has seen the number 3 in every window.
fn begin(world: &World) -> Session {
    let mut session = world.begin(&world.compile(), request(json!({"card": "c", "amount": 50})));
    session.set_window_bounds(vec![Some(Value::Int(3)); session.window_queries().len()]);
    session.mark_windows_failed();
    session.run_rules(&mut Scratch::new());
    session
}

fn conclude(world: &World, session: Session) -> DecisionRecord {
    let sealed = session.conclude(&mut Scratch::new()).seal(1, false).unwrap();
    assert_eq!(sealed.decision.degraded, [Arc::<str>::from("windows_unavailable")]);
    world.assert_replays(&sealed.record);
    sealed.record
}

#[test]
fn a_condition_is_known_only_if_the_bounds_settle_it() {
    let (is_true, is_false, is_unknown) = (Outcome::Decline, Outcome::Approve, Outcome::Review);

    for (condition, expected) in [
        ("windows.tries >= 3", is_true),
        ("windows.tries > 3", is_unknown),
        ("windows.tries < 3", is_false),
        ("windows.tries <= 3", is_unknown),
        ("windows.tries == 0", is_false),
        ("windows.tries == 3", is_unknown),
        ("windows.tries != 2", is_true),
        ("2 < windows.tries && amount > 10", is_true),
        ("windows.tries >= 3 && amount > 100", is_false),
        ("windows.tries >= 9 || windows.spent + amount > 52", is_true),
        ("100 - windows.spent < 98", is_true),
        ("windows.tries * -2 < -5", is_true),
        ("double(windows.tries) / 2.0 > 1.0", is_true),
        ("6 / windows.tries >= 2", is_unknown),
        ("windows.spent - decimal(windows.tries) >= 0", is_unknown),
        ("windows.least < 5", is_true),
        ("windows.least > 1", is_unknown),
        ("windows.usual > 1", is_unknown),
        ("has(windows.spent) && windows.spent > 1", is_true),
        ("!has(windows.usual)", is_unknown),
        ("has(windows.of_country)", is_false),
        ("features.is_busy", is_true),
        ("features.total > 52", is_true),
        ("features.total > 53", is_unknown),
    ] {
        let world = world(condition);
        assert_eq!(conclude(&world, begin(&world)).open.outcome, expected, "{condition}");
    }
}

#[test]
fn an_earlier_evaluation_version_has_no_bounds() {
    let world = World { evaluation: EvaluationVersion::V5, ..world("windows.tries >= 3") };
    assert_eq!(conclude(&world, begin(&world)).open.outcome, Outcome::Review);
}

#[test]
fn no_model_reads_a_bound_and_the_policy_for_windows_applies() {
    for (policy, expected) in [("continue", Outcome::Approve), ("review", Outcome::Review)] {
        let mut world = world("amount > 100")
            .risk_model("m", 0.999)
            .with("models", json!({"risk": {"model": "m", "points_per_logit": 100.0}}))
            .with("on_failure", json!({"windows": policy}));
        Arc::make_mut(world.models.get_mut("m").unwrap()).columns =
            vec![ModelColumn { name: "tries".into(), kind: ColumnKind::Number }];

        let mut session = begin(&world);
        let call = session.model_calls().remove(0);
        assert!(matches!(call.row[0], ModelValue::Missing));
        session.set_output(call.call, world.answers["m"].clone());

        let record = conclude(&world, session);
        assert_eq!(record.open.outcome, expected);
        let response: Json = serde_json::from_slice(&record.open.answer).unwrap();
        assert_eq!(response["risk"]["source"], "base");

        // Exports and training sets have no bound either.
        let flow = world.compile();
        assert_eq!(flow.recorded_value(flow.column("tries").unwrap(), &record), None);
    }
}
