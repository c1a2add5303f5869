//! The Prometheus series of monitoring. Beyond a limit, further names share the label `(other)`.

use std::collections::{BTreeMap, BTreeSet};

use metrics::{Counter, counter, describe_counter, describe_gauge, gauge};
use verdict_monitoring::report::ModelMonitoring;
use verdict_monitoring::{Counts, FlagEvaluation, ModelKey, Name};

const MODELS_MAX: usize = 128;
/// The most series of rules, and the most of flags.
const PAIRS_MAX: usize = 1_024;
const OTHER: &str = "(other)";

const COUNTERS: &[(&str, &str)] = &[
    ("verdict_flag_evaluations_total", "Evaluations of flags by clients and flows, by variant."),
    ("verdict_model_cache_hits_total", "Calls of a model that the cache served."),
    ("verdict_model_errors_total", "Calls of a model without a valid output."),
    ("verdict_model_labels_total", "Labels for the outputs of a model."),
    ("verdict_model_nan_total", "Outputs of a model that were not a number."),
    ("verdict_model_requests_total", "Calls of a model; tests are not counted."),
    ("verdict_monitoring_dropped_total", "Data that monitoring lost, by reason."),
    ("verdict_monitoring_observed_total", "Requests that monitoring counted."),
    ("verdict_monitoring_sampled_total", "Requests that monitoring examined in detail."),
    ("verdict_rule_hits_total", "Hits of rules."),
];

type Read = fn(&ModelMonitoring) -> Option<f64>;

/// They cover this node's open window and the one before, and are NaN without data.
const GAUGES: &[(&str, &str, Read)] = &[
    ("verdict_model_accuracy", "Accuracy by labels.", |model| Some(model.total.realised?.accuracy)),
    ("verdict_model_auc", "Area under the ROC curve.", |model| model.total.realised?.auc),
    ("verdict_model_average_precision", "Average precision of the positive label.", |model| {
        model.total.realised?.average_precision
    }),
    ("verdict_model_brier", "Brier score.", |model| model.total.realised?.brier),
    ("verdict_model_calibration_error", "Expected calibration error.", |model| {
        model.total.labels.as_ref()?.ece
    }),
    ("verdict_model_drifted_share", "Share of the inputs that drifted.", |model| {
        Some(model.drift.as_ref().filter(|drift| !drift.features.is_empty())?.drifted_share)
    }),
    ("verdict_model_estimated_accuracy", "Accuracy that the scores imply.", |model| {
        Some(model.total.estimated?.accuracy)
    }),
    ("verdict_model_f1", "F1 of the positive label, else the mean of all labels.", |model| {
        model.total.realised.and_then(|realised| realised.f1.or(realised.macro_f1))
    }),
    ("verdict_model_latency_p99_seconds", "The 99th percentile of a call's time.", |model| {
        Some(model.total.latency_us?.p99 / 1e6)
    }),
    ("verdict_model_psi_max", "Largest population stability index of an input.", |model| {
        model.drift.as_ref()?.features.iter().filter_map(|feature| feature.psi).reduce(f64::max)
    }),
    ("verdict_model_score_mean", "Mean score.", |model| Some(model.total.scores.as_ref()?.mean)),
];

pub(crate) fn describe_metrics() {
    COUNTERS.iter().for_each(|(name, text)| describe_counter!(*name, *text));
    GAUGES.iter().for_each(|(name, text, _)| describe_gauge!(*name, *text));
}

/// The counters of one metric with two labels.
#[derive(Default)]
struct Pairs(BTreeMap<[Name; 2], Counter>);

impl Pairs {
    fn add(&mut self, mut pair: [Name; 2], count: u64, register: fn([Name; 2]) -> Counter) {
        if self.0.len() >= PAIRS_MAX && !self.0.contains_key(&pair) {
            pair = [OTHER.into(), OTHER.into()];
        }
        self.0.entry(pair).or_insert_with_key(|pair| register(pair.clone())).increment(count);
    }
}

/// The names that have series. The recorder never forgets one, so these sets only grow.
#[derive(Default)]
pub(super) struct Prometheus {
    models: BTreeSet<Name>,
    has_new_model: bool,
    rules: Pairs,
    flags: Pairs,
}

impl Prometheus {
    fn label_of(&mut self, model: &ModelKey) -> Name {
        let name = model.split().0;
        if self.models.len() < MODELS_MAX {
            self.has_new_model |= self.models.insert(name.into());
        }
        self.models.get(name).cloned().unwrap_or_else(|| OTHER.into())
    }

    pub fn models(&self) -> BTreeSet<Name> {
        self.models.clone()
    }

    /// Returns whether a model got its first series since the last call.
    pub fn take_new(&mut self) -> bool {
        std::mem::take(&mut self.has_new_model)
    }

    pub fn count_calls(&mut self, model: &ModelKey, counts: &Counts) {
        let model = self.label_of(model);
        for (name, count) in [
            ("verdict_model_requests_total", counts.requests),
            ("verdict_model_errors_total", counts.errors),
            ("verdict_model_nan_total", counts.nan),
            ("verdict_model_cache_hits_total", counts.cache_hits),
            ("verdict_model_labels_total", 0),
        ] {
            counter!(name, "model" => model.clone()).increment(count);
        }
    }

    pub fn count_labels(&mut self, model: &ModelKey, count: u64) {
        counter!("verdict_model_labels_total", "model" => self.label_of(model)).increment(count);
    }

    pub fn count_hits(&mut self, flow: &Name, rule: &Name, count: u64) {
        self.rules.add(
            [flow.clone(), rule.clone()],
            count,
            |[flow, rule]| counter!("verdict_rule_hits_total", "flow" => flow, "rule" => rule),
        );
    }

    pub fn count_flag(&mut self, evaluation: &FlagEvaluation, count: u64) {
        let variant = evaluation.variant.clone().unwrap_or_else(|| "(none)".into());
        self.flags.add([evaluation.flag.clone(), variant], count, |[flag, variant]| {
            counter!("verdict_flag_evaluations_total", "flag" => flag, "variant" => variant)
        });
    }

    pub fn write_gauges(model: &Name, report: &ModelMonitoring) {
        for (name, _, read) in GAUGES {
            gauge!(*name, "model" => model.clone()).set(read(report).unwrap_or(f64::NAN));
        }
    }
}
