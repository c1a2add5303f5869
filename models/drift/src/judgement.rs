//! The judgement of the measures of one comparison.

use verdict_stats::testing::Correction;

use crate::{DriftReport, FeatureDrift, Severity};

/// A warning needs this share of the floor, because enough rows make every difference significant.
pub(crate) const WARNING_EFFECT: f64 = 0.25;

/// The tolerance for false alarms.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Thresholds {
    /// The highest false discovery rate of one comparison; default 0.05.
    pub false_discovery_rate: f64,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self { false_discovery_rate: 0.05 }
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
