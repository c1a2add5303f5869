//! The degraded decisions of one flow by cause: for the status, the metric and the alert.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use metrics::Counter;
use verdict_window_counts::Causes;

/// The minutes that the alert looks at.
pub(super) const ALERT_MINUTES: i64 = 10;
/// The alert needs a cause in this many of them, so a crash with a quick restart raises none.
const AFFECTED_MINUTES_MIN: usize = 3;
const PERCENT_MIN: u64 = 10;
/// A firing alert stays down to this share, so that it does not flap at its threshold.
const FIRING_PERCENT_MIN: u64 = 5;
/// The decisions in a row without a cause that end its alert. At the lowest share that is no chance.
const RECOVERY_DECISIONS: u64 = 100;

/// Marks that only inform. They do not make a decision degraded.
const NOTES: [&str; 2] = ["absent_input", "windows_young"];
/// Causes that lie in the requests, or that have an alert of their own.
const WITHOUT_ALERT: [&str; 6] = [
    "out_of_range",
    "text_cut",
    "source_not_found",
    "list_stale",
    "model_skipped",
    "reasons_partial",
];

/// Returns the causes of a decision's marks, each once.
pub(super) fn causes_of(marks: &[Arc<str>], windows: Causes) -> Vec<&str> {
    let mut causes: Vec<&str> = Vec::new();
    for mark in marks {
        let kind = mark.split(':').next().unwrap_or_default();
        if kind == "windows_partial" {
            windows.partial_names().for_each(|name| causes.push(name));
        } else if !NOTES.contains(&kind) {
            causes.push(kind);
        }
    }

    causes.sort_unstable();
    causes.dedup();
    causes
}

#[derive(Debug)]
struct CauseCounts {
    by_minute: BTreeMap<i64, u64>,
    /// The number of the last decision with this cause.
    last_decision: u64,
    is_firing: bool,
    /// The last minute of an alert that has ended. Only later minutes can raise the next one.
    reported_until: Option<i64>,
    metric: Counter,
}

/// The counts of the last hour. The program fixes the names of causes, so they are few.
#[derive(Debug, Default)]
pub(super) struct Degraded {
    decisions: u64,
    causes: BTreeMap<String, CauseCounts>,
}

impl Degraded {
    /// Counts a decision, which may have no cause.
    pub fn count(&mut self, flow: &Arc<str>, minute: i64, causes: &[&str]) {
        self.decisions += 1;

        for &cause in causes {
            let counts = self.causes.entry(cause.to_owned()).or_insert_with(|| CauseCounts {
                by_minute: BTreeMap::new(),
                last_decision: 0,
                is_firing: false,
                reported_until: None,
                metric: metrics::counter!(
                    "verdict_decisions_degraded_total",
                    "flow" => Arc::clone(flow),
                    "cause" => cause.to_owned()
                ),
            });
            counts.metric.increment(1);
            counts.last_decision = self.decisions;

            *counts.by_minute.entry(minute).or_default() += 1;
            if counts.by_minute.len() > super::MINUTES {
                counts.by_minute.retain(|known, _| {
                    (minute - super::MINUTES as i64 + 1..=minute).contains(known)
                });
            }
        }
    }

    pub fn by_cause(&self, minutes: &RangeInclusive<i64>) -> BTreeMap<String, u64> {
        let mut sums = BTreeMap::new();
        for (cause, counts) in &self.causes {
            for (_, count) in counts.by_minute.range(minutes.clone()) {
                *sums.entry(cause.clone()).or_default() += count;
            }
        }
        sums
    }

    /// Returns each cause that deserves an alert, with its percentage. The flow made `decisions` in
    /// these minutes.
    pub fn update_alerts(
        &mut self,
        minutes: &RangeInclusive<i64>,
        decisions: u64,
    ) -> Vec<(&str, u64)> {
        let mut lasting = Vec::new();
        for (cause, counts) in &mut self.causes {
            // The clock may have been set back.
            let reported_until = counts.reported_until.filter(|minute| minute <= minutes.end());
            let recent = counts.by_minute.range(minutes.clone());
            let recent = recent.filter(|(minute, _)| Some(**minute) > reported_until);

            let degraded: u64 = recent.clone().map(|(_, count)| count).sum();
            let percent = 100 * degraded / decisions.max(1);
            let percent_min = if counts.is_firing { FIRING_PERCENT_MIN } else { PERCENT_MIN };
            let is_frequent = percent >= percent_min && recent.count() >= AFFECTED_MINUTES_MIN;
            let has_ended = self.decisions - counts.last_decision >= RECOVERY_DECISIONS;
            let is_expected = cause.ends_with("_off") || WITHOUT_ALERT.contains(&cause.as_str());

            let fires = is_frequent && !has_ended && !is_expected;
            if fires {
                lasting.push((cause.as_str(), percent));
            } else if counts.is_firing {
                counts.reported_until = counts.by_minute.keys().next_back().copied();
            }
            counts.is_firing = fires;
        }
        lasting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use verdict_window_counts::Cause;

    #[test]
    fn a_cause_has_no_name_of_an_object_and_counts_once() {
        let marks = ["windows_partial", "model_timed_out:a", "model_timed_out:b", "absent_input:c"];
        let mut windows = Causes::default();
        windows.add(Cause::Lag);

        assert_eq!(causes_of(&marks.map(Arc::from), windows), ["model_timed_out", "windows_lag"]);
    }

    #[test]
    fn only_a_lasting_failure_raises_the_alert_and_clean_decisions_end_it() {
        let flow = Arc::from("payment");
        let minutes = 0..=9;
        let mut degraded = Degraded::default();

        for minute in 0..3 {
            assert!(degraded.update_alerts(&minutes, 6).is_empty());
            degraded.count(&flow, minute, &["rules_off", "windows_lag"]);
        }
        assert!(degraded.update_alerts(&minutes, 60).is_empty());
        assert_eq!(degraded.update_alerts(&minutes, 6), [("windows_lag", 50)]);
        assert_eq!(degraded.update_alerts(&minutes, 60), [("windows_lag", 5)]);

        (0..RECOVERY_DECISIONS).for_each(|_| degraded.count(&flow, 3, &[]));
        assert!(degraded.update_alerts(&minutes, 6).is_empty());
        assert_eq!(degraded.by_cause(&(1..=9))["windows_lag"], 2);

        // The failures of the alert that has ended raise no second one.
        for minute in 3..6 {
            assert!(degraded.update_alerts(&minutes, 6).is_empty());
            degraded.count(&flow, minute, &["windows_lag"]);
        }
        assert_eq!(degraded.update_alerts(&minutes, 6), [("windows_lag", 50)]);
    }
}
