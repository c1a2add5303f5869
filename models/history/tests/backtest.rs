//! Backtests of small histories, whose results are computed by hand.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, from_value, json};
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelValue, ListDefinition, ListRows, Outcome, RowChange};
use verdict_config::flags::FlagSet;
use verdict_config::model::{ColumnKind, ModelColumn, ModelScores, ModelTask, ModelValue};
use verdict_decisions::{
    CompiledFlow, FlowDependencies, ListEdits, ListHistory, ModelCall, ModelInterface,
    RuleSetDependency, TestScorer,
};
use verdict_history::backtest::{Backtest, BacktestReport, BaseKind, Case, Compared, Disposition};
use verdict_history::{Knowledge, PastDecision, Timeline};
use verdict_labels::fate::{Facts, Reports, SilenceMeans, Waiver};
use verdict_rules::RuleLimits;

const FRAUD: Option<LabelValue> = Some(LabelValue::Positive);
const GOOD: Option<LabelValue> = Some(LabelValue::Negative);

/// A model whose probability is a thousandth of the amount.
struct ByAmount;

impl TestScorer for ByAmount {
    fn score(&self, call: &ModelCall) -> Result<ModelScores, String> {
        let [ModelValue::Number(amount)] = call.row[..] else { return Err("no amount".into()) };
        let risk = amount as f32 / 1_000.0;
        Ok(ModelScores {
            scores: vec![1.0 - risk, risk],
            ood_distance: None,
            kernel: "test".into(),
        })
    }
}

/// Compiles a flow with these rules, and with more keys of its definition.
fn timeline(rules: Json, more: Json) -> Timeline {
    timeline_with(rules, more, |_| ())
}

fn timeline_with(rules: Json, more: Json, edit: impl Fn(&mut ModelInterface)) -> Timeline {
    let mut flow = json!({"flow": "pay", "rules": ["risk"], "unit": "card", "fields": {
        "card": {"type": "symbol", "sensitive": true},
        "country": {"type": "symbol"},
        "amount": {"type": "decimal"},
    }});
    flow.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let set = from_value(json!({"rule_set": "risk", "flow": "pay", "rules": rules})).unwrap();
    let set = RuleSetDependency { definition: Arc::new(set), revision: 1, compiled: None };
    let mut model = ModelInterface {
        name: "m".into(),
        version: "1".into(),
        content_hash: "hash".into(),
        task: ModelTask::Classification,
        labels: vec!["good".into(), "bad".into()],
        positive_label: Some("bad".into()),
        columns: vec![ModelColumn { name: "amount".into(), kind: ColumnKind::Number }],
        ood_threshold: None,
        definitions: Default::default(),
        training_period: Some([payment(-100, 0).as_of, payment(-50, 0).as_of]),
        metrics: from_value(json!({"n": 40, "auc": 0.75, "options.depth": 4})).unwrap(),
        ranges: Vec::new(),
        complete_columns: Vec::new(),
    };
    edit(&mut model);
    let flags = Arc::new(FlagSet::default());
    let stolen = from_value(json!({"entries": [{"value": "card-1"}]})).unwrap();
    let parts = FlowDependencies {
        rule_sets: &BTreeMap::from([("risk".to_owned(), set)]),
        lists: &BTreeMap::from([("stolen".to_owned(), Arc::new(stolen))]),
        snoozes: &BTreeMap::new(),
        tables: &BTreeMap::new(),
        flows: &BTreeMap::new(),
        labels: &BTreeMap::new(),
        models: &BTreeMap::from([("m".to_owned(), Arc::new(model))]),
        flags: &flags,
        experiments: &[],
        limits: RuleLimits::default(),
    };
    let flow = CompiledFlow::compile(&from_value(flow).unwrap(), &parts).unwrap();
    Timeline::new(Arc::new(flow), flags, Knowledge { labels: true, other_flows: false })
}

/// Returns a rule that hits above an amount.
fn above(amount: u32, then: Json) -> Json {
    json!({"id": format!("above_{amount}"), "when": format!("amount > {amount}"), "then": then})
}

fn declining(amount: u32) -> Timeline {
    timeline(json!([above(amount, json!({"outcome": "decline"}))]), json!({}))
}

fn start(draft: Timeline, base: Option<Timeline>, options: Json) -> Backtest {
    Backtest::new(draft, base, from_value(options).unwrap()).unwrap()
}

/// Returns a payment of the card `card-1`, so many hours after the start of 2026.
fn payment(hour: i64, amount: u32) -> PastDecision {
    PastDecision {
        id: format!("p{hour}").into(),
        as_of: TimestampMs(1_767_225_600_000 + hour * 3_600_000),
        input: from_value(json!({"card": "card-1", "amount": amount, "country": "DE"})).unwrap(),
        ..PastDecision::default()
    }
}

/// Returns a young case with the outcome of its history. A fraud has a chargeback.
fn labelled(past: &PastDecision, label: Option<LabelValue>) -> Case<'_> {
    let facts = Facts {
        outcome: past.outcome.unwrap_or(Outcome::Approve),
        waiver: None,
        reports: Reports { label, is_charged_back: label == FRAUD, ..Reports::default() },
        silence: SilenceMeans::TooEarly,
    };
    Case::new(past, facts)
}

fn add(backtest: &mut Backtest, case: Case<'_>) -> Compared {
    backtest.add(case, [&ByAmount, &ByAmount])
}

fn run(mut backtest: Backtest, rows: &[(i64, u32, Option<LabelValue>)]) -> BacktestReport {
    for &(hour, amount, label) in rows {
        add(&mut backtest, labelled(&payment(hour, amount), label));
    }
    backtest.finish()
}

fn has_note(report: &BacktestReport, text: &str) -> bool {
    report.notes.iter().any(|note| note.contains(text))
}

#[test]
fn an_entry_counts_in_its_period_and_that_of_a_candidate_throughout() {
    let change = |revision: u64, hour: i64| RowChange {
        revision,
        at: payment(hour, 0).as_of,
        ..RowChange::default()
    };
    let patch = |rows: &ListRows, patch: Json, change: RowChange| {
        rows.patched(&ListDefinition::default(), &from_value(patch).unwrap(), change).unwrap().0
    };
    let outcomes = |rows: &ListRows| {
        let when = "listed('stolen', country)";
        let rules = json!([{"id": "stolen", "when": when, "then": {"outcome": "decline"}}]);
        let edits = ListEdits::default().with_rows([("stolen", rows)].into_iter());
        let lists = ListHistory::new(&edits, ["stolen"].into_iter(), 2);
        let mut timeline = timeline(rules, json!({})).with_lists(lists);
        [0, 2, 4].map(|hour| {
            let mut session = timeline.begin(&payment(hour, 1)).unwrap();
            timeline.decide(&mut session, &ByAmount).outcome
        })
    };

    let add = json!({"add": [{"value": "de"}]});
    let added = patch(&ListRows::default(), add.clone(), change(1, 1));
    let ended = patch(&added, json!({"remove": ["de"]}), change(2, 3));
    assert_eq!(outcomes(&ended), [Outcome::Approve, Outcome::Decline, Outcome::Approve]);
    assert_eq!(outcomes(&patch(&ended, add, change(3, 9))), [Outcome::Decline; 3]);
}

#[test]
fn a_stricter_draft_has_its_changes_errors_money_rules_and_reviews() {
    let rules = json!([
        above(100, json!({"outcome": "review"})),
        above(500, json!({"outcome": "decline"}))
    ]);
    let costs = json!({"costs": {"false_alarm": 10, "review": 2}});
    let backtest = start(timeline(rules, json!({})), Some(declining(800)), costs);
    let rows = [
        (0, 20, GOOD),
        (1, 50, FRAUD),
        (2, 200, FRAUD),
        (3, 300, GOOD),
        (48, 400, None),
        (49, 600, FRAUD),
        (50, 900, GOOD),
    ];
    let report = run(backtest, &rows);
    let document = json!(report);
    assert_eq!((report.decisions, report.changed, &report.proof), (7, 4, &None));
    let changes = document["changes"].as_array().unwrap().iter();
    let changes: Json = changes
        .map(|it| json!([it["from"], it["to"], it["count"], it["positives"], it["amount"]]))
        .collect();
    assert_eq!(
        changes,
        json!([["approve", "review", 3, 1, 900.0], ["approve", "decline", 1, 1, 600.0]])
    );

    let (base, draft) = (&report.base, &report.draft);
    assert_eq!((base.caught, base.missed, base.false_alarms, base.cost), (0, 3, 1, Some(860.0)));
    assert_eq!((draft.caught, draft.missed, draft.false_alarms, draft.cost), (2, 1, 2, Some(74.0)));
    assert_eq!((draft.amount_caught, draft.amount_false_alarms), (800.0, 1_200.0));
    // The day without decisions counts in the mean.
    assert_eq!(json!(draft.reviews), json!({"mean": 1.0, "peak": 2, "peak_day": "2026-01-01"}));
    assert_eq!(report.reviews.iter().map(|day| day.draft).collect::<Vec<_>>(), [2, 0, 1]);
    let rule = &draft.rules[0];
    assert_eq!((&*rule.rule, rule.tally.count, rule.changed), ("above_100", 5, 4));
    assert_eq!((rule.tally.positives, rule.missed, rule.tally.negatives), (2, 1, 2));
    let segments = report.segments.iter().map(|it| (&*it.value, it.tally.count, it.changed));
    assert_eq!(
        segments.collect::<Vec<_>>(),
        [("10 to below 100", 2, 0), ("100 to below 1000", 5, 4)]
    );
    let example = report.examples.iter().find(|it| it.id == "p49").unwrap();
    assert_eq!((example.to, example.rules_after.len()), (Disposition::Decline, 2));
    assert!(has_note(&report, "1 of 7 decisions are undisputed"), "{:?}", report.notes);
    assert_eq!(from_value::<BacktestReport>(document).unwrap(), report);
}

#[test]
fn learnt_rows_only_warm_the_windows() {
    let more = json!({
        "models": {"risk": {"model": "m", "points_per_logit": 100}},
        "windows": {"tries": {"of": "count", "over": "30d", "key": "card"}},
    });
    let rule = json!({"id": "fourth", "when": "windows.tries == 3", "then": {"outcome": "block"}});
    let backtest = || start(timeline(json!([rule]), more.clone()), None, json!({}));
    let rows = [(-100, 1, FRAUD), (-60, 1, FRAUD), (-50, 1, GOOD), (-49, 1, FRAUD)];

    let report = run(backtest(), &rows);
    assert_eq!((report.decisions, report.trained_on, report.total.positives), (1, 3, 1));
    assert_eq!(report.draft.rules[0].tally.count, 1);
    assert!(report.held_out.is_empty());

    let report = run(backtest(), &rows[..3]);
    assert_eq!((report.decisions, report.trained_on), (0, 3));
    assert_eq!(json!(report.held_out), json!({"m": {"n": 40.0, "auc": 0.75}}));
    assert!(has_note(&report, "on 40 held-out rows: auc 0.750."), "{:?}", report.notes);
}

#[test]
fn a_retrained_model_gives_way_to_the_recorded_score_unless_the_draft_replaces_it() {
    let side = |hash: &str| {
        let more = json!({
            "models": {"risk": {"model": "m", "points_per_logit": 100}},
            "score": {"base": 500},
        });
        timeline_with(json!([]), more, |model| {
            let metrics = json!({"decisions_until_ms": payment(10, 0).as_of.0, "test.auc": 0.5});
            model.metrics = from_value(metrics).unwrap();
            model.content_hash = hash.into();
        })
    };
    let even = ModelScores { scores: vec![0.5, 0.5], ood_distance: None, kernel: "test".into() };
    let scores = [("m".to_owned(), even)];
    let risk_at = |backtest: &mut Backtest, hour| {
        let past = payment(hour, 900);
        let compared = add(backtest, Case { scores: &scores, ..labelled(&past, FRAUD) });
        compared.draft.unwrap().unwrap().risk_score
    };

    let mut same = start(side("a"), Some(side("a")), json!({}));
    add(&mut same, labelled(&payment(9, 900), FRAUD));
    assert_eq!([risk_at(&mut same, 10), risk_at(&mut same, 11)], [Some(500), Some(720)]);
    let report = same.finish();
    assert_eq!((report.decisions, report.trained_on), (2, 1));

    let mut replaced = start(side("b"), Some(side("a")), json!({}));
    risk_at(&mut replaced, 10);
    let report = replaced.finish();
    assert_eq!((report.decisions, json!(report.held_out)), (0, json!({"m": {"auc": 0.5}})));
    assert!(has_note(&report, "on held-out rows: auc 0.500."), "{:?}", report.notes);
}

#[test]
fn the_curve_has_probabilities_and_the_cheapest_threshold() {
    let more = json!({
        "models": {"risk": {"model": "m", "points_per_logit": 100}},
        "score": {"base": 500},
    });
    let draft = timeline(json!([above(5_000, json!({"outcome": "block"}))]), more);
    let rows = [(0, 100, GOOD), (1, 200, FRAUD), (2, 400, GOOD), (3, 500, FRAUD), (4, 900, FRAUD)];
    let report = run(start(draft, None, json!({"costs": {"false_alarm": 250}})), &rows);
    assert_eq!(report.base_kind, BaseKind::Approve);
    let curve: Vec<_> =
        report.curve.iter().map(|it| (it.threshold, it.flagged, it.cost.unwrap())).collect();
    assert_eq!(
        curve,
        [(280, 5, 500.0), (361, 4, 250.0), (459, 3, 450.0), (500, 2, 200.0), (720, 1, 700.0)]
    );
    let best = report.best_threshold.as_ref().unwrap();
    assert_eq!((best.threshold, best.probability, best.precision), (500, Some(0.5), Some(1.0)));
    for score in ["risk_score", "scores.risk"] {
        assert!((report.draft.average_precision[score] - 2.75 / 3.0).abs() < 1e-12, "{score}");
    }
    // Precision and recall, cost and money, and the reviews of both sides.
    assert_eq!(report.html().matches("<polyline").count(), 6);
}

#[test]
fn windows_follow_the_outcomes_of_their_own_side_also_before_the_period() {
    let side = |limit| {
        let again =
            json!({"id": "again", "when": "windows.declined >= 1", "then": {"outcome": "block"}});
        let window =
            json!({"of": "count", "over": "1d", "key": "card", "where": "outcome == \"decline\""});
        let rules = json!([above(limit, json!({"outcome": "decline"})), again]);
        timeline(rules, json!({"windows": {"declined": window}}))
    };
    let mut backtest = start(side(100), Some(side(800)), json!({}));
    let early = PastDecision { outcome: Some(Outcome::Approve), ..payment(0, 200) };
    add(&mut backtest, Case { is_selected: false, ..labelled(&early, GOOD) });
    let report = run(backtest, &[(1, 5, GOOD)]);
    let change = &report.changes[0];
    assert_eq!(
        (report.decisions, change.from, change.to),
        (1, Disposition::Approve, Disposition::Block)
    );

    let mut plain = start(declining(100), None, json!({}));
    assert_eq!(add(&mut plain, Case { is_selected: false, ..labelled(&early, GOOD) }).draft, None);
}

#[test]
fn the_proof_replays_only_the_decisions_of_the_base() {
    let base = declining(100);
    let hash = *base.flow().content_hash();
    let mut backtest = start(declining(100), Some(base), json!({}));
    for (hour, amount, decided_by) in [(0, 5, hash), (1, 200, hash), (2, 200, [0; 32])] {
        let past = PastDecision { outcome: Some(Outcome::Approve), ..payment(hour, amount) };
        add(&mut backtest, Case { decided_by: Some(decided_by), ..labelled(&past, None) });
    }
    let proof = backtest.finish().proof.unwrap();
    assert_eq!((proof.replayed, proof.differing, proof.not_replayed), (2, 1, 1));
    assert_eq!((&*proof.examples[0].id, proof.examples[0].to), ("p1", Disposition::Decline));
}

/// Runs 200 declines of 300 each. Every tenth is in a control group, and the first of these are frauds.
fn with_control_group(limit: u32, has_base: bool, frauds: i64) -> BacktestReport {
    let mut backtest = start(declining(limit), has_base.then(|| declining(100)), json!({}));
    for hour in 0..200 {
        let is_control = hour % 10 == 0;
        let outcome = Some(if is_control { Outcome::Approve } else { Outcome::Decline });
        let past = PastDecision { outcome, unit: Some(format!("u{hour}")), ..payment(hour, 300) };
        let label = if hour < frauds * 10 { FRAUD } else { GOOD }.filter(|_| is_control);
        add(
            &mut backtest,
            Case { control_weight: is_control.then_some(10.0), ..labelled(&past, label) },
        );
    }
    backtest.finish()
}

#[test]
fn a_control_group_is_no_change_and_estimates_what_a_looser_draft_lets_in() {
    let same = with_control_group(100, true, 3);
    assert_eq!((same.changed, same.proof.unwrap().differing, same.let_in.len()), (0, 0, 0));
    assert_eq!(with_control_group(100, false, 3).changed, 0);

    let looser = with_control_group(800, true, 3);
    assert!(looser.impact.as_ref().unwrap().warnings.concat().contains("By the control group"));
    let estimate = looser.let_in[0].estimate.as_ref().unwrap();
    assert_eq!((looser.declined, looser.let_in[0].tally.unlabelled()), (200, 180));
    assert_eq!((estimate.stands_for, estimate.positives, estimate.amount), (200.0, 30.0, 9_000.0));
    assert_eq!(estimate.positives_interval.map(f64::round), [6.0, 88.0]);
    assert!(has_note(&looser, "lets in 180 such requests"), "{:?}", looser.notes);

    let without_frauds = with_control_group(800, true, 0).let_in.remove(0).estimate.unwrap();
    assert_eq!(without_frauds.positives_interval.map(f64::round), [0.0, 37.0]);
}

#[test]
fn a_draft_does_not_let_in_what_its_base_approves() {
    let mut backtest = start(declining(800), Some(declining(800)), json!({}));
    let past = PastDecision { outcome: Some(Outcome::Decline), ..payment(0, 300) };
    add(&mut backtest, labelled(&past, None));

    let report = backtest.finish();
    assert_eq!((report.declined, report.let_in.len()), (1, 0));
}

#[test]
fn rejections_are_shown_and_users_texts_stay_texts() {
    let fields = json!({"card": {"type": "int", "sensitive": true}, "amount": {"type": "decimal"}});
    let draft =
        timeline(json!([above(100, json!({"outcome": "review"}))]), json!({"fields": fields}));
    let mut backtest = start(draft, Some(declining(100)), json!({"segments": ["country"]}));
    for hour in 0..30 {
        let mut past = payment(hour, 5);
        past.input["country"] = format!("<b>{hour}").into();
        add(&mut backtest, labelled(&past, FRAUD));
    }
    let report = backtest.finish();
    assert_eq!(
        (report.changed, report.changes[0].to, report.draft.caught),
        (30, Disposition::Rejected, 0)
    );
    let other = report.segments.last().unwrap();
    assert_eq!((report.segments.len(), &*other.value, other.tally.count), (21, "(other)", 10));
    let page = report.html();
    assert!(
        page.contains("&lt;b&gt;0") && !page.contains("<b>") && !page.contains("card-1"),
        "{page}"
    );
}

#[test]
fn options_that_cannot_apply_are_refused() {
    for (options, message) in [
        (json!({"segments": ["card"]}), "card is sensitive"),
        (json!({"segments": ["town"]}), "the flow has no column"),
        (json!({"money": "country"}), "country is no number"),
        (json!({"costs": {"review": -1}}), "at least 0"),
    ] {
        let fault = Backtest::new(declining(1), None, from_value(options).unwrap()).unwrap_err();
        assert!(fault.message.contains(message), "{fault}");
    }
}

#[test]
fn the_money_is_the_field_that_the_records_sum() {
    let flow = json!({"record": {"amount": "total"}, "fields": {
        "card": {"type": "symbol"},
        "amount": {"type": "int"},
        "total": {"type": "decimal"},
    }});
    let candidate = timeline(json!([above(1, json!({"outcome": "decline"}))]), flow);
    assert_eq!(start(candidate, None, json!({})).finish().money.as_deref(), Some("total"));
}

/// Returns the cells after the first of the row with this first cell.
fn row_of(report: &BacktestReport, name: &str) -> Vec<String> {
    let mut rows = report.tables().into_iter().flat_map(|table| table.rows);
    rows.find(|row| row[0] == name).unwrap().split_off(1)
}

#[test]
fn a_young_period_has_undisputed_payments_and_unknown_false_alarms() {
    let more = json!({"models": {"risk": {"model": "m", "points_per_logit": 100}}, "score": {"base": 200}});
    let draft = timeline(json!([above(100, json!({"outcome": "decline"}))]), more);
    let backtest = start(draft, None, json!({"costs": {"false_alarm": 5}}));
    let report = run(backtest, &[(0, 200, None), (1, 300, None), (2, 400, FRAUD), (3, 500, None)]);

    let impact = json!(report.impact);
    assert_eq!(impact["undisputed_stopped"], json!({"count": 3, "money": {"": 1000.0}}));
    assert_eq!(row_of(&report, "false alarms"), ["0", "unknown"]);
    assert_eq!(row_of(&report, "average precision of risk_score")[1], "unknown");

    let precisions: Vec<_> = report.curve.iter().map(|point| point.precision_so_far).collect();
    assert_eq!(precisions, [Some(0.25), Some(1.0 / 3.0), Some(0.5), None]);
    assert_eq!(report.draft.average_precision_so_far["risk_score"], 0.5);
    assert_eq!(report.best_threshold, None);
}

#[test]
fn a_challenge_is_no_decline_and_its_chargeback_is_a_loss() {
    let base = timeline(json!([above(100, json!({"outcome": "challenge"}))]), json!({}));
    let mut backtest = start(declining(100), Some(base), json!({}));
    for (amount, label, has_failed) in [(200, GOOD, false), (300, FRAUD, false), (400, None, true)]
    {
        let past = PastDecision { outcome: Some(Outcome::Challenge), ..payment(0, amount) };
        let mut case = labelled(&past, label);
        case.facts.reports.has_failed = has_failed;
        add(&mut backtest, case);
    }

    let impact = backtest.finish().impact.unwrap();
    assert_eq!(impact.stopped.all.count, 3);
    assert_eq!(json!(impact.undisputed_stopped), json!({"count": 1, "money": {"": 200.0}}));
    assert_eq!(
        json!(impact.lost),
        json!([{"count": 1, "money": {"": 300.0}}, {"count": 0, "money": {}}])
    );
}

#[test]
fn a_saving_that_depends_on_reviewers_gets_a_warning() {
    let draft = timeline(json!([above(100, json!({"outcome": "review"}))]), json!({}));
    let mut backtest = start(draft, Some(declining(1_000)), json!({}));
    for amount in [50, 300] {
        add(&mut backtest, labelled(&payment(0, amount), FRAUD));
    }

    let report = backtest.finish();
    assert!(has_note(&report, "sends 1 of the lost frauds to review"));
    assert_eq!(report.impact.unwrap().lost.map(|lost| lost.count), [2, 1]);
}

#[test]
fn the_removal_of_a_challenge_names_the_payments_that_it_had_stopped() {
    let base = timeline(json!([above(100, json!({"outcome": "challenge"}))]), json!({}));
    let mut backtest = start(declining(1_000), Some(base), json!({}));
    let past = PastDecision { outcome: Some(Outcome::Challenge), ..payment(0, 200) };
    for has_failed in [false, true] {
        let mut case = labelled(&past, None);
        case.facts.reports.has_failed = has_failed;
        add(&mut backtest, case);
    }

    assert!(has_note(&backtest.finish(), "approves 1 payments that were stopped"));
}

/// Runs 100 mature payments that the flow would decline, of which ten were charged back.
fn run_charged_back_declines(response: Outcome, waiver: Option<Waiver>) -> BacktestReport {
    let mode = if waiver.is_some() { "shadow" } else { "live" };
    let base = timeline(json!([above(100, json!({"outcome": "decline"}))]), json!({"mode": mode}));
    let mut backtest = start(declining(100), Some(base), json!({}));

    for hour in 0..100 {
        let past = PastDecision { outcome: Some(Outcome::Decline), ..payment(hour, 200) };
        let mut case = labelled(&past, FRAUD.filter(|_| hour < 10));
        case.facts = Facts { outcome: response, waiver, silence: SilenceMeans::Good, ..case.facts };
        add(&mut backtest, case);
    }
    backtest.finish()
}

#[test]
fn ignored_declines_get_a_warning_and_shadow_mode_has_all_labels() {
    let ignored = run_charged_back_declines(Outcome::Decline, None);
    assert!(has_note(&ignored, "do not seem to be enforced: 10 of 100"));
    assert_eq!(row_of(&ignored, "false alarms"), ["unknown", "unknown"]);
    assert_eq!(ignored.impact.unwrap().lost[0].count, 10);

    let shadow = run_charged_back_declines(Outcome::Approve, Some(Waiver::ShadowMode));
    assert_eq!(row_of(&shadow, "false alarms"), ["90", "90"]);
    assert_eq!((shadow.changed, shadow.declined, shadow.proof.unwrap().differing), (0, 0, 0));
    assert!(shadow.impact.unwrap().warnings.is_empty());
}

/// Runs three payments in three currencies, each as a part of its own.
fn run_currencies(record: &Json, options: &Json) -> BacktestReport {
    let fields = json!({"card": {"type": "symbol"}, "amount": {"type": "decimal"}, "currency": {"type": "symbol"},
        "fee": {"type": "decimal", "unit": "money"}, "margin": {"type": "decimal"}});
    let begin = || {
        let rules = json!([above(1, json!({"outcome": "decline"}))]);
        start(timeline(rules, json!({"fields": fields, "record": record})), None, options.clone())
    };

    let mut whole = begin();
    for (amount, currency) in [(10, "EUR"), (20, "usd"), (4_000, "JPY")] {
        let mut past = payment(0, amount);
        past.input.insert("currency".to_owned(), currency.into());
        past.input.extend(["fee", "margin"].map(|name| (name.to_owned(), json!(2))));

        let mut part = begin();
        add(&mut part, labelled(&past, GOOD));
        whole.merge(from_value(json!(part.into_counts())).unwrap());
    }
    whole.finish()
}

#[test]
fn currencies_are_converted_or_kept_apart() {
    let stopped = |report: &BacktestReport| json!(report.impact)["stopped"]["good"]["money"].take();

    let apart = run_currencies(&json!({}), &json!({}));
    assert_eq!(stopped(&apart), json!({"EUR": 10.0, "JPY": 4000.0, "USD": 20.0}));
    assert_eq!((apart.total.amount, apart.mixes_currencies), (0.0, true));
    assert!(!json!(apart).to_string().contains("4030"), "no figure adds yen to euros");
    assert!(has_note(&apart, "the currencies EUR, JPY, USD"));

    let rates = json!({"reporting_currency": "EUR", "rates": {"USD": 0.5}});
    let fees = run_currencies(&rates, &json!({"money": "fee"}));
    assert_eq!(stopped(&fees), json!({"EUR": 3.0, "JPY": 2.0}));

    let unmarked = run_currencies(&rates, &json!({"money": "margin"}));
    assert_eq!(stopped(&unmarked), json!({"EUR": 2.0, "JPY": 2.0, "USD": 2.0}));
    assert_eq!((unmarked.total.amount, unmarked.mixes_currencies), (0.0, true));

    let converted = run_currencies(&rates, &json!({}));
    assert_eq!(stopped(&converted), json!({"EUR": 20.0, "JPY": 4000.0}));
    assert_eq!((converted.total.amount, converted.currency.as_deref()), (20.0, Some("EUR")));
    assert!(has_note(&converted, "no rate for the currencies JPY"));

    let all_rates = json!({"reporting_currency": "EUR", "rates": {"USD": 0.5, "JPY": 0.005}});
    let ranges = run_currencies(&all_rates, &json!({"segments": ["amount"]})).segments;
    assert_eq!(Vec::from_iter(ranges.iter().map(|range| &range.value)), ["10 to below 100"]);
}

#[test]
fn both_sides_must_have_the_amount_in_one_unit() {
    let side = |record| timeline(json!([]), json!({"record": record}));
    let sides = (side(json!({"minor_units": true})), Some(side(json!({}))));

    let fault = Backtest::new(sides.0, sides.1, Default::default()).unwrap_err();
    assert!(fault.message.contains("minor_units"), "{fault:?}");
}
