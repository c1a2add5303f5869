//! The signs of a column's meaning in its name and its values. Values are in the order of time.

use std::collections::HashMap;

use verdict_config::cell::{NumberUnit, name_words, split_name};

use super::FieldDesign;
use crate::names::is_among;
use crate::trial::{Gain, Trial, count_values};

/// Last words of the names of things that act repeatedly.
pub const KEY_WORDS: &str = "id uuid key hash token card pan account iban customer client user payer payee \
    buyer seller sender receiver merchant shop store terminal device fingerprint ip email phone wallet";
/// Last words of the names of categories.
pub const CATEGORY_WORDS: &str = "mcc code zip zipcode postcode country currency category type state region \
    channel language";
/// Last words of other names whose digits are no quantity.
pub const CODE_WORDS: &str = "no nr num number bin iin address";
pub const TIME_WORDS: &str = "time timestamp ts at date epoch created since dob";
/// Words for money, the most telling first.
const MONEY_WORDS: &str = "amount amt gross price value total cost fee balance";
/// The last rank of money that its name or its currency shows.
pub const NAMED_RANK_MAX: usize = 100;
const LATITUDE_WORDS: &str = "lat latitude";
const LONGITUDE_WORDS: &str = "lon long lng longitude";

impl FieldDesign {
    pub(super) fn ends_with(&self, words: &str) -> bool {
        split_name(&self.name).last().is_some_and(|last| is_among(last, words))
    }

    /// Returns whether the name is one such as `orders_per_card`.
    pub(super) fn is_named_count(&self) -> bool {
        self.find_word("per count cnt days age since").is_some()
    }

    fn find_word(&self, words: &str) -> Option<usize> {
        let own = name_words(&self.name);
        words.split(' ').position(|word| own.iter().any(|it| it == word))
    }

    pub(super) fn given(&self) -> impl Iterator<Item = f64> + Clone {
        self.cells.values.iter().copied().filter(|value| !value.is_nan())
    }

    pub(super) fn range(&self) -> [f64; 2] {
        self.given().fold([f64::MAX, f64::MIN], |[low, high], it| [low.min(it), high.max(it)])
    }

    /// Returns a rank if the column may hold money. The lowest is the likeliest.
    pub(super) fn money_rank(&self) -> Option<usize> {
        let cells = &self.cells;
        if !self.field_type.is_number() || cells.unit.is_some_and(|unit| unit != NumberUnit::Money)
        {
            return None;
        }
        let is_positive = self.given().filter(|it| *it < 0.0).count() * 10 < self.rows;
        let is_wide = is_positive && self.range()[1] > 10.0;
        let mean = self.given().sum::<f64>() / self.rows as f64;
        // Most amounts are small, and a few are large.
        let is_skewed = is_wide && self.given().filter(|it| *it < mean).count() * 5 > self.rows * 3;
        let has_cents = is_wide && cells.decimals == 2;
        let signs = [
            cells.unit.is_some(),
            has_cents && is_skewed,
            has_cents,
            is_skewed && self.distinct > 200,
        ];
        let sign = signs.iter().position(|it| *it).filter(|_| {
            self.find_word(LATITUDE_WORDS).or(self.find_word(LONGITUDE_WORDS)).is_none()
        });
        self.find_word(MONEY_WORDS).or(sign.map(|rank| NAMED_RANK_MAX + rank))
    }

    /// Returns whether the values are degrees of latitude, or of longitude.
    pub(super) fn is_degrees(&self, is_latitude: bool) -> bool {
        let (words, limit) =
            if is_latitude { (LATITUDE_WORDS, 90.0) } else { (LONGITUDE_WORDS, 180.0) };
        let other_words = if is_latitude { LONGITUDE_WORDS } else { LATITUDE_WORDS };
        let largest = self.given().fold(0.0, |most, it| it.abs().max(most));
        let has_form = (4..=8).contains(&self.cells.decimals)
            && largest > 1.0
            && self.find_word(other_words).is_none();
        self.field_type.is_number()
            && largest <= limit
            && (has_form || self.find_word(words).is_some())
    }

    /// Returns whether the values only rise with the time, or only fall. Each later one is new to a model.
    pub(super) fn is_clock(&self) -> bool {
        let steps = self.given().zip(self.given().skip(1));
        let rises = steps.clone().filter(|(one, next)| one < next).count();
        let falls = steps.filter(|(one, next)| one > next).count();
        self.rows >= 50 && self.distinct > 2 && rises.min(falls) * 100 <= rises + falls
    }

    /// Returns whether whole numbers count the rows, in any order.
    pub(super) fn is_row_number(&self) -> bool {
        let [low, high] = self.range();
        self.rows >= 50
            && self.distinct == self.rows
            && high - low < (self.rows * self.rows / 20) as f64
    }

    /// Returns whether the values follow the times of the rows, as those of an earlier event do.
    pub(super) fn follows_time(&self) -> bool {
        let halves = self.given().zip(self.given().skip(self.rows / 2));
        self.rows >= 200
            && halves.filter(|(earlier, later)| earlier < later).count() * 20 > self.rows * 7
    }

    /// Returns whether each unit has one value, and few units share it. A model would learn who had a fraud.
    pub(super) fn names_unit(&self, unit: &Self) -> bool {
        // Trees put numbers into a few hundred bins.
        let told_apart = if self.is_text() { self.distinct } else { self.distinct.min(255) };
        if unit.rows < 2 * unit.distinct || told_apart <= 10 || unit.distinct > 10 * told_apart {
            return false;
        }
        let mut last = HashMap::new();
        let pairs = unit
            .cells
            .values
            .iter()
            .zip(&self.cells.values)
            .filter(|(unit, own)| !unit.is_nan() && !own.is_nan());
        let (mut repeats, mut changes) = (0, 0);
        for (unit, own) in pairs {
            if let Some(before) = last.insert(unit.to_bits(), own.to_bits()) {
                repeats += 1;
                changes += usize::from(before != own.to_bits());
            }
        }
        repeats >= 20 && changes * 1_000 <= repeats
    }

    /// Returns whether whole numbers are codes: neighbours then have unlike labels, or unlike frequencies.
    pub(super) fn is_code(&self, trial: &Trial) -> bool {
        if self.distinct < 5 || self.rows < 3 * self.distinct {
            return false;
        }
        let counts = count_values(self.given());
        let count = |value: f64| counts.get(&value.to_bits()).copied().unwrap_or(0);
        // People like round quantities.
        let is_peak = |value: &f64| {
            value % 5.0 != 0.0 && count(*value) > 8 + 3 * count(value - 1.0).min(count(value + 1.0))
        };
        let lowest = self.range()[0];
        let peaks = counts
            .keys()
            .map(|bits| f64::from_bits(*bits))
            .filter(|it| *it > lowest + 1.0)
            .filter(is_peak);
        let is_jagged = self.distinct >= 20 && peaks.map(count).sum::<usize>() * 3 > self.rows;
        let gain = trial.evidence().map(|_| {
            let losses =
                |is_code| trial.judge(vec![trial.column(|row| self.cells.values[row], is_code)]).0;
            Gain::of(&losses(true), &losses(false))
        });
        let Gain { share, certainty } = gain.unwrap_or_default();
        if is_jagged { certainty > -2.0 || share > -0.05 } else { certainty > 2.0 && share > 0.01 }
    }

    /// Returns whether whole numbers are spread like those of the unit, as its counterparts' are.
    pub(super) fn is_side_of(&self, unit: &Self) -> bool {
        let [low, high] = unit.range();
        let ends = self.range().into_iter().zip([low, high]);
        self.distinct > 100
            && self.shares_values(unit)
            && ends.into_iter().all(|(own, end)| (own - end).abs() * 20.0 < high - low)
    }

    /// Returns whether two keys have many values in common, as the sides of a transfer have.
    pub(super) fn shares_values(&self, other: &Self) -> bool {
        let own = count_values(self.given());
        let shared = count_values(other.given()).keys().filter(|it| own.contains_key(it)).count();
        shared * 20 > self.distinct.min(other.distinct)
    }
}
