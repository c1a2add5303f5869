//! Comparisons between groups. The join with the groups follows the scoring, so no model gets them.

use std::collections::BTreeMap;

use verdict_config::definition::{GroupTest, TableDefinition};
use verdict_stats::testing::{Proportion, newcombe_interval, wilson_interval};

use crate::check::{ALPHA, Check, Checks, require_rows};
use crate::data::{Scored, cells};
use crate::paired::NormalEstimate;

/// The most groups in one comparison.
const GROUPS_MAX: usize = 16;
/// The four-fifths rule (29 CFR 1607.4 D).
const APPROVAL_RATIO_MIN: f64 = 0.8;

/// The positions of each group's rows.
type Groups<'a> = BTreeMap<&'a str, Vec<usize>>;

/// A rate within one group.
#[derive(Clone, Copy)]
struct Rate<'a> {
    group: &'a str,
    counts: Proportion,
}

impl Rate<'_> {
    fn value(self) -> f64 {
        self.counts.successes as f64 / self.counts.units as f64
    }

    fn report(self, measure: &str) -> Check {
        let name = format!("{}.{measure}_rate", self.group);
        Check::measured(&name, self.counts.units as usize, self.value())
            .interval(wilson_interval(self.counts, ALPHA).ok())
    }
}

pub fn compare(data: &Scored<'_>, table: &TableDefinition, test: &GroupTest) -> Checks {
    let positive = data.model.positive()? as u32;
    let groups = join(data.table, table, test)?;
    let rows: usize = groups.values().map(Vec::len).sum();
    let is_unseen = data.model.column(&test.column).is_err();
    let mut checks = vec![
        Check::measured("unseen", rows, None)
            .require(Some(is_unseen), "the model must not read this column"),
        Check::measured("coverage", rows, rows as f64 / data.rows.len() as f64)
            .note("share of rows in these groups"),
    ];
    let is_approved = |row: usize| data.predicted[row] != positive;
    let approvals = count(&groups, |row| Some(is_approved(row)));
    checks.extend(approvals.iter().map(|rate| rate.report("approval")));
    let ratio_min = test.approval_ratio_min.or(Some(APPROVAL_RATIO_MIN));
    checks.push(approval_ratio(&approvals, rows).at_least(ratio_min));
    let positives = match data.positives() {
        Err(_) if test.error_gap_max.is_none() => return Ok(checks),
        positives => positives?,
    };
    for (measure, truth) in [("false_positive", false), ("false_negative", true)] {
        let rates =
            count(&groups, |row| (positives[row] == truth).then(|| is_approved(row) == truth));
        checks.extend(rates.iter().map(|rate| rate.report(measure)));
        checks.push(gap(&format!("{measure}_gap"), &rates).at_most(test.error_gap_max));
    }
    Ok(checks)
}

fn join<'a>(
    data: &TableDefinition,
    table: &'a TableDefinition,
    test: &'a GroupTest,
) -> Result<Groups<'a>, String> {
    let pairs = cells(table, &test.key)?.into_iter().zip(cells(table, &test.column)?);
    let mut group_of = BTreeMap::new();
    for (row, (key, group)) in pairs.enumerate() {
        if key.trim().is_empty() || group_of.insert(key.trim(), group.trim()).is_some() {
            return Err(format!("row {} of {}: the key is empty or repeated", row + 1, test.table));
        }
    }
    let mut groups: Groups<'_> = test.values.iter().map(|name| (&**name, Vec::new())).collect();
    for (row, key) in cells(data, &test.key)?.into_iter().enumerate() {
        let Some(&group) = group_of.get(key.trim()) else { continue };
        if groups.contains_key(group) || (test.values.is_empty() && !group.is_empty()) {
            groups.entry(group).or_default().push(row);
        }
    }
    if !(2..=GROUPS_MAX).contains(&groups.len()) {
        let found = groups.len();
        return Err(format!(
            "the rows are in {found} groups, not 2 to {GROUPS_MAX}: check the key"
        ));
    }
    for (group, rows) in &groups {
        require_rows(rows.len(), test.rows_min)
            .map_err(|error| format!("group {group:?}: {error}, or list the others in `values`"))?;
    }
    Ok(groups)
}

/// Counts an event in each group. Rows for which `event` gives nothing do not count.
fn count<'a>(groups: &Groups<'a>, event: impl Fn(usize) -> Option<bool>) -> Vec<Rate<'a>> {
    let rates = groups.iter().map(|(group, rows)| {
        let events = || rows.iter().filter_map(|row| event(*row));
        let (successes, units) = (events().map(u64::from).sum(), events().count() as u64);
        Rate { group, counts: Proportion { successes, units } }
    });
    rates.collect()
}

/// Returns the lowest and the highest rate, if every group has one.
fn extremes<'a>(rates: &[Rate<'a>]) -> Option<[Rate<'a>; 2]> {
    let order = |left: &&Rate<'_>, right: &&Rate<'_>| left.value().total_cmp(&right.value());
    let ends = [*rates.iter().min_by(order)?, *rates.iter().max_by(order)?];
    rates.iter().all(|rate| rate.counts.units > 0).then_some(ends)
}

/// Returns the lowest rate over the highest, with the log interval of Katz and others (1978).
fn approval_ratio(rates: &[Rate<'_>], rows: usize) -> Check {
    const NAME: &str = "approval_ratio";
    let Some([low, high]) = extremes(rates) else { return Check::measured(NAME, rows, None) };
    let ratio = low.value() / high.value();
    let variance = |rate: Rate<'_>| (1.0 - rate.value()) / rate.counts.successes as f64;
    let logarithm = NormalEstimate { value: ratio.ln(), variance: variance(low) + variance(high) };
    Check::measured(NAME, rows, ratio)
        .interval(Some(logarithm.interval(ALPHA).map(f64::exp)))
        .note(&format!("{:?} over {:?}", low.group, high.group))
}

/// Returns the highest rate minus the lowest, with Newcombe's interval.
fn gap(name: &str, rates: &[Rate<'_>]) -> Check {
    let rows = rates.iter().map(|rate| rate.counts.units as usize).sum();
    let Some([low, high]) = extremes(rates) else { return Check::measured(name, rows, None) };
    Check::measured(name, rows, high.value() - low.value())
        .interval(newcombe_interval(low.counts, high.counts, ALPHA).ok())
        .note(&format!("{:?} minus {:?}", high.group, low.group))
}
