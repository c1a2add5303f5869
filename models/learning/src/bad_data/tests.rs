//! Bugs that hold a job, and honest changes that do not.

use std::ops::Range;

use serde_json::json;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::model::{ModelRow, ModelTask, ModelValue};
use verdict_labels::fate::Reports;
use verdict_stats::random::SeededRandom;

use super::*;
use crate::set::{Observed, RowContext, build};

const START_DAY: f64 = 20_000.0;
const PAYMENTS_A_DAY: u32 = 200;
const AMOUNT: usize = 0;
const CHANNEL: usize = 1;

/// Times are in days.
struct Payment {
    day: f64,
    cells: ModelRow,
    score: f64,
    /// A random number that a test may use to choose payments.
    draw: f64,
    charged_back: Option<f64>,
    response: Outcome,
}

fn time(day: f64) -> TimestampMs {
    TimestampMs(((START_DAY + day) * DAY_MS as f64) as i64)
}

fn text(text: &str) -> ModelValue {
    ModelValue::Text(text.to_owned())
}

fn scale(payment: &mut Payment, factor: f64) {
    if let ModelValue::Number(amount) = &mut payment.cells[AMOUNT] {
        *amount *= factor;
    }
}

/// Returns the set of a shop with 8 % fraud, whose chargebacks take 1 to 8 days.
fn shop(days: u32, change: &dyn Fn(&mut Payment)) -> TrainingSet {
    let outcomes = json!([{"outcome": "chargeback", "means": "positive"}]);
    let definition = json!({"label": "fraud", "mature_after": "16d", "outcomes": outcomes});
    let columns = [("amount", "number"), ("channel", "category"), ("week", "category")];
    let query = json!({
        "flow": "shop", "as_of": time(days.into()), "data": {"window": "300d"}, "training": {},
        "stage": "risk",
        "label": {"definition": definition, "classes": ["0", "1"], "positive": "1"},
        "columns": columns.map(|(name, kind)| json!({"name": name, "kind": kind})),
    });

    let mut random = SeededRandom::new(3, 0);
    let mut observed = (0..days * PAYMENTS_A_DAY).map(|number| {
        let day = f64::from(number) / f64::from(PAYMENTS_A_DAY);
        let cells = vec![
            ModelValue::Number(10.0 * (3.0 * random.unit()).exp()),
            text(["web", "app", "till"][random.below(3)]),
            text(&(day / 7.0).floor().to_string()),
        ];
        let score = if random.unit() < 0.1 { 0.8 } else { 0.001 };
        let charged_back = (random.unit() < score).then(|| day + 1.0 + 7.0 * random.unit());
        let draw = random.unit();
        let mut payment =
            Payment { day, cells, score, draw, charged_back, response: Outcome::Approve };
        change(&mut payment);

        let arrival = payment.charged_back.filter(|arrival| *arrival <= f64::from(days));
        let label = arrival.map(|_| LabelValue::Positive);
        Observed {
            decision: number.into(),
            unit: None,
            at: time(day),
            cells: payment.cells,
            reports: Reports { label, is_charged_back: label.is_some(), ..Reports::default() },
            labelled_at: arrival.map(time),
            response: payment.response,
            control_weight: None,
            context: RowContext { score: Some(payment.score), ..RowContext::default() },
        }
    });
    build(serde_json::from_value(query).unwrap(), &mut observed)
}

fn shop_with(days: u32, period: Range<f64>, change: fn(&mut Payment)) -> TrainingSet {
    shop(days, &|payment| {
        if period.contains(&payment.day) {
            change(payment);
        }
    })
}

fn check(set: &TrainingSet, is_released: bool) -> Screened<'_> {
    let columns = set.manifest.query.columns.clone();
    screen(set, &ModelManifest::new(ModelTask::Classification, "trees", columns), is_released)
}

fn has_rows(screened: &Screened<'_>, days: Range<f64>) -> bool {
    screened.set.all_rows().any(|row| (time(days.start)..time(days.end)).contains(&row.at))
}

type NamedChange = (&'static str, fn(&mut Payment));

#[test]
fn a_broken_input_holds_until_its_repair_or_until_it_has_lasted() {
    let bugs: [NamedChange; 5] = [
        ("times smaller", |payment| scale(payment, 0.01)),
        ("`amount` is far outside", |payment| {
            scale(payment, if payment.draw < 0.5 { 100.0 } else { 1.0 });
        }),
        ("`amount` has only one value", |payment| scale(payment, 0.0)),
        ("`channel` is absent", |payment| payment.cells[CHANNEL] = ModelValue::Missing),
        ("`channel` has new categories", |payment| {
            if payment.cells[CHANNEL] == text("web") {
                payment.cells[CHANNEL] = text("WEB");
            }
        }),
    ];

    for (problem, bug) in bugs {
        let broken = shop_with(24, 20.2..99.0, bug);
        let holds = check(&broken, false).holds;
        assert!(holds.len() == 1 && holds[0].contains(problem), "{problem}: {holds:?}");
        assert!(check(&broken, true).checks.iter().all(|check| check.passed), "{problem}");

        let repaired = shop_with(30, 20.2..27.3, bug);
        let screened = check(&repaired, false);
        assert!(screened.holds.is_empty() && !has_rows(&screened, 20.2..27.3), "{problem}");
        assert!(has_rows(&screened, 18.0..19.0) && has_rows(&screened, 28.5..29.0), "{problem}");

        let lasting = shop_with(36, 20.2..99.0, bug);
        let screened = check(&lasting, false);
        assert!(screened.holds.is_empty() && screened.notes[0].contains("lasts"), "{problem}");
    }
}

#[test]
fn a_set_that_begins_in_a_broken_period_loses_that_period_and_not_the_rest() {
    let set = shop_with(30, 0.0..5.0, |payment| scale(payment, 100.0));
    let screened = check(&set, false);
    assert!(screened.holds.is_empty());
    assert!(!has_rows(&screened, 0.0..5.0) && has_rows(&screened, 6.5..7.0));
}

#[test]
fn honest_changes_neither_hold_a_job_nor_lose_rows() {
    let changes: [NamedChange; 7] = [
        ("nothing", |_| ()),
        ("higher prices", |payment| scale(payment, 2.0)),
        ("a further channel", |payment| {
            if payment.draw < 0.4 {
                payment.cells[CHANNEL] = text("phone");
            }
        }),
        ("an attack with tiny amounts", |payment| {
            if payment.draw < 0.7 {
                scale(payment, 0.001);
                payment.charged_back = Some(payment.day + 1.0 + 10.0 * payment.draw);
            }
        }),
        ("the fraud ends", |payment| {
            if payment.charged_back.take().is_some() {
                payment.score = 0.001;
            }
        }),
        ("the flow declines the fraud", |payment| {
            if payment.score > 0.5 {
                payment.response = Outcome::Decline;
                payment.charged_back = None;
            }
        }),
        ("a long weekend", |payment| {
            payment.charged_back.take_if(|arrival| *arrival > 46.5);
        }),
    ];

    for (name, change) in changes {
        let set = shop_with(50, 30.0..99.0, change);
        let Screened { holds, notes, .. } = check(&set, false);
        assert!(holds.is_empty() && notes.is_empty(), "{name}: {holds:?} {notes:?}");
    }
}

#[test]
fn the_wait_for_a_weekly_file_is_no_outage() {
    let set = shop(48, &|payment| {
        payment.charged_back = payment.charged_back.map(|day| (day / 7.0).ceil() * 7.0);
    });
    assert_eq!(check(&set, false).holds, [""; 0]);
}

#[test]
fn a_feed_that_stops_holds_the_job_and_its_gap_is_left_out_later() {
    for (lost_share, day, problem) in [(1.0, 35, "has sent no"), (0.6, 49, "are missing")] {
        let outage = |payment: &mut Payment| {
            let is_lost = payment.draw < lost_share;
            payment.charged_back.take_if(|arrival| is_lost && (30.0..50.0).contains(arrival));
        };

        let holds = check(&shop(day, &outage), false).holds;
        assert!(holds.len() == 1 && holds[0].contains(problem), "{holds:?}");

        let repaired = shop(60, &outage);
        let screened = check(&repaired, false);
        assert!(screened.holds.is_empty(), "{:?}", screened.holds);
        assert!(!has_rows(&screened, 31.0..41.0) && has_rows(&screened, 51.0..53.0));
    }
}

#[test]
fn a_small_firms_outage_holds_the_job_and_is_left_out_unless_the_labels_follow() {
    // One fraud in two days, of which the model predicts half.
    let small = |days: u32, resent: Option<f64>| {
        shop(days, &|payment| {
            let arrival = payment.day + 3.0;
            let arrival = if (60.0..88.0).contains(&arrival) { resent } else { Some(arrival) };
            payment.charged_back = arrival.filter(|_| payment.day % 2.0 == 0.0);
            payment.score = 0.00125;
        })
    };

    assert!(check(&small(70, None), false).holds.is_empty());
    assert!(check(&small(82, None), false).holds[0].contains("has sent no"));

    for resent in [None, Some(88.0)] {
        let set = small(100, resent);
        let screened = check(&set, false);
        assert!(screened.holds.is_empty());
        assert_eq!(has_rows(&screened, 60.0..80.0), resent.is_some());
    }
}

#[test]
fn each_outage_of_a_small_firm_holds_the_job_and_is_left_out() {
    let outages = [0.0..28.0, 60.0..88.0, 130.0..158.0, 200.0..226.0];
    let small = |days: u32| {
        shop(days, &|payment| {
            let arrival = payment.day + 3.0;
            let is_lost = outages.iter().any(|outage| outage.contains(&arrival));
            payment.charged_back = (payment.day % 2.0 == 0.0 && !is_lost).then_some(arrival);
            payment.score = 0.00125;
        })
    };

    for day in [152, 222] {
        assert!(check(&small(day), false).holds[0].contains("has sent no"));
    }

    let set = small(260);
    let screened = check(&set, false);
    assert_eq!(screened.holds, [""; 0]);
    for outage in &outages {
        assert!(!has_rows(&screened, outage.start..outage.end - 5.0), "{:?}", screened.notes);
        assert!(has_rows(&screened, outage.end + 5.0..outage.end + 15.0), "{:?}", screened.notes);
    }
}

#[test]
fn a_small_firms_monthly_file_is_no_outage() {
    let set = shop(205, &|payment| {
        let arrival = ((payment.day + 3.0) / 30.0).ceil() * 30.0;
        payment.charged_back = (payment.day % 2.0 == 0.0).then_some(arrival);
        payment.score = 0.00125;
    });

    let Screened { holds, notes, .. } = check(&set, false);
    assert!(holds.is_empty() && notes.is_empty(), "{holds:?} {notes:?}");
}

#[test]
fn a_lasting_fall_of_the_labels_is_accepted() {
    let set = shop_with(70, 30.0..99.0, |payment| {
        payment.charged_back = payment.charged_back.filter(|_| payment.draw < 0.4);
    });
    let screened = check(&set, false);
    assert!(screened.holds.is_empty() && screened.notes[0].contains("lasts"));
}

#[test]
fn slower_and_fewer_labels_lengthen_the_interval() {
    let interval = |delay: f64, share: f64| {
        let set = shop(40, &|payment| {
            let is_reported = payment.charged_back.is_some() && payment.draw < share;
            payment.charged_back = is_reported.then_some(payment.day + delay);
        });
        pace::describe(&set, Some("1")).value.unwrap()
    };

    assert_eq!([1.0, 6.0, 15.0].map(|delay| interval(delay, 1.0)), [1.0, 4.0, 7.0]);
    assert_eq!(interval(1.0, 0.08), 7.0);
    assert!(interval(1.0, 0.01) > 7.0);
}

#[test]
fn a_silent_source_is_named_unless_it_has_a_successor_or_has_long_ended() {
    for (days, later, is_held) in [(36, "cards", true), (36, "next", false), (50, "cards", false)] {
        let mut set = shop(days, &|_| ());
        for row in set.rows.iter_mut().filter(|row| row.label == "1") {
            let small = if row.labelled_at < time(30.0) { "wallets" } else { later };
            let source = if row.decision.is_multiple_of(4) { small } else { "cards" };
            row.source = Some(source.to_owned());
        }

        let holds = check(&set, false).holds;
        assert_eq!(holds.len(), usize::from(is_held), "{days}, {later}: {holds:?}");
        assert!(holds.iter().all(|hold| hold.contains("the source wallets")), "{holds:?}");
    }
}

#[test]
fn too_few_labels_prolong_a_hold_only_soon_after_the_repair() {
    for (days, has_labels, waits) in [(12, false, true), (12, true, false), (45, false, false)] {
        let set = shop_with(days, 5.0..10.0, |payment| scale(payment, 100.0));
        let screened = check(&set, false);
        let mut checks = screened.checks.clone();
        checks.push(result("labels", has_labels, ""));

        assert_eq!(screened.wait_for_labels(&mut checks).is_some(), waits, "{days}");
        assert_eq!(checks[0].passed, !waits);
    }
}
