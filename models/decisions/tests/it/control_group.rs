//! Tests of control groups: who is drawn, which declines stay, and what the record shows.

use serde_json::{Value as Json, json};
use verdict_config::definition::{FlowDefinition, Outcome};
use verdict_config::kinds::Kind;
use verdict_decisions::{
    BeginOptions, DecideRequest, DecisionRecord, ExplainOptions, ModelFailure, SerializedDecision,
    explain,
};
use verdict_rules::Scratch;

use super::support::{NOW, World, flow, request, rule};

const SECRET: [u8; 16] = [7; 16];

/// Returns a flow whose model declines every request.
fn world(rules: Json) -> World {
    let model = json!({"model": "risk", "points_per_logit": 200.0, "points_max": 1000});
    World::new(flow())
        .with("unit", json!("card"))
        .with("models", json!({"risk": model}))
        .with("training", json!({"control_group": 10}))
        .rules("risk", rules)
        .list("stolen", &["XX"])
        .risk_model("risk", 0.99)
}

fn plain() -> World {
    world(json!([rule("small", "fraud", json!({"points": 1}))]))
}

fn payment(card: u32) -> DecideRequest {
    request(json!({"text": "t", "amount": 5, "country": "XX", "card": format!("card-{card}")}))
}

fn decide(world: &World, request: DecideRequest) -> SerializedDecision {
    let mut session = world.begin(&world.compile(), request);
    session.draw_control_group(&SECRET);
    world.drive(&mut session);
    session.conclude(&mut Scratch::default()).seal(1, false).unwrap()
}

/// Returns the numbers below 2,000 whose requests the flow approves.
fn approved(
    world: &World,
    secret: [u8; 16],
    make: impl Fn(u32) -> (DecideRequest, String),
) -> Vec<u32> {
    let flow = world.compile();
    let is_approved = |number: &u32| {
        let (request, id) = make(*number);
        let options = BeginOptions {
            request,
            flags: &world.flags,
            region: None,
            id: id.into(),
            received_at: NOW,
            revision: 1,
            lists: &Default::default(),
            snoozes: &[],
        };
        let mut session = flow.begin(options).unwrap();
        session.draw_control_group(&secret);
        world.drive(&mut session);
        session.conclude(&mut Scratch::default()).decision.outcome == Outcome::Approve
    };
    (0..2_000).filter(is_approved).collect()
}

fn approved_cards(world: &World, secret: [u8; 16]) -> Vec<u32> {
    approved(world, secret, |card| (payment(card), "one".to_owned()))
}

fn drawn_card() -> u32 {
    let world = plain();
    let is_drawn = |card: &u32| decide(&world, payment(*card)).decision.control_group.is_some();
    (0..200).find(is_drawn).unwrap()
}

#[test]
fn the_share_depends_on_unit_and_secret_only() {
    let cards = approved_cards(&plain(), SECRET);
    // The expected count is 200, with a standard deviation of 13.4.
    assert!((160..=240).contains(&cards.len()), "{}", cards.len());
    assert_eq!(approved(&plain(), SECRET, |card| (payment(card), format!("id-{card}"))), cards);
    let others = approved_cards(&plain(), [8; 16]);
    assert!(others.iter().filter(|card| cards.contains(card)).count() < 40);
    let fewer = approved_cards(&plain().with("training", json!({"control_group": 2})), SECRET);
    assert!((20..=60).contains(&fewer.len()), "{}", fewer.len());
    assert!(fewer.iter().all(|card| cards.contains(card)));
}

#[test]
fn without_a_unit_the_id_of_the_decision_draws() {
    let without_card = |number| (request(json!({"text": "t"})), format!("id-{number}"));
    let count = approved(&plain(), SECRET, without_card).len();
    assert!((160..=240).contains(&count), "{count}");
}

#[test]
fn record_replay_and_explanation_show_the_control_group() {
    let (world, card) = (plain(), drawn_card());
    let sealed = decide(&world, payment(card));
    let response: Json = serde_json::from_slice(&sealed.answer).unwrap();
    assert_eq!(response["outcome"], "approve");
    assert_eq!(response["risk"]["level"], "critical");
    assert_eq!(response["control_group"], json!({"percent": 10.0}));
    let record = DecisionRecord::decode(&sealed.record.encode_open().unwrap(), None).unwrap();
    assert_eq!(record.control_weight(), Some(10.0));
    world.assert_replays(&record);
    let explained =
        explain(&record, &world.compile(), ExplainOptions::default(), &mut Scratch::default());
    let explained = serde_json::to_value(explained.unwrap()).unwrap();
    assert_eq!(explained["outcome"], "approve");
    let expected = json!([
        {"source": "level:critical", "outcome": "decline", "suppressed": true},
        {"source": "control_group", "outcome": "approve", "suppressed": false},
    ]);
    assert_eq!(explained["outcomes"], expected);
    assert_eq!(explained["stages"].as_array().unwrap().last().unwrap()["stage"], "control_group");

    let mut others = (0..200).map(|card| decide(&world, payment(card)).record);
    let declined = others.find(|record| record.open.outcome == Outcome::Decline).unwrap();
    assert_eq!(declined.control_weight(), None);
    world.assert_replays(&declined);
}

#[test]
fn only_a_decline_by_the_score_is_lifted() {
    let card = drawn_card();
    let with_rule = |category, then| world(json!([rule("r", category, then)]));
    let listed = |points: i32| {
        let when = "listed(\"stolen\", country)";
        world(json!([{"id": "r", "when": when, "then": {"points": points}}]))
    };
    let critical =
        |outcome: &str| plain().with("score", json!({"outcomes": {"critical": outcome}}));
    let cases = [
        (with_rule("fraud", json!({"points": 900})), Outcome::Approve, true),
        (with_rule("fraud", json!({"floor": 300})), Outcome::Approve, true),
        (listed(50), Outcome::Approve, true),
        (listed(900), Outcome::Decline, false),
        (with_rule("fraud", json!({"floor": 900})), Outcome::Decline, false),
        (with_rule("fraud", json!({"outcome": "decline"})), Outcome::Decline, false),
        (with_rule("fraud", json!({"outcome": "review"})), Outcome::Decline, false),
        (with_rule("fraud", json!({"outcome": "block"})), Outcome::Block, false),
        (with_rule("sanctions", json!({"points": 1})), Outcome::Decline, false),
        (critical("block"), Outcome::Block, false),
        (critical("review"), Outcome::Review, false),
        (plain().answer("risk", &[0.01, 0.99], Some(9.0)), Outcome::Decline, false),
        (plain().fails("risk", ModelFailure::Failed), Outcome::Review, false),
        (plain().risk_model("risk", 0.1), Outcome::Approve, false),
        (plain().with("training", json!({})), Outcome::Decline, false),
    ];
    for (position, (world, outcome, is_control)) in cases.into_iter().enumerate() {
        let record = decide(&world, payment(card)).record;
        let found = (record.open.outcome, record.control_weight().is_some());
        assert_eq!(found, (outcome, is_control), "case {position}");
        world.assert_replays(&record);
    }
}

#[test]
fn tests_are_never_in_the_control_group() {
    let test = DecideRequest { test: true, ..payment(drawn_card()) };
    assert_eq!(decide(&plain(), test).decision.outcome, Outcome::Decline);
}

#[test]
fn the_key_training_is_checked_against_the_flow() {
    let paths = |training: Json| -> Vec<String> {
        let fields = json!({"a": {"type": "int"}, "b": {"type": "int", "sensitive": true}});
        let flow = json!({"flow": "x", "fields": fields, "training": training});
        let faults = FlowDefinition::parse("x", &flow).err().unwrap_or_default();
        faults.into_iter().map(|fault| fault.path.replace("training.", "")).collect()
    };
    assert!(paths(json!({"control_group": 10, "sensitive": ["b"]})).is_empty());
    for percent in [0.0, -1.0, 10.5] {
        assert_eq!(paths(json!({"control_group": percent})), ["control_group"]);
    }
    assert_eq!(paths(json!({"one_row_per_unit": true})), ["one_row_per_unit"]);
    let found = paths(json!({"sensitive": ["b", "a", "c", "b"]}));
    assert_eq!(found, ["sensitive[1]", "sensitive[2]", "sensitive[3]"]);
}

#[test]
fn shadow_mode_has_no_control_group() {
    let sealed = decide(&plain().with("mode", json!("shadow")), payment(drawn_card()));
    assert_eq!(sealed.decision.shadow_outcome, Some(Outcome::Decline));
    assert_eq!(sealed.record.control_weight(), None);
}
