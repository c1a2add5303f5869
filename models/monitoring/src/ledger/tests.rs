//! Tests of the ledger on days of invented payments.

use std::ops::Range;

use verdict_config::time::HOUR_MS;
use verdict_stats::random::SeededRandom;

use super::*;

/// The score of an ordinary payment, which is also its chance of fraud.
const LOW: f64 = 0.0005;

/// A shop whose model declines most fraud. Chargebacks take 2 to 20 days.
struct Shop {
    payments_a_day: u32,
    attack: Range<i64>,
    days_between_files: i64,
    days_between_versions: i64,
}

const QUIET: Shop =
    Shop { payments_a_day: 2_000, attack: 0..0, days_between_files: 1, days_between_versions: 999 };

impl Shop {
    fn version(&self, day: i64) -> ModelKey {
        let number = day / self.days_between_versions;
        let label = format!("risk-v{number}@{number}").into();
        ModelKey { label, content_hash: number.to_string().into() }
    }

    fn days_with_loss(&self, seed: u64) -> Vec<i64> {
        let mut random = SeededRandom::new(seed, 0);
        let mut ledger = Ledger::default();
        let mut pending: Vec<(i64, i64)> = Vec::new();
        let mut days = Vec::new();

        for day in 0..150 {
            let model = &self.version(day);
            let at = TimestampMs(day * DAY_MS);
            let declines = self.payments_a_day / 100;
            ledger.add_decision(Scored { model, at, score: LOW }, self.payments_a_day, HOUR_MS);
            ledger.add_decision(Scored { model, at, score: 0.9 }, declines, HOUR_MS);

            let rate = if self.attack.contains(&day) { 0.01 } else { LOW };
            for _ in 0..self.payments_a_day {
                if random.unit() < rate {
                    pending.push((day, day + 2 + random.below(19) as i64));
                }
            }

            let has_file = day % self.days_between_files == 0;
            for (paid, _) in pending.extract_if(.., |(_, due)| has_file && *due <= day) {
                let model = &self.version(paid);
                let scored = Scored { model, at: TimestampMs(paid * DAY_MS), score: LOW };
                ledger.add_positive(scored, at, HOUR_MS);
            }

            let loss = ledger.of_model(model).loss(model, 0.98, at, HOUR_MS);
            days.extend(loss.filter(|loss| loss.exceeds(0.05, false)).map(|_| day));
        }
        days
    }
}

#[test]
fn a_healthy_model_has_no_loss_although_labels_come_in_files_and_declines_get_none() {
    for days_between_files in [1, 7, 30] {
        for seed in 0..3 {
            assert!(Shop { days_between_files, ..QUIET }.days_with_loss(seed).is_empty());
        }
    }
}

#[test]
fn an_attack_shows_before_its_labels_are_complete_and_the_loss_ends_after_it() {
    let days = Shop { attack: 40..70, ..QUIET }.days_with_loss(1);
    assert!((42..56).contains(&days[0]), "{days:?}");
    assert!((70..100).contains(&days[days.len() - 1]), "{days:?}");
}

#[test]
fn one_fraud_a_day_is_enough() {
    let days = Shop { payments_a_day: 100, attack: 40..150, ..QUIET }.days_with_loss(1);
    assert!((42..80).contains(&days[0]), "{days:?}");
}

#[test]
fn a_version_inherits_an_unknown_loss_and_the_next_one_begins_anew() {
    let days = Shop { attack: 42..49, days_between_versions: 7, ..QUIET }.days_with_loss(1);
    assert!(!days.is_empty() && days.iter().all(|day| (49..56).contains(day)), "{days:?}");
}

#[test]
fn withdrawn_labels_and_repeated_units_do_not_count() {
    let model = &QUIET.version(0);
    let scored = Scored { model, at: TimestampMs(0), score: LOW };
    let mut ledger = Ledger::default();
    ledger.add_decision(scored, 1_000, HOUR_MS);

    (0..20).for_each(|_| ledger.add_positive(scored, scored.at, HOUR_MS));
    assert!(ledger.loss(model, 0.98, scored.at, HOUR_MS).is_some());
    (0..20).for_each(|_| ledger.remove_positive(scored, HOUR_MS));
    assert_eq!(ledger.loss(model, 0.98, scored.at, HOUR_MS), None);

    let repeats = [0, 1, DAY_MS].map(|at| ledger.is_repeat(7, TimestampMs(at)));
    assert_eq!(repeats, [false, true, false]);
}
