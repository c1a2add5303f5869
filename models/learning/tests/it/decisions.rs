//! Jobs on rare fraud whose chargebacks come late, and whose declines get none.

use std::sync::LazyLock;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::definition::{FlowDefinition, LabelValue, Outcome};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_config::time::DAY_MS;
use verdict_engines::Model;
use verdict_labels::fate::Reports;
use verdict_learning::set::{Observed, RowContext, TrainingSet, build};
use verdict_learning::{Learned, Policy, Task, default_definition};
use verdict_stats::random::SeededRandom;
use verdict_training::{StoredOptions, Trend};

use crate::payments::{columns, dataset, find, has_note};
use crate::stream::{START, failures, first_champion, run, set_row, task};

const PER_DAY: usize = 300;
const DAYS: usize = 40;
const LEVELS: [f64; 3] = [0.01, 0.1, 0.6];

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Good,
    /// The fraud that the champion knows, with a large amount.
    Old,
    /// A fraud at a large distance.
    New,
}

static CHAMPION: LazyLock<Model> = LazyLock::new(|| {
    let row = |number: usize| match number % 25 {
        0 => set_row(number, cells(number, Kind::Old), "fraud"),
        _ => set_row(number, cells(number, Kind::Good), "good"),
    };
    first_champion(&dataset(&(1 << 30..).take(2_000).map(row).collect::<Vec<_>>()), "trees")
});

fn cells(number: usize, kind: Kind) -> ModelRow {
    let mut random = SeededRandom::new(number as u64, 0);
    let means = [7.0 * f64::from(kind == Kind::Old), 4.0 * f64::from(kind == Kind::New), 0.0];
    means.map(|mean| ModelValue::Number(mean + random.normal())).into()
}

fn risk(model: &Model, row: ModelRow) -> f64 {
    f64::from(model.predict(&[row]).unwrap()[0].scores[0])
}

/// Returns the payments that the champion has decided. One in 200 is of the new fraud.
fn attack() -> TrainingSet {
    let as_of = TimestampMs(START + DAYS as i64 * DAY_MS);
    let observe = |number: usize| {
        let kind = match number % 200 {
            0 => Kind::New,
            50 | 150 => Kind::Old,
            _ => Kind::Good,
        };
        let cells = cells(number, kind);
        let is_declined = risk(&CHAMPION, cells.clone()) >= LEVELS[2];

        let at = TimestampMs(START + number as i64 * DAY_MS / PER_DAY as i64);
        let arrival = TimestampMs(at.0 + (1 + number as i64 % 7) * DAY_MS);
        let is_charged_back = kind != Kind::Good && !is_declined && arrival <= as_of;
        let label = is_charged_back.then_some(LabelValue::Positive);
        Observed {
            decision: number as u128,
            unit: Some(number as u128),
            at,
            cells,
            reports: Reports { label, is_charged_back, ..Reports::default() },
            labelled_at: is_charged_back.then_some(arrival),
            response: if is_declined { Outcome::Decline } else { Outcome::Approve },
            control_weight: None,
            context: RowContext { money: Some(50.0), ..RowContext::default() },
        }
    };

    let outcomes = json!([{ "outcome": "chargeback", "means": "positive" }]);
    let definition = json!({ "label": "fraud", "mature_after": "30d", "outcomes": outcomes });
    let query = json!({
        "flow": "checkout", "as_of": as_of, "columns": columns(), "data": {}, "training": {},
        "stage": "risk",
        "label": { "definition": definition, "classes": ["fraud", "good"], "positive": "fraud", "is_risk": true },
    });
    build(serde_json::from_value(query).unwrap(), &mut (0..DAYS * PER_DAY).map(observe))
}

fn flow() -> FlowDefinition {
    let [medium, high, critical] = LEVELS;
    let flow = json!({
        "flow": "checkout", "fields": {}, "models": { "risk": { "model": "risk" } },
        "score": { "levels": { "medium": medium, "high": high, "critical": critical } },
    });
    serde_json::from_value(flow).unwrap()
}

fn learn(keys: Json, champion: &Model, set: &TrainingSet) -> Learned {
    run(&Task { policy: Policy::of(&flow(), "risk"), ..task(keys) }, champion, set).unwrap()
}

fn stopped_share(learned: &Learned, kind: Kind) -> f64 {
    let model = learned.model.as_ref().unwrap_or_else(|| panic!("{:#?}", learned.report));
    let [_, high, _] = learned.report.comparison.as_ref().unwrap().challenger.thresholds;
    let later = (1 << 20..).take(2_000).map(|number| risk(model, cells(number, kind)));
    later.filter(|risk| *risk >= high).count() as f64 / 2_000.0
}

#[test]
fn a_job_learns_a_rare_fraud_from_young_rows_and_keeps_the_declined_one() {
    let set = attack();
    for method in ["full", "auto"] {
        let learned = learn(json!({ "method": method }), &CHAMPION, &set);
        assert!(stopped_share(&learned, Kind::Old) > 0.9, "{method}");
        assert!(stopped_share(&learned, Kind::New) > 0.6, "{method}");
        assert!(stopped_share(&learned, Kind::Good) < 0.02, "{method}");

        let comparison = learned.report.comparison.unwrap();
        assert!(comparison.challenger.money_missed < comparison.champion.money_missed);
        assert_eq!(comparison.challenger.thresholds, LEVELS);
    }

    // A prescribed split has only the mature rows.
    let learned = learn(json!({ "data": { "recent_rows": 20_000 } }), &CHAMPION, &set);
    assert!(failures(&learned).contains(&"class_labels"));
}

#[test]
fn thresholds_hold_the_review_share_and_a_rebuild_needs_no_flow() {
    let set = attack();
    let keys = json!({ "method": "full", "thresholds": { "move": true, "review_share": 0.03 } });
    let learned = learn(keys.clone(), &CHAMPION, &set);
    assert!((0.015..0.045).contains(&stopped_share(&learned, Kind::Good)));

    let model = learned.model.unwrap();
    let rebuilt = run(&task(keys.clone()), &CHAMPION, &set).unwrap().model.unwrap();
    assert_eq!(model.to_files(), rebuilt.to_files());

    // As after an erasure, a job that accepts a loss needs no new label.
    let mut keys = keys;
    keys["gates"] = json!({ "gain_min": -0.01 });
    let again = learn(keys, &model, &set);
    assert!(has_note(&again, "of which 0 are new") && again.model.is_some());
}

#[test]
fn fixed_thresholds_must_not_exceed_a_review_share() {
    let keys = json!({ "method": "full", "thresholds": { "review_share": 0.0001 } });
    assert_eq!(failures(&learn(keys, &CHAMPION, &attack())), ["review_share"]);
}

#[test]
fn a_challenger_that_lets_the_declined_fraud_in_is_rejected_unless_a_rule_stops_it() {
    let mut set = attack();
    // The fits leave out rows of an unknown age.
    set.unlabelled.iter_mut().for_each(|row| row.context.arrived = 0.0);
    let learned = learn(json!({ "method": "full" }), &CHAMPION, &set);
    assert_eq!(failures(&learned), ["declines_let_in"]);

    set.unlabelled.iter_mut().for_each(|row| row.context.rule_outcome = Outcome::Decline);
    assert!(find(&learn(json!({ "method": "full" }), &CHAMPION, &set), "declines_let_in").passed);
}

#[test]
fn a_challenger_that_misses_more_fraud_is_rejected() {
    let mut set = attack();
    let mut champion = learn(json!({ "method": "full" }), &CHAMPION, &set).model.unwrap();
    champion.manifest_mut().metrics.clear();
    set.unlabelled.clear();

    let blind = json!({ "method": "full", "options": { "trees": 1, "learning_rate": 0.001 } });
    let learned = learn(blind, &champion, &set);
    assert!(!find(&learned, "missed_fraud").passed && !find(&learned, "money").passed);
}

#[test]
fn a_job_repeats_and_passes_on_the_options_of_the_first_training() {
    let mut stored = StoredOptions { review_share: Some(0.02), ..StoredOptions::default() };
    stored.trees.monotone.push(("abroad".to_owned(), Trend::Rising));
    let mut champion = CHAMPION.clone();
    let by_hand = default_definition(champion.manifest(), "risk", &flow());
    assert_eq!(by_hand["thresholds"], json!({ "move": false }));

    stored.write(champion.manifest_mut());
    let keys = default_definition(champion.manifest(), "risk", &flow());
    assert_eq!(keys["thresholds"], json!({ "move": true, "review_share": 0.02 }));
    let model = learn(keys, &champion, &attack()).model.unwrap();
    assert_eq!(StoredOptions::read(model.manifest()), stored);

    let row = |step: i32| [0.0, 3.0, f64::from(step) / 10.0].map(ModelValue::Number).to_vec();
    assert!((-30..30).map(|step| risk(&model, row(step))).is_sorted());
}

#[test]
fn a_version_stores_the_measures_of_its_test_and_reports_a_set_that_has_shrunk() {
    let mut champion = CHAMPION.clone();
    champion.manifest_mut().metrics.insert("set_positives".to_owned(), 5_000.0);
    let learned = learn(json!({ "method": "full" }), &champion, &attack());
    assert!(has_note(&learned, "the champion's had 5000"));

    let metrics = &learned.model.as_ref().unwrap().manifest().metrics;
    for (gate, key) in [("champion", "test.brier"), ("average_precision", "test.average_precision")]
    {
        assert!(find(&learned, gate).detail.contains(&format!("is {:.4} against", metrics[key])));
    }
}

#[test]
fn a_review_share_without_room_for_likely_fraud_is_reported() {
    for (share, is_full) in [(0.001, true), (0.03, false)] {
        let keys =
            json!({ "method": "full", "thresholds": { "move": true, "review_share": share } });
        assert_eq!(has_note(&learn(keys, &CHAMPION, &attack()), "reviews are full"), is_full);
    }
}
