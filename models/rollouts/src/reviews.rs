//! The check for doubled reviews. It applies whatever the guardrails are, because people do that work.

use crate::evidence::Evidence;
use crate::guardrails::{Scope, merge};
use crate::rollout::Rollout;

/// The ratio of reviews that raises the alert.
const RATIO_ENTER: f64 = 2.0;
/// The ratio below which the alert ends.
const RATIO_LEAVE: f64 = 1.5;
/// The standard errors by which the arms must differ.
const ERRORS_MIN: f64 = 3.0;
/// The reviews of both arms from which live rates outweigh the backtest.
const REVIEWS_MIN: i64 = 30;
/// A lower predicted rate rests on a handful of rows.
const PREDICTED_RATE_MIN: f64 = 0.005;

/// The challenger's reviews, compared with the champion's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReviewLoad {
    /// At least twice as many. The text has both rates.
    Doubled(String),
    /// Clearly fewer than that, or the comparison has ended.
    Usual,
    /// The evidence neither raises an alert nor ends one.
    Unknown,
}

/// Compares the reviews of both sides: live, or by the backtest while there are few.
#[must_use]
pub fn review_load(rollout: &Rollout, evidence: &Evidence) -> ReviewLoad {
    if rollout.state.awaits_labels() {
        return ReviewLoad::Usual;
    }

    let counts = merge(rollout, evidence, &Scope::All);
    let reviews = [0, 1].map(|arm| counts.reviews[arm].saturating_sub(counts.challenges[arm]));
    let [canary, control] = counts.rates(reviews);
    let is_clear = canary - control > ERRORS_MIN * counts.standard_error(reviews);
    if is_clear && canary >= RATIO_ENTER * control {
        return doubled("on live traffic", canary, control);
    }
    if reviews[0].saturating_add(reviews[1]) >= REVIEWS_MIN {
        return if canary < RATIO_LEAVE * control {
            ReviewLoad::Usual
        } else {
            ReviewLoad::Unknown
        };
    }

    let Some(predicted) = rollout.definition.predicted else { return ReviewLoad::Unknown };
    let challenger = predicted.challenger.review_rate;
    let champion = predicted.champion.review_rate;
    if challenger >= PREDICTED_RATE_MIN.max(RATIO_ENTER * champion) {
        return doubled("in the backtest", challenger, champion);
    }
    ReviewLoad::Unknown
}

fn doubled(source: &str, challenger: f64, champion: f64) -> ReviewLoad {
    ReviewLoad::Doubled(format!(
        "reviews go from {:.1} % to {:.1} % of the decisions {source}: check that the reviewers can \
         keep up, or raise the threshold",
        champion * 100.0,
        challenger * 100.0
    ))
}
