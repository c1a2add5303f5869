//! The outcomes of one decision, as far as the loop may know them at a time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_actors::labels::{Reading, Truth};
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::time::DAY_MS;
use verdict_experiments::label::Label;
use verdict_labels::delays::{Arrival, pause_ms};
use verdict_labels::fate::{self, Facts, Reports, SilenceMeans};

/// The rules by which a history's outcomes reach the loop.
pub(crate) struct Labelling {
    pub label: Label,
    /// Whether declined rows get their labels too.
    pub labels_declines: bool,
}

/// The outcomes that will arrive for a decision. Every reader names a time, so none sees the future.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Arrivals {
    pub decided_at: TimestampMs,
    /// The outcome that determines whether the payment went through.
    pub response: Outcome,
    reported: Vec<(TimestampMs, Reports)>,
    /// Whether the history's silence means nothing, because it declined the row or lost its outcomes.
    is_unknown: bool,
}

/// The label of a decision at one time.
pub(crate) struct Known {
    pub reading: Reading<'static>,
    pub is_mature: bool,
}

impl Known {
    pub fn mature_truth(&self) -> Option<Truth> {
        self.reading.truth.filter(|_| self.is_mature)
    }
}

/// The arrivals of the history's positive labels, counted by day.
#[derive(Default)]
pub(crate) struct LabelDays(BTreeMap<i64, u64>);

impl LabelDays {
    pub fn add(&mut self, reported: &[(TimestampMs, Reports)]) {
        let first =
            reported.iter().find(|(_, reports)| reports.label == Some(LabelValue::Positive));
        if let Some((at, _)) = first {
            *self.0.entry(at.0.div_euclid(DAY_MS)).or_default() += 1;
        }
    }

    /// Returns a warning if the labels end long before the rows do.
    pub fn describe_early_end(&self, until: TimestampMs) -> Option<String> {
        let last_day = until.0.div_euclid(DAY_MS);
        let arrival =
            |day: i64| Arrival { delay_ms: 0, age_ms: (last_day - day).saturating_mul(DAY_MS) };
        let arrivals: Vec<_> = self.0.iter().map(|(day, count)| (arrival(*day), *count)).collect();

        Some(format!(
            "The positive labels end {} days before the rows do, so later frauds count as good \
             rows: add the missing outcomes, or end the replay earlier with --until.",
            pause_ms(&arrivals)? / DAY_MS
        ))
    }
}

impl Labelling {
    /// Returns whether a response of the replay keeps the history's outcomes from arriving.
    pub fn hides(&self, response: Outcome) -> bool {
        response >= Outcome::Decline && !self.labels_declines
    }

    /// Returns what arrives for a row of the history. An imported row has no `response`.
    pub fn plan(
        &self,
        decided_at: TimestampMs,
        history: Facts,
        reported: &[(TimestampMs, Reports)],
        response: Option<Outcome>,
    ) -> Arrivals {
        let is_hidden = response.is_some_and(|response| self.hides(response));
        let was_stopped = response.is_some() && self.hides(history.outcome);
        let has_lost_outcomes = history.silence == SilenceMeans::Nothing
            && self.label.silence_means(true, true) == SilenceMeans::Good;

        let response = match response.unwrap_or(history.outcome) {
            Outcome::Decline | Outcome::Block if self.labels_declines => Outcome::Approve,
            other => other,
        };
        Arrivals {
            decided_at,
            response,
            reported: if is_hidden { Vec::new() } else { reported.to_vec() },
            is_unknown: was_stopped || has_lost_outcomes,
        }
    }

    /// Returns what a row was by the end of the history. Only the report may read it.
    pub fn final_truth(&self, history: Facts) -> fate::Truth {
        let outcome = if self.labels_declines { Outcome::Approve } else { history.outcome };
        Facts { outcome, ..history }.fate().truth
    }

    fn mature_at(&self, arrivals: &Arrivals) -> TimestampMs {
        TimestampMs(arrivals.decided_at.0.saturating_add(self.label.mature_after_ms()))
    }

    /// Returns the times at which a reading can change, ascending.
    pub fn change_times(&self, arrivals: &Arrivals) -> Vec<TimestampMs> {
        let mut times: Vec<_> = arrivals.reported.iter().map(|(at, _)| *at).collect();
        times.push(self.mature_at(arrivals));
        times.sort_unstable();
        times.dedup();
        times
    }

    /// Returns the label of a decision at a time, as a node would read it from its journal.
    pub fn read(&self, arrivals: &Arrivals, now: TimestampMs) -> Known {
        let is_mature = self.mature_at(arrivals) <= now;
        let facts = Facts {
            outcome: arrivals.response,
            waiver: None,
            reports: arrivals.reports_at(now),
            silence: self.label.silence_means(is_mature, true),
        };

        let value = facts.fate().label();
        let truth =
            value.map(|value| Truth { positive: value == LabelValue::Positive, class: None });
        Known { reading: Reading { facts, truth, deciding: None }, is_mature }
    }
}

impl Arrivals {
    fn until(&self, now: TimestampMs) -> &[(TimestampMs, Reports)] {
        &self.reported[..self.reported.partition_point(|(at, _)| *at <= now)]
    }

    pub fn reports_at(&self, now: TimestampMs) -> Reports {
        let mut reports = self.until(now).last().map(|(_, reports)| *reports).unwrap_or_default();
        // A failed payment is one whose silence gives no label.
        reports.has_failed |= self.is_unknown;
        reports
    }

    /// Returns the arrival of the outcome that has given the decision its label by `now`.
    pub fn labelled_at(&self, now: TimestampMs) -> Option<TimestampMs> {
        let label = self.reports_at(now).label?;
        let first = self.until(now).iter().find(|(_, reports)| reports.label == Some(label));
        first.map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::definition::Outcome::{Approve, Decline, Review};

    use super::*;

    /// Returns the label on the days 1, 3 and 10. A fraud is charged back on day 3.
    fn labels(was: Outcome, response: Outcome, is_fraud: bool, labels_declines: bool) -> String {
        let outcomes = json!([{ "outcome": "chargeback", "means": "positive" }]);
        let definition = json!({ "label": "fraud", "mature_after": "10d", "outcomes": outcomes });
        let label = Label::new(&serde_json::from_value(definition).unwrap());
        let labelling = Labelling { label, labels_declines };

        let reports = Reports::default();
        let history = Facts { outcome: was, waiver: None, reports, silence: SilenceMeans::Good };
        let chargeback = Reports { label: Some(LabelValue::Positive), ..reports };
        let reported = is_fraud.then_some((TimestampMs(3 * DAY_MS), chargeback));
        let arrivals = labelling.plan(TimestampMs(0), history, reported.as_slice(), Some(response));

        let label_on =
            |day: i64| match labelling.read(&arrivals, TimestampMs(day * DAY_MS)).reading.truth {
                Some(truth) if truth.positive => "fraud",
                Some(_) => "good",
                None => "none",
            };
        [1, 3, 10].map(label_on).join(" ")
    }

    #[test]
    fn labels_arrive_when_they_did() {
        assert_eq!(labels(Approve, Review, true, false), "none fraud fraud");
        assert_eq!(labels(Approve, Approve, false, false), "none none good");
    }

    #[test]
    fn labels_that_end_long_before_the_rows_are_reported() {
        let chargeback = Reports { label: Some(LabelValue::Positive), ..Reports::default() };
        let mut days = LabelDays::default();
        for day in 0..30 {
            days.add(&[(TimestampMs(day * DAY_MS), chargeback)]);
        }

        assert_eq!(days.describe_early_end(TimestampMs(31 * DAY_MS)), None);
        assert!(days.describe_early_end(TimestampMs(49 * DAY_MS)).unwrap().contains("20 days"));
    }

    #[test]
    fn declines_get_labels_only_on_request() {
        assert_eq!(labels(Approve, Decline, true, false), "none none none");
        assert_eq!(labels(Approve, Decline, true, true), "none fraud fraud");
        assert_eq!(labels(Approve, Decline, false, true), "none none good");
    }

    #[test]
    fn a_decline_of_the_history_is_no_good_payment() {
        assert_eq!(labels(Decline, Approve, false, false), "none none none");
    }
}
