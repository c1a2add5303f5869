//! Sorted thresholds: one search finds all `>` and `<` clauses on a fact that are false.
//!
//! ```text
//! limits   x >= 3   x < 3   x > 5   x <= 9     sorted by the values at which they change
//! x = 5    true     false │ false   true       before the place: upper bounds are false,
//!                         place                behind it: lower bounds are
//! ```
//!
//! The index stores the union of the false arms for every block of limits. In the block that
//! contains the place, it checks the limits one by one.

use rust_decimal::Decimal;

use super::bits;
use super::numbers::{Numbers, SortedPosition};

/// A clause of one arm with a threshold, such as `fact > threshold`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Threshold<T> {
    pub(super) value: T,
    /// Whether the clause is `fact < threshold` or `fact <= threshold`, else `>` or `>=`.
    pub(super) upper: bool,
    /// Whether equality makes the clause false.
    pub(super) strict: bool,
    pub(super) arm: u32,
}

impl<T> Threshold<T> {
    /// Checks whether the clause changes its value at the threshold, and not just after it.
    const fn changes_at(&self) -> bool {
        self.upper == self.strict
    }
}

/// A clause without its threshold. An upper bound is false for values after its place, a lower
/// bound for values before it.
#[derive(Debug, Clone, Copy)]
struct Limit {
    arm: u32,
    upper: bool,
}

/// All thresholds of one fact.
#[derive(Debug)]
pub(super) struct ThresholdIndex {
    numbers: Numbers,
    /// For each threshold, the number of limits before a value just below it, and before an equal
    /// one. The last entry is for values above all.
    places: Box<[u32]>,
    limits: Box<[Limit]>,
    block: usize,
    words: usize,
    /// The union of false arms for each block, in `words` words each.
    unions: Box<[u64]>,
}

impl ThresholdIndex {
    pub(super) fn ints(thresholds: Vec<Threshold<i64>>, words: usize) -> Self {
        Self::new(thresholds, words, i64::cmp, Numbers::ints)
    }

    pub(super) fn floats(thresholds: Vec<Threshold<f64>>, words: usize) -> Self {
        // Both zeros have the same place.
        let plain = |one: Threshold<f64>| Threshold { value: one.value + 0.0, ..one };
        let thresholds = thresholds.into_iter().map(plain).collect();
        Self::new(thresholds, words, f64::total_cmp, |values| Numbers::floats(&values))
    }

    pub(super) fn decimals(thresholds: Vec<Threshold<Decimal>>, words: usize) -> Self {
        Self::new(thresholds, words, Decimal::cmp, Numbers::decimals)
    }

    fn new<T: Copy>(
        mut all: Vec<Threshold<T>>,
        words: usize,
        compare: impl Fn(&T, &T) -> std::cmp::Ordering,
        numbers: impl FnOnce(Vec<T>) -> Numbers,
    ) -> Self {
        all.sort_by(|a, b| compare(&a.value, &b.value).then(b.changes_at().cmp(&a.changes_at())));
        let mut values: Vec<T> = Vec::new();
        let mut places = Vec::new();
        for (at, one) in (0u32..).zip(&all) {
            if values.last().is_none_or(|last| compare(last, &one.value).is_ne()) {
                values.push(one.value);
                places.extend([at, at]);
            }
            if one.changes_at()
                && let Some(equal) = places.last_mut()
            {
                *equal = at + 1;
            }
        }
        places.push(crate::resources::position(all.len()));
        let limits: Box<[Limit]> =
            all.iter().map(|one| Limit { arm: one.arm, upper: one.upper }).collect();
        let block = (words / 4).clamp(8, 64);
        let unions = unions(&limits, block, words);
        Self { numbers: numbers(values), places: places.into(), limits, block, words, unions }
    }

    /// Removes the arms that have a false clause for a value.
    #[inline]
    pub(super) fn apply(&self, value: &verdict_config::Value, alive: &mut [u64]) {
        let Some(SortedPosition { below, equal }) = self.numbers.find(value) else { return };
        let Some(place) = self.places.get(2 * below + usize::from(equal)) else { return };
        let place = *place as usize;
        let block = place / self.block;
        let union = self.unions.get(block * self.words..).unwrap_or_default();
        bits::remove_all(alive, union);
        let from = (block * self.block).min(place);
        let to = (from + self.block).min(self.limits.len());
        for limit in self.limits.get(from..place).unwrap_or_default() {
            bits::clear_if(alive, limit.arm, limit.upper);
        }
        for limit in self.limits.get(place..to).unwrap_or_default() {
            bits::clear_if(alive, limit.arm, !limit.upper);
        }
    }
}

/// Returns, for each block, the arms that are false wherever in the block the place is: upper
/// bounds of the limits before it and lower bounds of those after it.
fn unions(limits: &[Limit], block: usize, words: usize) -> Box<[u64]> {
    let blocks = limits.len() / block + 1;
    let mut unions = vec![0; blocks * words];
    let mut union = vec![0; words];
    let block_limits = |number: usize| {
        let end = limits.len();
        limits.get((number * block).min(end)..((number + 1) * block).min(end)).unwrap_or_default()
    };
    for number in 1..blocks {
        block_limits(number - 1)
            .iter()
            .filter(|l| l.upper)
            .for_each(|l| bits::set(&mut union, l.arm));
        bits::add_all(&mut unions[number * words..(number + 1) * words], &union);
    }
    union.fill(0);
    for number in (0..blocks.saturating_sub(1)).rev() {
        block_limits(number + 1)
            .iter()
            .filter(|l| !l.upper)
            .for_each(|l| bits::set(&mut union, l.arm));
        bits::add_all(&mut unions[number * words..(number + 1) * words], &union);
    }
    unions.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use verdict_config::Value;

    use super::*;

    fn holds<T: PartialOrd>(value: &T, one: &Threshold<T>) -> bool {
        match (one.upper, one.strict) {
            (true, true) => value < &one.value,
            (true, false) => value <= &one.value,
            (false, true) => value > &one.value,
            (false, false) => value >= &one.value,
        }
    }

    fn check<T: PartialOrd + Copy>(
        values: Vec<(T, bool, bool)>,
        build: fn(Vec<Threshold<T>>, usize) -> ThresholdIndex,
        probe: T,
        value: &Value,
    ) -> Result<(), TestCaseError> {
        let all: Vec<Threshold<T>> = (0u32..)
            .zip(values)
            .map(|(arm, (value, upper, strict))| Threshold { value, upper, strict, arm })
            .collect();
        let words = bits::words_for(all.len());
        let bounds = build(all.clone(), words);
        let mut alive = vec![u64::MAX; words];
        bounds.apply(value, &mut alive);
        for one in &all {
            prop_assert_eq!(bits::is_set(&alive, one.arm), holds(&probe, one));
        }
        Ok(())
    }

    fn decimal((mantissa, scale): (i64, u32)) -> Decimal {
        Decimal::new(mantissa, scale)
    }

    fn small() -> impl Strategy<Value = i64> {
        prop_oneof![4 => -30i64..30, 1 => any::<i64>(), 1 => Just(i64::MIN), 1 => Just(i64::MAX)]
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn int_thresholds_match(
            all in proptest::collection::vec((small(), any::<bool>(), any::<bool>()), 0..90),
            probe in small(),
        ) {
            check(all, ThresholdIndex::ints, probe, &Value::Int(probe))?;
        }

        #[test]
        fn float_thresholds_match(
            all in proptest::collection::vec((-5i32..5, any::<bool>(), any::<bool>()), 0..90),
            probe in -11i32..11,
        ) {
            let all = all.into_iter().map(|(n, a, b)| (-(f64::from(n) * 0.5), a, b)).collect();
            let probe = f64::from(probe) * 0.25;
            check(all, ThresholdIndex::floats, probe, &Value::Float(probe))?;
        }

        #[test]
        fn decimal_thresholds_match_at_any_scale(
            all in proptest::collection::vec(((small(), 0u32..4), any::<bool>(), any::<bool>()), 0..90),
            probe in (small(), prop_oneof![4 => 0u32..6, 1 => 0u32..=28]),
            few in any::<bool>(),
        ) {
            let fits = |n: &i64| !few || n.abs() < 1_000;
            let all = all.into_iter().filter(|((n, _), ..)| n.checked_abs().is_some_and(|_| fits(n)));
            let all = all.map(|(number, a, b)| (decimal(number), a, b)).collect();
            let probe = decimal(probe);
            check(all, ThresholdIndex::decimals, probe, &Value::Decimal(probe))?;
        }
    }
}
