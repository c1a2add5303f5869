//! The parts that only a head from titles has: the test for texts that it cannot read, and the
//! corrections by labels.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_stats::calibration::softmax;

use super::matrices::{DenseLayer, OUTPUTS_MAX};
use super::members::{MemberScores, Members, Outputs};
use super::pool::PROBABILITY_MIN;
use crate::NeuralError;
use crate::folder::FEATURES;
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::kernel::add_scaled;

/// The out-of-distribution threshold of a head from titles.
pub const DISTANCE_MAX: f64 = 0.9;
/// Number of the titles' scores that a correction weighs again.
pub const SIGNALS: usize = 3;
/// Cosine distance, in units, within which a text says as little as a vague text does.
const VAGUE_RADIUS: f32 = 0.6;
/// A text with more characters names several things, so no single title is near it.
const SHORT_TEXT_CHARS_MAX: usize = 100;
/// The highest reach for such a text. Without a margin, "a company" would win against its titles.
const LONG_TEXT_REACH: f32 = 0.85;
/// The distance, in units, below which two texts count as equal.
const DISTANCE_MIN: f32 = 0.05;

/// The scores of each label by the titles: log-probability, and cosines of n-grams and embeddings.
pub type Signals = [Vec<f32>; SIGNALS];

/// Texts that describe nothing or have another language, as the head's encoder sees them.
#[derive(Debug)]
pub struct Background {
    /// Mean cosine distance between the titles and unrelated texts.
    pub unit: f32,
    /// Share of the distance to the nearest title within which a vague text wins.
    pub reach: f32,
    /// One output for each vague text: the cosine with it.
    pub vague: DenseLayer,
    /// One output, which exceeds 1 for a language that the encoder keeps apart from the titles.
    pub foreign: DenseLayer,
}

/// The numbers of a [`Background`] and of the corrections in `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TitlesFile {
    unit: f32,
    reach: f32,
    vague_texts: usize,
    given: Option<[f32; SIGNALS]>,
    learnt: Option<[f32; SIGNALS]>,
}

impl Background {
    /// Returns a text's distance. `nearest` is its cosine with the nearest title.
    pub fn distance(
        &self,
        embedding: &[f32],
        nearest: f32,
        characters: usize,
    ) -> Result<f32, NeuralError> {
        let highest = |outputs: Vec<f32>| outputs.into_iter().fold(-1.0, f32::max);
        let to_vague = (1.0 - highest(self.vague.apply(embedding)?)) / self.unit;
        let to_title = (1.0 - nearest) / self.unit;

        let is_long = characters > SHORT_TEXT_CHARS_MAX;
        let reach = if is_long { self.reach.min(LONG_TEXT_REACH) } else { self.reach };
        let vagueness = reach * to_title.min(VAGUE_RADIUS) / to_vague.max(DISTANCE_MIN);
        // A title itself is never foreign, even if it is a loan word.
        let foreignness = highest(self.foreign.apply(embedding)?).min(to_title / DISTANCE_MIN);
        Ok(DISTANCE_MAX as f32 * vagueness.max(foreignness))
    }
}

/// A term that labelled texts add to the logits of the titles.
#[derive(Debug)]
pub struct Correction {
    pub factors: [f32; SIGNALS],
    /// A layer over the embedding, with an output for each label and each group.
    pub layer: DenseLayer,
}

impl Correction {
    pub fn add_to(
        &self,
        logits: &mut [f32],
        signals: &Signals,
        embedding: &[f32],
        outputs: &Outputs,
    ) -> Result<(), NeuralError> {
        add_correction(logits, self.factors, signals, &self.layer.apply(embedding)?, outputs);
        Ok(())
    }
}

/// Adds weighted signals to each label's logit, and the shifts of the label and of its groups.
pub fn add_correction(
    logits: &mut [f32],
    factors: [f32; SIGNALS],
    signals: &Signals,
    shifts: &[f32],
    outputs: &Outputs,
) {
    for (factor, signal) in factors.into_iter().zip(signals) {
        add_scaled(logits, factor, signal);
    }

    add_scaled(logits, 1.0, shifts);
    for (level, range) in outputs.levels.iter().zip(outputs.ranges().skip(1)) {
        for (logit, group) in logits.iter_mut().zip(&level.of_label) {
            *logit += shifts[range.start + *group as usize];
        }
    }
}

/// Returns the signals of a row from the probabilities that the titles alone give it.
pub fn read_signals(probabilities: &[f32], row: &MemberScores) -> Signals {
    let logarithms = probabilities.iter().map(|probability| probability.ln()).collect();
    let of_member = |member: usize| row.scores[member][..probabilities.len()].to_vec();
    [logarithms, of_member(0), of_member(1)]
}

/// The additions of a head from titles.
#[derive(Debug, Clone)]
pub struct Titles {
    pub background: Arc<Background>,
    /// The correction by the labels of `verdict train`. No set has these rows, so every job keeps it.
    pub given: Option<Arc<Correction>>,
    /// The correction by the set of a job. The next job replaces it, so no label counts twice.
    pub learnt: Option<Arc<Correction>>,
}

impl Titles {
    /// Applies the corrections to the probabilities of a row.
    pub fn correct(
        &self,
        probabilities: Vec<f32>,
        row: &MemberScores,
        embedding: &[f32],
        outputs: &Outputs,
    ) -> Result<Vec<f32>, NeuralError> {
        if self.corrections().next().is_none() {
            return Ok(probabilities);
        }

        let signals = read_signals(&probabilities, row);
        let mut logits = signals[0].clone();
        for correction in self.corrections() {
            correction.add_to(&mut logits, &signals, embedding, outputs)?;
        }

        softmax(&mut logits, 1.0);
        Ok(logits.into_iter().map(|score| score.clamp(PROBABILITY_MIN, 1.0)).collect())
    }

    fn corrections(&self) -> impl Iterator<Item = &Arc<Correction>> {
        self.given.iter().chain(&self.learnt)
    }

    pub fn bytes(&self) -> usize {
        let corrections: usize =
            self.corrections().map(|correction| correction.layer.bytes()).sum();
        self.background.vague.bytes() + self.background.foreign.bytes() + corrections
    }

    pub(super) fn write(&self, tensors: &mut TensorWriter) -> TitlesFile {
        let Background { unit, reach, vague, foreign } = &*self.background;
        vague.write("vague", tensors);
        foreign.write("foreign", tensors);

        let mut write = |name: &str, correction: &Correction| {
            correction.layer.write(name, tensors);
            correction.factors
        };
        let given = self.given.as_deref().map(|correction| write("given", correction));
        let learnt = self.learnt.as_deref().map(|correction| write("learnt", correction));
        TitlesFile { unit: *unit, reach: *reach, vague_texts: vague.outputs(), given, learnt }
    }

    pub(super) fn read(
        file: &TitlesFile,
        members: &Members,
        tensors: &TensorReader<'_>,
    ) -> Result<Self, NeuralError> {
        let TitlesFile { unit, reach, vague_texts, given, learnt } = *file;
        let is_sound = [unit, reach].iter().all(|value| (0.01..=2.0).contains(value))
            && (1..=OUTPUTS_MAX).contains(&vague_texts)
            && given.iter().chain(&learnt).flatten().all(|factor| factor.is_finite())
            && members.space.features.columns().len() == 1;
        if !is_sound {
            return Err(NeuralError::folder(FEATURES, "`titles` does not fit the head"));
        }

        let width = members.space.embedding_width();
        let vague = DenseLayer::read("vague", [vague_texts, width], tensors)?;
        let foreign = DenseLayer::read("foreign", [1, width], tensors)?;
        let read = |name: &str, factors: [f32; SIGNALS]| {
            let layer = DenseLayer::read(name, [members.outputs.count(), width], tensors);
            layer.map(|layer| Arc::new(Correction { factors, layer }))
        };
        Ok(Self {
            background: Arc::new(Background { unit, reach, vague, foreign }),
            given: given.map(|factors| read("given", factors)).transpose()?,
            learnt: learnt.map(|factors| read("learnt", factors)).transpose()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Background, DISTANCE_MAX, DenseLayer};

    #[test]
    fn a_long_text_is_vague_only_by_a_margin() {
        let layer = |weight| DenseLayer::new(vec![weight, 0.0], vec![0.0]).unwrap();
        let background =
            Background { unit: 1.0, reach: 1.0, vague: layer(1.0), foreign: layer(0.0) };
        let is_vague = |cosine, characters| {
            f64::from(background.distance(&[cosine, 0.0], 0.45, characters).unwrap()) > DISTANCE_MAX
        };

        assert!(is_vague(0.5, 20));
        assert!(!is_vague(0.5, 250));
        assert!(is_vague(0.7, 250));
    }
}
