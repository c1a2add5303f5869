//! Sums that merge. They saturate, because their parts come from files and from other nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::report::Quantiles;

/// A value that can include another one. The order of merges has no effect.
pub trait Merge {
    /// Adds `other`.
    fn merge(&mut self, other: &Self);
}

/// Implements [`Merge`] field by field. The pattern makes a forgotten field an error.
macro_rules! merge_fields {
    ($name:ident { $($field:ident),* }) => {
        impl $crate::sums::Merge for $name {
            fn merge(&mut self, Self { $($field),* }: &Self) {
                $($crate::sums::Merge::merge(&mut self.$field, $field);)*
            }
        }
    };
}

impl Merge for u64 {
    fn merge(&mut self, other: &Self) {
        *self = self.saturating_add(*other);
    }
}

impl<T: Merge, const N: usize> Merge for [T; N] {
    fn merge(&mut self, other: &Self) {
        self.iter_mut().zip(other).for_each(|(own, other)| own.merge(other));
    }
}

impl<K: Ord + Clone, T: Merge + Default> Merge for BTreeMap<K, T> {
    fn merge(&mut self, other: &Self) {
        for (key, value) in other {
            self.entry(key.clone()).or_default().merge(value);
        }
    }
}

/// Returns the sum of counts.
pub(crate) fn total(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

/// Returns a quotient, or `None` if the divisor is not positive.
pub(crate) fn ratio(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| part / whole)
}

/// Adds `weight * amount` to a sum. A negative weight takes it back.
pub(crate) fn shift(sum: &mut u64, weight: i64, amount: u64) {
    let amount = i64::try_from(amount).unwrap_or(i64::MAX);
    *sum = sum.saturating_add_signed(weight.saturating_mul(amount));
}

/// A sum of money with four decimals. It is absent until something is added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Money(Option<i64>);

impl Money {
    /// Adds `weight * amount`, if there is an amount.
    pub fn add(&mut self, weight: i64, amount: Option<f64>) {
        self.merge(&Self(
            amount.map(|amount| weight.saturating_mul((amount * 1e4).round() as i64)),
        ));
    }

    pub(crate) fn amount(self) -> Option<f64> {
        self.0.map(|sum| sum as f64 / 1e4)
    }
}

impl Merge for Money {
    fn merge(&mut self, other: &Self) {
        self.0 = self.0.into_iter().chain(other.0).reduce(i64::saturating_add);
    }
}

/// A histogram that stores only its used bins, sorted by number.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Bins<T>(Vec<(u16, T)>);

impl<T: Default> Bins<T> {
    pub(crate) fn at(&mut self, number: u16) -> &mut T {
        let found = self.0.binary_search_by_key(&number, |(number, _)| *number);
        let position = found.unwrap_or_else(|position| {
            // Doubling would waste up to half of the stated memory.
            if self.0.len() == self.0.capacity() {
                self.0.reserve_exact(8);
            }
            self.0.insert(position, (number, T::default()));
            position
        });
        &mut self.0[position].1
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, (u16, T)> {
        self.0.iter()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<(u16, T)>()
    }
}

impl<T: Merge + Default> Merge for Bins<T> {
    fn merge(&mut self, other: &Self) {
        // No histogram has more bins. The limit bounds the work for a forged one.
        other.iter().take(2_048).for_each(|(number, bin)| self.at(*number).merge(bin));
    }
}

/// Bins for each doubling. The geometric middle is within `2^(1/16)` of every value of its bin.
const BINS_PER_OCTAVE: f64 = 8.0;
/// The last bin, which begins near `2^36`: 19 hours in microseconds, two years in milliseconds.
const DURATION_BIN_MAX: u16 = 288;

/// A sketch of durations with a relative error (DDSketch: Masson, Rim and Lee 2019).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Durations {
    pub(crate) bins: Bins<u64>,
}

merge_fields!(Durations { bins });

impl Durations {
    pub(crate) fn add(&mut self, duration: u64, weight: u64) {
        // The cast puts a duration of 0 into bin 0.
        let number = ((duration as f64).log2() * BINS_PER_OCTAVE + 1.0) as u16;
        self.bins.at(number.min(DURATION_BIN_MAX)).merge(&weight);
    }

    pub(crate) fn quantiles(&self) -> Option<Quantiles> {
        let count = total(self.bins.iter().map(|(_, count)| *count)) as f64;
        let at = |share: f64| {
            let mut below = 0u64;
            let (number, _) = self.bins.iter().find(|(_, in_bin)| {
                below.merge(in_bin);
                below as f64 >= share * count
            })?;
            let octaves = (f64::from((*number).min(DURATION_BIN_MAX)) - 0.5) / BINS_PER_OCTAVE;
            Some(if *number == 0 { 0.0 } else { (octaves.exp2() * 1e3).round() / 1e3 })
        };
        Some(Quantiles { p50: at(0.5)?, p90: at(0.9)?, p99: at(0.99)?, max: at(1.0)? })
    }
}
