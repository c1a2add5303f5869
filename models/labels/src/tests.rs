//! Tests of fates, delays and estimates. The traffic generator's tests check the range's coverage.

use verdict_config::definition::LabelValue::{Negative, Positive};
use verdict_config::definition::Outcome::{self, Approve, Block, Challenge, Decline, Review};
use verdict_config::time::DAY_MS;

use crate::delays::{Arrival, Delays, pause_ms};
use crate::enforcement::unenforced_note;
use crate::estimate::Measure::Payments;
use crate::estimate::{Cohort, EstimatedRange, pending_losses};
use crate::fate::Decider::{Application, ControlGroup, Flow, Reviewer, ShadowMode};
use crate::fate::Passage::{InReview, Stopped, WentThrough};
use crate::fate::Truth::{Fraud, Good, Undisputed, Unknowable};
use crate::fate::{Facts, Fate, Reports, SilenceMeans, Waiver};

fn young(outcome: Outcome, reports: Reports) -> Facts {
    Facts { outcome, waiver: None, reports, silence: SilenceMeans::TooEarly }
}

#[test]
fn each_story_of_a_payment_has_its_fate() {
    let silent = Reports::default();
    let reported = Reports { label: Some(Positive), ..silent };
    let failed = Reports { has_failed: true, ..silent };
    let passed = Reports { resolution: Some(Negative), ..silent };
    let rejected = Reports { resolution: Some(Positive), ..silent };
    let missed = Reports { label: Some(Positive), is_charged_back: true, ..passed };
    let mature = |facts| Facts { silence: SilenceMeans::Good, ..facts };
    let waived = |waiver| Facts { waiver: Some(waiver), ..young(Approve, silent) };

    for (facts, passage, by, truth) in [
        (young(Approve, silent), WentThrough, Flow, Undisputed),
        (mature(young(Approve, silent)), WentThrough, Flow, Good),
        (young(Approve, rejected), WentThrough, Flow, Fraud),
        (waived(Waiver::ShadowMode), WentThrough, ShadowMode, Undisputed),
        (waived(Waiver::ControlGroup), WentThrough, ControlGroup, Undisputed),
        (young(Challenge, silent), WentThrough, Application, Undisputed),
        (mature(young(Challenge, failed)), Stopped, Application, Unknowable),
        (young(Review, silent), InReview, Flow, Undisputed),
        (young(Review, passed), WentThrough, Reviewer, Good),
        (young(Review, rejected), Stopped, Reviewer, Fraud),
        (young(Review, missed), WentThrough, Reviewer, Fraud),
        (mature(young(Decline, silent)), Stopped, Flow, Unknowable),
        (young(Block, reported), Stopped, Flow, Fraud),
    ] {
        assert_eq!(facts.fate(), Fate { passage, by, truth }, "{facts:?}");
    }
}

#[test]
fn a_chargeback_is_a_loss_whatever_else_was_reported() {
    for outcome in [Approve, Challenge, Review, Decline, Block] {
        for resolution in [None, Some(Positive), Some(Negative)] {
            let label = Some(Positive);
            let reports = Reports { label, resolution, is_charged_back: true, has_failed: true };
            assert!(young(outcome, reports).fate().is_loss(), "{outcome:?} {resolution:?}");
        }
    }
}

#[test]
fn only_many_chargebacks_of_declines_give_a_note() {
    assert!(unenforced_note(100, 10).unwrap().contains("10 of 100"));
    assert_eq!(unenforced_note(4, 1), None);
    assert_eq!(unenforced_note(100_000, 10), None);
}

/// Each age has one fraud with each delay from 1 to 40. Only some of them have arrived.
fn uniform_delays(oldest_ms: i64, mature_after_ms: i64) -> Delays {
    let arrived =
        |age_ms: i64| (1..=age_ms.min(40)).map(move |delay_ms| Arrival { delay_ms, age_ms });
    let arrivals: Vec<Arrival> = (1..=oldest_ms).flat_map(arrived).collect();
    Delays::fit(&arrivals, mature_after_ms)
}

#[test]
fn delays_allow_for_labels_that_are_still_to_come() {
    let delays = uniform_delays(45, 40);

    for (age_ms, share) in [(0, 0.0), (10, 0.25), (20, 0.5), (40, 1.0), (900, 1.0)] {
        assert!((delays.arrived_share(age_ms).unwrap() - share).abs() < 1e-9, "{age_ms}");
    }
    assert_eq!(delays.quantile_ms(0.49), Some(20));
    assert_eq!(delays.silent_weight(0), None);
}

#[test]
fn delays_are_unknown_until_the_data_shows_their_end() {
    assert_eq!(uniform_delays(35, 90).arrived_share(20), None, "labels still arrive");
    assert_eq!(uniform_delays(70, 900).arrived_share(20), None, "far from mature");
    assert_eq!(uniform_delays(3, 1).arrived_share(20), None, "too few");
    assert_eq!(uniform_delays(70, 90).arrived_share(40), Some(1.0));
}

#[test]
fn an_estimate_borrows_the_earlier_rate_and_follows_an_attack() {
    let delays = uniform_delays(80, 40);
    let cohort = |age_ms: i64| {
        let frauds = if age_ms % 2 == 0 { 7.0 } else { 13.0 };
        Cohort { age_ms, exposed: 1_000.0, lost: frauds * age_ms.min(40) as f64 / 40.0 }
    };
    let history: Vec<Cohort> = (0..80).map(cohort).collect();
    let estimate = |young| pending_losses(&[young], &history, &delays, Payments).unwrap();

    let today = estimate(cohort(0));
    assert!((today.expected - 10.0).abs() < 0.1 && today.low < 7.0 && today.high > 13.0);
    assert!(estimate(Cohort { lost: 50.0, ..cohort(20) }).low > estimate(cohort(20)).high);
    assert_eq!(estimate(cohort(50)), EstimatedRange::exact(0.0));

    assert_eq!(pending_losses(&[cohort(0)], &history[..5], &delays, Payments), None);
    assert_eq!(pending_losses(&[cohort(0)], &history, &Delays::default(), Payments), None);
}

#[test]
fn labels_end_only_after_an_unusual_pause() {
    for (gap_days, newest_days, has_ended) in
        [(2, 61, true), (2, 6, false), (20, 61, false), (0, 3, false)]
    {
        let arrival = |number: i64| {
            let age_ms = (25 + newest_days + number * gap_days) * DAY_MS;
            (Arrival { delay_ms: 25 * DAY_MS, age_ms }, 1)
        };
        let arrivals: Vec<_> = (0..30).map(arrival).collect();

        assert_eq!(pause_ms(&arrivals), has_ended.then_some(newest_days * DAY_MS));
    }
}
