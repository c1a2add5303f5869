//! Measures for a rare positive label: average precision, and what a threshold catches and misses.
//!
//! Accuracy and the ROC area hide the false alarms among many negative rows, and these measures do
//! not. Rows with equal scores always stay together, so the order of the rows has no effect.
//!
//! ```
//! use verdict_stats::ranking::{Mass, Ranking};
//!
//! let rows = [(0.9, true, 80.0), (0.7, false, 5.0), (0.2, true, 30.0), (0.1, false, 9.0)];
//! let ranking = Ranking::new(rows.map(|(score, fraud, paid)| (score, Mass::row(fraud, 1.0, paid))));
//! let cut = ranking.above(0.5);
//! assert_eq!((cut.precision(), cut.recall()), (Some(0.5), Some(0.5)));
//! assert_eq!((cut.flagged.positive_amount, cut.passed.positive_amount), (80.0, 30.0));
//! ```

/// The share of positive rows below which a label is rare.
pub const RARE_SHARE: f64 = 0.05;

/// The weights and the amounts of money of some rows, by label.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Mass {
    /// The weight of the positive rows.
    pub positives: f64,
    /// The weight of the negative rows.
    pub negatives: f64,
    /// The weighted amount of the positive rows.
    pub positive_amount: f64,
    /// The weighted amount of the negative rows.
    pub negative_amount: f64,
}

impl Mass {
    /// Returns the mass of one row.
    #[must_use]
    pub fn row(is_positive: bool, weight: f64, amount: f64) -> Self {
        if is_positive {
            Self { positives: weight, positive_amount: weight * amount, ..Self::default() }
        } else {
            Self { negatives: weight, negative_amount: weight * amount, ..Self::default() }
        }
    }

    /// Returns the weight of all rows.
    #[must_use]
    pub fn weight(self) -> f64 {
        self.positives + self.negatives
    }

    /// Returns whether there are positive rows, and their share is below [`RARE_SHARE`].
    #[must_use]
    pub fn is_rare(self) -> bool {
        self.positives > 0.0 && self.positives < RARE_SHARE * self.weight()
    }

    fn add(&mut self, other: Self, share: f64) {
        self.positives += share * other.positives;
        self.negatives += share * other.negatives;
        self.positive_amount += share * other.positive_amount;
        self.negative_amount += share * other.negative_amount;
    }
}

/// A division of rows into those that a model flags and those that it lets pass.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Cut {
    /// The caught positives and the false alarms.
    pub flagged: Mass,
    /// The missed positives and the other negatives.
    pub passed: Mass,
}

impl Cut {
    /// Returns the share of positives among the flagged rows, if there are any.
    #[must_use]
    pub fn precision(self) -> Option<f64> {
        ratio(self.flagged.positives, self.flagged.weight())
    }

    /// Returns the share of flagged rows among the positives, if there are any.
    #[must_use]
    pub fn recall(self) -> Option<f64> {
        ratio(self.flagged.positives, self.flagged.positives + self.passed.positives)
    }

    /// Returns the flagged share of the positives' amount, if they have one.
    #[must_use]
    pub fn amount_recall(self) -> Option<f64> {
        let caught = self.flagged.positive_amount;
        ratio(caught, caught + self.passed.positive_amount)
    }
}

fn ratio(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| part / whole)
}

/// Rows in groups of equal scores, the highest first.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Ranking(Vec<(f64, Mass)>);

impl Ranking {
    /// Orders rows, or bins of rows, by their score. `NaN` is the lowest score.
    #[must_use]
    pub fn new(rows: impl IntoIterator<Item = (f64, Mass)>) -> Self {
        // `max` ignores a NaN.
        let rows = rows.into_iter().map(|(score, mass)| (score.max(f64::NEG_INFINITY), mass));
        let mut groups: Vec<(f64, Mass)> = rows.filter(|(_, mass)| mass.weight() > 0.0).collect();
        groups.sort_by(|left, right| right.0.total_cmp(&left.0));
        groups.dedup_by(|(score, mass), (kept_score, kept)| {
            let is_tie = score == kept_score;
            if is_tie {
                kept.add(*mass, 1.0);
            }
            is_tie
        });
        Self(groups)
    }

    /// Orders rows that have the weight 1 and no amount.
    #[must_use]
    pub fn of_rows(scores: &[f64], positive: &[bool]) -> Self {
        let masses = positive.iter().map(|is_positive| Mass::row(*is_positive, 1.0, 0.0));
        Self::new(scores.iter().copied().zip(masses))
    }

    /// Returns the mass of all rows.
    #[must_use]
    pub fn total(&self) -> Mass {
        self.cut(|_, _| 1.0).flagged
    }

    /// Returns each distinct score, the highest first, with the cut that flags the rows from it on.
    pub fn curve(&self) -> impl Iterator<Item = (f64, Cut)> {
        let mut cut = Cut { flagged: Mass::default(), passed: self.total() };
        self.0.iter().map(move |(score, mass)| {
            cut.flagged.add(*mass, 1.0);
            cut.passed.add(*mass, -1.0);
            (*score, cut)
        })
    }

    /// Returns the mean over the positives of the precision at their score, like scikit-learn's
    /// `average_precision_score`. Returns `None` without positives.
    #[must_use]
    pub fn average_precision(&self) -> Option<f64> {
        let terms = self.terms().map(|(positives, precision)| positives * precision);
        ratio(terms.sum(), self.total().positives)
    }

    /// Returns the positives of each group, and the precision at its score.
    fn terms(&self) -> impl Iterator<Item = (f64, f64)> {
        let precisions = self.curve().map(|(_, cut)| cut.precision().unwrap_or(0.0));
        self.0.iter().map(|(_, mass)| mass.positives).zip(precisions)
    }

    /// Returns the most by which the average precision could differ if the rows within each group
    /// had an order, as those in the bins of a histogram have. Returns `None` without positives.
    #[must_use]
    pub fn average_precision_error_max(&self) -> Option<f64> {
        let (mut above, mut sum) = (Mass::default(), 0.0);
        for (_, mass) in &self.0 {
            let mut with = above;
            with.add(*mass, 1.0);
            let used = with.positives / with.weight();
            let best = ratio(with.positives, with.positives + above.negatives).unwrap_or(0.0);
            let worst = ratio(above.positives, above.positives + with.negatives).unwrap_or(1.0);
            sum += mass.positives * (best - used).max(used - worst);
            above = with;
        }
        ratio(sum, above.positives)
    }

    /// Flags the rows with a score above a threshold.
    #[must_use]
    pub fn above(&self, threshold: f64) -> Cut {
        self.cut(|score, _| f64::from(score > threshold))
    }

    /// Flags the rows with the highest scores, up to the weight `k`. A group that lies across this
    /// limit counts in proportion, which is the mean over all orders of its rows.
    #[must_use]
    pub fn top(&self, k: f64) -> Cut {
        let mut room = k;
        self.cut(|_, weight| {
            let share = (room / weight).clamp(0.0, 1.0);
            room -= weight;
            share
        })
    }

    /// Returns the measures under the names that reports and limits use. Those at k need `k`, and
    /// those of money, which are at the threshold, need rows with amounts.
    #[must_use]
    pub fn measures(
        &self,
        threshold: f64,
        k: Option<u32>,
        has_amounts: bool,
    ) -> Vec<(&'static str, Option<f64>)> {
        let cut = self.above(threshold);
        let mut measures = vec![
            ("average_precision", self.average_precision()),
            ("precision", cut.precision()),
            ("recall", cut.recall()),
        ];
        if let Some(top) = k.map(|k| self.top(k.into())) {
            measures.extend([("precision_at_k", top.precision()), ("recall_at_k", top.recall())]);
        }
        if has_amounts {
            measures.extend([
                ("amount_caught", Some(cut.flagged.positive_amount)),
                ("amount_missed", Some(cut.passed.positive_amount)),
                ("amount_false_alarms", Some(cut.flagged.negative_amount)),
                ("amount_recall", cut.amount_recall()),
            ]);
        }
        measures
    }

    /// `flagged_share` gets the score and the weight of each group in turn.
    fn cut(&self, mut flagged_share: impl FnMut(f64, f64) -> f64) -> Cut {
        let mut cut = Cut::default();
        for (score, mass) in &self.0 {
            let share = flagged_share(*score, mass.weight());
            cut.flagged.add(*mass, share);
            cut.passed.add(*mass, 1.0 - share);
        }
        cut
    }

    /// Returns the influence of each row on the average precision: the row's weight times the
    /// derivative by this weight. The sum of their squares estimates the variance (the infinitesimal
    /// jackknife, Efron 1982), and that of their differences the variance between two models.
    #[must_use]
    pub fn influences(&self, rows: impl IntoIterator<Item = (f64, Mass)>) -> Vec<f64> {
        let (average, positives) =
            (self.average_precision().unwrap_or(0.0), self.total().positives);
        let cuts: Vec<Cut> = self.curve().map(|(_, cut)| cut).collect();
        // A row changes the precision at its own score and at all lower ones.
        let (mut rise, mut fall) = (0.0, 0.0);
        let mut slopes = vec![(0.0, 0.0); cuts.len()];
        for (at, cut) in cuts.iter().enumerate().rev() {
            let precision = cut.precision().unwrap_or(0.0);
            let reach = self.0[at].1.positives / cut.flagged.weight();
            rise += reach * (1.0 - precision);
            fall += reach * precision;
            slopes[at] = (precision - average + rise, -fall);
        }
        let influence = |(score, mass): (f64, Mass)| {
            let group = self.0.partition_point(|(other, _)| *other > score);
            let (of_positive, of_negative) = slopes.get(group).copied().unwrap_or_default();
            let change = mass.positives * of_positive + mass.negatives * of_negative;
            ratio(change, positives).unwrap_or(0.0)
        };
        rows.into_iter().map(influence).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCORES: [f64; 10] = [0.9, 0.8, 0.8, 0.8, 0.5, 0.3, 0.3, 0.0, -0.0, 0.95];
    const POSITIVE: [u8; 10] = [1, 0, 1, 1, 0, 1, 0, 1, 0, 0];
    const WEIGHTS: [f64; 10] = [1.0, 2.5, 1.0, 4.0, 10.0, 0.5, 3.0, 2.0, 7.0, 0.0];

    /// Each row has the amount 10.
    fn rows(weights: [f64; 10]) -> [(f64, Mass); 10] {
        std::array::from_fn(|at| (SCORES[at], Mass::row(POSITIVE[at] == 1, weights[at], 10.0)))
    }

    fn average(weights: [f64; 10]) -> f64 {
        Ranking::new(rows(weights)).average_precision().unwrap()
    }

    #[test]
    fn average_precision_equals_scikit_learn_with_ties_and_weights() {
        // Expected values are from `average_precision_score` of scikit-learn 1.9.1.
        assert!((average([1.0; 10]) - 0.54).abs() < 1e-12);
        assert!((average(WEIGHTS) - 0.614_767_780_494_982).abs() < 1e-12);
        assert_eq!(Ranking::of_rows(&[0.3], &[false]).average_precision(), None);
        assert_eq!(
            Ranking::of_rows(&[f64::NAN, 0.1], &[true, false]).average_precision(),
            Some(0.5)
        );
    }

    #[test]
    fn cuts_count_rows_and_money_and_share_a_tie() {
        let ranking = Ranking::new(rows([1.0; 10]));
        let cut = ranking.above(0.5);
        assert_eq!((cut.precision(), cut.recall()), (Some(0.6), Some(0.6)));
        assert_eq!((cut.flagged.negative_amount, cut.passed.positive_amount), (20.0, 20.0));
        assert_eq!(ranking.above(1.0).precision(), None);
        // The third place goes to one of three rows, of which two are positive.
        assert!((ranking.top(3.0).precision().unwrap() - 5.0 / 9.0).abs() < 1e-12);
        assert_eq!(ranking.top(99.0).recall(), Some(1.0));
    }

    #[test]
    fn influences_equal_numerical_derivatives() {
        let influences = Ranking::new(rows(WEIGHTS)).influences(rows(WEIGHTS));
        for (at, influence) in influences.into_iter().enumerate() {
            let mut moved = WEIGHTS;
            moved[at] *= 1.0 + 1e-6;
            assert!(((average(moved) - average(WEIGHTS)) * 1e6 - influence).abs() < 1e-6, "{at}");
        }
    }

    #[test]
    fn the_error_of_bins_covers_the_best_and_the_worst_order() {
        let binned = Ranking::new(rows([1.0; 10]));
        for step in [1e-3, -1e-3] {
            let ordered =
                rows([1.0; 10]).map(|(score, mass)| (score + step * mass.positives, mass));
            let exact = Ranking::new(ordered).average_precision().unwrap();
            let error = (exact - binned.average_precision().unwrap()).abs();
            assert!(error <= binned.average_precision_error_max().unwrap());
        }
    }
}
