//! The columns that give the label away, because they are filled in after the decision.

use std::collections::HashMap;

/// Minimum rows that show a leak.
const ROWS_MIN: usize = 10;
/// Maximum values of a status that stands for the label.
const STATES_MAX: usize = 6;

/// What a column's bond with the label looks like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leak {
    /// The column gives the label away, for this reason.
    Certain(&'static str),
    /// Some values have many positives and hardly a negative, which may be the truth.
    Possible,
}

impl Leak {
    /// Returns the warning for a possible leak.
    #[must_use]
    pub fn doubt(name: &str) -> String {
        format!(
            "`{name}` alone shows many positives almost without error. It stays, but if it is known only \
             after the decision, it leaks the label: remove it from the flow, or list it under `later` in \
             history.yaml."
        )
    }
}

/// Returns a warning if the positives come early or late among the rows of one time.
pub fn find_order_leak(rows: &[(i64, bool)]) -> Option<&'static str> {
    let (mut shift, mut positives) = (0.0_f64, 0.0_f64);
    for tied in rows.chunk_by(|one, next| one.0 == next.0).filter(|tied| tied.len() >= 5) {
        for (position, _) in tied.iter().enumerate().filter(|(_, row)| row.1) {
            shift += (position as f64 + 0.5) / tied.len() as f64 - 0.5;
            positives += 1.0;
        }
    }
    // Five standard errors of an even spread.
    (shift.abs() > (0.2 * positives).max(1.5 * positives.sqrt())).then_some(
        "Among rows of one time, the order in the file shows the label. Windows count in that order, so \
         figures may be too good: give exact times, or the real order.",
    )
}

/// Returns the most positives among the first groups that have hardly a negative.
fn pure_positives<'a>(groups: impl Iterator<Item = &'a (f64, [usize; 2])>) -> usize {
    let sums = groups.scan([0, 0], |sum, (_, group)| {
        *sum = [sum[0] + group[0], sum[1] + group[1]];
        Some(*sum)
    });
    sums.filter(|sum| sum[0] * 9 <= sum[1]).last().map_or(0, |sum| sum[1])
}

/// Returns how a column leaks, given its value and the label in each row. NaN is a missing value.
pub fn find_leak(rows: impl Iterator<Item = (f64, bool)>, is_category: bool) -> Option<Leak> {
    find_sampled_leak(rows, is_category, 1.0)
}

/// Does what [`find_leak`] does, where each negative stands for several.
pub fn find_sampled_leak(
    rows: impl Iterator<Item = (f64, bool)>,
    is_category: bool,
    negative_weight: f64,
) -> Option<Leak> {
    let weights = [negative_weight.round() as usize, 1];
    let mut groups: HashMap<Option<u64>, [usize; 2]> = HashMap::new();
    let mut all = [0, 0];
    for (value, label) in rows {
        let key = (!value.is_nan()).then(|| value.to_bits());
        groups.entry(key).or_default()[usize::from(label)] += weights[usize::from(label)];
        all[usize::from(label)] += weights[usize::from(label)];
    }
    let [negatives, positives] = all;
    let rarer = Some(positives.min(negatives)).filter(|rows| *rows >= ROWS_MIN)?;
    let empty = groups.get(&None).copied().unwrap_or_default();
    let filled = [negatives - empty[0], positives - empty[1]];
    if filled[1] >= ROWS_MIN && filled[0] * 9 <= filled[1] && filled[0] * 20 <= negatives {
        return Some(Leak::Certain(
            "it is filled almost only for positive rows, so no request has it",
        ));
    }
    let usual = groups.values().max()?;
    let mut errors = usual[1] + negatives - usual[0];
    if is_category && groups.len() <= STATES_MAX {
        errors = groups.values().map(|group| group[0].min(group[1])).sum();
    }
    if errors * 50 <= rarer {
        return Some(Leak::Certain("it copies the label, which no request has"));
    }
    let mut groups: Vec<_> =
        groups.into_iter().filter_map(|(key, it)| Some((f64::from_bits(key?), it))).collect();
    groups.sort_by(|one, other| one.0.total_cmp(&other.0));
    let large = groups
        .iter()
        .map(|it| it.1)
        .chain([empty])
        .filter(|it| it[1] >= ROWS_MIN && it[0] * 9 <= it[1]);
    let at_ends = [pure_positives(groups.iter()), pure_positives(groups.iter().rev())];
    let pure =
        at_ends.into_iter().filter(|_| !is_category).fold(large.map(|it| it[1]).sum(), usize::max);
    (pure * 3 >= positives && positives < negatives).then_some(Leak::Possible)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positives_at_the_end_of_each_day_leak() {
        let rows = |is_positive: fn(i64) -> bool| {
            Vec::from_iter((0..1_000).map(|row| (row / 20, is_positive(row))))
        };
        assert!(find_order_leak(&rows(|row| row % 20 == 19)).is_some());
        assert!(find_order_leak(&rows(|row| row % 19 == 0)).is_none());
    }

    #[test]
    fn a_copy_and_a_late_column_leak_and_a_strong_one_does_not() {
        let find =
            |value: fn(u32) -> f64| find_leak((0..1_000).map(|row| (value(row), row < 100)), false);
        let leaks = |value| matches!(find(value), Some(Leak::Certain(_)));
        assert!(leaks(|row| f64::from(row >= 100)));
        assert!(leaks(|row| if row < 100 { f64::from(row + 1) } else { 0.0 }));
        assert!(leaks(|row| if row < 40 || row == 500 { 7.0 } else { f64::NAN }));
        assert_eq!(find(f64::from), Some(Leak::Possible));
        assert_eq!(find(|row| f64::from(row < 60)), Some(Leak::Possible));
        assert_eq!(find(|row| f64::from(row % 7)), None);
        assert!(!leaks(|row| if row < 200 { 7.0 } else { f64::NAN }));
    }
}
