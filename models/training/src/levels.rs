//! The probabilities from which a flow reviews and declines.
//!
//! `verdict train` and learning jobs both choose them here, from a review share and a cost.

use verdict_stats::ranking::Ranking;

/// The default share of the decisions that people review.
pub const REVIEW_SHARE: f64 = 0.01;
/// The default cost of a false decline in mean frauds. A decline then needs a probability of about 0.8.
pub const FALSE_DECLINE_FRAUDS: f64 = 4.0;
/// The fewest positives that show where declines pay.
pub const POSITIVES_MIN: f64 = 10.0;
/// The most that a declined fraud is assumed to save, in mean frauds.
const SAVING_FRAUDS_MAX: f64 = 4.0;
/// The rows from the level medium on, in review shares.
const MEDIUM_REVIEW_SHARES: f64 = 4.0;
const LEVEL_MIN: f64 = 1e-7;
const LEVEL_MAX: f64 = 0.999_999;

/// Returns the level critical, for the cost of a false decline and the money of a mean fraud.
#[must_use]
pub fn decline_level(ranking: &Ranking, cost: f64, mean_fraud: f64) -> f64 {
    if ranking.total().positives < POSITIVES_MIN {
        return break_even_level(cost, mean_fraud);
    }

    // A few lucky rows must not bring the level far below what the cost demands.
    cheapest_threshold(ranking, cost).max(break_even_level(cost, SAVING_FRAUDS_MAX * mean_fraud))
}

/// Returns the probability at which a decline saves as much as it costs.
#[must_use]
pub fn break_even_level(cost: f64, saving: f64) -> f64 {
    round((cost / (cost + saving)).clamp(LEVEL_MIN, LEVEL_MAX))
}

/// Returns the levels medium, high and critical that send a share of the rows to a review.
#[must_use]
pub fn review_levels(ranking: &Ranking, critical: f64, review_share: f64) -> [f64; 3] {
    let declined = ranking.above(critical).flagged.weight();
    let rows = ranking.total().weight();
    let level = |share: f64| threshold_for(ranking, declined + share * rows).min(critical);

    [level(MEDIUM_REVIEW_SHARES * review_share), level(review_share), critical]
}

/// Returns the lowest threshold that flags at most so many rows.
#[must_use]
pub fn threshold_for(ranking: &Ranking, rows: f64) -> f64 {
    threshold(ranking, ranking.curve().take_while(|(_, cut)| cut.flagged.weight() <= rows).count())
}

/// Returns the threshold from which declines save the most.
fn cheapest_threshold(ranking: &Ranking, cost: f64) -> f64 {
    let savings =
        ranking.curve().map(|(_, cut)| cut.flagged.positive_amount - cost * cut.flagged.negatives);
    let best =
        savings.zip(1..).fold((0.0, 0), |best, next| if next.0 > best.0 { next } else { best });
    threshold(ranking, best.1)
}

/// Returns the threshold that flags the first `count` scores, halfway to the next one in log-odds.
fn threshold(ranking: &Ranking, count: usize) -> f64 {
    let scores = ranking.curve().map(|(score, _)| score);
    let scores = std::iter::once(LEVEL_MAX).chain(scores).chain([LEVEL_MIN]);
    let both = scores.skip(count).take(2).map(|score| score.clamp(LEVEL_MIN, LEVEL_MAX));
    let odds = both.map(|score| score / (1.0 - score)).product::<f64>().sqrt();
    round(odds / (1.0 + odds))
}

fn round(level: f64) -> f64 {
    let digits = if level > 0.999 { 6 } else { 3 };
    format!("{level:.digits$e}").parse().unwrap_or(level)
}
