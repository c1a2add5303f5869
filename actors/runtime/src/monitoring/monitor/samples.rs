//! The analysis of the requests in the sample.

use verdict_config::TimestampMs;
use verdict_config::model::{ModelOutput, ModelRow, ModelScores, ModelTask};
use verdict_decisions::decision::shown_probability;
use verdict_decisions::score::SCORE_MAX;
use verdict_decisions::{Decision, ModelInterface};
use verdict_drift::LiveRow;
use verdict_inference::TimedOutput;
use verdict_monitoring::{
    DIRECT_CALLS, Dimension, FlagEvaluation, ModelKey, Name, Sample, Scale, Scored, Slice,
};

use super::intake::{counts_of_call, counts_of_decision, key_of_call};
use super::store::Store;
use crate::observation::Observation;

/// The output of a model as one score.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub scale: Scale,
    pub score: f64,
    /// Position of the label whose probability the score is.
    pub scored: usize,
    /// Position of the best label.
    pub best: usize,
}

impl Reading {
    /// Reads scores. `risk` is the one that the flow used as a risk, if it used one.
    pub fn new(model: Option<&ModelInterface>, scores: &[f32], risk: Option<f64>) -> Option<Self> {
        // The scales of the monitor end at 1.
        if model.is_some_and(|model| model.task == ModelTask::Regression) {
            return None;
        }
        let shown = |position: usize| {
            scores.get(position).map(|score| shown_probability(f64::from(*score)))
        };
        let (best, _) = scores.iter().enumerate().rev().max_by(|a, b| a.1.total_cmp(b.1))?;
        let positive = model.and_then(|model| {
            model.labels.iter().position(|label| Some(&**label) == model.positive_label.as_deref())
        });
        let is_anomaly = model.map_or(scores.len() == 1, |model| model.task == ModelTask::Anomaly);
        let (scale, scored) = match (risk, positive) {
            _ if is_anomaly => (Scale::Rank, 0),
            (Some(_), _) => {
                let mut positions = positive.into_iter().chain((0..scores.len()).rev());
                (Scale::Probability, positions.find(|at| shown(*at) == risk).unwrap_or(best))
            }
            (None, positive) if scores.len() == 2 => (Scale::Probability, positive.unwrap_or(1)),
            (None, _) => (Scale::Confidence, best),
        };
        Some(Self { scale, score: shown(scored).filter(|score| score.is_finite())?, scored, best })
    }
}

/// Returns the score that a decision took from a model as a risk.
pub(super) fn risk_of(decision: &Decision, model: &str) -> Option<f64> {
    let used = decision.models.iter().map(|used| (&used.model, &used.label, used.score));
    let shadows = decision.shadow.iter().map(|used| (&used.model, &used.label, used.score));
    used.chain(shadows).find(|(name, class, _)| name.as_ref() == model && class.is_none())?.2
}

/// Returns the risk score of a flow, 0 to 1.
pub(super) fn score_of(decision: &Decision) -> Option<(Scale, f64)> {
    Some((Scale::Rank, f64::from(decision.risk.as_ref()?.score?) / f64::from(SCORE_MAX)))
}

fn sample_of(reading: Option<Reading>, latency_us: Option<u64>, weight: u32) -> Sample {
    let score = reading.map(|reading| (reading.scale, reading.score));
    Sample { weight, latency_us, score, class: reading.map(|reading| reading.best) }
}

impl Store {
    /// Adds a decision. A shadow run counts only in an arm of its own.
    pub(super) fn add_decision(&mut self, observation: &Observation, weight: u32) {
        let Observation { decision, features, .. } = observation;
        let slices = match observation.rollout.as_ref().filter(|arm| arm.shadow) {
            Some(arm) => vec![(Dimension::Arm, format!("{}/shadow", arm.key).into())],
            None => {
                self.add_rules_and_flags(observation, weight.into());
                let plan = self.plans.flow(&decision.flow);
                plan.slices(decision, &plan.read_input(features.open_input()))
            }
        };
        if let Some(series) = self.windows.at(observation.received_at).flow(&decision.flow) {
            let latency_us = u64::try_from(observation.durations.total.as_micros()).ok();
            let sample = Sample { weight, latency_us, score: score_of(decision), class: None };
            series.add_to_slices(&sample, counts_of_decision(observation), &slices);
            if !observation.is_shadow() {
                series.add_sample(&sample);
            }
        }
        self.add_calls(observation, weight, &slices);
    }

    fn add_rules_and_flags(&mut self, observation: &Observation, weight: u64) {
        let Observation { decision, features, rules, .. } = observation;
        let window = self.windows.at(observation.received_at);
        for rule in rules.decisive(features) {
            window.update_rule(&decision.flow, rule, |sums| {
                sums.decisive = sums.decisive.saturating_add(weight)
            });
        }
        for rule in rules.unknown(features) {
            window.update_rule(&decision.flow, rule, |sums| {
                sums.unknowns = sums.unknowns.saturating_add(weight)
            });
        }
        let caller = Name::from(format!("flow:{}", decision.flow));
        for (flag, variant) in decision.flags.0.iter().cloned() {
            let evaluation = FlagEvaluation { flag, caller: caller.clone(), variant };
            self.prometheus.count_flag(&evaluation, weight);
            window.count_flag(evaluation, weight);
        }
    }

    fn add_calls(&mut self, observation: &Observation, weight: u32, slices: &[Slice]) {
        let Observation { decision, features, durations, .. } = observation;
        let window_ms = self.windows.window_ms();
        let at = observation.received_at;
        for (position, call) in observation.models.iter().enumerate() {
            let key = key_of_call(call);
            let Some(series) = self.windows.at(at).model(&key, &decision.flow) else { continue };
            let (interface, row) = features.open_row(&call.content_hash).unzip();
            let output = call.result.as_ref().ok().map(ModelScores::from);
            let risk = risk_of(decision, &call.model);
            let reading =
                output.as_ref().and_then(|output| Reading::new(interface, &output.scores, risk));
            let sample = sample_of(reading, durations.calls.microseconds(position), weight);
            series.add_to_slices(&sample, counts_of_call(observation, position, call), slices);
            if observation.is_shadow() {
                continue;
            }
            series.add_sample(&sample);
            if let (Some(score), Some((Scale::Probability, _))) = (risk, sample.score) {
                let scored = Scored { model: &key, at, score };
                self.usage.ledger.add_decision(scored, weight, window_ms);
            }
            if let Some((model, row)) = self.plans.model(&key).zip(row) {
                let row = LiveRow {
                    at,
                    decision: Some(&decision.decision_id),
                    values: &row,
                    output: output.as_ref(),
                    embedding: None,
                };
                model.observe(&mut self.windows, &decision.flow, row);
            }
        }
    }

    pub(super) fn add_direct_call(
        &mut self,
        key: &ModelKey,
        row: ModelRow,
        timed: &TimedOutput,
        at: TimestampMs,
        weight: u32,
    ) {
        let Some(series) = self.windows.at(at).model(key, &DIRECT_CALLS.into()) else { return };
        let (output, embedding) = match &timed.output {
            ModelOutput::Scores(output) => (Some(output), None),
            ModelOutput::Embedding(embedding) => (None, Some(&embedding.values[..])),
        };
        let interface = self.plans.state.models.get(key.split().0).map(|model| &**model);
        let reading = output.and_then(|output| Reading::new(interface, &output.scores, None));
        let latency_us = u64::try_from((timed.queued + timed.computed).as_micros()).ok();
        series.add_sample(&sample_of(reading, latency_us, weight));
        if let Some(model) = self.plans.model(key) {
            let row = LiveRow { at, decision: None, values: &row, output, embedding };
            model.observe(&mut self.windows, &DIRECT_CALLS.into(), row);
        }
    }
}
