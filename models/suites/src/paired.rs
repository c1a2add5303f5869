//! Statistics for two models that scored the same rows.

use verdict_stats::random::SeededRandom;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_stats::testing::{normal_critical, normal_tail};

/// The number of bootstrap samples.
const RESAMPLES: usize = 2_000;

/// An estimate that is asymptotically normal.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct NormalEstimate {
    /// The estimate.
    pub value: f64,
    /// Its variance.
    pub variance: f64,
}

impl NormalEstimate {
    /// Returns the two-sided interval at the level `alpha`.
    #[must_use]
    pub fn interval(self, alpha: f64) -> [f64; 2] {
        let reach = normal_critical(alpha / 2.0) * self.variance.sqrt();
        [self.value - reach, self.value + reach]
    }

    /// Returns the two-sided p-value against a true value of 0.
    #[must_use]
    pub fn p_value(self) -> f64 {
        if self.value == 0.0 {
            return 1.0;
        }
        2.0 * normal_tail(self.value.abs() / self.variance.sqrt())
    }
}

/// Returns the AUC with the variance of DeLong, DeLong and Clarke-Pearson (1988), in O(n log n).
///
/// Returns `None` unless the lengths are equal, each class has two rows, and no score is NaN.
#[must_use]
pub fn delong_auc(scores: &[f64], positive: &[bool]) -> Option<NormalEstimate> {
    summarise(&placements(scores, positive)?, positive)
}

/// Returns the challenger's AUC minus the champion's, under the conditions of [`delong_auc`].
#[must_use]
pub fn delong(challenger: &[f64], champion: &[f64], positive: &[bool]) -> Option<NormalEstimate> {
    let pairs = placements(challenger, positive)?.into_iter().zip(placements(champion, positive)?);
    summarise(&pairs.map(|(new, old)| new - old).collect::<Vec<_>>(), positive)
}

/// Returns the challenger's average precision minus the champion's, with the variance of the
/// infinitesimal jackknife. `rows` has each row's label and weight. Returns `None` without positives.
#[must_use]
pub fn average_precision_gain(
    challenger: &[f64],
    champion: &[f64],
    rows: &[Mass],
) -> Option<NormalEstimate> {
    let measure = |scores: &[f64]| {
        let scored = || scores.iter().copied().zip(rows.iter().copied());
        let ranking = Ranking::new(scored());
        Some((ranking.average_precision()?, ranking.influences(scored())))
    };
    let (new, new_influences) = measure(challenger)?;
    let (old, old_influences) = measure(champion)?;
    let squares = new_influences.iter().zip(old_influences).map(|(new, old)| (new - old).powi(2));
    Some(NormalEstimate { value: new - old, variance: squares.sum() })
}

/// Returns for each row the share of the other class against which it has the right order. A tie
/// counts half.
fn placements(scores: &[f64], positive: &[bool]) -> Option<Vec<f64>> {
    if scores.len() != positive.len() || scores.iter().any(|score| score.is_nan()) {
        return None;
    }
    let sorted = [false, true].map(|class| {
        let mut scores = of_class(scores, positive, class);
        scores.sort_by(f64::total_cmp);
        scores
    });
    let place = |(score, is_positive): (&f64, &bool)| {
        let others = &sorted[usize::from(!is_positive)];
        let twice_below = others.partition_point(|other| other < score)
            + others.partition_point(|other| other <= score);
        let below = twice_below as f64 / (2 * others.len()) as f64;
        if *is_positive { below } else { 1.0 - below }
    };
    Some(scores.iter().zip(positive).map(place).collect())
}

fn of_class(values: &[f64], positive: &[bool], class: bool) -> Vec<f64> {
    values.iter().zip(positive).filter(|(_, of_row)| **of_row == class).map(|row| *row.0).collect()
}

fn summarise(placements: &[f64], positive: &[bool]) -> Option<NormalEstimate> {
    let [negatives, positives] = [false, true].map(|class| {
        let values = of_class(placements, positive, class);
        let count = values.len() as f64;
        let value = values.iter().sum::<f64>() / count;
        let squares: f64 = values.iter().map(|placement| (placement - value).powi(2)).sum();
        (count >= 2.0).then(|| NormalEstimate { value, variance: squares / (count - 1.0) / count })
    });
    Some(NormalEstimate { variance: positives?.variance + negatives?.variance, ..positives? })
}

/// Returns the percentile intervals of `N` statistics (Efron 1979), from 2,000 samples with a fixed
/// seed. `statistics` gets how often each row is in a sample, so both models see the same rows.
pub fn bootstrap<const N: usize>(
    rows: usize,
    alpha: f64,
    statistics: impl Fn(&[u32]) -> [f64; N],
) -> [[f64; 2]; N] {
    let mut random = SeededRandom::new(0, 0);
    let resample = |_| {
        let mut weights = vec![0; rows];
        for _ in 0..rows {
            weights[random.below(rows)] += 1;
        }
        statistics(&weights)
    };
    let mut samples: Vec<[f64; N]> = (0..RESAMPLES).map(resample).collect();
    let outside = (alpha.clamp(0.0, 1.0) / 2.0 * (RESAMPLES - 1) as f64) as usize;
    std::array::from_fn(|index| {
        samples.sort_by(|left, right| left[index].total_cmp(&right[index]));
        [samples[outside][index], samples[RESAMPLES - 1 - outside][index]]
    })
}
