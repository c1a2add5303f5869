//! Options of `train` for boosted trees and scorecards.

use clap::Args;
use verdict_training::{TreeOptions, Trend};

const SCORECARD: &str = "Scorecards (--network scorecard)";

/// Arguments of `--network trees` and `--network scorecard`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Boosted trees (--network trees)")]
pub struct TreeArgs {
    /// Direction of the risk when a number rises, such as debt=up,income=down; also for scorecards.
    #[arg(long, value_name = "COLUMN=up|down", value_delimiter = ',', value_parser = parse_trend)]
    monotone: Vec<(String, Trend)>,
    /// Add ratios and differences of columns, and lags and summaries of series such as bill1, bill2.
    #[arg(long)]
    derive: bool,
    /// Maximum number of boosting rounds; default: 2000, at a --learning-rate of 0.03.
    #[arg(long, value_name = "N")]
    rounds: Option<u32>,
    /// Maximum number of leaves in a tree; default: 16.
    #[arg(long, value_name = "N")]
    leaves: Option<usize>,
    /// Maximum depth of a tree; default: 8.
    #[arg(long, value_name = "N")]
    depth: Option<usize>,
    /// Minimum number of rows in a leaf; default: 20, or fewer in a small file.
    #[arg(long, value_name = "N")]
    leaf_rows: Option<usize>,
    /// L2 penalty on leaf values; default: 1.
    #[arg(long, value_name = "PENALTY")]
    l2: Option<f64>,
    /// Share of the rows that a round draws; default: 0.8.
    #[arg(long, value_name = "SHARE")]
    row_share: Option<f64>,
    /// Share of the columns that a tree draws, but at least 8 columns; default: 0.3.
    #[arg(long, value_name = "SHARE")]
    column_share: Option<f64>,
    /// Maximum number of bins of a column; default: 6.
    #[arg(long, value_name = "N", help_heading = SCORECARD)]
    bins: Option<usize>,
    /// Total of points at which the odds are --base-odds; default: 600.
    #[arg(long, value_name = "POINTS", help_heading = SCORECARD)]
    base_points: Option<f64>,
    /// Good rows for each risky one at --base-points; default: 50.
    #[arg(long, value_name = "ODDS", help_heading = SCORECARD)]
    base_odds: Option<f64>,
    /// Points that double the odds; default: 20.
    #[arg(long, value_name = "POINTS", help_heading = SCORECARD)]
    points_to_double: Option<f64>,
}

impl TreeArgs {
    pub fn options(&self) -> TreeOptions {
        TreeOptions {
            monotone: self.monotone.clone(),
            derive: self.derive,
            rounds: self.rounds,
            leaves: self.leaves,
            depth: self.depth,
            leaf_rows: self.leaf_rows,
            l2: self.l2,
            row_share: self.row_share,
            column_share: self.column_share,
            bins: self.bins,
            base_points: self.base_points,
            base_odds: self.base_odds,
            points_to_double: self.points_to_double,
        }
    }
}

fn parse_trend(text: &str) -> Result<(String, Trend), String> {
    match text.trim().rsplit_once('=') {
        Some((column, "up" | "1" | "+1")) => Ok((column.to_owned(), Trend::Rising)),
        Some((column, "down" | "-1")) => Ok((column.to_owned(), Trend::Falling)),
        _ => Err("write COLUMN=up or COLUMN=down".to_owned()),
    }
}
