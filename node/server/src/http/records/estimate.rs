//! The estimate of a period's final losses, from two further counts: the period, and the recent past.

use std::collections::BTreeMap;

use verdict_actors::Handle;
use verdict_actors::labels::label_of;
use verdict_actors::search::{Counts, Search};
use verdict_api::{Fates, LossEstimate};
use verdict_config::TimestampMs;
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_labels::delays::{Arrival, Delays, pause_ms};
use verdict_labels::estimate::{Cohort, EstimatedRange, Measure, pending_losses};
use verdict_labels::fate::Passage;
use verdict_records::search::Searcher;

use super::fates::{INCOMPLETE, Report};

/// The past is twice the label's maturity, and at least this, because a label may understate its delays.
const PAST_MIN_MS: i64 = 90 * DAY_MS;
const COHORTS: i64 = 180;
const CENTS: f64 = 100.0;

/// The times of an estimate.
#[derive(Clone, Copy)]
struct Calendar {
    /// The end of the labels.
    now_ms: i64,
    mature_after_ms: i64,
    /// Whole hours, so that counts can read the summaries of segments.
    cohort_ms: i64,
}

impl Calendar {
    fn new(now_ms: i64, mature_after_ms: i64) -> Self {
        let past_ms = mature_after_ms.saturating_mul(2).max(PAST_MIN_MS);
        Self { now_ms, mature_after_ms, cohort_ms: past_ms / COHORTS / HOUR_MS * HOUR_MS }
    }

    fn start(self) -> TimestampMs {
        TimestampMs((self.now_ms / self.cohort_ms - COHORTS).max(0) * self.cohort_ms)
    }

    /// Returns the mean age of the decisions of a cohort.
    fn age_ms(self, start_ms: i64) -> i64 {
        let oldest_ms = self.now_ms.saturating_sub(start_ms).max(0);
        oldest_ms - oldest_ms.min(self.cohort_ms) / 2
    }

    /// Returns the cohorts of a count: their money in a currency, or else their payments.
    fn cohorts(self, report: &Report<'_>, currency: Option<&str>) -> Vec<Cohort> {
        let mut cohorts = BTreeMap::<i64, Cohort>::new();
        report.visit(&mut |start_ms, entry| {
            let size = match currency {
                _ if entry.class.fate.passage == Passage::Stopped => return,
                Some(currency) if currency != entry.money.currency => return,
                Some(_) => entry.money.amount,
                None => entry.count as f64,
            };

            let cohort = cohorts.entry(start_ms).or_default();
            cohort.age_ms = self.age_ms(start_ms);
            cohort.exposed += size;
            cohort.lost += if entry.class.fate.is_loss() { size } else { 0.0 };
        });
        cohorts.into_values().collect()
    }

    fn arrivals(self, past: &Counts) -> Vec<(Arrival, u64)> {
        let arrivals = past.fates.delays.iter().map(|(&(start_ms, delay_ms), &count)| {
            (Arrival { delay_ms, age_ms: self.age_ms(start_ms) }, count)
        });
        arrivals.collect()
    }
}

/// Estimates the final losses of a search whose figures so far are `known`.
pub(super) async fn estimate(
    runtime: &Handle,
    searcher: &mut Searcher<'_>,
    search: &Search,
    known: Option<&Fates>,
) -> LossEstimate {
    let Some(known) = known else { return unknown(INCOMPLETE) };
    let flow = search.query.flow.as_deref().unwrap_or_default();
    let mature_after = label_of(&runtime.serving(), flow).map(|label| label.mature_after);
    let Some(mature_after) = mature_after else { return unknown("The flow names no label.") };
    let calendar = Calendar::new(verdict_supervision::clock::now().0, mature_after.0);

    let mut search = Search { by_rule: false, ..search.clone() };
    search.query.since = search.query.since.max(Some(calendar.start()));
    let period = searcher.count(&search, calendar.cohort_ms).await;

    // Records that are missing from the past only shrink the sample. They are no gap of the period.
    let gaps = searcher.gaps.clone();
    search.query.since = Some(calendar.start());
    search.query.until = None;
    let past = searcher.count(&search, calendar.cohort_ms).await;
    searcher.gaps = gaps;

    match (period, past) {
        (Ok(period), Ok(past)) if period.has_all_fates() && past.has_all_fates() => {
            extrapolate(runtime, calendar, known, &period, &past)
        }
        (Ok(_), Ok(_)) => unknown(INCOMPLETE),
        (Err(error), _) | (_, Err(error)) => {
            unknown(&format!("The earlier payments cannot be counted: {error}"))
        }
    }
}

/// Returns the note of a count whose labels have ended.
pub(super) fn pause_note(estimate: &LossEstimate) -> Option<String> {
    estimate.labels_until.map(|until| {
        format!(
            "No chargeback has arrived since about {until}, so losses may be too low. The estimate \
             assumes that later ones are missing: import them, or check their feed."
        )
    })
}

fn unknown(why: &str) -> LossEstimate {
    LossEstimate { why_unknown: Some(why.to_owned()), ..LossEstimate::default() }
}

fn extrapolate(
    runtime: &Handle,
    mut calendar: Calendar,
    known: &Fates,
    period: &Counts,
    past: &Counts,
) -> LossEstimate {
    let pause_ms = pause_ms(&calendar.arrivals(past));
    calendar.now_ms -= pause_ms.unwrap_or(0);
    let labels_until = pause_ms.map(|_| TimestampMs(calendar.now_ms));

    let delays = Delays::fit_counted(&calendar.arrivals(past), calendar.mature_after_ms);
    let period = Report::new(runtime, period);
    let past = Report::new(runtime, past);

    let pending = |currency: Option<&str>| {
        let own = calendar.cohorts(&period, currency);
        let is_mature = known.decided.undisputed.count == 0
            && own.iter().all(|cohort| cohort.age_ms >= calendar.mature_after_ms);

        let measure = currency.map_or(Measure::Payments, |_| Measure::Money);
        let estimated = pending_losses(&own, &calendar.cohorts(&past, currency), &delays, measure);
        estimated.or(is_mature.then_some(EstimatedRange::exact(0.0)))
    };

    let Some(count) = pending(None) else {
        return unknown("Too few earlier chargebacks with a time show how many are still to come.");
    };

    let mut money = BTreeMap::new();
    for currency in known.decided.all.money.keys() {
        if let Some(range) = pending(Some(currency)) {
            let lost = known.lost.money.get(currency).copied().unwrap_or_default();
            money.insert(currency.clone(), range.plus(lost, CENTS));
        }
    }

    LossEstimate {
        count: Some(count.plus(known.lost.count as f64, 1.0)),
        money,
        median_delay_ms: delays.quantile_ms(0.5),
        // Chargebacks also end when their payments have all had theirs.
        labels_until: labels_until.filter(|_| count.expected >= 1.0),
        why_unknown: None,
    }
}
