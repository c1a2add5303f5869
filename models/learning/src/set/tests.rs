//! Tests of the weights and the sample of a set.

use serde_json::{Value as Json, json};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::time::DAY_MS;
use verdict_labels::fate::Reports;

use super::*;

const NOW_MS: i64 = 20_000 * DAY_MS;

fn query(data: Json) -> SetQuery {
    let outcomes = json!([{"outcome": "chargeback", "means": "positive"}]);
    let definition = json!({"label": "fraud", "mature_after": "20d", "outcomes": outcomes});
    let label = json!({"definition": definition, "classes": ["0", "1"], "positive": "1"});
    let query = json!({
        "flow": "shop", "as_of": TimestampMs(NOW_MS), "data": data, "training": {},
        "label": label, "stage": "risk",
    });
    serde_json::from_value(query).unwrap()
}

/// Returns 100 days of payments, newest first. Chargebacks take 1 to 19 days.
fn payments(count: i64, fraud_every: i64) -> impl Iterator<Item = Observed> {
    (0..count).map(move |number| {
        let at_ms = NOW_MS - number * 100 * DAY_MS / count;
        let arrival_ms = at_ms + (1 + number / fraud_every % 19) * DAY_MS;
        let is_charged_back = number % fraud_every == 0 && arrival_ms <= NOW_MS;
        let label = is_charged_back.then_some(LabelValue::Positive);
        Observed {
            decision: number as u128,
            unit: None,
            at: TimestampMs(at_ms),
            cells: Vec::new(),
            reports: Reports { label, is_charged_back, ..Reports::default() },
            labelled_at: is_charged_back.then_some(TimestampMs(arrival_ms)),
            response: Outcome::Approve,
            control_weight: None,
            context: RowContext::default(),
        }
    })
}

fn fraud_rate(set: &TrainingSet, days: i64) -> f64 {
    let rows = || set.rows.iter().filter(|row| row.at.0 > NOW_MS - days * DAY_MS);
    let frauds: f64 = rows().filter(|row| row.label == "1").map(|row| row.weight).sum();
    frauds / rows().map(|row| row.weight).sum::<f64>()
}

#[test]
fn a_sample_has_every_positive_the_whole_traffic_and_the_final_fraud_rate() {
    let set = build(query(json!({})), &mut payments(250_000, 100));
    let reported = payments(250_000, 100).filter(|payment| payment.labelled_at.is_some());
    assert_eq!(set.manifest.labels["1"], reported.count() as u64);
    assert_eq!(set.traffic().len(), 100_000);

    let traffic: f64 = set.all_rows().map(|row| row.context.traffic).sum();
    assert!((247_000.0..253_000.0).contains(&traffic), "{traffic}");

    for days in [10, 100] {
        let rate = fraud_rate(&set, days);
        assert!((0.009..0.011).contains(&rate), "{days} days: {rate}");
    }
    assert!(set.unlabelled.iter().all(|row| row.at.0 > NOW_MS - DAY_MS));
}

#[test]
fn frequent_positives_leave_room_for_negatives() {
    let set = build(query(json!({})), &mut payments(150_000, 2));
    assert_eq!(set.manifest.labels["1"], 50_000);
    assert!((0.47..0.51).contains(&fraud_rate(&set, 100)));
}

#[test]
fn young_rows_wait_until_the_delays_are_known() {
    let set = build(query(json!({})), &mut payments(500, 100));
    assert_eq!((set.rows.len(), set.manifest.left_out["immature"]), (400, 100));
}

#[test]
fn a_low_limit_keeps_the_newest_mature_rows() {
    let set = build(query(json!({"rows_max": 100})), &mut payments(1_000, 5));
    assert!(set.rows.iter().map(|row| row.decision).eq((200..300).rev()));
    assert!(set.rows.iter().all(|row| row.weight == 1.0));
}

#[test]
fn a_silent_decline_is_a_negative_only_while_declines_are_charged_back() {
    // The application has enforced the newer half. Before that, three of four were charged back.
    let mut declines = payments(1_000, 1).map(|mut payment| {
        if payment.decision < 500 || payment.decision % 4 == 0 {
            payment.reports = Reports::default();
            payment.labelled_at = None;
        }
        Observed { response: Outcome::Decline, ..payment }
    });

    let set = build(query(json!({})), &mut declines);
    assert_eq!(json!(set.manifest.labels), json!({"0": 125, "1": 375}));
    assert_eq!(set.unlabelled.len(), 500);
}

#[test]
fn only_a_written_window_cuts_the_imported_history() {
    for (data, is_imported, rows) in
        [(json!({}), true, 10), (json!({}), false, 0), (json!({"window": "30d"}), true, 0)]
    {
        let later = SetQuery { as_of: TimestampMs(NOW_MS + 400 * DAY_MS), ..query(data) };
        let context = RowContext { is_imported, ..RowContext::default() };
        let mut history = payments(10, 5).map(|payment| Observed { context, ..payment });
        assert_eq!(build(later, &mut history).rows.len(), rows);
    }
}

#[test]
fn the_last_rows_of_an_old_export_stay_young() {
    let later = SetQuery { as_of: TimestampMs(NOW_MS + 400 * DAY_MS), ..query(json!({})) };
    let context = RowContext { is_imported: true, ..RowContext::default() };
    let set =
        build(later, &mut payments(20_000, 10).map(|payment| Observed { context, ..payment }));

    let rate = fraud_rate(&set, 10);
    assert!((0.085..0.115).contains(&rate), "{rate}");
}

#[test]
fn the_amounts_of_a_set_have_one_currency() {
    let fields = json!({"amount": {"type": "decimal"}, "currency": {"type": "symbol"}});
    let rates = json!({"reporting_currency": "EUR", "rates": {"JPY": 0.5}});

    for (record, of_yen) in [(json!({}), None), (rates, Some(5.0))] {
        let flow = json!({"flow": "shop", "fields": fields, "record": record});
        let money = MoneyField::of(&serde_json::from_value(flow).unwrap()).unwrap();
        let mut observed = payments(500, 100).map(|mut payment| {
            let currency = if payment.decision % 4 == 0 { "JPY" } else { "EUR" };
            let input = json!({"amount": 10, "currency": currency});
            money.read_into(&mut payment.context, input.as_object().unwrap());
            payment
        });

        let set = build(query(json!({})), &mut observed);
        assert_eq!(set.rows.len(), 400);
        for row in set.all_rows() {
            assert_eq!(row.context.money, if row.decision % 4 == 0 { of_yen } else { Some(10.0) });
        }
    }
}
