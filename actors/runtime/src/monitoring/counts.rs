//! Exact counts of decisions, from their observations: metrics, and rolling counts for status pages.
//!
//! A ring holds one hour of counts by minute. A write takes a lock for some tens of nanoseconds on
//! the request path. Nothing is sampled, and memory is bounded.

mod decision_metrics;
mod degraded;
mod ignored_fields;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use verdict_config::definition::Outcome;
use verdict_config::{Code, TimestampMs};
use verdict_window_counts::Causes;

use crate::observation::Observation;
use decision_metrics::DecisionMetrics;
use degraded::{ALERT_MINUTES, Degraded};
use ignored_fields::IgnoredFields;

/// Minutes in the ring.
const MINUTES: usize = 60;
const OUTCOMES: usize = Outcome::ALL.len();
/// Maximum flows with separate counts. Others share one entry, so that metric labels stay bounded.
const FLOWS_MAX: usize = 256;

/// Counts of one flow in one minute.
#[derive(Debug, Clone, Copy, Default)]
struct Minute {
    number: i64,
    outcomes: [u64; OUTCOMES],
    abstained: u64,
    degraded: u64,
    errors: u64,
    took_us_sum: u64,
    took_us_max: u64,
}

#[derive(Debug)]
struct Ring {
    minutes: [Minute; MINUTES],
    degraded: Degraded,
}

impl Ring {
    fn at(&mut self, number: i64) -> &mut Minute {
        let position = usize::try_from(number.rem_euclid(MINUTES as i64)).unwrap_or(0);
        let minute = &mut self.minutes[position];
        if minute.number != number {
            *minute = Minute { number, ..Minute::default() };
        }
        minute
    }
}

/// Properties of a decision that are counted.
#[derive(Debug, Clone, Copy)]
struct CountedDecision<'a> {
    /// The outcome.
    pub outcome: Outcome,
    /// Whether the flow abstained.
    pub abstained: bool,
    /// The causes for which it deviated from the flow's definition.
    pub causes: &'a [&'a str],
    /// Duration in microseconds.
    pub took_us: u64,
}

/// Counts of one flow over the last minutes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct FlowCounts {
    /// Decisions.
    pub decisions: u64,
    /// Decisions by outcome.
    pub outcomes: BTreeMap<&'static str, u64>,
    /// Decisions that abstained.
    pub abstained: u64,
    /// Decisions in which something deviated from the flow's definition.
    pub degraded: u64,
    /// The same by cause. A decision may have several.
    pub degraded_by_cause: BTreeMap<String, u64>,
    /// Requests that got an error instead of a decision.
    pub errors: u64,
    /// Mean duration of a decision in microseconds.
    pub took_us_mean: u64,
    /// Longest duration in microseconds.
    pub took_us_max: u64,
}

/// Counts of all flows. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Monitoring {
    flows: Arc<Mutex<BTreeMap<Arc<str>, Ring>>>,
    metrics: Arc<DecisionMetrics>,
    ignored: Arc<IgnoredFields>,
}

impl Monitoring {
    fn with<T>(&self, flow: &Arc<str>, use_ring: impl FnOnce(&mut Ring) -> T) -> T {
        let mut flows = self.flows.lock();
        if let Some(ring) = flows.get_mut(flow) {
            return use_ring(ring);
        }
        let name = if flows.len() < FLOWS_MAX { Arc::clone(flow) } else { "other".into() };
        let empty =
            || Ring { minutes: [Minute::default(); MINUTES], degraded: Degraded::default() };
        use_ring(flows.entry(name).or_insert_with(empty))
    }

    /// Counts a decision. The rolling counts leave tests out.
    pub(crate) fn observe(&self, observation: &Observation, windows: Causes) {
        self.metrics.observe(observation);
        let decision = &observation.decision;
        if !decision.test {
            let counted = CountedDecision {
                outcome: decision.outcome,
                abstained: !decision.abstained.is_empty(),
                causes: &degraded::causes_of(&decision.degraded, windows),
                took_us: decision.took_us,
            };
            self.decided(&decision.flow, observation.received_at, counted);
            self.ignored.observe(decision, observation.received_at);
        }
    }

    pub(crate) fn ignored_fields(&self, now: TimestampMs) -> Vec<(String, String)> {
        self.ignored.recent(now)
    }

    /// Returns `FLOW/CAUSE` for each lasting share of degraded decisions, and a sentence about it.
    pub(crate) fn degraded_flows(&self, now: TimestampMs) -> Vec<(String, String)> {
        let newest = now.0.div_euclid(60_000);
        let minutes = newest - ALERT_MINUTES + 1..=newest;

        let mut found = Vec::new();
        for (flow, ring) in self.flows.lock().iter_mut() {
            let recent = ring.minutes.iter().filter(|minute| minutes.contains(&minute.number));
            let decisions = recent.flat_map(|minute| minute.outcomes).sum();
            for (cause, percent) in ring.degraded.update_alerts(&minutes, decisions) {
                let text = format!(
                    "decisions of flow {flow} were degraded in the last {ALERT_MINUTES} minutes, \
                     {percent} % by {cause}: look up the cause in the runbook under decisions_degraded"
                );
                found.push((format!("{flow}/{cause}"), text));
            }
        }
        found
    }

    fn decided(&self, flow: &Arc<str>, at: TimestampMs, counted: CountedDecision<'_>) {
        self.with(flow, |ring| {
            let number = at.0.div_euclid(60_000);
            ring.degraded.count(flow, number, counted.causes);

            let minute = ring.at(number);
            minute.outcomes[counted.outcome as usize] += 1;
            minute.abstained += u64::from(counted.abstained);
            minute.degraded += u64::from(!counted.causes.is_empty());
            minute.took_us_sum = minute.took_us_sum.saturating_add(counted.took_us);
            minute.took_us_max = minute.took_us_max.max(counted.took_us);
        });
    }

    /// Counts a request without a decision.
    pub fn failed(&self, flow: &Arc<str>, at: TimestampMs, code: Code) {
        let (name, code) = (Arc::clone(flow), code.as_str());
        metrics::counter!("verdict_decision_errors_total", "flow" => name, "code" => code)
            .increment(1);
        self.with(flow, |ring| ring.at(at.0.div_euclid(60_000)).errors += 1);
    }

    /// Returns sums over the last `span` (at most an hour, including the current minute), by flow.
    #[must_use]
    pub fn counts(&self, now: TimestampMs, span: Duration) -> BTreeMap<String, FlowCounts> {
        let newest = now.0.div_euclid(60_000);
        let minutes = i64::try_from(span.as_secs().div_ceil(60)).unwrap_or(i64::MAX);
        let oldest = newest - minutes.clamp(1, MINUTES as i64) + 1;
        let flows = self.flows.lock();
        let sum = |ring: &Ring| {
            let mut counts = FlowCounts::default();
            let mut took_us = 0u64;
            let fresh = |minute: &&Minute| (oldest..=newest).contains(&minute.number);
            for minute in ring.minutes.iter().filter(fresh) {
                for (outcome, count) in Outcome::ALL.iter().zip(minute.outcomes) {
                    if count > 0 {
                        *counts.outcomes.entry(outcome.as_str()).or_default() += count;
                        counts.decisions += count;
                    }
                }
                counts.abstained += minute.abstained;
                counts.degraded += minute.degraded;
                counts.errors += minute.errors;
                took_us = took_us.saturating_add(minute.took_us_sum);
                counts.took_us_max = counts.took_us_max.max(minute.took_us_max);
            }
            counts.degraded_by_cause = ring.degraded.by_cause(&(oldest..=newest));
            counts.took_us_mean = took_us.checked_div(counts.decisions).unwrap_or(0);
            counts
        };
        flows.iter().map(|(flow, ring)| (flow.to_string(), sum(ring))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_roll_over_the_hour() {
        let monitoring = Monitoring::default();
        let flow: Arc<str> = "payment".into();
        let counted =
            |outcome| CountedDecision { outcome, abstained: true, causes: &[], took_us: 30 };
        let time_in = |minute: i64| TimestampMs(minute * 60_000 + 1);
        monitoring.decided(&flow, time_in(100), counted(Outcome::Approve));
        monitoring.decided(&flow, time_in(101), counted(Outcome::Block));
        monitoring.failed(&flow, time_in(101), Code::Internal);
        let hour = Duration::from_secs(3_600);
        let counts = &monitoring.counts(time_in(101), hour)["payment"];
        assert_eq!((counts.decisions, counts.errors, counts.abstained), (2, 1, 2));
        assert_eq!(counts.outcomes, BTreeMap::from([("approve", 1), ("block", 1)]));
        assert_eq!((counts.took_us_mean, counts.took_us_max), (30, 30));
        let minute = &monitoring.counts(time_in(101), Duration::from_secs(60))["payment"];
        assert_eq!(minute.decisions, 1);
        monitoring.decided(&flow, time_in(160), counted(Outcome::Approve));
        assert_eq!(monitoring.counts(time_in(160), hour)["payment"].decisions, 2);
        assert_eq!(monitoring.counts(time_in(300), hour)["payment"].decisions, 0);
    }

    #[test]
    fn flows_beyond_the_limit_share_an_entry() {
        let monitoring = Monitoring::default();
        for number in 0..300 {
            monitoring.failed(&format!("flow-{number:03}").into(), TimestampMs(0), Code::Internal);
        }
        let counts = monitoring.counts(TimestampMs(0), Duration::from_secs(60));
        assert_eq!(counts.len(), FLOWS_MAX + 1);
        assert_eq!(counts["other"].errors, 44);
    }
}
