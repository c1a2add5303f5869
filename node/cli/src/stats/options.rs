//! The options of `verdict stats compare`, and the types of values that the other commands share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;
use verdict_config::number::parse_float;
use verdict_stats::testing::{Correction, Spending};

use super::{Failure, invalid_option, refuse_unused};
use crate::output::as_text;

/// The arguments of `verdict stats compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Table with a row for each customer or card (unit).
    #[arg(long, value_name = "FILE")]
    pub data: PathBuf,
    #[command(flatten)]
    pub table: crate::tables::TableArgs,
    /// The column with the unit's arm.
    #[arg(long, value_name = "COLUMN")]
    pub arm: String,
    /// The column with the unit's value.
    #[arg(long, value_name = "COLUMN")]
    pub metric: String,
    /// The type of the metric. `count`, `sum` and `duration` compare the means of the units.
    #[arg(long, value_enum)]
    pub kind: Kind,
    /// The column that names the unit. The rows of a unit are joined, in the arm of its first row.
    #[arg(long, value_name = "COLUMN", conflicts_with = "pair")]
    pub unit: Option<String>,
    /// The column with the denominator of a ratio.
    #[arg(long, value_name = "COLUMN", required_if_eq("kind", "ratio"))]
    pub denominator: Option<String>,
    /// A column from before the exposure that reduces the variance (CUPED).
    #[arg(long, value_name = "COLUMN")]
    pub covariate: Option<String>,
    /// The column that names the same row in every arm, for `mcnemar`.
    #[arg(long, value_name = "COLUMN", required_if_eq("method", "mcnemar"))]
    pub pair: Option<String>,
    /// The control [default: `control`, or else the first arm in the alphabet].
    #[arg(long, value_name = "ARM")]
    pub control: Option<String>,
    /// The test [default: `z` for rates, `mann_whitney` for ranks, or else `welch`].
    #[arg(long, value_enum)]
    method: Option<Method>,
    /// The two-sided rate of false positives.
    #[arg(long, default_value_t = 0.05, value_parser = parse_level)]
    pub alpha: f64,
    /// The correction over the arms [default: holm].
    #[arg(long, value_enum)]
    pub correction: Option<CorrectionName>,
    /// The level of a quantile [default: 0.5].
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    pub quantile: Option<f64>,
    /// The planned weight of every arm, for the check of the sample ratio [default: equal].
    #[arg(long, value_delimiter = ',', value_name = "ARM=W", value_parser = parse_weight)]
    pub weights: Vec<(String, f64)>,
    /// Also test non-inferiority, with this largest acceptable loss in the metric's unit.
    #[arg(long, value_parser = parse_non_negative)]
    pub margin: Option<f64>,
    /// The better direction, for the margin and the chance to win [default: increase].
    #[arg(long, value_enum)]
    pub direction: Option<Direction>,
    /// The units of two arms at which the always-valid test is tightest [default: 5000].
    #[arg(long, value_name = "N", value_parser = parse_positive)]
    pub tuning_units: Option<f64>,
    /// The standard deviation of a normal prior of the difference, around 0 [default: flat].
    #[arg(long, value_name = "S", value_parser = parse_positive)]
    pub prior_deviation: Option<f64>,
    /// Guard the variance of the difference against small arms and rare values, as a node does.
    #[arg(long)]
    pub guard: bool,
}

impl CompareArgs {
    /// Returns whether the counts of successes describe the arms completely.
    pub fn is_rate(&self) -> bool {
        self.kind == Kind::Binary && self.covariate.is_none()
    }

    pub fn method(&self) -> Method {
        self.method.unwrap_or(match self.kind {
            _ if self.is_rate() => Method::Z,
            Kind::Rank => Method::MannWhitney,
            _ => Method::Welch,
        })
    }

    /// Refuses a method that does not fit the metric, and options that would have no effect.
    pub fn check(&self) -> Result<(), Failure> {
        let (kind, method) = (self.kind, self.method());
        let fits = |method: &Method| match method {
            Method::MannWhitney => kind != Kind::Ratio,
            Method::Fisher | Method::ChiSquare | Method::Mcnemar => self.is_rate(),
            Method::Dunnett => kind.is_mean(),
            Method::Z | Method::Welch | Method::Msprt | Method::Bayes => kind != Kind::Rank,
        };
        if !fits(&method) {
            let others = Method::value_variants().iter().filter(|other| fits(other));
            let others = others.map(as_text).collect::<Vec<_>>().join(", ");
            let message = format!("`{}` does not fit this metric: use {others}", as_text(&method));
            return Err(invalid_option("--method", message));
        }
        let has_variance = method.has_variance();
        let (is_mean, is_quantile) =
            (kind.is_mean() && has_variance, kind == Kind::Quantile && has_variance);
        let is_corrected = !matches!(method, Method::Bayes | Method::Dunnett);
        let other_methods = "without `mann_whitney` and `mcnemar`";
        refuse_unused(&[
            ("--denominator", self.denominator.is_some(), kind == Kind::Ratio, "to a ratio"),
            ("--covariate", self.covariate.is_some(), is_mean, "to tests of means and rates"),
            ("--pair", self.pair.is_some(), method == Method::Mcnemar, "to `mcnemar`"),
            ("--quantile", self.quantile.is_some(), is_quantile, "to tests of a quantile"),
            (
                "--correction",
                self.correction.is_some(),
                is_corrected,
                "without `bayes` and `dunnett`",
            ),
            ("--margin", self.margin.is_some(), has_variance, other_methods),
            ("--direction", self.direction.is_some(), has_variance, other_methods),
            ("--tuning-units", self.tuning_units.is_some(), has_variance, other_methods),
            ("--prior-deviation", self.prior_deviation.is_some(), has_variance, other_methods),
            ("--guard", self.guard, has_variance, other_methods),
        ])
    }
}

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    Binary,
    Mean,
    Count,
    Sum,
    Ratio,
    Rank,
    Duration,
    Quantile,
}

impl Kind {
    /// Returns whether the value of an arm is the mean of its units.
    pub fn is_mean(self) -> bool {
        !matches!(self, Self::Ratio | Self::Rank | Self::Quantile)
    }
}

/// The test that gives the statistic, the p-value and the interval of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[value(rename_all = "snake_case")]
#[serde(rename_all = "snake_case")]
pub enum Method {
    Z,
    Welch,
    MannWhitney,
    Msprt,
    Bayes,
    Fisher,
    ChiSquare,
    Mcnemar,
    Dunnett,
}

impl Method {
    /// Returns whether the difference has a variance from independent arms. The always-valid and the
    /// Bayesian results need one.
    pub fn has_variance(self) -> bool {
        !matches!(self, Self::MannWhitney | Self::Mcnemar)
    }
}

/// The direction in which a metric is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Direction {
    Increase,
    Decrease,
}

/// A [`Correction`] on the command line.
#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub enum CorrectionName {
    #[default]
    Holm,
    Bh,
    By,
    Hommel,
    Hochberg,
    Bonferroni,
    Sidak,
}

impl From<CorrectionName> for Correction {
    fn from(name: CorrectionName) -> Self {
        match name {
            CorrectionName::Holm => Self::Holm,
            CorrectionName::Bh => Self::Bh,
            CorrectionName::By => Self::By,
            CorrectionName::Hommel => Self::Hommel,
            CorrectionName::Hochberg => Self::Hochberg,
            CorrectionName::Bonferroni => Self::Bonferroni,
            CorrectionName::Sidak => Self::Sidak,
        }
    }
}

/// A [`Spending`] function on the command line.
#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub enum SpendingName {
    #[default]
    Obf,
    Pocock,
}

impl From<SpendingName> for Spending {
    fn from(name: SpendingName) -> Self {
        match name {
            SpendingName::Obf => Self::Obf,
            SpendingName::Pocock => Self::Pocock,
        }
    }
}

fn parse_where(text: &str, is_valid: fn(f64) -> bool, wanted: &str) -> Result<f64, String> {
    let number = parse_float(text.trim())?;
    if is_valid(number) { Ok(number) } else { Err(format!("write a number {wanted}")) }
}

pub fn parse_level(text: &str) -> Result<f64, String> {
    parse_where(text, |number| (1e-300..1.0).contains(&number), "above 0 and below 1")
}

pub fn parse_probability(text: &str) -> Result<f64, String> {
    parse_where(text, |number| (0.0..=1.0).contains(&number), "from 0 to 1")
}

pub fn parse_positive(text: &str) -> Result<f64, String> {
    parse_where(text, |number| number > 0.0, "above 0")
}

pub fn parse_non_negative(text: &str) -> Result<f64, String> {
    parse_where(text, |number| number >= 0.0, "of 0 or more")
}

fn parse_weight(text: &str) -> Result<(String, f64), String> {
    let (arm, weight) = text.rsplit_once('=').ok_or("name the arms, like control=90,new=10")?;
    Ok((arm.trim().to_owned(), parse_positive(weight)?))
}
