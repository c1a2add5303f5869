//! Bins of a scorecard: many fine ones, merged until few are left and their risk is monotone.

use std::ops::Add;

use super::Bin;
use crate::table::{Column, Trend};

/// Maximum number of fine bins of a number.
const FINE_BINS: usize = 64;
/// Minimum share of the rows in a group.
const GROUP_SHARE_MIN: f64 = 0.03;
/// Minimum number of rows of a category with a line of its own, in a table of 1,000 rows or more.
const CATEGORY_ROWS_MIN: usize = 20;
/// Neighbours merge if that loses less log-likelihood: half of the 95 % point of chi-square with one
/// degree of freedom.
const MERGE_LOSS_MIN: f64 = 1.92;
/// Number of rows of average risk that smooth a weight of evidence.
const PRIOR_ROWS: f64 = 4.0;
/// Number of rows from which `other` and `missing` have their own evidence in a large table.
const EVIDENCE_ROWS_MIN: f64 = 50.0;

/// Numbers of rows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    pub rows: usize,
    pub risky: usize,
}

impl Add for Counts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { rows: self.rows + other.rows, risky: self.risky + other.risky }
    }
}

impl Counts {
    pub fn good(self) -> usize {
        self.rows - self.risky
    }

    fn log_likelihood(self) -> f64 {
        let term = |count: usize| count as f64 * (count.max(1) as f64).ln();
        term(self.risky) + term(self.good()) - term(self.rows)
    }

    /// Returns the weight of evidence, `ln(share of all good rows / share of all risky rows)`. It is 0
    /// for an empty bin.
    fn evidence(self, total: Self) -> f64 {
        let prior = PRIOR_ROWS / total.rows as f64;
        let share = |count: usize, all: usize| count as f64 / all as f64 + prior;
        (share(self.good(), total.good()) / share(self.risky, total.risky)).ln()
    }
}

/// Fine bins that get the same points.
#[derive(Debug, Clone)]
pub struct Group {
    members: Vec<usize>,
    pub counts: Counts,
    /// The group's lines in the table.
    pub lines: Vec<(Bin, Counts)>,
}

/// Training rows of a scorecard.
pub struct Sample<'a> {
    pub rows: &'a [usize],
    /// Whether each of `rows` has the risky label.
    pub is_risky: Vec<bool>,
    pub total: Counts,
}

impl Sample<'_> {
    /// Returns the groups of a column, and the group of each row. `trend` is that of the risk.
    pub fn group(
        &self,
        column: &Column,
        trend: Option<Trend>,
        groups_max: usize,
    ) -> (Vec<Group>, Vec<u8>) {
        let gaps = column.gaps(self.rows, FINE_BINS).into_iter();
        let ends: Vec<f64> = gaps.map(|(low, high)| roundest(low, high)).collect();
        let missing = column.categories.as_ref().map_or(ends.len() + 1, Vec::len);
        let find_bin = |row: &usize| match column.values[*row] {
            value if value.is_nan() => missing,
            code if column.categories.is_some() => code as usize,
            value => ends.partition_point(|end| *end < value),
        };
        let bins: Vec<usize> = self.rows.iter().map(find_bin).collect();
        let mut counts = vec![Counts::default(); missing + 1];
        for (bin, is_risky) in bins.iter().zip(&self.is_risky) {
            counts[*bin] = counts[*bin] + Counts { rows: 1, risky: usize::from(*is_risky) };
        }
        let single = |bin: usize| Group { members: vec![bin], counts: counts[bin], lines: vec![] };
        let fine = (0..missing).map(single).collect();
        let mut groups = match &column.categories {
            Some(names) => self.group_categories(fine, names, groups_max),
            None => self.group_numbers(fine, &ends, trend, groups_max),
        };
        groups.push(Group { lines: vec![(Bin::Missing, counts[missing])], ..single(missing) });
        let mut group_of_bin = vec![0; missing + 1];
        for (group, index) in groups.iter().zip(0..) {
            group.members.iter().for_each(|bin| group_of_bin[*bin] = index);
        }
        (groups, bins.into_iter().map(|bin| group_of_bin[bin]).collect())
    }

    fn group_numbers(
        &self,
        fine: Vec<Group>,
        ends: &[f64],
        trend: Option<Trend>,
        groups_max: usize,
    ) -> Vec<Group> {
        let trends = trend.map_or(vec![Trend::Rising, Trend::Falling], |trend| vec![trend]);
        let likelihood = |groups: &[Group]| -> f64 {
            groups.iter().map(|group| group.counts.log_likelihood()).sum()
        };
        let merged = trends.into_iter().map(|trend| self.merge(fine.clone(), trend, groups_max));
        let best = merged.max_by(|left, right| likelihood(left).total_cmp(&likelihood(right)));
        let mut groups = best.unwrap_or_default();
        let mut start = None;
        for group in &mut groups {
            let end = group.members.last().and_then(|bin| ends.get(*bin)).copied();
            let bin = end.map(Bin::UpTo).or(start.map(Bin::Above)).unwrap_or(Bin::Other);
            group.lines.push((bin, group.counts));
            start = end;
        }
        groups
    }

    fn group_categories(
        &self,
        fine: Vec<Group>,
        names: &[String],
        groups_max: usize,
    ) -> Vec<Group> {
        let rows_min = (self.total.rows / 50).clamp(2, CATEGORY_ROWS_MIN);
        let mut other = Group { members: Vec::new(), counts: Counts::default(), lines: Vec::new() };
        let mut frequent = Vec::new();
        for (group, name) in fine.into_iter().zip(names) {
            if group.counts.rows < rows_min || name.is_empty() {
                other.absorb(group);
            } else {
                frequent
                    .push(Group { lines: vec![(Bin::Is(name.clone()), group.counts)], ..group });
            }
        }
        frequent.sort_by(|left, right| self.risk(left).total_cmp(&self.risk(right)));
        let mut groups = self.merge(frequent, Trend::Rising, groups_max);
        other.lines.push((Bin::Other, other.counts));
        groups.push(other);
        groups
    }

    fn risk(&self, group: &Group) -> f64 {
        -group.counts.evidence(self.total)
    }

    /// Merges neighbours: first those against the trend (pool adjacent violators), then small groups,
    /// then the most alike.
    fn merge(&self, mut groups: Vec<Group>, trend: Trend, groups_max: usize) -> Vec<Group> {
        let rows_min = GROUP_SHARE_MIN * self.total.rows as f64;
        loop {
            let candidates = groups.windows(2).enumerate().filter_map(|(index, pair)| {
                let (left, right) = (pair[0].counts, pair[1].counts);
                let apart = left.log_likelihood() + right.log_likelihood();
                let loss = apart - (left + right).log_likelihood();
                let reasons = [
                    !trend.allows(self.risk(&pair[0]), self.risk(&pair[1])),
                    (left.rows.min(right.rows) as f64) < rows_min,
                    groups.len() > groups_max || loss < MERGE_LOSS_MIN,
                ];
                Some((reasons.iter().position(|applies| *applies)?, loss, index))
            });
            let first = candidates
                .min_by(|left, right| left.0.cmp(&right.0).then(left.1.total_cmp(&right.1)));
            let Some((_, _, index)) = first else { return groups };
            let right = groups.remove(index + 1);
            groups[index].absorb(right);
        }
    }
}

impl Group {
    /// Returns the weight of evidence, or 0 for very few rows. They could become the best bin by
    /// chance, and every applicant would lose points against it.
    pub fn evidence(&self, total: Counts) -> f64 {
        let rows_min = EVIDENCE_ROWS_MIN.min(GROUP_SHARE_MIN * total.rows as f64);
        if (self.counts.rows as f64) < rows_min { 0.0 } else { self.counts.evidence(total) }
    }

    fn absorb(&mut self, other: Self) {
        self.members.extend(other.members);
        self.lines.extend(other.lines);
        self.counts = self.counts + other.counts;
    }
}

/// Returns a number with few digits from `low` up to, but without, `high`.
fn roundest(low: f64, high: f64) -> f64 {
    let rounded = (0..16).flat_map(|digits| {
        [low, low.midpoint(high)].map(|number| format!("{number:.digits$e}").parse().unwrap_or(low))
    });
    [0.0].into_iter().chain(rounded).find(|number| (low..high).contains(number)).unwrap_or(low)
}
