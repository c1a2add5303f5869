//! The options of `verdict train` that a model stores, so that a learning job can repeat them.
//!
//! They are numbers among the manifest's metrics. Only the options that somebody gave are stored.

use verdict_config::model::{ColumnKind, ModelManifest};

use crate::{TrainOptions, TreeOptions, Trend};

const PREFIX: &str = "recipe.";

/// The stored options of a model.
#[derive(Debug, Default, PartialEq)]
pub struct StoredOptions {
    /// The options of trees and scorecards, except those that the model itself shows.
    pub trees: TreeOptions,
    /// `--learning-rate`.
    pub learning_rate: Option<f64>,
    /// `--epochs`.
    pub epochs: Option<u32>,
    /// `--batch-size`.
    pub batch_size: Option<usize>,
    /// The epochs without a gain before training stops.
    pub patience: Option<u32>,
    /// `--review-share`.
    pub review_share: Option<f64>,
    /// `--cost-false-decline`.
    pub cost_false_decline: Option<f64>,
}

impl StoredOptions {
    /// Returns the options of a training, without those of its levels.
    #[must_use]
    pub fn of_training(options: &TrainOptions) -> Self {
        // A job trains only a head, which the rates of a fine-tuning would not suit.
        if options.head.fine_tune {
            return Self::default();
        }

        Self {
            trees: options.trees.clone(),
            learning_rate: options.learning_rate,
            epochs: options.epochs_max,
            batch_size: options.batch_size,
            patience: options.patience,
            ..Self::default()
        }
    }

    /// Reads the options of a model. A trainer checks their ranges.
    #[must_use]
    pub fn read(manifest: &ModelManifest) -> Self {
        let number = |name: &str| manifest.metrics.get(&format!("{PREFIX}{name}")).copied();
        let size = |name: &str| number(name).map(|value| value as usize);
        let count = |name: &str| number(name).map(|value| value as u32);

        let mut monotone = Vec::new();
        for column in manifest.columns.iter().filter(|column| column.kind == ColumnKind::Number) {
            if let Some(sign) = number(&format!("monotone.{}", column.name)) {
                let trend = if sign > 0.0 { Trend::Rising } else { Trend::Falling };
                monotone.push((column.name.clone(), trend));
            }
        }

        Self {
            trees: TreeOptions {
                monotone,
                rounds: count("rounds"),
                leaves: size("leaves"),
                depth: size("depth"),
                leaf_rows: size("leaf_rows"),
                l2: number("l2"),
                row_share: number("row_share"),
                column_share: number("column_share"),
                bins: size("bins"),
                ..TreeOptions::default()
            },
            learning_rate: number("learning_rate"),
            epochs: count("epochs"),
            batch_size: size("batch_size"),
            patience: count("patience"),
            review_share: number("review_share"),
            cost_false_decline: number("cost_false_decline"),
        }
    }

    /// Adds the options to a manifest that has its metrics.
    pub fn write(&self, manifest: &mut ModelManifest) {
        let trees = &self.trees;
        let size = |value: Option<usize>| value.map(|value| value as f64);
        let numbers = [
            ("rounds", trees.rounds.map(f64::from)),
            ("leaves", size(trees.leaves)),
            ("depth", size(trees.depth)),
            ("leaf_rows", size(trees.leaf_rows)),
            ("l2", trees.l2),
            ("row_share", trees.row_share),
            ("column_share", trees.column_share),
            ("bins", size(trees.bins)),
            ("learning_rate", self.learning_rate),
            ("epochs", self.epochs.map(f64::from)),
            ("batch_size", size(self.batch_size)),
            ("patience", self.patience.map(f64::from)),
            ("review_share", self.review_share),
            ("cost_false_decline", self.cost_false_decline),
        ];
        for (name, value) in numbers {
            manifest.metrics.extend(value.map(|value| (format!("{PREFIX}{name}"), value)));
        }

        for (column, trend) in &trees.monotone {
            let sign = if *trend == Trend::Rising { 1.0 } else { -1.0 };
            manifest.metrics.insert(format!("{PREFIX}monotone.{column}"), sign);
        }
    }

    /// Reads the options that suit a successor. Rates and passes belong to one network.
    #[must_use]
    pub fn read_for(manifest: &ModelManifest, network: &str) -> Self {
        let stored = Self::read(manifest);
        if manifest.network == network {
            return stored;
        }
        Self { learning_rate: None, epochs: None, batch_size: None, patience: None, ..stored }
    }
}
