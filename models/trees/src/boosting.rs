//! Gradient boosting of histogram trees on the log loss.
//!
//! Each round adds a Newton step in the form of one tree, or one per label if there are more than
//! two (Friedman 2001; Chen and Guestrin 2016). Trees grow leaf by leaf on binned values (Ke and
//! others 2017). The caller drives the rounds, so it decides about progress and stopping. The random
//! choices of a round depend only on the seed and the round, so the trees are the whole state.

mod derive;
mod grow;
mod histogram;
mod importance;

use verdict_stats::random::SeededRandom;

use crate::error::{TreeError, ensure};
use crate::forest::{Forest, ForestParts, Link, Node, Precision, Tree};
use crate::table::Table;
pub use derive::derive_columns;
use grow::Grower;
use histogram::{BinnedColumn, Sums};

/// Maximum number of labels. Time and size grow with the labels.
pub const LABELS_MAX: usize = 256;
/// Purpose number of the random sequence of the first round.
const PURPOSE_ROUNDS: u64 = 1 << 32;
/// Minimum number of columns that a tree sees. With fewer, narrow tables lose their interactions.
const COLUMNS_MIN: usize = 8;

/// Sizes and rates of boosting.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BoostOptions {
    /// Factor of each tree, above 0 and at most 1.
    pub learning_rate: f64,
    /// Maximum number of leaves in a tree, 2 to 1,024.
    pub leaves_max: usize,
    /// Maximum depth of a tree, 1 to 64.
    pub depth_max: usize,
    /// Minimum number of rows in a leaf, at least 1.
    pub leaf_rows_min: usize,
    /// L2 penalty on leaf values, 0 or more.
    pub l2: f64,
    /// Share of the rows that a round draws, above 0 and at most 1.
    pub row_share: f64,
    /// Share of the columns that a tree draws, above 0 and at most 1. It draws at least 8.
    pub column_share: f64,
    /// Seed of the draws.
    pub seed: u64,
}

impl Default for BoostOptions {
    fn default() -> Self {
        Self {
            learning_rate: 0.03,
            leaves_max: 16,
            depth_max: 8,
            leaf_rows_min: 20,
            l2: 1.0,
            row_share: 0.8,
            column_share: 0.3,
            seed: 1,
        }
    }
}

impl BoostOptions {
    /// Checks the ranges of the fields.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] with the first field out of its range.
    pub fn check(&self) -> Result<(), TreeError> {
        let share = |name, value: f64| (name, value > 0.0 && value <= 1.0, "above 0 and at most 1");
        for (name, fits, range) in [
            share("the learning rate", self.learning_rate),
            share("the share of rows", self.row_share),
            share("the share of columns", self.column_share),
            ("the number of leaves", (2..=1_024).contains(&self.leaves_max), "2 to 1024"),
            ("the depth", (1..=64).contains(&self.depth_max), "1 to 64"),
            ("the number of rows in a leaf", self.leaf_rows_min > 0, "1 or more"),
            ("the L2 penalty", self.l2.is_finite() && self.l2 >= 0.0, "0 or more"),
        ] {
            ensure!(fits, "{name} is out of its range: give {range}");
        }
        Ok(())
    }
}

/// Quality after a round. Losses are weighted means in nats, and 0 without rows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Round {
    /// Log loss of the training rows.
    pub train_loss: f64,
    /// Log loss of the validation rows.
    pub validation_loss: f64,
}

/// A training in progress.
pub struct Booster<'a> {
    table: &'a Table,
    train: &'a [usize],
    validation: &'a [usize],
    options: BoostOptions,
    /// The columns that can divide the training rows.
    binned: Vec<BinnedColumn>,
    parts: ForestParts,
    /// `[rows of the table, outputs]`.
    margins: Vec<f64>,
    /// The probabilities that belong to the margins.
    probabilities: Vec<f64>,
    rounds: Vec<Round>,
    /// The trees of the forest that this training extends. They are not part of `parts`.
    earlier: Vec<Tree>,
    /// Factor of the weight of each row of the table; empty if all are 1.
    row_weights: &'a [f64],
}

impl<'a> Booster<'a> {
    /// Begins a training on the rows `train`. The rows `validation` are only measured.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if the table or the options break the limits of their fields.
    pub fn new(
        table: &'a Table,
        train: &'a [usize],
        validation: &'a [usize],
        options: BoostOptions,
    ) -> Result<Self, TreeError> {
        options.check()?;
        table.check(&[train, validation].concat())?;
        let (features, labels) = (table.columns.len(), table.label_weights.len());
        ensure!(labels <= LABELS_MAX, "{labels} labels; trees learn at most {LABELS_MAX}");
        Forest::check_size(features, labels, 0)?;
        // Half a row keeps the margin of a label without training rows finite.
        let mut totals: Vec<f64> = table.label_weights.iter().map(|weight| weight / 2.0).collect();
        train.iter().for_each(|row| totals[table.labels[*row] as usize] += table.weight(*row));
        let (link, base) = match totals[..] {
            [first, second] => (Link::Logistic, vec![(second / first).ln()]),
            _ => (Link::Softmax, totals.iter().map(|total| total.ln()).collect()),
        };
        let binned = table.columns.iter().zip(0..);
        let binned = binned.map(|(column, feature)| BinnedColumn::new(column, feature, train));
        let margins = base.repeat(table.labels.len());
        let precision = Precision::Double;
        let mut booster = Self {
            table,
            train,
            validation,
            options,
            binned: binned.filter(|column| column.divides(train)).collect(),
            parts: ForestParts { features, base, trees: Vec::new(), link, precision },
            probabilities: vec![0.0; margins.len()],
            margins,
            rounds: Vec::new(),
            earlier: Vec::new(),
            row_weights: &[],
        };
        booster.advance(train, &[]);
        Ok(booster)
    }

    /// Makes a new booster add its trees to those of a forest, beginning at the forest's margins.
    /// `row_weights` has a weight of 0 or more for each row of the table.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if the forest does not fit the table or [`Self::can_extend`] is false,
    /// if a weight is out of range, or if the booster has rounds.
    pub fn on_top_of(mut self, forest: &Forest, row_weights: &'a [f64]) -> Result<Self, TreeError> {
        let (table, parts) = (self.table, forest.parts());
        ensure!(
            self.rounds.is_empty()
                && Self::can_extend(forest)
                && (parts.features, forest.labels())
                    == (table.columns.len(), table.label_weights.len()),
            "boosting cannot continue from this forest"
        );
        ensure!(
            row_weights.len() == table.labels.len()
                && row_weights.iter().all(|weight| weight.is_finite() && *weight >= 0.0),
            "each row needs a weight of 0 or more"
        );
        self.margins.clear();
        for row in 0..table.labels.len() {
            let values: Vec<f64> = table.columns.iter().map(|column| column.values[row]).collect();
            self.margins.extend(forest.margins(&[&values])?);
        }
        self.parts = parts.clone();
        self.earlier = std::mem::take(&mut self.parts.trees);
        self.probabilities = vec![0.0; self.margins.len()];
        self.row_weights = row_weights;
        self.advance(self.train, &[]);
        Ok(self)
    }

    /// Returns whether the margins of a forest are logits of one distribution. Those of a random
    /// forest, or of one classifier for each label, are not.
    #[must_use]
    pub fn can_extend(forest: &Forest) -> bool {
        let parts = forest.parts();
        forest.labels() <= LABELS_MAX
            && matches!((parts.link, parts.base.len()), (Link::Logistic, 1) | (Link::Softmax, _))
    }

    /// Returns the quality after each round so far.
    #[must_use]
    pub fn rounds(&self) -> &[Round] {
        &self.rounds
    }

    /// Returns the number of rounds whose trees are sure to fit in a [`Forest`].
    #[must_use]
    pub fn rounds_max(&self) -> usize {
        let earlier: usize = self.earlier.iter().map(|tree| tree.nodes.len()).sum();
        Forest::NODES_MAX.saturating_sub(earlier) / (2 * self.options.leaves_max * self.outputs())
    }

    /// Adds one tree for each margin.
    pub fn add_round(&mut self) {
        let options = self.options;
        let mut random = SeededRandom::new(options.seed, PURPOSE_ROUNDS + self.rounds.len() as u64);
        let rows: Vec<usize> =
            self.train.iter().copied().filter(|_| random.unit() < options.row_share).collect();
        let wanted = (self.binned.len() as f64 * options.column_share).ceil() as usize;
        let grow_tree = |output: usize| {
            let drawn = random.sample(self.binned.len(), wanted.max(COLUMNS_MIN));
            let columns = drawn.into_iter().map(|index| &self.binned[index]).collect();
            let rows = rows.iter().map(|row| (*row, self.derivatives(*row, output))).collect();
            Tree { output: output as u32, nodes: Grower::new(&options, columns).grow(rows) }
        };
        let trees: Vec<Tree> = (0..self.outputs()).map(grow_tree).collect();
        self.push_round(&trees);
    }

    /// Returns the state of the training, for [`Self::resume`].
    #[must_use]
    pub fn checkpoint(&self) -> Vec<u8> {
        self.parts.to_bytes()
    }

    /// Continues a new booster from a checkpoint of the same data and options. The result has the
    /// bits of a training without a break.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] for a corrupted or foreign checkpoint. The booster is then unchanged.
    pub fn resume(&mut self, checkpoint: &[u8]) -> Result<(), TreeError> {
        let forest = Forest::from_bytes(checkpoint)?;
        let saved = forest.parts();
        ensure!(
            self.rounds.is_empty()
                && (saved.features, &saved.base) == (self.parts.features, &self.parts.base),
            "the checkpoint belongs to another training"
        );
        saved.trees.chunks_exact(self.outputs()).for_each(|trees| self.push_round(trees));
        Ok(())
    }

    /// Returns the forest of the first `rounds` rounds, after the trees that it extends.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if it has too many nodes: see [`Self::rounds_max`].
    pub fn forest(&self, rounds: usize) -> Result<Forest, TreeError> {
        let mut parts = self.parts.clone();
        parts.trees.truncate(rounds.saturating_mul(self.outputs()));
        parts.trees.splice(..0, self.earlier.iter().cloned());
        Forest::new(parts)
    }

    fn outputs(&self) -> usize {
        self.parts.base.len()
    }

    fn weight(&self, row: usize) -> f64 {
        self.table.weight(row) * self.row_weights.get(row).copied().unwrap_or(1.0)
    }

    /// Returns the derivatives of a row's weighted loss by one margin.
    fn derivatives(&self, row: usize, output: usize) -> Sums {
        let probability = self.probabilities[row * self.outputs() + output];
        let label = if self.outputs() == 1 { 1 } else { output as u32 };
        let weight = self.weight(row);
        Sums {
            gradient: weight * (probability - f64::from(self.table.labels[row] == label)),
            hessian: weight * probability * (1.0 - probability),
            rows: 1.0,
        }
    }

    fn push_round(&mut self, trees: &[Tree]) {
        let train_loss = self.advance(self.train, trees);
        let validation_loss = self.advance(self.validation, trees);
        self.rounds.push(Round { train_loss, validation_loss });
        self.parts.trees.extend_from_slice(trees);
    }

    /// Adds trees to the margins of rows, and returns their loss.
    fn advance(&mut self, rows: &[usize], trees: &[Tree]) -> f64 {
        let outputs = self.outputs();
        let (mut loss, mut weight) = (0.0, 0.0);
        for &row in rows {
            let range = row * outputs..(row + 1) * outputs;
            let margins = &mut self.margins[range.clone()];
            for tree in trees {
                margins[tree.output as usize] += leaf_value(tree, self.table, |_| row);
            }
            let shares = self.parts.link.probabilities(margins);
            self.probabilities[range].copy_from_slice(&shares[shares.len() - outputs..]);
            loss -= self.weight(row) * shares[self.table.labels[row] as usize].max(1e-15).ln();
            weight += self.weight(row);
        }
        if weight > 0.0 { loss / weight } else { 0.0 }
    }
}

/// Walks a tree that is not packed yet. `row_of` gives the row that has the value of a feature.
fn leaf_value(tree: &Tree, table: &Table, row_of: impl Fn(u32) -> usize) -> f64 {
    let mut position = 0;
    loop {
        match &tree.nodes[position as usize] {
            Node::Leaf { values, .. } => return values[0],
            Node::Split { feature, test, missing_left, left, right, .. } => {
                let value = table.columns[*feature as usize].values[row_of(*feature)];
                position = if test.goes_left(value, *missing_left) { *left } else { *right };
            }
        }
    }
}
