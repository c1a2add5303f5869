//! Tests of shadow mode: it changes the outcome of the response, and nothing else.

use serde_json::{Value as Json, json};
use verdict_config::definition::Outcome;
use verdict_decisions::{ExplainOptions, ModelFailure, NoModels, RulesFailure, explain};
use verdict_rules::Scratch;

use super::support::{World, flow, request, rule};

fn asking_for(outcome: &str) -> World {
    World::new(flow()).rules("risk", json!([rule("large", "fraud", json!({"outcome": outcome}))]))
}

fn in_shadow(world: World) -> World {
    world.with("mode", json!("shadow"))
}

fn payment() -> Json {
    json!({"amount": 5, "card": "c", "text": "t"})
}

fn counting_declines() -> World {
    let window =
        json!({"of": "count", "over": "1d", "key": "card", "where": "outcome == \"decline\""});
    in_shadow(asking_for("decline")).with("windows", json!({"declines": window}))
}

#[test]
fn every_path_approves_and_keeps_the_rest_of_its_response() {
    let mut worlds: Vec<_> =
        Outcome::ALL.iter().map(|outcome| (asking_for(outcome.as_str()), *outcome)).collect();
    let switched_off =
        asking_for("block").with("switches", json!({"flow": "on"})).flag("on", json!(false));
    let failed_model = asking_for("challenge")
        .with("models", json!({"risk": {"model": "risk"}}))
        .risk_model("risk", 0.1)
        .fails("risk", ModelFailure::TimedOut);
    let failed_rules = World { rules_failure: Some(RulesFailure::Failed), ..asking_for("block") }
        .with("on_failure", json!({"rules": "review"}));
    worlds.extend([switched_off, failed_model, failed_rules].map(|world| (world, Outcome::Review)));

    for (live, outcome) in worlds {
        let mut expected = live.answer_to(payment());
        assert_eq!(expected["outcome"], json!(outcome));
        assert_eq!(expected.get("enforced"), None);
        expected["outcome"] = json!("approve");
        expected["enforced"] = json!(false);
        expected["shadow_outcome"] = json!(outcome);

        let shadow = in_shadow(live);
        assert_eq!(shadow.answer_to(payment()), expected);

        let record = shadow.decide(payment()).seal(1, false).unwrap().record;
        let outcomes = (Outcome::Approve, Some(outcome));
        assert_eq!((record.open.outcome, record.open.shadow_outcome()), outcomes);
        assert!(!record.open.is_imported());

        let explained =
            explain(&record, &shadow.compile(), ExplainOptions::default(), &mut Scratch::new())
                .unwrap();
        assert_eq!((explained.outcome, explained.shadow_outcome), outcomes);
    }
}

#[test]
fn tests_and_backtests_judge_the_live_outcome() {
    let tests = ["decline", "approve"]
        .map(|outcome| json!({"input": payment(), "expect": {"outcome": outcome}}));
    let world = in_shadow(asking_for("decline")).with("tests", json!(tests));
    let flow = world.compile();

    let results = flow.run_tests(&world.flags, &NoModels).results;
    assert!(results[0].failures.is_empty());
    assert_eq!(results[1].failures, ["expected outcome approve, got decline"]);

    let mut session = world.begin(&flow, request(payment()));
    assert_eq!(session.decide_briefly(&NoModels, &mut Scratch::new()).outcome, Outcome::Decline);
}

#[test]
fn windows_count_the_live_outcome_also_from_a_record() {
    let world = counting_declines();
    let decided = world.decide(payment());
    let events = decided.window_events.clone();

    assert_eq!(events.len(), 1);
    assert_eq!(world.compile().window_events(&decided.record), events);
    assert_eq!(world.compile().window_events(&decided.seal(1, false).unwrap().record), events);
}

#[test]
fn an_imported_payment_keeps_the_outcome_of_its_file() {
    let world = counting_declines();
    for (of_file, outcome, events) in
        [(Some(Outcome::Review), Outcome::Review, 0), (None, Outcome::Decline, 1)]
    {
        let mut session = world.begin(&world.compile(), request(payment()));
        session.set_imported(of_file);
        world.drive(&mut session);
        let decided = session.conclude(&mut Scratch::new());
        assert_eq!(decided.window_events.len(), events);

        let record = decided.seal(1, false).unwrap().record;
        assert!(record.open.is_imported());
        assert_eq!((record.open.outcome, record.open.live_outcome()), (outcome, Outcome::Decline));
        assert_eq!(world.compile().window_events(&record).len(), events);
        world.assert_replays(&record);
    }
}

#[test]
fn the_warning_names_sanctions_and_blocking_rules() {
    let rules = json!([
        rule("embargo", "sanctions", json!({"outcome": "review"})),
        rule("stolen", "fraud", json!({"outcome": "block"})),
        rule("large", "fraud", json!({"outcome": "decline"})),
        rule("odd", "fraud", json!({"points": 5})),
    ]);
    let live = World::new(flow()).rules("risk", rules);
    assert_eq!(live.compile().shadow_finding(), None);

    assert_eq!(
        in_shadow(live).compile().shadow_finding().unwrap().message,
        "the flow is in shadow mode, so these sanctions rules stop nobody: embargo; these blocking \
         rules stop nobody: stolen, large"
    );
}
