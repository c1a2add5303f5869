//! The coverage of the estimate of a young week's losses, on generated traffic.

use verdict_config::time::DAY_MS;
use verdict_labels::delays::{Arrival, Delays};
use verdict_labels::estimate::{Cohort, Measure, pending_losses};

use super::{Scenario, Traffic};

const WEEKS: usize = 200;
const PAST_DAYS: usize = 180;
const MATURE_AFTER_MS: i64 = 90 * DAY_MS;
/// The days between the end of a week and its estimate.
const WAITS: [usize; 2] = [0, 21];

#[derive(Clone, Default)]
struct Day {
    payments: f64,
    money: f64,
    chargebacks: Vec<Chargeback>,
}

#[derive(Clone)]
struct Chargeback {
    paid_ms: i64,
    at_ms: i64,
    amount: f64,
}

impl Day {
    fn lost_by(&self, now_ms: i64, measure: Measure) -> f64 {
        let known = self.chargebacks.iter().filter(|chargeback| chargeback.at_ms <= now_ms);
        known
            .map(|chargeback| if measure == Measure::Money { chargeback.amount } else { 1.0 })
            .sum()
    }
}

fn simulate(length: usize) -> Vec<Day> {
    // All kinds of fraud run from the first day, so no attack is new. The volume bounds the test's time.
    let mut scenario = Scenario::firm(&(0..0));
    scenario.payments_a_day = 150.0;
    let mut traffic = Traffic::new(scenario, 1);

    let mut days = vec![Day::default(); length];
    let mut paid_ms = 0;
    while let Some(day) = days.get_mut((paid_ms / DAY_MS) as usize) {
        let payment = traffic.payment(paid_ms, 0.5);
        let amount: f64 = payment.input["amount"].as_str().unwrap().parse().unwrap();

        day.payments += 1.0;
        day.money += amount;
        let chargeback =
            payment.chargeback_at.map(|at| Chargeback { paid_ms, at_ms: at.0, amount });
        day.chargebacks.extend(chargeback);
        paid_ms = traffic.next_time(paid_ms);
    }
    days
}

/// Returns whether the range for the week before the day `end` holds its final losses.
fn is_covered(days: &[Day], end: usize, wait: usize, measure: Measure) -> bool {
    let today = end + wait;
    let now_ms = today as i64 * DAY_MS;
    let past = today - PAST_DAYS..today;

    let chargebacks = days[past.clone()].iter().flat_map(|day| &day.chargebacks);
    let known = chargebacks.filter(|chargeback| chargeback.at_ms <= now_ms);
    let arrivals = known.map(|chargeback| Arrival {
        delay_ms: chargeback.at_ms - chargeback.paid_ms,
        age_ms: now_ms - chargeback.paid_ms,
    });
    let delays = Delays::fit(&arrivals.collect::<Vec<_>>(), MATURE_AFTER_MS);

    let cohort = |number: usize| Cohort {
        age_ms: now_ms - number as i64 * DAY_MS - DAY_MS / 2,
        exposed: if measure == Measure::Money { days[number].money } else { days[number].payments },
        lost: days[number].lost_by(now_ms, measure),
    };
    let week: Vec<Cohort> = (end - 7..end).map(cohort).collect();
    let history: Vec<Cohort> = past.map(cohort).collect();

    let lost_by =
        |at_ms| days[end - 7..end].iter().map(|day| day.lost_by(at_ms, measure)).sum::<f64>();
    let range =
        pending_losses(&week, &history, &delays, measure).unwrap().plus(lost_by(now_ms), 1.0);
    (range.low..=range.high).contains(&lost_by(i64::MAX))
}

#[test]
fn the_range_of_a_young_week_holds_its_final_losses_about_nine_times_in_ten() {
    let days = simulate(PAST_DAYS + 7 * WEEKS + WAITS[1]);

    for wait in WAITS {
        for measure in [Measure::Payments, Measure::Money] {
            let ends = (0..WEEKS).map(|week| PAST_DAYS + 7 * week);
            let covered = ends.filter(|end| is_covered(&days, *end, wait, measure)).count();

            let share = covered as f64 / WEEKS as f64;
            assert!((0.80..=0.98).contains(&share), "{share} after {wait} days, {measure:?}");
        }
    }
}
