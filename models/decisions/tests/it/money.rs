//! Tests of windows over money: conversion, separate currencies, and models that learnt mixed sums.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_config::{EvaluationVersion, Value};
use verdict_decisions::{CountedDecision, WindowEvent};
use verdict_rules::Scratch;

use super::support::{NOW, World, flow, object, request};

const CALL: &str = r#"window_sum("24h", card, amount)"#;

fn rates() -> Json {
    json!({"reporting_currency": "EUR", "rates": {"JPY": 0.0061}})
}

/// Returns a flow with a named sum and the equal call. It declines from a sum of 2,000.
fn world(record: Json) -> World {
    let windows = json!({"spent": {"of": "sum", "over": "24h", "key": "card", "value": "amount"}});
    let when = format!("{CALL} + amount > 2000 && amount > 10");
    let rules = json!([{"id": "limit", "when": when, "then": {"outcome": "decline"}}]);

    let mut world = World::new(flow()).with("windows", windows).with("record", record);
    world.flow["fields"]["currency"] = json!({"type": "symbol"});
    world.rules("risk", rules)
}

fn payment(amount: i64, currency: &str) -> Json {
    json!({"card": "c", "amount": amount, "currency": currency})
}

fn decimal(text: &str) -> Value {
    Value::Decimal(text.parse().unwrap())
}

/// Returns a payment's event. Both windows must add it to the series that they read, also from the record.
fn event_of(world: &World, input: Json) -> WindowEvent {
    let flow = world.compile();
    let session = world.begin(&flow, request(input.clone()));
    let decided = world.decide(input);
    assert_eq!(flow.window_events(&decided.record), decided.window_events);

    let [named, called] = &decided.window_events[..] else { panic!("expected two events") };
    assert_eq!((&named.key, &named.value), (&called.key, &called.value));
    assert_eq!(named.read.series_text(), called.read.series_text());
    assert!(session.window_queries().iter().all(|query| query.key == named.key));
    named.clone()
}

#[test]
fn an_amount_with_a_rate_counts_in_the_reporting_currency() {
    let world = world(rates());
    let euros = event_of(&world, payment(20, "EUR"));
    let yen = event_of(&world, payment(3_000, " jpy"));
    assert_eq!((&yen.key, yen.value), (&euros.key, Some(decimal("18.3"))));

    let unrated = event_of(&world, payment(3_000, "KRW"));
    assert_ne!(unrated.key, euros.key);
    assert_eq!(unrated.value, Some(decimal("3000")));
}

#[test]
fn a_currency_without_a_rate_is_marked() {
    let is_marked = |record, currency| {
        let answer = world(record).answer_to(payment(20, currency));
        answer["degraded"].as_array().unwrap().contains(&json!("rate_missing"))
    };
    assert!(is_marked(rates(), "GBP") && is_marked(rates(), ""));
    assert!(!is_marked(rates(), "EUR") && !is_marked(rates(), "JPY"));
    assert!(!is_marked(json!({}), "GBP"));
}

#[test]
fn a_fee_in_cents_leaves_the_amount_in_whole_units() {
    let mut world = world(rates());
    world.flow["fields"]["fee_cents"] = json!({"type": "int"});
    assert_eq!(event_of(&world, payment(3_000, "JPY")).value, Some(decimal("18.3")));
}

#[test]
fn without_rates_each_currency_has_its_own_series() {
    let world = world(json!({}));
    let key = |currency| event_of(&world, payment(20, currency)).key;
    assert_eq!(key("EUR"), key("eur"));
    assert_ne!(key("EUR"), key("JPY"));
}

#[test]
fn a_changed_rate_keeps_the_series_and_older_evaluations_keep_theirs() {
    let series = |world: World| world.compile().windows()[0].series_text().into_owned();
    let other_rates = json!({"reporting_currency": "EUR", "rates": {"JPY": 0.007}});
    assert!(series(world(rates())).starts_with(r#""24h", card, amount) in EUR from "#));
    assert_eq!(series(world(other_rates)), series(world(rates())));

    let older = World { evaluation: EvaluationVersion::V5, ..world(rates()) };
    assert_eq!(event_of(&older, payment(3_000, "JPY")).value, Some(decimal("3000")));
    assert_eq!(series(older), r#""24h", card, amount)"#);
}

fn declining(when: &str) -> World {
    let rules = json!([{"id": "limit", "when": when, "then": {"outcome": "decline"}}]);
    let mut world = world(rates()).rules("risk", rules);
    world.flow["fields"]["balance"] = json!({"type": "decimal"});
    world
}

#[test]
fn the_amount_beside_a_window_is_converted() {
    for (spent, outcome) in [("1981", "approve"), ("1982", "decline")] {
        let world = world(rates()).window(CALL, decimal(spent));
        assert_eq!(world.answer_to(payment(3_000, "JPY"))["outcome"], outcome);
    }
}

#[test]
fn a_guest_has_the_limit_of_a_customer() {
    let world = declining(&format!("has(balance) ? {CALL} + amount > 2000 : amount > 2000"));
    assert_eq!(world.answer_to(payment(3_000, "JPY"))["outcome"], "approve");
    assert_eq!(world.answer_to(payment(400_000, "JPY"))["outcome"], "decline");
}

#[test]
fn a_rule_with_a_count_has_its_limit_in_the_reporting_currency() {
    let count = r#"window_count("10m", card)"#;
    let world = declining(&format!("amount < 5 && {count} >= 8")).window(count, Value::Int(8));
    assert_eq!(world.answer_to(payment(100, "JPY"))["outcome"], "decline");
    assert_eq!(world.answer_to(payment(1_000, "JPY"))["outcome"], "approve");
}

#[test]
fn two_rules_with_the_same_limit_keep_their_own_currencies() {
    let rule =
        |id, when: &str, outcome| json!({"id": id, "when": when, "then": {"outcome": outcome}});
    let sent = rule("sent", "amount > 2000", "review");
    let converted = rule("converted", &format!("amount > 2000 && {CALL} >= 0"), "decline");

    for rules in [json!([sent, converted]), json!([converted, sent])] {
        let world = world(rates()).rules("risk", rules).window(CALL, decimal("0"));
        assert_eq!(world.answer_to(payment(3_000, "JPY"))["outcome"], "review");
    }
}

#[test]
fn an_amount_stays_as_sent_where_it_meets_no_limit_of_the_reporting_currency() {
    for when in ["amount == 3000", "amount > balance", r#"currency == "JPY" && amount > 2000"#] {
        let world = declining(&format!("{CALL} > 2000 || {when}")).window(CALL, decimal("0"));
        let mut input = payment(3_000, "JPY");
        input["balance"] = json!(2_500);
        assert_eq!(world.answer_to(input)["outcome"], "decline", "{when}");
    }
}

#[test]
fn a_rule_without_a_window_converts_by_a_call() {
    let world = declining("converted(amount) > 2000").with("windows", json!({}));
    assert_eq!(world.answer_to(payment(3_000, "JPY"))["outcome"], "approve");
    assert_eq!(world.answer_to(payment(400_000, "JPY"))["outcome"], "decline");
    assert_eq!(world.answer_to(payment(20, "GBP"))["degraded"], json!(["rate_missing"]));
}

#[test]
fn the_condition_of_a_window_has_its_limits_in_the_reporting_currency() {
    let small = json!({"of": "count", "over": "1h", "key": "card", "where": "amount < 5"});
    let world = world(rates()).with("windows", json!({"small": small})).with("rules", json!([]));
    let keys = |amount, currency| -> Vec<Value> {
        let events = world.decide(payment(amount, currency)).window_events;
        events.into_iter().map(|event| event.key).collect()
    };

    assert_eq!(keys(1, "EUR").len(), 1);
    assert_eq!(keys(100, "JPY"), keys(1, "EUR"));
    assert_eq!(keys(1_000, "JPY"), []);
}

#[test]
fn stated_minor_units_convert_yen_into_cents() {
    let mut record = rates();
    record["minor_units"] = json!(true);
    let in_cents = event_of(&world(record), payment(3_000, "JPY"));
    let in_euros = event_of(&world(rates()), payment(3_000, "JPY"));

    assert_eq!(in_cents.value, Some(decimal("1830")));
    assert_ne!(in_cents.read.series_text(), in_euros.read.series_text());
}

#[test]
fn an_amount_beside_a_feature_over_money_is_converted() {
    let features =
        json!({"paid": CALL, "again": "features.paid", "with_this": "features.again + amount"});

    for when in ["features.again + amount > 2000", "features.with_this > 2000"] {
        for (spent, outcome) in [("1981", "approve"), ("1982", "decline")] {
            let rules = json!([{"id": "limit", "when": when, "then": {"outcome": "decline"}}]);
            let world = world(rates()).with("features", features.clone()).rules("risk", rules);
            let world = world.window(CALL, decimal(spent));
            assert_eq!(world.answer_to(payment(3_000, "JPY"))["outcome"], outcome, "{when}");
        }
    }
}

#[test]
fn a_first_rate_makes_a_new_series_and_keeps_models_valid() {
    let mut world = with_model_of(EvaluationVersion::CURRENT);
    let before = world.compile();
    world.flow["record"]["rates"]["USD"] = json!(0.9);
    let after = world.compile();

    assert_ne!(before.windows()[0].series_text(), after.windows()[0].series_text());
    assert_eq!(after.changed_definitions(&world.models["m"]), []);
}

#[test]
fn a_recount_uses_the_rate_of_the_decision() {
    let today = world(json!({"reporting_currency": "EUR", "rates": {"JPY": 0.01}})).compile();

    for (earlier, amount) in [
        (rates(), "18.3"),
        (json!({"reporting_currency": "EUR"}), "30"),
        (json!({"reporting_currency": "USD", "rates": {"JPY": 0.007}}), "30"),
    ] {
        let earlier = world(earlier);
        let record = earlier.decide(payment(3_000, "JPY")).record;
        let events = today.recounted_events(&record, Some(&*earlier.compile()));

        let values: Vec<_> = events.into_iter().map(|event| event.value).collect();
        assert_eq!(values, [Some(decimal(amount)), Some(decimal(amount))]);
    }
}

#[test]
fn a_window_of_another_flow_uses_the_rates_of_that_flow() {
    let mut counted = world(rates()).flow;
    counted["flow"] = json!("payment");
    let window =
        json!({"of": "sum", "over": "1h", "key": "card", "value": "amount", "flow": "payment"});
    let mut world =
        World::new(flow()).with("windows", json!({"paid": window})).with("rules", json!([]));
    world.other_flows.insert("payment".into(), Arc::new(serde_json::from_value(counted).unwrap()));

    let reader = world.compile();
    let input = object(payment(3_000, "JPY"));
    let paid =
        CountedDecision { flow: "payment", input: &input, as_of: NOW, outcome: None, label: None };
    let events = reader.window_events_of(&paid);
    let session = world.begin(&reader, request(json!({"card": "c"})));
    assert_eq!(events[0].key, session.window_queries()[0].key);
    assert_eq!(events[0].value, Some(decimal("18.3")));

    let reduced = reader.counted_part(&world.other_flows["payment"]);
    world.other_flows.insert("payment".into(), Arc::new(serde_json::from_value(reduced).unwrap()));
    assert_eq!(world.compile().content_hash(), reader.content_hash());
}

/// Returns a flow whose model was trained by an evaluation version.
fn with_model_of(evaluation: EvaluationVersion) -> World {
    let features =
        json!({"total": format!("{CALL} + amount"), "twice": "features.total + windows.spent"});
    let world = world(rates()).with("features", features);
    let column = |name: &str| ModelColumn { name: name.to_owned(), kind: ColumnKind::Number };
    let columns = vec![column("spent"), column("twice")];

    let training = World { evaluation, ..world };
    let definitions = training.compile().definitions(&columns);

    let mut world = training.risk_model("m", 0.1).with("models", json!({"risk": {"model": "m"}}));
    world.evaluation = EvaluationVersion::CURRENT;
    let model = Arc::make_mut(world.models.get_mut("m").unwrap());
    model.columns = columns;
    model.definitions = definitions;
    world
}

#[test]
fn a_stored_model_keeps_the_windows_that_it_learnt_from() {
    let world = with_model_of(EvaluationVersion::V5);
    let flow = world.compile();
    assert_eq!(flow.changed_definitions(&world.models["m"]), []);

    let columns = flow.with_mixed_copies(&world.models["m"].columns);
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    assert_eq!(names, ["spent", "twice", "spent__mixed", "twice__mixed"]);

    // The old series has 5,000, and the new one 30 euros.
    let mut session = world.begin(&flow, request(payment(3_000, "JPY")));
    let values = session.window_queries().iter().map(|query| {
        let is_old = query.read.series_text() == r#""24h", card, amount)"#;
        Some(decimal(if is_old { "5000" } else { "30" }))
    });
    let values = values.collect();
    session.set_windows(values, 0);
    session.run_rules(&mut Scratch::default());
    assert_eq!(session.model_calls()[0].row, [5_000.0, 13_000.0].map(ModelValue::Number));

    let decided = world.decide(payment(3_000, "JPY"));
    let counts =
        |amount| decided.window_events.iter().any(|event| event.value == Some(decimal(amount)));
    assert!(counts("3000") && counts("18.3"));
    world.assert_replays(&decided.seal(38, false).unwrap().record);
}

#[test]
fn the_old_windows_go_with_the_last_model_that_needs_them() {
    let world = with_model_of(EvaluationVersion::CURRENT);
    let flow = world.compile();
    assert_eq!(flow.changed_definitions(&world.models["m"]), []);
    assert!(flow.windows().iter().all(|read| read.money.is_some()));
}
