//! The ranges of numbers that a model has learnt. A number in another unit gets a score without an
//! error, so only a comparison with these ranges shows the mistake.

use serde_json::Value as Json;
use verdict_config::model::{ModelManifest, ModelRow};

use crate::features::number;

/// Share of the training rows at each end that the usual range leaves out. A few extreme rows would
/// otherwise hide a change of unit.
const TAIL_SHARE: f64 = 0.01;
/// The widths by which a number must be beyond a range between deciles, which lacks the tails.
const REACH_OF_DECILES: f64 = 10.0;
/// A range of positive numbers also ends at this fraction of its start, because a larger unit moves
/// the numbers towards 0 and not far away.
const SMALLEST_FRACTION: f64 = 0.25;

/// Returns whether so many numbers far outside the range of one column deserve a warning: most of
/// them, or a fifth if that is more than a few.
#[must_use]
pub const fn is_outside_share_high(outside: usize, rows: usize) -> bool {
    outside > rows / 2 || (outside >= 10 && outside >= rows / 5)
}

/// The numbers of one column in the training data.
#[derive(Debug, Clone, PartialEq)]
pub struct LearntRange {
    /// The position of the column.
    pub column: usize,
    /// The range of most rows.
    pub(super) usual: [f64; 2],
    /// The range of all rows, if the profile has it.
    pub(super) whole: Option<[f64; 2]>,
}

impl LearntRange {
    /// Returns the ranges in a model's reference profile. A constant column has none.
    #[must_use]
    pub fn of_model(manifest: &ModelManifest) -> Vec<Self> {
        let profile = manifest.reference_profile.as_ref().unwrap_or_default();
        let columns = manifest.columns.iter().enumerate();
        columns
            .filter_map(|(at, column)| Self::read(at, &profile["columns"][&column.name]))
            .collect()
    }

    fn read(column: usize, profile: &Json) -> Option<Self> {
        let (bins, distribution) = (profile.get("number")?, &profile["distribution"]);
        let whole = ends(&numbers(&distribution["range"]));
        let usual = match whole {
            Some(whole) => without_tails(distribution).unwrap_or(whole),
            None => ends(&numbers(&bins["edges"]))?,
        };
        Some(Self { column, usual, whole })
    }

    /// Returns the row's number in this column.
    pub(super) fn cell(&self, row: &ModelRow) -> Option<f64> {
        number(row.get(self.column)?)
    }

    /// Returns whether the row's number is far outside the usual range.
    #[must_use]
    pub fn excludes(&self, row: &ModelRow) -> bool {
        let reach = if self.whole.is_some() { 1.0 } else { REACH_OF_DECILES };
        self.cell(row).is_some_and(|value| {
            let [low, high] = self.usual;
            let margin = reach * (high - low);
            let is_tiny = low > 0.0 && value < low * SMALLEST_FRACTION / reach;
            is_tiny || value < low - margin || value > high + margin
        })
    }

    /// Returns whether the training data had numbers as extreme as this one.
    pub(super) fn has_seen(&self, value: f64) -> bool {
        self.whole.is_some_and(|[low, high]| (low..=high).contains(&value))
    }
}

fn numbers(list: &Json) -> Vec<f64> {
    list.as_array().into_iter().flatten().filter_map(Json::as_f64).collect()
}

fn ends(sorted: &[f64]) -> Option<[f64; 2]> {
    Some([*sorted.first()?, *sorted.last()?]).filter(|[low, high]| low < high)
}

fn without_tails(distribution: &Json) -> Option<[f64; 2]> {
    let counts = numbers(&distribution["counts"]);
    let (total, mut seen) = (counts.iter().sum::<f64>(), 0.0);
    let mut values = Vec::new();
    for (value, count) in numbers(&distribution["values"]).into_iter().zip(counts) {
        if seen + count > TAIL_SHARE * total && seen < (1.0 - TAIL_SHARE) * total {
            values.push(value);
        }
        seen += count;
    }
    ends(&values)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::model::ModelValue;

    use super::*;

    fn excluded(profile: &Json, values: [f64; 4]) -> [bool; 4] {
        let range = LearntRange::read(0, profile).unwrap();
        values.map(|value| range.excludes(&vec![ModelValue::Number(value)]))
    }

    #[test]
    fn another_unit_is_outside_in_both_directions_despite_an_extreme_row() {
        let distribution =
            json!({"values": [5, 50, 90, 1e6], "counts": [300, 400, 299, 1], "range": [5, 1e6]});
        let profile = json!({"number": {}, "distribution": distribution});
        assert_eq!(excluded(&profile, [0.5, 2.0, 170.0, 5e3]), [true, false, false, true]);
    }

    #[test]
    fn a_profile_of_bins_has_a_wider_margin_and_a_constant_has_no_range() {
        let profile = json!({"number": {"edges": [0.05, 0.1, 0.25]}});
        assert_eq!(excluded(&profile, [-5.0, 0.01, 2.0, 12.5]), [true, false, false, true]);
        assert_eq!(LearntRange::read(0, &json!({"number": {"edges": []}})), None);
    }

    #[test]
    fn a_tail_is_no_high_share() {
        let shares = [(1, 1), (1, 3), (9, 20), (30, 1_000), (300, 1_000)];
        let found = shares.map(|(outside, rows)| is_outside_share_high(outside, rows));
        assert_eq!(found, [true, false, false, false, true]);
    }
}
