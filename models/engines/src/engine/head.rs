//! Head over a frozen encoder: several small members, and a pool of their scores.
//!
//! ```text
//! texts ── encoder, one pass ──> mean pools ──> network, centroids, joined SVM, neighbours ──┐
//! texts, columns ──> n-grams and bins ──> n-gram SVM, joined SVM, neighbours ────────────────┴─> pool
//! ```
//!
//! No member is the best on all data, and together they cost less than a larger encoder.

mod embedder;
mod folder;
mod matrices;
mod members;
mod pool;
mod sample;
pub mod titles;

use std::sync::Arc;

use verdict_config::model::{
    ColumnKind, Contribution, ModelColumn, ModelManifest, ModelOutput, ModelRow, ModelScores,
};

pub use embedder::{Embedder, PreparedText};
pub use matrices::{DenseLayer, OUTPUTS_MAX, SparseLayer};
pub use members::{MEMBER_NAMES, MemberScores, Members, Neighbours, Outputs};
pub use pool::{Novelty, Pool};
pub use sample::{Sample, SampleSpace, TEXTS_MAX};

use super::{Engine, EngineEntry, Lane, RowCost};
use crate::encoder::{TextEncoder, Tokens};
use crate::features::{EncodedRow, text};
use crate::{ModelFiles, NeuralError, occlusion};

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &["encoder_head"],
    read: |manifest, files| Ok(Arc::new(folder::read(manifest, files)?)),
};

/// Value of `column` in the contributions that are training rows.
pub const NEIGHBOUR_COLUMN: &str = "(training row)";
/// Number of training rows in an explanation.
const EXPLAINED_NEIGHBOURS: usize = 3;
/// Number of tokens that the encoder may read for one explanation.
const EXPLAINED_TOKENS_MAX: usize = 4_096;
/// Number of rows that the members score at once. It bounds the memory of their similarities.
pub const SCORED_AT_ONCE: usize = 64;

/// A training row near an input row.
#[derive(Debug, Clone, PartialEq, serde::Serialize)]
pub struct Neighbour {
    /// The beginning of the row's texts.
    pub text: String,
    /// The row's label.
    pub label: String,
    /// Cosine between the embeddings of the two rows, -1 to 1.
    pub similarity: f32,
}

impl std::fmt::Display for Neighbour {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {} (similarity {:.2})", self.label, self.text, self.similarity)
    }
}

/// An encoder with its trained head.
#[derive(Debug, Clone)]
pub struct Head {
    pub encoder: Embedder,
    pub members: Arc<Members>,
    pub pool: Pool,
    pub novelty: Novelty,
    /// Label of the out-of-scope examples in the training data.
    pub outlier_label: Option<String>,
    pub titles: Option<titles::Titles>,
}

/// The tokens of each text of a row, and its features.
pub struct HeadInput {
    tokens: Vec<PreparedText>,
    sparse: EncodedRow,
    characters: usize,
}

/// Returns the cells of a row's text columns. A missing text is empty.
pub fn texts_of<'a>(
    columns: &'a [ModelColumn],
    row: &'a ModelRow,
) -> impl Iterator<Item = &'a str> {
    let cells = columns.iter().zip(row).filter(|(column, _)| column.kind == ColumnKind::Text);
    cells.map(|(_, cell)| text(cell).unwrap_or_default())
}

impl Head {
    /// Returns whether the head is from titles, over a graph or has its own pooling.
    pub const fn is_extended(&self) -> bool {
        self.titles.is_some()
            || self.encoder.native().is_none()
            || self.encoder.other_pooling().is_some()
    }

    /// Returns the probability of each label.
    pub fn combine(&self, row: &MemberScores, sample: &Sample) -> Result<Vec<f32>, NeuralError> {
        let outputs = &self.members.outputs;
        let probabilities = self.pool.combine(row, outputs);
        match &self.titles {
            Some(titles) => titles.correct(probabilities, row, &sample.embedding, outputs),
            None => Ok(probabilities),
        }
    }

    /// Runs the encoder.
    fn embed(&self, inputs: &[&HeadInput]) -> Result<Vec<Sample>, NeuralError> {
        let texts: Vec<&PreparedText> = inputs.iter().flat_map(|input| &input.tokens).collect();
        let texts_in_row = inputs.first().map_or(1, |input| input.tokens.len().max(1));
        let pools = self.encoder.pools(&texts).map_err(|error| match error {
            NeuralError::Input { row, detail } => {
                NeuralError::Input { row: row / texts_in_row, detail }
            }
            other => other,
        });

        let mut pools = pools?.into_iter();
        let samples = inputs.iter().map(|input| {
            let pools: Vec<Vec<f32>> = pools.by_ref().take(input.tokens.len()).collect();
            self.members.space.join(input.sparse.clone(), &pools.concat())
        });
        Ok(samples.collect())
    }

    fn embed_rows(
        &self,
        manifest: &ModelManifest,
        rows: &[ModelRow],
    ) -> Result<Vec<Sample>, NeuralError> {
        let inputs = rows.iter().map(|row| self.prepare(manifest, row));
        let inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        self.embed(&inputs.iter().collect::<Vec<_>>())
    }

    /// Returns up to `count` stored rows with their positions, the nearest first.
    fn rank_neighbours(
        &self,
        manifest: &ModelManifest,
        sample: &Sample,
        count: usize,
    ) -> Result<Vec<(usize, Neighbour)>, NeuralError> {
        let Some(stored) = &self.members.neighbours else { return Ok(Vec::new()) };
        let cosines = self.members.references.apply(&sample.embedding)?;
        let mut order: Vec<usize> = (0..cosines.len()).collect();
        let compare = |a: &usize, b: &usize| cosines[*b].total_cmp(&cosines[*a]).then(a.cmp(b));
        if count < order.len() {
            order.select_nth_unstable_by(count, compare);
            order.truncate(count);
        }
        order.sort_by(compare);
        let describe = |row: usize| Neighbour {
            text: stored.texts[row].clone(),
            label: manifest.labels[stored.labels[row] as usize].clone(),
            similarity: cosines[row].clamp(-1.0, 1.0),
        };
        Ok(order.into_iter().map(|row| (row, describe(row))).collect())
    }

    /// Returns up to `count` training rows, the nearest first.
    pub fn find_neighbours(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        count: usize,
    ) -> Result<Vec<Neighbour>, NeuralError> {
        let samples = self.embed_rows(manifest, std::slice::from_ref(row))?;
        let ranked = self.rank_neighbours(manifest, &samples[0], count)?;
        Ok(ranked.into_iter().map(|(_, neighbour)| neighbour).collect())
    }

    fn log_odds(
        &self,
        samples: &[Sample],
        label: usize,
        left_out: Option<usize>,
    ) -> Result<Vec<f32>, NeuralError> {
        let rows = self.members.score(samples, left_out)?;
        let scores = rows.iter().zip(samples).map(|(row, sample)| self.combine(row, sample));
        scores.map(|scores| Ok(occlusion::log_odds(&scores?, label))).collect()
    }
}

impl Engine for Head {
    type Input = HeadInput;

    fn name(&self) -> &'static str {
        self.encoder.engine()
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        self.members.space.features.knows(column, category)
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<HeadInput, NeuralError> {
        let space = &self.members.space;
        space.features.check(&manifest.columns, row)?;
        let tokens = texts_of(&manifest.columns, row).map(|text| self.encoder.prepare(text));
        let characters = texts_of(&manifest.columns, row).map(|text| text.chars().count()).sum();
        Ok(HeadInput {
            tokens: tokens.collect::<Result<_, _>>()?,
            sparse: space.encode(row),
            characters,
        })
    }

    fn cost(&self, input: &HeadInput) -> RowCost {
        let tokens: usize = input.tokens.iter().map(PreparedText::count_tokens).sum();
        RowCost { units: u32::try_from(tokens).unwrap_or(u32::MAX), bucket: 0 }
    }

    fn run(
        &self,
        _: &ModelManifest,
        inputs: &[&HeadInput],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let outputs = &self.members.outputs;
        let mut results = Vec::with_capacity(inputs.len());
        for inputs in inputs.chunks(SCORED_AT_ONCE) {
            let samples = self.embed(inputs).map_err(|error| error.moved_by(results.len()))?;
            let rows = self.members.score(&samples, None)?;
            for ((row, sample), input) in rows.iter().zip(&samples).zip(inputs) {
                let scores = self.combine(row, sample)?;
                let mut distance = self.novelty.distance(self.pool.novelty_signals(row, outputs));
                if let Some(titles) = &self.titles {
                    let unreadable = titles.background.distance(
                        &sample.embedding,
                        row.nearest,
                        input.characters,
                    )?;
                    distance = distance.max(unreadable);
                }

                if !scores.iter().chain([&distance]).all(|value| value.is_finite()) {
                    let error = NeuralError::input(NeuralError::NOT_FINITE);
                    return Err(error.moved_by(results.len()));
                }
                let kernel = self.encoder.engine().to_owned();
                let ood_distance = Some(distance);
                results.push(ModelOutput::Scores(ModelScores { scores, ood_distance, kernel }));
            }
        }
        Ok(results)
    }

    /// Leaves out words and columns of the row, and then the votes of its nearest training rows.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        if label >= manifest.labels.len() {
            return Err(NeuralError::input(format!("the model has no label {label}")));
        }
        let input = self.prepare(manifest, row)?;
        let evaluations = (EXPLAINED_TOKENS_MAX / self.cost(&input).units.max(1) as usize).max(4);
        let mut contributions = occlusion::leave_one_out(manifest, row, evaluations, |rows| {
            self.log_odds(&self.embed_rows(manifest, rows)?, label, None)
        })?;
        if self.members.neighbours.is_some() {
            let samples = self.embed(&[&input])?;
            let whole = self.log_odds(&samples, label, None)?[0];
            let nearest = self.rank_neighbours(manifest, &samples[0], EXPLAINED_NEIGHBOURS)?;
            for (position, neighbour) in nearest {
                contributions.push(Contribution {
                    column: NEIGHBOUR_COLUMN.to_owned(),
                    feature: neighbour.to_string(),
                    value: whole - self.log_odds(&samples, label, Some(position))?[0],
                    span: None,
                });
            }
        }
        Ok(contributions)
    }

    fn bytes(&self) -> usize {
        let titles = self.titles.as_ref().map_or(0, titles::Titles::bytes);
        self.encoder.bytes() + self.members.bytes() + titles
    }

    fn lane(&self) -> Lane {
        let is_on_device = self.encoder.native().is_some_and(TextEncoder::is_on_device);
        if is_on_device { Lane::Gpu } else { Lane::Encoder }
    }

    fn encoder(&self) -> Option<&TextEncoder> {
        self.encoder.native()
    }

    fn is_cut(&self, input: &HeadInput) -> bool {
        input.tokens.iter().any(PreparedText::is_cut)
    }

    fn tokens<'a>(&self, input: &'a HeadInput) -> Vec<&'a Tokens> {
        input.tokens.iter().filter_map(PreparedText::native).collect()
    }

    fn files(&self) -> ModelFiles {
        folder::write(self)
    }
}
