//! The judgement of measures: of one comparison, and of a sequence of windows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_stats::testing::Correction;

use crate::{DriftReport, FeatureDrift, Severity};

/// Drift ends when the effect falls to this share of the floor.
const LEAVING_EFFECT: f64 = 0.5;
/// A warning needs this share of the floor, because enough rows make every difference significant.
pub(crate) const WARNING_EFFECT: f64 = 0.25;

/// The tolerance for false alarms.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Thresholds {
    /// The highest false discovery rate of one comparison; default 0.05.
    pub false_discovery_rate: f64,
    /// The least expected number of windows between two false warnings of an [`Alarm`]; default
    /// 720, a month of hours. Rows must be independent.
    pub windows_between_false_alarms: f64,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self { false_discovery_rate: 0.05, windows_between_false_alarms: 720.0 }
    }
}

impl Thresholds {
    /// Returns the false discovery rate at which windows keep the time between false alarms.
    ///
    /// All windows share one reference, so their statistics have the correlation `r = m / (n + m)`.
    /// Two tests of the level `a` then both reject with a probability of at most `a^(2 / (1 + r))`
    /// (Gaussian hypercontractivity, Nelson 1973). A warning needs one of two such pairs. A further
    /// factor of 2 allows for the approximate p-values of small windows.
    fn window_level(&self, report: &DriftReport) -> f64 {
        let tested = || report.tests().filter(|test| test.p_value.is_some());
        let correlation = |test: &FeatureDrift| {
            test.n_current as f64 / (test.n_reference as f64 + test.n_current as f64)
        };
        let correlation = tested().map(correlation).fold(0.0, f64::max);
        let tests = tested().count().max(1) as f64;
        let pair = 1.0 / (4.0 * tests * self.windows_between_false_alarms.max(1.0));
        (tests * pair.powf(f64::midpoint(1.0, correlation))).min(self.false_discovery_rate)
    }
}

impl DriftReport {
    /// Returns the features, and then the signals.
    pub fn tests(&self) -> impl Iterator<Item = &FeatureDrift> {
        self.features.iter().chain(&self.signals)
    }

    fn tests_mut(&mut self) -> impl Iterator<Item = &mut FeatureDrift> {
        self.features.iter_mut().chain(&mut self.signals)
    }

    /// Judges the measures as a single comparison.
    pub(crate) fn judge(&mut self, thresholds: &Thresholds) {
        let level = thresholds.false_discovery_rate;
        let p_values: Vec<f64> = self.tests().filter_map(|test| test.p_value).collect();
        let adjusted = Correction::Bh.adjust(&p_values).unwrap_or_default();
        for (test, adjusted) in self.tests_mut().filter(|it| it.p_value.is_some()).zip(adjusted) {
            test.adjusted_p_value = Some(adjusted);
            test.priority = test.distance * test.importance.unwrap_or(1.0);
            if adjusted <= level && test.effect > WARNING_EFFECT {
                test.severity = if test.effect > 1.0 { Severity::Drift } else { Severity::Warning };
            }
        }
        self.quality.sort_by_key(|finding| !finding.serious);
        self.summarise(level);
    }

    fn summarise(&mut self, level: f64) {
        self.level = level;
        self.tests_mut().for_each(|test| test.drifted = test.severity == Severity::Drift);
        let drifted = self.features.iter().filter(|feature| feature.drifted).count();
        self.drifted_share = drifted as f64 / self.features.len().max(1) as f64;
        let inputs = self.tests().filter(|test| test.kind.is_input());
        self.severity = inputs.map(|test| test.severity).max().unwrap_or_default();
        self.features.sort_by(|a, b| {
            let by_priority = b.priority.total_cmp(&a.priority);
            b.severity.cmp(&a.severity).then(by_priority).then(b.distance.total_cmp(&a.distance))
        });
    }
}

/// The state of each feature over windows that do not overlap.
///
/// A warning begins when 2 of the last 3 windows are significant, and ends when none is. Drift begins
/// when a significant window of a warning exceeds the effect floor, and ends at half of the floor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    histories: BTreeMap<String, History>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct History {
    significant: [bool; 3],
    severity: Severity,
}

impl Alarm {
    /// Takes the report of the next window, and replaces its severities by those of the sequence.
    /// A feature without values in the window keeps its state.
    pub fn update(&mut self, report: &mut DriftReport, thresholds: &Thresholds) {
        let level = thresholds.window_level(report);
        let earlier = std::mem::take(&mut self.histories);
        for test in report.tests_mut() {
            // A column may have the name of a signal.
            let key = format!("{:?}/{}", test.kind, test.name);
            let mut history = earlier.get(&key).copied().unwrap_or_default();
            if let Some(adjusted) = test.adjusted_p_value {
                history.push(adjusted <= level && test.effect > WARNING_EFFECT, test.effect);
            }
            test.severity = history.severity;
            self.histories.insert(key, history);
        }
        report.summarise(level);
    }
}

impl History {
    fn push(&mut self, is_significant: bool, effect: f64) {
        self.significant = [self.significant[1], self.significant[2], is_significant];
        let count = self.significant.iter().filter(|window| **window).count();
        self.severity = match (self.severity, count) {
            (_, 0) | (Severity::None, 1) => Severity::None,
            (Severity::Drift, _) if effect > LEAVING_EFFECT => Severity::Drift,
            (_, 2..) if is_significant && effect > 1.0 => Severity::Drift,
            _ => Severity::Warning,
        };
    }
}
