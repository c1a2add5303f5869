//! Tests of features, of the columns that models read, and of levels as probabilities.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::Value;
use verdict_config::definition::Outcome;
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_decisions::{ExplainOptions, explain};
use verdict_rules::Scratch;

use super::support::{World, flow, request};

fn world(features: Json, when: &str) -> World {
    let rules = json!([{"id": "rule", "when": when, "then": {"outcome": "review"}}]);
    let windows = json!({
        "mean": {"of": "mean", "over": "30d", "key": "card", "value": "amount"},
        "tries": {"of": "count", "over": "1h", "key": "secret"},
        "secrets": {"of": "sum", "over": "1h", "key": "card", "value": "secret"},
    });
    let world = World::new(flow()).with("windows", windows).with("features", features);
    let mut world = world.rules("risk", rules).window("windows.mean", Value::Decimal(20.into()));
    world.flow["fields"]["secret"] = json!({"type": "int", "sensitive": true});
    world.window("windows.tries", Value::Int(3)).window("windows.secrets", Value::Int(7_771))
}

/// Adds the stage `risk`, whose model reads these columns as numbers.
fn with_model(world: World, columns: &[&str], probability: f32) -> World {
    let mut world =
        world.risk_model("m", probability).with("models", json!({"risk": {"model": "m"}}));
    let column = |name: &&str| ModelColumn { name: (*name).into(), kind: ColumnKind::Number };
    Arc::make_mut(world.models.get_mut("m").unwrap()).columns =
        columns.iter().map(column).collect();
    world
}

fn input() -> Json {
    json!({"card": "c", "amount": "50", "age_days": -4, "secret": 4_242, "country": "DE"})
}

fn value_of(expression: &str) -> Option<Value> {
    let world = world(json!({"f": expression}), "true").list("risky", &["DE"]);
    let (flow, record) = (world.compile(), world.decide(input()).record);
    flow.recorded_value(flow.column("f").unwrap(), &record)
}

#[test]
fn features_have_the_values_of_their_expressions() {
    for (expression, expected) in [
        ("double(amount) / double(windows.mean)", Some(Value::Float(2.5))),
        ("max(1, age_days, -9)", Some(Value::Int(1))),
        ("min(amount, 7.5)", Some(Value::Decimal("7.5".parse().unwrap()))),
        ("abs(age_days)", Some(Value::Int(4))),
        ("log(amount - 49)", Some(Value::Float(0.0))),
        ("log(age_days)", None),
        ("max(size(text), 1)", None),
        ("distance_km(91, 0, 0, 0)", None),
        (r#"listed("risky", country) && windows.tries > 2"#, Some(Value::Bool(true))),
        (r#"as_of - (as_of - duration("90s"))"#, Some(Value::Float(90.0))),
        ("country.lower()", Some(Value::Text("de".into()))),
    ] {
        assert_eq!(value_of(expression), expected, "{expression}");
    }
    // From the equator to the pole is a quarter of the circle.
    let quarter = value_of("distance_km(0, 13, 90, -70)").unwrap().as_f64().unwrap();
    assert!((quarter - std::f64::consts::FRAC_PI_2 * 6_371.008_8).abs() < 1e-6, "{quarter}");
}

#[test]
fn rules_read_features_in_any_order_before_models_and_decisions_replay() {
    let features = json!({"twice": "features.ratio * 2", "ratio": "amount / windows.mean"});
    let world = world(features, "features.twice == 5");
    let sealed = world.decide(input()).seal(1, false).unwrap();
    assert_eq!(sealed.decision.outcome, Outcome::Review);
    assert!(String::from_utf8_lossy(&sealed.answer).contains("features.twice"));
    assert!(!world.compile().rule_set("risk").unwrap().has_late());
    world.assert_replays(&sealed.record);
}

#[test]
fn invalid_features_have_faults_that_say_what_to_do() {
    for (features, message) in [
        (json!({"a": "features.b + 1", "b": "features.a"}), "Break the circle"),
        (json!({"a": "features.c"}), "features.c"),
        (json!({"a": "scores.risk"}), "scores.risk"),
        (json!({"a": "max(amount, age_days)"}), "use values of one type"),
        (json!({"a": "min(amount)"}), "min(a, b)"),
    ] {
        world(features, "true").assert_fault(message);
    }
    let quotient = world(json!({"a": "windows.tries / age_days"}), "true").compile();
    assert!(quotient.findings().iter().any(|it| it.message.contains("no fraction")));
}

#[test]
fn a_model_reads_fields_windows_and_features_and_misses_unknown_ones() {
    let features = json!({"ratio": "amount / windows.mean", "absent": "size(text)"});
    let columns = ["amount", "mean", "ratio", "windows.mean", "absent"];
    let world = with_model(world(features, "true"), &columns, 0.5);
    let mut session = world.begin(&world.compile(), request(input()));
    assert_eq!(session.window_positions().collect::<Vec<_>>(), [0]);
    session.set_windows(vec![Some(Value::Decimal(20.into()))], 0);
    session.run_rules(&mut Scratch::new());
    let mut expected = [50.0, 20.0, 2.5, 20.0].map(ModelValue::Number).to_vec();
    expected.push(ModelValue::Missing);
    assert_eq!(session.model_calls()[0].row.to_vec(), expected);
}

#[test]
fn a_field_wins_over_a_window_of_its_name() {
    let mut world = with_model(world(json!({}), "true"), &["tries"], 0.5);
    world.flow["fields"]["tries"] = json!({"type": "int"});
    let flow = world.compile();
    assert!(flow.findings().iter().any(|it| it.path == "windows.tries"));
    assert_eq!(flow.column_definition(flow.column("tries").unwrap()), None);
    assert!(flow.column_definition(flow.column("windows.tries").unwrap()).is_some());
}

#[test]
fn a_feature_of_a_sensitive_value_is_hidden_and_one_of_a_sensitive_key_is_not() {
    let features = json!({"a": "secret + 1", "b": "features.a + 1", "c": "windows.secrets + 1",
        "open": "windows.tries + 1"});
    let world = world(features, "features.b + features.c + features.open > 0");
    let (flow, sealed) = (world.compile(), world.decide(input()).seal(1, false).unwrap());
    let explained = explain(&sealed.record, &flow, ExplainOptions::default(), &mut Scratch::new());
    let shown = format!("{:?} {:?}", explained.unwrap(), sealed.record.open.windows)
        + &String::from_utf8_lossy(&sealed.answer);
    assert!(["4243", "4244", "7772"].iter().all(|value| !shown.contains(value)), "{shown}");
    let value = |name, record| flow.recorded_value(flow.column(name).unwrap(), record);
    assert_eq!(value("b", &sealed.record), Some(Value::Int(4_244)));
    let erased = verdict_decisions::DecisionRecord { sensitive: None, ..sealed.record.clone() };
    assert_eq!((value("b", &erased), value("open", &erased)), (None, Some(Value::Int(4))));
}

#[test]
fn a_model_notices_a_changed_window_below_its_feature_but_no_other_spelling() {
    let with = |ratio: &str| with_model(world(json!({"ratio": ratio}), "true"), &["ratio"], 0.5);
    let learnt = with("amount / windows.mean");
    let mut model = (*learnt.models["m"]).clone();
    model.definitions = learnt.compile().definitions(&model.columns);
    let mut other = with("(amount)/windows.mean");
    other.flow["windows"]["mean"]["over"] = json!("720h");
    assert_eq!(other.compile().changed_definitions(&model), []);
    other.flow["windows"]["mean"]["over"] = json!("7d");
    assert_eq!(other.compile().changed_definitions(&model)[0].0, "features.ratio");
}

#[test]
fn levels_may_be_probabilities_with_or_without_a_scale() {
    let levels = json!({"levels": {"medium": 0.02, "high": 0.3, "critical": 0.8}});
    for scale in
        [json!({"model": "m"}), json!({"model": "m", "points_per_logit": 50, "offset": -5})]
    {
        for (probability, outcome) in [
            (0.29, Outcome::Approve),
            (0.31, Outcome::Review),
            (0.79, Outcome::Review),
            (0.81, Outcome::Decline),
        ] {
            let world = with_model(world(json!({}), "false"), &["amount"], probability);
            let world = world.with("score", levels.clone()).with("models", json!({"risk": scale}));
            assert_eq!(world.decide(input()).decision.outcome, outcome, "{scale} {probability}");
        }
    }
    world(json!({}), "false").with("score", levels).assert_fault("exactly one model");
    let mixed = json!({"levels": {"medium": 0.1, "high": 600, "critical": 850}});
    world(json!({}), "false").with("score", mixed).assert_fault("three probabilities");
}

#[test]
fn a_name_without_its_prefix_gets_the_whole_name() {
    for (name, meant) in [("tries", "windows.tries"), ("twice", "features.twice")] {
        World::new(super::support::flow())
            .with("windows", json!({"tries": {"of": "count", "over": "1h", "key": "card"}}))
            .with("features", json!({"twice": "age_days * 2"}))
            .rules("risk", json!([{"id": "a", "when": format!("{name} >= 2")}]))
            .assert_fault(&format!("did you mean {meant:?}?"));
    }
}
