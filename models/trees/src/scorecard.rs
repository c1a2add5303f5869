//! Scorecards: whole points for the bins of each column, whose sum gives the odds.
//!
//! More points mean less risk. The table of points *is* the model: training writes its lines, people
//! may edit them, and [`ColumnPoints::add_line`] reads them. Terms and scale follow Siddiqi, *Credit Risk
//! Scorecards* (2006).

mod bins;
mod fit;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::{TreeError, ensure};
pub use fit::{FittedBin, FittedCard, FittedColumn, ScorecardOptions, fit};

/// Relation between points and odds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scale {
    /// Total at which the odds are `odds`, 0 to 100,000.
    pub points: f64,
    /// Good rows for each risky one at that total, 0.001 to 1,000,000.
    pub odds: f64,
    /// Points that double the odds, 1 to 10,000.
    pub points_to_double: f64,
}

impl Default for Scale {
    fn default() -> Self {
        Self { points: 600.0, odds: 50.0, points_to_double: 20.0 }
    }
}

impl Scale {
    /// Checks the ranges of the fields.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] with the first field out of its range.
    pub fn check(&self) -> Result<(), TreeError> {
        for (name, value, least, most) in [
            ("base points", self.points, 0.0, 1e5),
            ("base odds", self.odds, 1e-3, 1e6),
            ("points to double the odds", self.points_to_double, 1.0, 1e4),
        ] {
            let fits = (least..=most).contains(&value);
            ensure!(fits, "the {name} are out of their range: give {least} to {most}");
        }
        Ok(())
    }

    /// Returns the points for one unit of log-odds.
    #[must_use]
    pub fn factor(&self) -> f64 {
        self.points_to_double / std::f64::consts::LN_2
    }

    /// Returns the probability of the risky label at a total.
    #[must_use]
    pub fn risk(&self, total: i64) -> f64 {
        1.0 / (1.0 + self.odds * ((total as f64 - self.points) / self.points_to_double).exp2())
    }
}

/// Condition of a line. Its text begins with a word, so that spreadsheets neither compute it nor drop
/// the zeros of a code.
#[derive(Debug, Clone, PartialEq)]
pub enum Bin {
    /// `up to N`: numbers above the bin before, up to and including this one.
    UpTo(f64),
    /// `above N`: numbers above the last `up to`.
    Above(f64),
    /// `is NAME`: one category.
    Is(String),
    /// `other`: values without a line of their own.
    Other,
    /// `missing`: no value.
    Missing,
}

impl fmt::Display for Bin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UpTo(number) => write!(formatter, "up to {number}"),
            Self::Above(number) => write!(formatter, "above {number}"),
            Self::Is(name) => write!(formatter, "is {name}"),
            Self::Other => formatter.write_str("other"),
            Self::Missing => formatter.write_str("missing"),
        }
    }
}

impl FromStr for Bin {
    type Err = TreeError;

    fn from_str(text: &str) -> Result<Self, TreeError> {
        let number_after = |prefix: &str| {
            text.strip_prefix(prefix)?.trim().parse().ok().filter(|number: &f64| number.is_finite())
        };
        let bin = match text {
            "other" => Some(Self::Other),
            "missing" => Some(Self::Missing),
            _ => (number_after("up to ").map(Self::UpTo))
                .or_else(|| number_after("above ").map(Self::Above))
                .or_else(|| text.strip_prefix("is ").map(|name| Self::Is(name.trim().to_owned()))),
        };
        bin.ok_or_else(|| {
            TreeError::invalid(format!(
                "`{text:.60}` is no bin: write `up to 10`, `above 10`, `is NAME`, `other` or `missing`"
            ))
        })
    }
}

/// Points of one column. A column without lines gives 0 points.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ColumnPoints {
    /// Upper ends with their points, rising.
    ranges: Vec<(f64, i32)>,
    categories: BTreeMap<String, i32>,
    /// Points of `above` or `other`.
    rest: Option<i32>,
    missing: Option<i32>,
    best: Option<i32>,
}

impl ColumnPoints {
    /// Adds a line of a column of numbers or categories.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] if the bin does not fit the column, overlaps another, or leaves a gap.
    pub fn add_line(&mut self, is_number: bool, bin: &Bin, points: i32) -> Result<(), TreeError> {
        let last = self.ranges.last().map(|(end, _)| *end);
        let replaced = match bin {
            Bin::UpTo(end) if is_number => {
                ensure!(
                    self.rest.is_none() && last.is_none_or(|last| last < *end),
                    "`{bin}` is out of order: the numbers must rise, and `above` comes last"
                );
                self.ranges.push((*end, points));
                None
            }
            Bin::Above(start) if is_number => {
                ensure!(last == Some(*start), "`{bin}` must follow the line `up to {start}`");
                self.rest.replace(points)
            }
            Bin::Is(name) if !is_number => self.categories.insert(name.clone(), points),
            Bin::Other => self.rest.replace(points),
            Bin::Missing => self.missing.replace(points),
            Bin::UpTo(_) | Bin::Above(_) | Bin::Is(_) => {
                let kind = if is_number { "numbers" } else { "categories" };
                return Err(TreeError::invalid(format!("`{bin}` does not fit a column of {kind}")));
            }
        };
        ensure!(replaced.is_none(), "`{bin}` has points already: remove one of the lines");
        self.best = self.best.max(Some(points));
        Ok(())
    }

    /// Checks that every value has points, after the last line.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] with the line to add.
    pub fn check_complete(&self) -> Result<(), TreeError> {
        let rest = self.ranges.last().map_or(Bin::Other, |(end, _)| Bin::Above(*end));
        for (bin, points) in [(rest, self.rest), (Bin::Missing, self.missing)] {
            let is_covered = points.is_some() || self.best.is_none();
            ensure!(is_covered, "some values have no points: add the line `{bin}`");
        }
        Ok(())
    }

    /// Returns the points of a number.
    #[must_use]
    pub fn for_number(&self, number: f64) -> i32 {
        let range = self.ranges.get(self.ranges.partition_point(|(end, _)| *end < number));
        range.map(|(_, points)| *points).or(self.rest).unwrap_or(0)
    }

    /// Returns the points of a category.
    #[must_use]
    pub fn for_category(&self, name: &str) -> i32 {
        self.categories.get(name).copied().or(self.rest).unwrap_or(0)
    }

    /// Returns whether a category has a line of its own, or `None` if no category has one.
    #[must_use]
    pub fn lists(&self, name: &str) -> Option<bool> {
        (!self.categories.is_empty()).then(|| self.categories.contains_key(name))
    }

    /// Returns the points of a missing value.
    #[must_use]
    pub fn for_missing(&self) -> i32 {
        self.missing.unwrap_or(0)
    }

    /// Returns the points of the best bin. The distance from them is the *points lost* of a row.
    #[must_use]
    pub fn best(&self) -> i32 {
        self.best.unwrap_or(0)
    }
}
