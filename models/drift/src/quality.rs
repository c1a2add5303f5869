//! Checks of data quality. They find broken pipelines, which distances over valid values miss.

mod shortening;

use crate::measures::{rate_p_value, share};
use crate::report::{excerpt, percent, short};
use crate::{FeatureDrift, FeatureKind, Finding, Problem};
pub use shortening::Shortening;

/// The p-value of a serious finding. It is low, because every column has checks in every window.
const LEVEL: f64 = 1e-7;
/// The p-value up to which a known problem goes on.
const SUSPECT_LEVEL: f64 = 1e-4;
/// The p-value from which a changed rate is listed.
const LISTING_LEVEL: f64 = 1e-3;
/// The least change of a rate in a serious finding.
const CHANGE_MIN: f64 = 0.01;
/// The least rise of the share of duplicates in a serious finding.
const DUPLICATES_RISE_MIN: f64 = 0.2;
/// The most new categories in a message.
const EXAMPLES_MAX: usize = 5;

/// The test of one column for one problem, whatever its result.
#[derive(Debug)]
pub struct Check {
    pub finding: Finding,
    /// The rise of the problem's rate over that of the reference.
    pub rise: f64,
    /// Whether chance hardly explains the change.
    pub is_suspect: bool,
    /// The length of the longest text that has become shorter.
    pub length_limit: Option<f64>,
    is_listed: bool,
}

/// Returns the findings that a report shows.
pub fn listed(checks: &[Check]) -> Vec<Finding> {
    checks.iter().filter(|check| check.is_listed).map(|check| check.finding.clone()).collect()
}

/// The counts of one column. Pairs are `[reference, current]`.
#[derive(Debug, Default)]
pub struct ColumnQuality<'a> {
    pub missing: [u64; 2],
    pub wrong_type: [u64; 2],
    /// Current values outside the reference's range or categories.
    pub outside: u64,
    /// The ranges of a number.
    pub ranges: Option<[[f64; 2]; 2]>,
    /// Texts that have become shorter.
    pub shortening: Option<Shortening>,
    /// Reference categories with one row. Their share estimates that of new ones (Good 1953).
    pub singletons: u64,
    /// New categories that a message may name, with their counts.
    pub examples: Vec<(&'a str, u64)>,
}

impl ColumnQuality<'_> {
    /// Sets the missing rates of the feature, and returns the checks.
    pub fn check(mut self, feature: &mut FeatureDrift) -> Vec<Check> {
        let n = feature.n_reference + self.missing[0] + self.wrong_type[0];
        let m = feature.n_current + self.missing[1] + self.wrong_type[1];
        feature.missing_reference = share(self.missing[0], n);
        feature.missing_current = share(self.missing[1], m);
        let length_limit = self.shortening.map(|found| found.characters);
        let mut checks = Vec::new();
        let mut check = |problem, [before, now]: [u64; 2], is_listed: bool, text: String| {
            let p_value = rate_p_value([before, n], [now, m]);
            let rise = share(now, m) - share(before, n);
            let change = if problem == Problem::MissingRate { rise.abs() } else { rise };
            let finding = Finding {
                column: feature.name.clone(),
                problem,
                share: share(now, m),
                serious: p_value < LEVEL && change >= CHANGE_MIN,
                message: format!("{now} of {m} values ({}) {text}", percent(share(now, m))),
                examples: Vec::new(),
            };
            checks.push(Check {
                finding,
                rise,
                is_suspect: p_value < SUSPECT_LEVEL && change > 0.0,
                length_limit: length_limit.filter(|_| problem == Problem::Shorter),
                is_listed: is_listed || (p_value < LISTING_LEVEL && change > 0.0),
            });
        };
        let missing = if feature.kind == FeatureKind::Text { "absent or empty" } else { "missing" };
        let text =
            format!("are {missing}; the reference has {}", percent(share(self.missing[0], n)));
        let is_new = self.missing[0] == 0 && self.missing[1] > 0;
        check(Problem::MissingRate, self.missing, is_new, text);
        let text = format!(
            "have another type or are not finite; the reference has {}",
            self.wrong_type[0]
        );
        check(Problem::TypeChange, self.wrong_type, self.wrong_type != [0, 0], text);
        if let Some(Shortening { characters, is_cut, counts }) = self.shortening {
            let bound = if is_cut { "truncated to" } else { "at most" };
            let usual = percent(share(counts[0], n));
            let text =
                format!("are shorter, {bound} {characters} characters; the reference has {usual}");
            check(Problem::Shorter, counts, false, text);
        }
        // A shortening explains lengths outside the range.
        let is_explained = self.shortening.is_some_and(|found| found.counts[1] >= self.outside);
        if is_explained {
            return checks;
        }
        if let Some([[low, high], [least, most]]) = self.ranges {
            let is_far = (low - least).max(most - high) > high - low;
            let ends = [low, high, least, most];
            let looks_equal = short(low) == short(least) && short(high) == short(most);
            let [low, high, least, most] =
                ends.map(|end| if looks_equal { format!("{end:?}") } else { short(end) });
            let text = format!("are outside {low} to {high}; the range is now {least} to {most}");
            // Two reference values, the extremes, are outside the range of the others.
            check(Problem::OutOfRange, [n.min(2), self.outside], is_far, text);
        } else if self.outside > 0 {
            self.examples.sort_by_key(|example| std::cmp::Reverse(example.1));
            let examples = self.examples.iter().take(EXAMPLES_MAX);
            let names: Vec<_> = examples.map(|it| format!("`{}`", excerpt(it.0, 40))).collect();
            let separator = if names.is_empty() { "" } else { ", such as " };
            let text = format!("are new categories{separator}{}", names.join(", "));
            check(Problem::NewCategories, [self.singletons, self.outside], true, text);
        }
        checks
    }
}

/// Compares the shares of rows that repeat an earlier row.
pub fn duplicates([before, now]: [f64; 2], [n, m]: [u64; 2]) -> Option<Finding> {
    // Chance repeats grow at most in proportion to the rows. A reference can miss about three.
    let growth = share(m, n).max(1.0);
    let excess = now - (before + share(3, n)) * growth;
    (now > 1.5 * before * growth || excess > DUPLICATES_RISE_MIN).then(|| Finding {
        column: String::new(),
        problem: Problem::Duplicates,
        share: now,
        serious: excess > DUPLICATES_RISE_MIN && m >= 100,
        message: format!(
            "{} of the rows repeat another row; the reference has {}",
            percent(now),
            percent(before)
        ),
        examples: Vec::new(),
    })
}
