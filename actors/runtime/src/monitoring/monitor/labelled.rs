//! The analysis of labelled decisions.
//!
//! A label counts in the window of its decision. If that has expired, it counts in the open window,
//! because most fraud labels take longer than any node keeps windows.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::model::ModelScores;
use verdict_decisions::Decision;
use verdict_decisions::record::StoredCall;
use verdict_drift::stream::{Detector, Method};
use verdict_monitoring::report::Detection;
use verdict_monitoring::{Label, ModelKey, Name, Scale, Slice, Target};

use super::intake::key_of_call;
use super::samples::{Reading, risk_of, score_of};
use super::store::Store;
use crate::labels::{LabelledDecision, Truth};

/// The detectors on the errors of one model in one flow.
pub(super) struct ErrorStream {
    detectors: [(&'static str, Detector); 2],
    /// Moving averages of the errors over about 100 and 5,000 labels.
    rates: [f64; 2],
    labels: f64,
}

impl Default for ErrorStream {
    fn default() -> Self {
        let methods = [("adwin", Method::Adwin), ("hddm_a", Method::HddmA)];
        let detectors = methods.map(|(name, method)| (name, Detector::new(method)));
        Self { detectors, rates: [0.0; 2], labels: 0.0 }
    }
}

impl ErrorStream {
    /// Returns the detectors that found a rise. ADWIN alone would also report a fall.
    fn update(&mut self, is_error: bool) -> Vec<&'static str> {
        let error = f64::from(is_error);
        self.labels += 1.0;
        for (rate, memory) in self.rates.iter_mut().zip([100.0, 5_000.0]) {
            *rate += (error - *rate) / self.labels.min(memory);
        }
        let is_rising = self.rates[0] > self.rates[1];
        let detectors = self.detectors.iter_mut();
        detectors
            .filter_map(|(name, detector)| (detector.update(error) && is_rising).then_some(*name))
            .collect()
    }
}

/// A label that is added or taken back.
struct Entry<'a> {
    decision: &'a Decision,
    slices: &'a [Slice],
    truth: Truth,
    /// The label of the flow. It has a delay if it is the first one of the decision.
    label: Label,
    /// A time in the window.
    at: TimestampMs,
}

impl Store {
    pub(super) fn add_labelled(&mut self, labelled: &LabelledDecision, now: TimestampMs) {
        let LabelledDecision { record, before, after, delay_ms, weight } = labelled;
        let has_window = self.windows.get(record.received_at).is_some();
        if before.is_some() && !has_window {
            return self.count_dropped("late_corrections", 1, now);
        }
        let Ok(decision) = serde_json::from_slice::<Decision>(&record.answer) else {
            return self.count_dropped("labels_lost", 1, now);
        };
        let plan = self.plans.flow(&decision.flow);
        let input = plan.read_input(&record.input);
        let slices = plan.slices(&decision, &input);
        let at = if has_window { record.received_at } else { now };
        let amount = plan.amount(&input);
        for (truth, weight) in [(before, -i64::from(*weight)), (after, i64::from(*weight))] {
            let Some(truth) = *truth else { continue };
            let costs = plan.costs.as_ref().map(|costs| {
                let amount = amount.map_or(0.0, |amount| amount.value);
                [decision.live_outcome(), Outcome::Approve]
                    .map(|outcome| costs.cost(outcome, truth.positive, amount))
            });
            // A control group approves what the score has detected.
            let predicted =
                decision.live_outcome() != Outcome::Approve || decision.control_group.is_some();
            let label = Label {
                weight,
                score: score_of(&decision),
                target: Target::Binary { predicted, actual: truth.positive },
                delay_ms: before.is_none().then_some(*delay_ms),
                cost: costs.map(|[actual, _]| actual),
                amount,
            };
            let window = self.windows.at(at);
            if let Some(series) = window.flow(&decision.flow) {
                series.add_label(&label, &slices);
            }
            for rule in decision.rules.hits.iter().chain(&decision.rules.snoozed) {
                window.update_rule(&decision.flow, rule, |sums| {
                    sums.add_label(weight, truth.positive, costs)
                });
            }
            let entry = Entry { decision: &decision, slices: &slices, truth, label, at };
            record.calls.iter().for_each(|call| self.add_label_of_call(call, &entry, now));
        }
    }

    fn add_label_of_call(&mut self, call: &StoredCall, entry: &Entry<'_>, now: TimestampMs) {
        let Ok(scores) = call.result.as_ref().map(|stored| ModelScores::from(stored).scores) else {
            return;
        };
        let (key, flow) = (key_of_call(call), &entry.decision.flow);
        let model = self.plans.model(&key);
        let interface = model.as_ref().and_then(|_| self.plans.state.models.get(key.split().0));
        let risk = risk_of(entry.decision, &call.model);
        let Some(reading) = Reading::new(interface.map(|model| &**model), &scores, risk) else {
            return;
        };
        if self.is_judged_by_class(entry.decision, call, reading) {
            return;
        }
        let classes = model.as_ref().map_or(&[][..], |model| &model.classes);
        // The label of a flow says nothing about a classifier beside its risk models.
        let is_judged =
            risk.is_some() || interface.is_some_and(|model| model.positive_label.is_some());
        let class =
            risk.is_none().then(|| classes.iter().position(|name| entry.truth.is_class(name)));
        let positive = is_judged.then_some(entry.truth.positive);
        let Some((target, actual)) = target_of(reading, &scores, class.flatten(), positive) else {
            return self.count_dropped("labels_without_class", 1, now);
        };
        let Some(series) = self.windows.at(entry.at).model(&key, flow) else { return };
        let label = Label { score: Some((reading.scale, reading.score)), target, ..entry.label };
        series.add_label(&label, entry.slices);
        // Drift and the detectors cannot take a label back, so they see only the first one.
        if label.delay_ms.is_none() {
            return;
        }
        self.usage.note_model(&key, flow, label.weight.unsigned_abs(), now);
        self.prometheus.count_labels(&key, label.weight.unsigned_abs());
        let Some(model) = model else { return };
        if let Some(actual) = actual {
            series.drift(&model.reference).observe_label(&model.reference, actual);
        }
        self.detect(&key, flow, !target.is_right(), now);
    }

    pub(super) fn detect(&mut self, key: &ModelKey, flow: &Name, is_error: bool, at: TimestampMs) {
        let stream = self.streams.entry((key.clone(), Arc::clone(flow))).or_default();
        for detector in stream.update(is_error) {
            let (detector, node, flow) = (detector.to_owned(), self.node_id, flow.to_string());
            self.usage.note_detection(key, Detection { at, detector, node, flow });
        }
    }
}

/// Returns what a label means for a model, with the position of the true class if it is known.
pub(super) fn target_of(
    reading: Reading,
    scores: &[f32],
    class: Option<usize>,
    positive: Option<bool>,
) -> Option<(Target, Option<usize>)> {
    if reading.scale == Scale::Confidence {
        let actual = class?;
        let error =
            |(at, score): (usize, &f32)| (f64::from(*score) - f64::from(at == actual)).powi(2);
        let squared_error = scores.iter().enumerate().map(error).sum();
        return Some((Target::Class { predicted: reading.best, actual, squared_error }, class));
    }
    let actual = class.map(|class| class == reading.scored).or(positive)?;
    let class = (scores.len() == 2).then_some(reading.scored ^ usize::from(!actual));
    Some((Target::Binary { predicted: reading.score > 0.5, actual }, class))
}
