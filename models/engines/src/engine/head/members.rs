//! Members of a head. Each gives a score to every label and to every group of every level.

use std::ops::Range;

use super::matrices::{DenseLayer, SparseLayer};
use super::sample::{Sample, SampleSpace};
use crate::NeuralError;
use crate::kernel::add_scaled;
use crate::levels::LevelGroups;

/// Names of the members in the order of their scores. The last two need stored neighbours.
pub const MEMBER_NAMES: [&str; 6] = [
    "n-gram SVM",
    "joined SVM",
    "network",
    "centroids",
    "neighbours by embedding",
    "neighbours by n-grams",
];
/// Number of members without the neighbours.
const TRAINED_MEMBERS: usize = 4;
/// Loss of similarity that divides the vote of a neighbour by e.
const BANDWIDTH: f32 = 0.05;

/// Order of a member's outputs: the labels, the groups of each level from the finest to the
/// coarsest, and one output for out-of-scope rows if there were examples.
#[derive(Debug, Clone)]
pub struct Outputs {
    pub labels: usize,
    pub levels: Vec<LevelGroups>,
    pub has_outliers: bool,
}

impl Outputs {
    /// Returns the outputs of the labels, and then those of each level.
    pub fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        let sizes = self.levels.iter().map(|level| level.names.len());
        std::iter::once(self.labels).chain(sizes).scan(0, |end, size| {
            *end += size;
            Some(*end - size..*end)
        })
    }

    pub fn count(&self) -> usize {
        self.ranges().last().map_or(0, |range| range.end) + usize::from(self.has_outliers)
    }

    /// Returns the true outputs of a row, one in each range. A row without a label is out of scope.
    pub fn targets(&self, label: Option<u32>) -> Vec<usize> {
        let Some(label) = label else { return vec![self.count() - 1] };
        let groups = self.levels.iter().map(|level| level.of_label[label as usize]);
        let positions = std::iter::once(label).chain(groups);
        positions.zip(self.ranges()).map(|(at, range)| range.start + at as usize).collect()
    }
}

/// Training rows that vote for their labels.
#[derive(Debug)]
pub struct Neighbours {
    /// One output per row: its similarity by n-grams and columns.
    pub ngrams: SparseLayer,
    pub labels: Vec<u32>,
    /// The beginning of each row's texts.
    pub texts: Vec<String>,
}

/// All members of a head.
#[derive(Debug)]
pub struct Members {
    pub space: SampleSpace,
    pub outputs: Outputs,
    pub ngram_svm: SparseLayer,
    /// The two halves of the joined SVM.
    pub joined_ngrams: SparseLayer,
    pub joined_embedding: DenseLayer,
    /// The two layers of the network.
    pub hidden: DenseLayer,
    pub output: DenseLayer,
    /// The mean of the training rows, and the centroids as directions from it.
    pub centre: Vec<f32>,
    pub centroids: DenseLayer,
    /// One output per stored training row: the cosine with its embedding.
    pub references: DenseLayer,
    pub neighbours: Option<Neighbours>,
}

/// Results of all members for one row.
#[derive(Debug, Clone)]
pub struct MemberScores {
    /// For each member, the score of each output.
    pub scores: Vec<Vec<f32>>,
    /// Cosine with the nearest stored training row.
    pub nearest: f32,
    /// Margin of the joined SVM for being out of scope; 0 if there were no examples.
    pub outlier_margin: f32,
}

impl Members {
    pub fn count(&self) -> usize {
        if self.neighbours.is_some() { MEMBER_NAMES.len() } else { TRAINED_MEMBERS }
    }

    /// Computes the scores of samples. `left_out` is a stored row that does not vote.
    pub fn score(
        &self,
        samples: &[Sample],
        left_out: Option<usize>,
    ) -> Result<Vec<MemberScores>, NeuralError> {
        let join =
            |part: fn(&Sample) -> &[f32]| samples.iter().map(part).collect::<Vec<_>>().concat();
        let mut hidden = self.hidden.apply(&join(|sample| &sample.dense))?;
        hidden.iter_mut().for_each(|unit| *unit = unit.max(0.0));
        let logits = self.output.apply(&hidden)?;
        let directions = samples.iter().flat_map(|sample| sample.direction(&self.centre));
        let closeness = self.centroids.apply(&directions.collect::<Vec<_>>())?;
        let embeddings = join(|sample| &sample.embedding);
        let margins = self.joined_embedding.apply(&embeddings)?;
        let cosines = self.references.apply(&embeddings)?;
        let (outputs, references) = (self.outputs.count(), self.references.outputs());
        let score_row = |(row, sample): (usize, &Sample)| {
            let mut joined = self.joined_ngrams.apply(&sample.sparse);
            add_scaled(&mut joined, 1.0, &margins[row * outputs..]);
            let outlier_margin = if self.outputs.has_outliers { joined[outputs - 1] } else { 0.0 };
            let [network, centroids] =
                [&logits, &closeness].map(|all| all[row * outputs..][..outputs].to_vec());
            let mut scores = vec![self.ngram_svm.apply(&sample.sparse), joined, network, centroids];
            let cosines = &cosines[row * references..][..references];
            if let Some(Neighbours { ngrams, labels, .. }) = &self.neighbours {
                scores.push(self.vote(cosines, labels, left_out));
                scores.push(self.vote(&ngrams.apply(&sample.sparse), labels, left_out));
            }
            let nearest = cosines.iter().copied().fold(-1.0, f32::max);
            MemberScores { scores, nearest, outlier_margin }
        };
        Ok(samples.iter().enumerate().map(score_row).collect())
    }

    /// Returns a soft maximum of the similarities of each output's rows. Unlike a count among the k
    /// nearest rows, it ranks every label, and it is low if no row is near.
    fn vote(&self, similarities: &[f32], labels: &[u32], left_out: Option<usize>) -> Vec<f32> {
        let mut votes = vec![0.0f32; self.outputs.labels];
        for (row, (similarity, label)) in similarities.iter().zip(labels).enumerate() {
            if left_out != Some(row) {
                votes[*label as usize] += (similarity / BANDWIDTH).exp();
            }
        }
        let groups = self.outputs.levels.iter().flat_map(|level| level.sum(&votes));
        votes.iter().copied().chain(groups).map(|sum| BANDWIDTH * sum.ln_1p()).collect()
    }

    /// Returns the number of trained weights.
    pub fn count_weights(&self) -> usize {
        let sparse = [&self.ngram_svm, &self.joined_ngrams].map(SparseLayer::count_weights);
        let dense = [&self.joined_embedding, &self.hidden, &self.output, &self.centroids];
        sparse.into_iter().chain(dense.map(DenseLayer::count_weights)).sum()
    }

    pub fn bytes(&self) -> usize {
        let sparse = [&self.ngram_svm, &self.joined_ngrams].map(SparseLayer::bytes);
        let dense =
            [&self.joined_embedding, &self.hidden, &self.output, &self.centroids, &self.references];
        let neighbours = self.neighbours.iter().map(|Neighbours { ngrams, texts, .. }| {
            ngrams.bytes() + texts.iter().map(|text| text.len() + 28).sum::<usize>()
        });
        let parts = neighbours.chain(sparse).chain(dense.map(DenseLayer::bytes));
        parts.sum::<usize>() + self.space.features.bytes()
    }
}
