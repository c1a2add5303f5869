//! Tests of the windows that a flow names, of `window_last`, and of the word `exact`.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{CountedDecision, Counting, WindowEvent};

use super::support::{NOW, World, flow, object, request};

/// Returns a flow with the window `w`, a label, and the other flow `login`. It declines from 100.
fn world_with(window: Json, when: &str) -> World {
    let mut definition = json!({"of": "count", "over": "1h", "key": "card"});
    definition.as_object_mut().unwrap().extend(object(window));
    let rules = json!([
        {"id": "large", "when": "amount >= 100", "then": {"outcome": "decline"}},
        {"id": "window", "when": when, "then": {"outcome": "review"}},
    ]);
    let world = World::new(flow()).with("windows", json!({"w": definition})).rules("risk", rules);
    let mut world = world.with("label", json!("fraud")).list("risky", &["XX"]);
    world.flow["fields"]["secret"] = json!({"type": "int", "sensitive": true});
    let label = json!({"label": "fraud", "mature_after": "60d",
        "outcomes": [{"outcome": "chargeback", "means": "positive"}]});
    world.labels.insert("fraud".into(), Arc::new(serde_json::from_value(label).unwrap()));
    let login = json!({"flow": "login", "rules": ["absent"], "fields": {
        "user": {"type": "string"}, "new_device": {"type": "bool"}, "outcome": {"type": "int"},
        "pin": {"type": "int", "sensitive": true}}});
    world.other_flows.insert("login".into(), Arc::new(serde_json::from_value(login).unwrap()));
    world
}

fn world(window: Json) -> World {
    world_with(window, "has(windows.w)")
}

fn keys(events: &[WindowEvent]) -> Vec<&Value> {
    events.iter().map(|event| &event.key).collect()
}

fn text(text: &str) -> Value {
    Value::Text(text.into())
}

#[test]
fn a_condition_selects_decisions_alike_when_live_and_when_recorded() {
    let world = world(json!({"where": r#"outcome == "decline" && !listed("risky", country)"#}));
    for (input, count) in [
        (json!({"card": "c", "amount": 100, "country": "DE"}), 1),
        (json!({"card": "c", "amount": 99, "country": "DE"}), 0),
        (json!({"card": "c", "amount": 100, "country": "XX"}), 0),
        (json!({"card": "c", "amount": 100}), 0),
        (json!({"amount": 100, "country": "DE"}), 0),
    ] {
        let decided = world.decide(input.clone());
        assert_eq!(decided.window_events.len(), count, "{input}");
        assert_eq!(world.compile().window_events(&decided.record), decided.window_events);
    }
}

#[test]
fn a_label_is_an_event_of_its_own_at_its_own_time() {
    let world = world(json!({"of": "sum", "value": "amount", "where": r#"label == "positive""#}));
    let (flow, decided) = (world.compile(), world.decide(json!({"card": "c", "amount": 7})));
    assert_eq!(decided.window_events, []);
    let later = TimestampMs(NOW.0 + 1_000);
    assert_eq!(flow.label_events(&decided.record, LabelValue::Negative, later), []);
    let events = flow.label_events(&decided.record, LabelValue::Positive, later);
    assert_eq!((events[0].at, &events[0].value), (later, &Some(Value::Decimal(7.into()))));
    let unlabelled = self::world(json!({})).compile();
    assert_eq!(unlabelled.label_events(&decided.record, LabelValue::Positive, later), []);
}

#[test]
fn another_flow_gives_the_events_and_its_reduced_form_the_same_hash() {
    let window =
        json!({"of": "last", "flow": "login", "source_key": "user", "value": "new_device"});
    let mut world = world_with(window, "windows.w").window("windows.w", Value::Bool(true));
    let flow = world.compile();
    assert_eq!(world.answer_to(json!({"card": "c", "amount": 1}))["outcome"], "review");
    assert_eq!(world.decide(json!({"card": "c"})).window_events, []);
    let input = object(json!({"user": "u", "card": "c", "new_device": true}));
    let login =
        CountedDecision { flow: "login", input: &input, as_of: NOW, outcome: None, label: None };
    assert_eq!(keys(&flow.window_events_of(&login)), [&text("u")]);
    assert_eq!(flow.window_events_of(&CountedDecision { flow: "third", ..login }), []);

    let reduced = flow.counted_part(&world.other_flows["login"]);
    assert_eq!(reduced["fields"].as_object().unwrap().len(), 2);
    world.other_flows.insert("login".into(), Arc::new(serde_json::from_value(reduced).unwrap()));
    assert_eq!(world.compile().content_hash(), flow.content_hash());
}

#[test]
fn series_are_named_by_what_they_count() {
    let series = |window: Json, when: &str| {
        let flow = world_with(window, when).compile();
        flow.windows().last().unwrap().series_text().into_owned()
    };
    let named = |window| series(window, "true");
    let called = |call: &str| series(json!({}), &format!("{call} > 1"));
    // Journals store hashes of these texts.
    let plain = r#""1h", card)"#;
    assert_eq!(called(r#"window_count("60m", card)"#), plain);
    assert_eq!(called(r#"window_count("1h", card, exact)"#), plain);
    assert_eq!(named(json!({"exact": true, "value": "amount"})), plain);
    assert_eq!(called(r#"window_sum("1h", card, amount, exact)"#), r#""1h", card, amount)"#);
    assert_eq!(
        named(json!({"where": "outcome=='decline' // a comment"})),
        r#""1h", card) where outcome == "decline""#
    );
    assert_eq!(
        named(json!({"where": "label == 'positive'"})),
        r#""1h", card) where label == "positive"; chargeback[] means positive"#
    );
}

#[test]
fn an_exact_window_knows_its_event_before_the_rules() {
    let world = world(json!({"exact": true, "where": "amount > 5"}));
    let events = |amount: u32| {
        world
            .begin(&world.compile(), request(json!({"card": "c", "amount": amount})))
            .reserved_events()
            .compute()
    };
    assert_eq!(keys(&events(6)), [&text("c")]);
    assert_eq!(events(5), []);
}

#[test]
fn a_window_that_a_rule_reads_is_exact_if_it_can_reserve() {
    let counting = |window: Json, when: &str| {
        let flow = world_with(window, when).compile();
        flow.windows().iter().map(|read| flow.counting_of(read)).collect::<Vec<_>>()
    };
    let (read, unread) = ("has(windows.w)", "amount > 5");

    assert_eq!(counting(json!({}), read), [Counting::Exact]);
    assert_eq!(counting(json!({"where": "amount > 5"}), read), [Counting::Exact]);
    assert_eq!(counting(json!({"exact": false}), read), [Counting::Reserved]);
    assert_eq!(counting(json!({}), unread), [Counting::Reserved]);
    assert_eq!(counting(json!({"exact": true}), unread), [Counting::Exact]);
    assert_eq!(
        counting(json!({}), r#"window_count("1d", card) > 1"#),
        [Counting::Reserved, Counting::Exact]
    );

    for window in [
        json!({"where": "outcome == 'decline'"}),
        json!({"where": "label == 'positive'"}),
        json!({"flow": "login", "source_key": "user"}),
        json!({"delay": "1h"}),
    ] {
        assert_eq!(counting(window.clone(), read), [Counting::AfterRecord], "{window}");
    }
}

#[test]
fn a_field_named_exact_still_compiles_but_blocks_the_next_change() {
    let mut world = world_with(json!({}), r#"window_sum("1h", card, exact) > 1"#);
    world.flow["fields"]["exact"] = json!({"type": "int"});
    let flow = world.compile();
    assert!(!flow.windows()[1].exact && flow.windows()[1].value_field.is_some());
    assert!(flow.findings().iter().any(|it| it.path == "fields.exact" && it.refusal.is_some()));
}

#[test]
fn the_last_value_is_a_text_like_any_other() {
    const LAST: &str = r#"window_last("30d", card, country)"#;
    let outcome = |when: String, last: &str| {
        let window = json!({"of": "last", "value": "country"});
        let world =
            world_with(window, &when).window(LAST, text(last)).window("windows.w", text(last));
        world.answer_to(json!({"card": "c", "amount": 1, "country": "DE"}))["outcome"].clone()
    };
    for window in [LAST, "windows.w"] {
        for when in ["@ != country", "@ == 'XX'", "@ in ['XX', 'YY']", "listed('risky', @)"] {
            assert_eq!(outcome(when.replace('@', window), "XX"), "review", "{when}");
            assert_eq!(outcome(when.replace('@', window), "DE"), "approve", "{when}");
        }
    }
}

#[test]
fn a_backtest_matches_windows_by_definition_and_not_by_name() {
    let old = world_with(json!({}), "windows.w > 3").window("windows.w", Value::Int(5));
    let record = old.decide(json!({"card": "c", "amount": 1})).seal(1, false).unwrap().record;
    assert_eq!(record.open.outcome, Outcome::Review);
    let recorded = |new: World| {
        let new = new.compile();
        old.compile().recorded_window(&new, new.windows().last().unwrap(), &record)
    };
    assert!(recorded(world_with(json!({}), r#"window_count("1h", card, exact) > 3"#)).is_some());
    assert_eq!(recorded(world_with(json!({"where": "amount > 0"}), "windows.w > 3")), None);
}

#[test]
fn invalid_windows_have_faults_that_say_what_to_do() {
    let login = |mut window: Json| {
        (window["flow"], window["source_key"]) = (json!("login"), json!("user"));
        window
    };
    for (window, message) in [
        (json!({"over": "401d"}), "1 second to 400 days"),
        (json!({"delay": "5d"}), "at most 100 times"),
        (json!({"delay": "1500ms"}), "whole seconds"),
        (json!({"delay": "1h", "exact": true}), "ends earlier"),
        (json!({"where": "features.f > 1"}), "cannot read a feature"),
        (json!({"key": "cart"}), "did you mean \"card\""),
        (json!({"of": "sum"}), "name the field"),
        (json!({"of": "sum", "value": "country"}), "country is symbol, expected a number"),
        (json!({"of": "last", "value": "secret"}), "no erasure reaches it"),
        (json!({"source_key": "age_days"}), "give both one type"),
        (json!({"where": "outcome == 'declined'"}), "did you mean \"decline\""),
        (json!({"where": "label in ['fraud']"}), "there are positive, negative"),
        (json!({"where": "outcome >= 'review'"}), "==, != or in"),
        (json!({"where": "windows.w > 1"}), "cannot read a window"),
        (json!({"where": "amount >"}), "column"),
        (json!({"where": "outcome == 'decline'", "exact": true}), "remove exact"),
        (json!({"flow": "logins"}), "there is no flow logins"),
        (json!({"flow": "login"}), "write it as source_key"),
        (login(json!({"exact": true})), "counts another flow"),
        (login(json!({"of": "max", "value": "pin"})), "sensitive in flow login"),
        (login(json!({"where": "label == 'positive'"})), "has no label"),
        (login(json!({"where": "outcome == 1"})), "rename the field"),
    ] {
        world(window).assert_fault(message);
    }
    for (when, message) in [
        ("windows.v > 1", "did you mean \"w\""),
        (r#"window_last("1h", card, secret) > 1"#, "no erasure reaches it"),
        (r#"window_count("1h", card, amount) > 1"#, "only the word exact may follow"),
        (r#"window_sum("1h", card, exact) > 1"#, "there is no field \"exact\""),
        (r#"window_count("1h", windows.w) > 1"#, "is a window"),
    ] {
        world_with(json!({}), when).assert_fault(message);
    }
}

#[test]
fn a_reader_must_stay_within_the_regions_of_the_counted_flow() {
    let mut world = world(json!({"flow": "login", "source_key": "user"}));
    Arc::make_mut(world.other_flows.get_mut("login").unwrap()).regions = vec!["eu".into()];
    world.assert_fault("limit this flow");
    let world = world.with("regions", json!(["eu", "us"]));
    world.assert_fault("limit this flow");
    world.with("regions", json!(["eu"])).compile();
}
