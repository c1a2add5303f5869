//! Comparison of the outputs of two models on the same rows.

use verdict_config::model::{ModelOutput, ModelTask};
use verdict_engines::model::highest;
use verdict_engines::{Dataset, EvaluationReport, Model, NeuralError};

use super::{CompressionReport, StageProgress};

/// Cosine from which two embeddings of a row agree.
const COSINE_MIN: f64 = 0.99;
const ROWS_AT_ONCE: usize = 32;

/// Probabilities or embeddings of rows.
pub struct Outputs {
    vectors: Vec<Vec<f32>>,
    are_embeddings: bool,
    evaluation: Option<EvaluationReport>,
}

impl Outputs {
    pub fn compute(
        model: &Model,
        dataset: &Dataset,
        stage: &str,
        progress: &mut StageProgress<'_>,
    ) -> Result<Self, NeuralError> {
        let (mut vectors, mut scores) = (Vec::new(), Vec::new());
        for rows in dataset.rows.chunks(ROWS_AT_ONCE) {
            progress(stage, vectors.len(), dataset.rows.len());
            for output in model.outputs(rows)? {
                match output {
                    ModelOutput::Embedding(embedding) => vectors.push(embedding.values),
                    ModelOutput::Scores(row) => {
                        vectors.push(row.scores.clone());
                        scores.push(row);
                    }
                }
            }
        }
        let evaluation = (!dataset.labels.is_empty()).then(|| model.measure(dataset, &scores));
        let are_embeddings = model.manifest().task == ModelTask::Embedding;
        Ok(Self { vectors, are_embeddings, evaluation: evaluation.transpose()? })
    }

    /// Returns the figures of a report that depend on the outputs.
    pub fn compare(&self, after: &Self) -> CompressionReport {
        let pairs = || self.vectors.iter().zip(&after.vectors);
        let agreeing = pairs().filter(|(a, b)| match self.are_embeddings {
            true => cosine(a, b) >= COSINE_MIN,
            false => highest(a) == highest(b),
        });
        let rows = self.vectors.len();
        CompressionReport {
            agreement: agreeing.count() as f64 / rows as f64,
            cosine_mean: pairs().map(|(a, b)| cosine(a, b)).sum::<f64>() / rows as f64,
            accuracy_before: self.metric("accuracy"),
            accuracy_after: after.metric("accuracy"),
            ece_before: self.metric("ece"),
            ece_after: after.metric("ece"),
            rows_compared: rows,
            ..CompressionReport::default()
        }
    }

    fn metric(&self, wanted: &str) -> Option<f64> {
        let mut metrics = self.evaluation.as_ref()?.metrics().into_iter();
        metrics.find_map(|(name, value)| (name == wanted).then_some(value))
    }
}

/// Returns the cosine of the angle between two vectors; 0 if one has only zeros.
pub fn cosine(a: &[f32], b: &[f32]) -> f64 {
    let dot = |a: &[f32], b: &[f32]| -> f64 {
        a.iter().zip(b).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum()
    };
    dot(a, b) / (dot(a, a) * dot(b, b)).sqrt().max(f64::MIN_POSITIVE)
}
