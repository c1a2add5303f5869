//! Options of trees and scorecards, and their check before training.

use verdict_config::model::ColumnKind;
use verdict_engines::{Dataset, NeuralError};
use verdict_trees::Trend;
use verdict_trees::boosting::{BoostOptions, LABELS_MAX};
use verdict_trees::scorecard::{Scale, ScorecardOptions};

use super::training_error;
use crate::trainers::{Network, TrainOptions};

/// Options of boosted trees and scorecards. `None` selects the default of `verdict_trees`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TreeOptions {
    /// Columns of numbers in which the probability of the positive label is monotone.
    pub monotone: Vec<(String, Trend)>,
    /// Whether trees also read ratios, differences and summaries of columns.
    pub derive: bool,
    /// Maximum number of boosting rounds, 1 to 100,000.
    pub rounds: Option<u32>,
    /// Maximum number of leaves in a tree.
    pub leaves: Option<usize>,
    /// Maximum depth of a tree.
    pub depth: Option<usize>,
    /// Minimum number of rows in a leaf.
    pub leaf_rows: Option<usize>,
    /// L2 penalty on leaf values.
    pub l2: Option<f64>,
    /// Share of the rows that a round draws.
    pub row_share: Option<f64>,
    /// Share of the columns that a tree draws.
    pub column_share: Option<f64>,
    /// Maximum number of bins of a scorecard's column.
    pub bins: Option<usize>,
    /// Total of a scorecard at which the odds are `base_odds`.
    pub base_points: Option<f64>,
    /// Good rows for each risky one at `base_points`.
    pub base_odds: Option<f64>,
    /// Points of a scorecard that double the odds.
    pub points_to_double: Option<f64>,
}

impl TreeOptions {
    /// Returns the options that a network uses, for a candidate or a member of an ensemble.
    #[must_use]
    pub fn for_network(&self, network: Network) -> Self {
        let (rest, card) = match network {
            Network::Trees => (self.clone(), &Self::default()),
            Network::Scorecard => {
                (Self { monotone: self.monotone.clone(), ..Self::default() }, self)
            }
            _ => return Self::default(),
        };
        let Self { bins, base_points, base_odds, points_to_double, .. } = *card;
        Self { bins, base_points, base_odds, points_to_double, ..rest }
    }

    /// Returns the command line's names of the options that are set.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        let options = [
            ("--monotone", !self.monotone.is_empty()),
            ("--derive", self.derive),
            ("--rounds", self.rounds.is_some()),
            ("--leaves", self.leaves.is_some()),
            ("--depth", self.depth.is_some()),
            ("--leaf-rows", self.leaf_rows.is_some()),
            ("--l2", self.l2.is_some()),
            ("--row-share", self.row_share.is_some()),
            ("--column-share", self.column_share.is_some()),
            ("--bins", self.bins.is_some()),
            ("--base-points", self.base_points.is_some()),
            ("--base-odds", self.base_odds.is_some()),
            ("--points-to-double", self.points_to_double.is_some()),
        ];
        options.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }

    pub(super) fn scorecard(&self) -> ScorecardOptions {
        let ScorecardOptions { bins_max, scale } = ScorecardOptions::default();
        let scale = Scale {
            points: self.base_points.unwrap_or(scale.points),
            odds: self.base_odds.unwrap_or(scale.odds),
            points_to_double: self.points_to_double.unwrap_or(scale.points_to_double),
        };
        ScorecardOptions { bins_max: self.bins.unwrap_or(bins_max), scale }
    }
}

pub fn boost_options(options: &TrainOptions, rows: usize) -> BoostOptions {
    let (given, default) = (&options.trees, BoostOptions::default());
    BoostOptions {
        learning_rate: options.learning_rate.unwrap_or(default.learning_rate),
        leaves_max: given.leaves.unwrap_or(default.leaves_max),
        depth_max: given.depth.unwrap_or(default.depth_max),
        // A small table must still allow splits.
        leaf_rows_min: given.leaf_rows.unwrap_or((rows / 20).clamp(1, default.leaf_rows_min)),
        l2: given.l2.unwrap_or(default.l2),
        row_share: given.row_share.unwrap_or(default.row_share),
        column_share: given.column_share.unwrap_or(default.column_share),
        seed: options.seed,
    }
}

/// Checks the options of trees for any network, and the data for trees and scorecards.
pub fn check(
    dataset: &Dataset,
    network: Network,
    options: &TrainOptions,
) -> Result<(), NeuralError> {
    let refuse = |detail: String| Err(NeuralError::training(detail));
    let (trees, labels) = (&options.trees, dataset.label_names.len());
    let uses = |network: Network, name| trees.for_network(network).names().contains(&name);
    // Other candidates or members would not keep a monotone constraint.
    let passes_on = |name| matches!(network.as_str(), "auto" | "ensemble") && name != "--monotone";
    if let Some(name) =
        trees.names().into_iter().find(|name| !uses(network, *name) && !passes_on(*name))
    {
        let owner = if uses(Network::Trees, name) { "trees" } else { "scorecard" };
        return refuse(format!(
            "`{}` does not use {name}: leave it out, or give --network {owner}",
            network.as_str()
        ));
    }
    boost_options(options, dataset.rows.len()).check().map_err(training_error)?;
    trees.scorecard().check().map_err(training_error)?;
    if trees.rounds.is_some_and(|rounds| !(1..=100_000).contains(&rounds)) {
        return refuse("the number of rounds is out of its range: give 1 to 100000".to_owned());
    }
    let text = dataset.columns.iter().find(|column| column.kind == ColumnKind::Text);
    match (network, text) {
        (Network::Trees, _) if trees.rounds.is_some() && options.epochs_max.is_some() => {
            refuse("--epochs and --rounds mean the same for trees: give one".to_owned())
        }
        (Network::Trees, _) if labels > LABELS_MAX => refuse(format!(
            "the data has {labels} labels, and trees learn at most {LABELS_MAX}: give --network bag"
        )),
        (Network::Scorecard, _) if labels > 2 => refuse(format!(
            "the data has {labels} labels, and a scorecard needs two: give --network trees"
        )),
        (Network::Scorecard, Some(column)) => refuse(format!(
            "a scorecard cannot read the text `{}`: leave it out, or give --network trees",
            column.name
        )),
        _ => check_monotone(dataset, &trees.monotone),
    }
}

fn check_monotone(dataset: &Dataset, monotone: &[(String, Trend)]) -> Result<(), NeuralError> {
    for (index, (name, _)) in monotone.iter().enumerate() {
        let fault = match dataset.columns.iter().find(|column| column.name == *name) {
            None => "it is no input column",
            Some(column) if column.kind != ColumnKind::Number => "it is not read as numbers",
            _ if monotone[..index].iter().any(|(other, _)| other == name) => "it is named twice",
            _ if dataset.label_names.len() > 2 => "the data has more than two labels",
            _ => continue,
        };
        return Err(NeuralError::training(format!(
            "--monotone cannot constrain `{name}`: {fault}"
        )));
    }
    Ok(())
}
