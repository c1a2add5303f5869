//! The meaning of metrics, labels and health counts.

use serde_json::{Value as Json, from_value, json};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::settings::ExperimentsSettings;
use verdict_experiments::design::Design;
use verdict_experiments::event::{Event, OutcomeValue, TextHash};
use verdict_experiments::label::{Label, LabelState};
use verdict_experiments::summary::{DesignMismatch, Selection};
use verdict_experiments::tally::{fingerprint, summarise};

use crate::support::*;

/// Returns the events of `scripts/fixtures/metrics.py`.
pub fn fixture_events(design: &Design) -> Vec<Event> {
    let decisions: Vec<(u64, i64, Outcome, f64, u32, bool)> =
        from_value(fixture()["decisions"].take()).unwrap();
    let decisions =
        decisions.into_iter().map(|(unit, at_ms, outcome, amount, latency, degraded)| {
            with_decision(exposure(design, unit, at_ms), |decision| {
                decision.outcome = Some(outcome);
                (decision.latency_us, decision.degraded) = (latency, degraded);
                decision.fields.push((TextHash::new("amount"), amount));
            })
        });
    let outcomes: Vec<(u64, i64, String, i64, Json)> =
        from_value(fixture()["outcomes"].take()).unwrap();
    let outcomes = (0..).zip(outcomes).map(|(id, (unit, at_ms, name, decided_ms, value))| {
        with_outcome(paid(unit, id, 0.0, at_ms), |outcome| {
            outcome.name = TextHash::new(&name);
            outcome.value = OutcomeValue::from_json(&value).unwrap();
            outcome.decision = (decided_ms >= 0).then(|| decision_id(unit, decided_ms));
        })
    });
    decisions.chain(outcomes).collect()
}

#[test]
fn every_type_source_and_option_agrees_with_pandas() {
    let (home, fixture) =
        (Home::with(every_metric("e"), ExperimentsSettings::default()), fixture());
    home.store.apply(&fixture_events(&home.design)).unwrap();
    let summary = home.summary(fixture["now"].as_i64().unwrap());
    for (position, metric) in home.design.metrics.iter().enumerate() {
        let case = &fixture["cases"][position];
        let cap = metric.winsorize.and_then(|level| summary.winsor_cap(position, level));
        for arm in 0..2 {
            let cell = summary.metric(position, Selection::arm(arm));
            let sums = cell.capped(cap);
            let mut found = vec![cell.mature as f64, sums.count() as f64, sums.mean_y()];
            found.extend([sums.variance_y(), sums.mean_x(), sums.variance_x(), sums.covariance()]);
            found.extend(metric.quantile.and_then(|level| cell.histogram.quantile(level)));
            let expected: Vec<f64> = from_value(case["arms"][arm].clone()).unwrap();
            let is_close = |(a, b): (&f64, &f64)| (a - b).abs() <= 1e-12 * b.abs();
            assert_eq!(found.len(), expected.len());
            assert!(found.iter().zip(&expected).all(is_close), "{case}: arm {arm}: {found:?}");
        }
    }
}

#[test]
fn a_label_waits_for_maturity_and_follows_the_ranks() {
    let [fraud, reviewed] =
        ["fraud", "reviewed"].map(|name| Label::new(&revenue("e").labels[name]));
    let chargeback = |value| (TextHash::new("chargeback"), OutcomeValue::Number(value));
    let good = (TextHash::new("review"), OutcomeValue::Text(TextHash::new("good")));
    let [positive, negative] = [LabelValue::Positive, LabelValue::Negative].map(LabelState::Known);
    assert_eq!(fraud.state(0, [chargeback(1.0)], 199), LabelState::Immature);
    assert_eq!(fraud.state(0, [good, chargeback(1.0)], 200), positive);
    assert_eq!(fraud.state(0, [], 200), negative);
    assert_eq!(reviewed.state(0, [good, chargeback(0.0)], 200), negative);
    assert_eq!(reviewed.state(0, [chargeback(0.0)], 200), LabelState::Unknown);
}

#[test]
fn an_early_outcome_does_not_make_its_unit_mature_and_a_wrong_clock_heals() {
    let metric = json!({ "type": "binary", "source": { "outcome": "paid" }, "window": "1s" });
    let home = Home::with(design("e", &[metric]), ExperimentsSettings::default());
    home.fill([0]);
    home.store.apply(&[exposure(&home.design, 1, 10)]).unwrap();
    let counted = |now_ms| home.summary(now_ms).metric(0, ALL).sums.count();
    assert_eq!([1_009, 1_010, i64::MAX, 500, 1_010].map(counted), [0, 2, 2, 0, 2]);
}

#[test]
fn health_counts_all_that_a_statistic_leaves_out() {
    let design = revenue("e");
    let events = [
        with_decision(exposure(&design, 0, 30), |d| d.exposures[0].arm = 1),
        with_decision(exposure(&design, 0, 10), |d| d.exposures[0].segments = 0b10),
        paid(0, 0, 5.0, 9),
        paid(0, 1, 1e300, 40),
        paid(0, 2, f64::NAN, 50),
        with_outcome(paid(0, 3, 0.0, 60), |o| o.value = OutcomeValue::Text(TextHash(1))),
        exposure(&design, 1, 10),
        with_decision(exposure(&design, 1, 20), |d| d.exposures[0].forced = true),
        paid(1, 0, 7.0, 45),
        with_decision(exposure(&design, 2, 10), |d| d.exposures[0].arm = 200),
    ];
    let summary = summarise(&design, &events, 100);
    let in_segment = |segment| summary.units(Selection { segment: Some(segment), ..ALL });
    assert_eq!([0, 1].map(|arm| summary.units(Selection::arm(arm))), [1, 0]);
    assert_eq!(([0, 1].map(in_segment), summary.forced(Selection::arm(1))), ([0, 1], 1));
    assert_eq!(summary.metric(0, ALL).sums.sum_y(), 1e15);
    let (health, arrivals) = (summary.health, summary.arrivals[0]);
    assert_eq!((health.exposures, health.exposures_unlike_assignment), (3, 2));
    assert_eq!((health.units_in_two_arms, health.units_unplaced), (1, 1));
    assert_eq!((arrivals.wrong_type, arrivals.outside_window, arrivals.clamped), (2, 1, 1));
    assert_eq!(
        (arrivals.count, arrivals.period.first_ms, arrivals.period.last_ms),
        (3, Some(40), Some(60))
    );
}

#[test]
fn summaries_follow_a_new_slice_and_a_changed_metric() {
    let mut home = Home::new();
    home.fill(0..4);
    let ahead = with_decision(exposure(&home.design, 4, 10), |d| d.exposures[0].position = 70_000);
    home.store.apply(&[ahead]).unwrap();
    let mut before = home.summary(100);
    assert_eq!((before.units(ALL), before.health.units_unplaced), (4, 1));

    let slice = from_value(json!({ "until": 80, "weights": [1, 9] })).unwrap();
    home.redesign(|design| design.experiment.slices.push(slice));
    home.redesign(|design| design.metrics[0].description = Some("Revenue".to_owned()));
    let after = home.summary(100);
    assert_eq!(after.units(Selection { slice: Some(1), ..ALL }), 1);
    assert_eq!((after.fingerprint, after.health.units_unplaced), (before.fingerprint, 0));

    home.redesign(|design| design.metrics[0].cap = Some(0.5));
    assert_eq!(home.totals(), (5, 2.0));
    assert_eq!(before.merge(&home.summary(100)), Err(DesignMismatch));
}

/// Files and other nodes have these values. Renaming a private member must not change them.
#[test]
fn fingerprints_and_stored_bytes_stay_the_same() {
    let home = Home::with(every_metric("e"), ExperimentsSettings::default());
    home.store.apply(&[fixture_events(&home.design), vec![erasure(3, 2_000)]].concat()).unwrap();
    let piece = home.store.export_shard(0, None, usize::MAX).unwrap();
    assert_eq!(
        (fingerprint(&home.design), crc32fast::hash(&piece.bytes)),
        (9_767_041_179_232_781_269, 3_598_350_294)
    );
}
