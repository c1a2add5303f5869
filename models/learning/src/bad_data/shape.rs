//! The values of one column in some rows, and the changes of them that a bug causes.
//!
//! Drift moves values a little, and an attack adds some. A bug replaces the ordinary values at once.

use std::collections::BTreeMap;

use verdict_config::model::ModelValue;
use verdict_drift::ColumnProfile;

/// The rise of the share of absent values that is a break.
const ABSENT_RISE_MIN: f64 = 0.3;
/// The factor by which small, middle and large values must all move.
const SCALE_FACTOR_MIN: f64 = 4.0;
/// The share of values that must be this factor outside the usual range, if not all have moved.
const OUTSIDE_SHARE_MIN: f64 = 0.3;
/// The share of rows whose categories must vanish, and the share with new ones.
const RENAMED_SHARE_MIN: f64 = 0.15;
/// A column with a larger share of single values holds identifiers or texts.
const SINGLE_SHARE_MAX: f64 = 0.2;
/// The least variety of a number that has a scale. Codes and small counts have less.
const SCALED_VARIETY_MIN: f64 = 0.8;
/// The least share of rows that differ from the row before, in a column that varies.
const CHANGES_MIN: f64 = 0.05;
/// The fewest values that have a distribution.
const VALUES_MIN: usize = 30;
/// The number of cells that stand for a profile.
const PROFILE_CELLS: u64 = 1_000;

/// The way in which a column is broken.
#[derive(Clone, Copy)]
pub enum Break {
    Absent,
    Constant,
    Rescaled { factor: f64 },
    PartlyRescaled { low: f64, high: f64 },
    Renamed,
}

impl Break {
    pub fn describe(self, column: &str) -> String {
        let what = match self {
            Self::Absent => "is absent far more often than usual".to_owned(),
            Self::Constant => "has only one value".to_owned(),
            Self::Rescaled { factor } if factor < 1.0 => {
                format!("is about {:.0} times smaller than usual", factor.recip())
            }
            Self::Rescaled { factor } => format!("is about {factor:.0} times larger than usual"),
            Self::PartlyRescaled { .. } => "is far outside its usual range in many rows".to_owned(),
            Self::Renamed => "has new categories in place of its usual ones".to_owned(),
        };
        format!("the input `{column}` {what}")
    }
}

/// A summary of consecutive cells.
#[derive(Default)]
pub struct Shape<'a> {
    present: usize,
    absent_share: f64,
    categories: BTreeMap<&'a str, u64>,
    /// The absolute values of the numbers other than 0, ascending.
    sizes: Vec<f64>,
    /// The chance that two random values differ.
    pub variety: f64,
    /// The chance that two consecutive values differ.
    pub changes: f64,
}

impl<'a> Shape<'a> {
    pub fn new(cells: &[&'a ModelValue]) -> Self {
        let mut shape = Self::default();
        let mut previous = None;
        let mut changes = 0.0;
        for &cell in cells {
            match cell {
                ModelValue::Number(number) if number.is_finite() => shape.sizes.push(*number),
                ModelValue::Text(text) if !text.is_empty() => {
                    *shape.categories.entry(text).or_default() += 1;
                }
                _ => continue,
            }
            shape.present += 1;
            changes += f64::from(previous.replace(cell).is_some_and(|before| before != cell));
        }

        shape.sizes.sort_by(f64::total_cmp);
        let present = shape.present.max(1) as f64;
        let of_numbers = shape.sizes.chunk_by(f64::eq).map(|equal| equal.len() as u64);
        let counts = of_numbers.chain(shape.categories.values().copied());
        shape.variety = 1.0 - counts.map(|count| (count as f64 / present).powi(2)).sum::<f64>();
        shape.changes = changes / present;
        shape.absent_share = 1.0 - shape.present as f64 / cells.len().max(1) as f64;

        shape.sizes.retain(|number| *number != 0.0);
        shape.sizes.iter_mut().for_each(|number| *number = number.abs());
        shape.sizes.sort_by(f64::total_cmp);
        shape
    }

    /// Returns whether each row has its own value. A month or an interest rate is the same for many
    /// rows in turn, and then jumps without any bug.
    pub fn varies_by_row(&self) -> bool {
        self.changes >= CHANGES_MIN.max(self.variety / 2.0)
    }

    /// Compares with the usual values. A known break lasts down to half of each limit, so that chance
    /// does not end it.
    pub fn find_break(&self, usual: &Shape<'_>, is_known: bool) -> Option<Break> {
        let strictness = if is_known { 0.5 } else { 1.0 };
        if self.absent_share - usual.absent_share >= strictness * ABSENT_RISE_MIN {
            return Some(Break::Absent);
        }
        if self.present.min(usual.present) < VALUES_MIN || !usual.varies_by_row() {
            return None;
        }

        if self.changes == 0.0 {
            Some(Break::Constant)
        } else if self.renamed_share(usual) >= strictness * RENAMED_SHARE_MIN {
            Some(Break::Renamed)
        } else {
            self.find_rescaling(usual, strictness)
        }
    }

    fn renamed_share(&self, usual: &Shape<'_>) -> f64 {
        let singles = usual.categories.values().filter(|count| **count == 1).count();
        let single_share = singles as f64 / usual.present as f64;
        if single_share > SINGLE_SHARE_MAX {
            return 0.0;
        }

        // Rare categories vanish and appear by chance.
        let mut vanished = 0.0;
        for (name, count) in &usual.categories {
            let share = *count as f64 / usual.present as f64;
            let by_chance = (1.0 - share).powf(self.present as f64);
            vanished += share * (f64::from(!self.categories.contains_key(name)) - by_chance);
        }

        let new = self.categories.iter().filter(|(name, _)| !usual.categories.contains_key(*name));
        let new_share = new.map(|(_, count)| *count).sum::<u64>() as f64 / self.present as f64;
        vanished.min(new_share - single_share)
    }

    fn find_rescaling(&self, usual: &Shape<'_>, strictness: f64) -> Option<Break> {
        let has_scale = usual.variety >= SCALED_VARIETY_MIN;
        if !has_scale || self.sizes.len().min(usual.sizes.len()) < VALUES_MIN {
            return None;
        }

        let least = strictness * SCALE_FACTOR_MIN;
        let factors = [10, 50, 90].map(|percent| self.size_at(percent) / usual.size_at(percent));
        if factors.iter().all(|factor| *factor >= least)
            || factors.iter().all(|factor| factor.recip() >= least)
        {
            return Some(Break::Rescaled { factor: factors[1] });
        }

        let low = usual.size_at(5) / SCALE_FACTOR_MIN;
        let high = usual.size_at(95) * SCALE_FACTOR_MIN;
        let rise = self.share_outside(low, high) - usual.share_outside(low, high);
        (rise >= strictness * OUTSIDE_SHARE_MIN).then_some(Break::PartlyRescaled { low, high })
    }

    fn size_at(&self, percent: usize) -> f64 {
        self.sizes[self.sizes.len() * percent / 100]
    }

    pub fn share_outside(&self, low: f64, high: f64) -> f64 {
        let outside = self.sizes.iter().filter(|size| !(low..=high).contains(*size));
        outside.count() as f64 / self.sizes.len().max(1) as f64
    }
}

/// Returns cells with the distribution of a profile of so many rows, if the profile is complete.
pub fn cells_of_profile(profile: &ColumnProfile, rows: u64) -> Option<Vec<ModelValue>> {
    let scaled =
        |count: u64| (count.min(rows).saturating_mul(PROFILE_CELLS) / rows.max(1)) as usize;

    if let Some(reference) = profile.category.as_ref().filter(|reference| reference.other == 0) {
        let mut cells = vec![ModelValue::Missing; scaled(profile.missing?)];
        for (name, count) in &reference.categories {
            cells.resize(cells.len() + scaled(*count), ModelValue::Text(name.clone()));
        }
        return Some(cells);
    }

    let distribution = profile.distribution.as_ref()?;
    let mut cells = vec![ModelValue::Missing; scaled(profile.number.as_ref()?.missing)];
    let present = PROFILE_CELLS as usize - cells.len();
    for rank in 0..present {
        cells.push(ModelValue::Number(distribution.quantile((rank as f64 + 0.5) / present as f64)));
    }
    Some(cells)
}
