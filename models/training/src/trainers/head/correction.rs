//! The correction of a head from titles by labelled texts.
//!
//! A logistic regression adds `a·z + b + W·e` to the head's logits, where `z` are the scores of the
//! titles and `e` is the embedding. An L2 penalty against the summed loss pulls towards no change, so
//! ten labels move the model a little and a thousand move it far.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::model::ModelValue;
use verdict_engines::engine::head::titles::{
    Correction, SIGNALS, Signals, add_correction, read_signals,
};
use verdict_engines::engine::head::{DenseLayer, Head, Outputs, SCORED_AT_ONCE};
use verdict_engines::kernel::add_scaled;
use verdict_engines::{Dataset, NeuralError};
use verdict_stats::calibration::softmax;
use verdict_stats::ensemble::minimise;

use super::centroids::dot;
use super::{Embeddings, advance};
use crate::trainers::TrainHost;

/// The change of each signal's factor that costs a loss of 1. A change of `b` by 1 costs the same.
const SIGNAL_SCALES: [f32; SIGNALS] = [0.6, 8.0, 10.0];
/// The penalty of `W`.
const PENALTY: f32 = 0.15;
/// The most titles that count as labelled rows. They cost nothing until the model would forget them.
const ANCHORS_MAX: usize = 32;
/// The most rows, and the most rows times labels. They bound the time and the memory of a fit.
const ROWS_MAX: usize = 50_000;
const SCORES_MAX: usize = 5_000_000;

/// A labelled text as the head scores it before the correction.
struct Example {
    logits: Vec<f32>,
    signals: Signals,
    embedding: Vec<f32>,
    label: u32,
    weight: f32,
}

/// Scored rows, from which several fits can choose.
pub struct Corrector<'a> {
    outputs: &'a Outputs,
    width: usize,
    unit: f32,
    examples: Vec<Example>,
    anchors: Vec<Example>,
}

/// Returns the most rows that can correct a head.
pub fn count_rows_max(head: &Head) -> usize {
    (SCORES_MAX / head.members.outputs.labels).min(ROWS_MAX)
}

impl<'a> Corrector<'a> {
    /// Scores rows whose labels are positions among the head's. A row without a weight weighs 1.
    pub fn new(
        head: &'a Head,
        mut dataset: Dataset,
        weights: &[f32],
        host: &mut dyn TrainHost,
    ) -> Result<Self, NeuralError> {
        let labelled = dataset.rows.len();
        append_anchors(head, &mut dataset);
        let embeddings = Embeddings::new(&dataset, &head.encoder, host)?;

        host.stage("correcting the titles");
        let space = &head.members.space;
        let outputs = &head.members.outputs;
        let sample = |row: &usize| {
            space.join(space.encode(&dataset.rows[*row]), &embeddings.pools(&dataset, *row))
        };
        let mut examples = Vec::new();
        for rows in Vec::from_iter(0..dataset.rows.len()).chunks(SCORED_AT_ONCE) {
            advance(host, examples.len(), dataset.rows.len())?;
            let samples: Vec<_> = rows.iter().map(sample).collect();
            let scores = head.members.score(&samples, None)?;

            for ((row, sample), scores) in rows.iter().zip(samples).zip(&scores) {
                examples.push(Example {
                    logits: head.combine(scores, &sample)?.into_iter().map(f32::ln).collect(),
                    signals: read_signals(&head.pool.combine(scores, outputs), scores),
                    embedding: sample.embedding,
                    label: dataset.labels[*row],
                    weight: weights.get(*row).copied().unwrap_or(1.0),
                });
            }
        }

        let anchors = examples.split_off(labelled);
        let unit = head.titles.as_ref().map_or(1.0, |titles| titles.background.unit);
        Ok(Self { outputs, width: space.embedding_width(), unit, examples, anchors })
    }

    /// Returns the probabilities of a row, with or without a correction.
    pub fn score(
        &self,
        row: usize,
        correction: Option<&Correction>,
    ) -> Result<Vec<f32>, NeuralError> {
        let example = &self.examples[row];
        let mut logits = example.logits.clone();
        if let Some(correction) = correction {
            correction.add_to(&mut logits, &example.signals, &example.embedding, self.outputs)?;
        }
        softmax(&mut logits, 1.0);
        Ok(logits)
    }

    /// Fits a correction to some rows.
    pub fn fit(&self, takes: &dyn Fn(usize) -> bool) -> Result<Correction, NeuralError> {
        let taken = (0..self.examples.len()).filter(|row| takes(*row));
        let mut rows: Vec<&Example> = taken.map(|row| &self.examples[row]).collect();
        let shifted = rows.iter().flat_map(|row| self.outputs.targets(Some(row.label))).collect();
        rows.extend(&self.anchors);

        // Some encoders put all texts close together, and so need larger weights.
        let [logarithm, ngrams, cosine] = SIGNAL_SCALES;
        let regression = Regression {
            outputs: self.outputs,
            rows,
            shifted,
            width: self.width,
            signal_scales: [logarithm, ngrams, cosine / self.unit],
            embedding_scale: (PENALTY * self.unit).sqrt().recip(),
        };
        let start = vec![0.0; SIGNALS + regression.shifted.len() * (1 + self.width)];
        let point = minimise(start, |point| regression.measure(&narrow(point)));
        regression.to_correction(&narrow(&point))
    }
}

/// Appends one title each of some codes, first of those without a label.
fn append_anchors(head: &Head, dataset: &mut Dataset) {
    let stored = head.members.neighbours.iter();
    let titles: BTreeMap<&u32, &String> =
        stored.flat_map(|titles| titles.labels.iter().zip(&titles.texts).rev()).collect();
    let labelled: BTreeSet<u32> = dataset.labels.iter().copied().collect();

    // Neighbouring codes are similar, so a large table gives codes at even distances.
    let stride = titles.len().div_ceil(ANCHORS_MAX).max(1) as u32;
    let mut titles = Vec::from_iter(titles);
    titles.sort_by_key(|(code, _)| (labelled.contains(*code), **code % stride));

    for (code, title) in titles.into_iter().take(ANCHORS_MAX) {
        dataset.rows.push(vec![ModelValue::Text(title.clone())]);
        dataset.labels.push(*code);
    }
}

fn narrow(point: &[f64]) -> Vec<f32> {
    point.iter().map(|value| *value as f32).collect()
}

/// One fit. A point has the factors of the signals, and then `b` and `W` of each shifted output. All
/// are scaled so that the penalty is the point's squared length.
struct Regression<'a> {
    outputs: &'a Outputs,
    rows: Vec<&'a Example>,
    /// The codes and groups that have a label. The others get no weights.
    shifted: BTreeSet<usize>,
    width: usize,
    signal_scales: [f32; SIGNALS],
    embedding_scale: f32,
}

impl Regression<'_> {
    fn factors(&self, point: &[f32]) -> [f32; SIGNALS] {
        std::array::from_fn(|signal| point[signal] * self.signal_scales[signal])
    }

    fn logits(&self, point: &[f32], row: &Example) -> Vec<f32> {
        let mut shifts = vec![0.0; self.outputs.count()];
        for (output, own) in self.shifted.iter().zip(point[SIGNALS..].chunks(1 + self.width)) {
            shifts[*output] = own[0] + self.embedding_scale * dot(&own[1..], &row.embedding);
        }

        let mut logits = row.logits.clone();
        add_correction(&mut logits, self.factors(point), &row.signals, &shifts, self.outputs);
        logits
    }

    /// Returns the penalised log loss and its gradient.
    fn measure(&self, point: &[f32]) -> (f64, Vec<f64>) {
        let mut loss: f64 = point.iter().map(|value| f64::from(*value).powi(2)).sum();
        let mut gradient: Vec<f32> = point.iter().map(|value| 2.0 * value).collect();
        let (of_factors, of_outputs) = gradient.split_at_mut(SIGNALS);

        for row in &self.rows {
            let label = row.label as usize;
            let mut errors = self.logits(point, row);
            softmax(&mut errors, 1.0);
            loss -= f64::from(row.weight) * f64::from(errors[label]).ln();
            errors[label] -= 1.0;

            for (signal, slope) in of_factors.iter_mut().enumerate() {
                *slope +=
                    row.weight * self.signal_scales[signal] * dot(&errors, &row.signals[signal]);
            }

            errors.resize(self.outputs.count(), 0.0);
            for (level, range) in self.outputs.levels.iter().zip(self.outputs.ranges().skip(1)) {
                for (code, group) in level.of_label.iter().enumerate() {
                    errors[range.start + *group as usize] += errors[code];
                }
            }

            for (output, slopes) in self.shifted.iter().zip(of_outputs.chunks_mut(1 + self.width)) {
                let error = row.weight * errors[*output];
                slopes[0] += error;
                add_scaled(&mut slopes[1..], error * self.embedding_scale, &row.embedding);
            }
        }
        (loss, gradient.into_iter().map(f64::from).collect())
    }

    fn to_correction(&self, point: &[f32]) -> Result<Correction, NeuralError> {
        let mut bias = vec![0.0; self.outputs.count()];
        let mut weights = vec![0.0; bias.len() * self.width];
        for (output, own) in self.shifted.iter().zip(point[SIGNALS..].chunks(1 + self.width)) {
            bias[*output] = own[0];
            add_scaled(&mut weights[output * self.width..], self.embedding_scale, &own[1..]);
        }
        Ok(Correction { factors: self.factors(point), layer: DenseLayer::new(weights, bias)? })
    }
}
