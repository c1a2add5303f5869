//! The tolerances of a model's default guardrails, which follow its backtest and its reviews.

use verdict_config::definition::{Measure, PredictedRates, RolloutGuardrail};

use crate::evidence::Counts;
use crate::rollout::Rollout;

/// The share of its saved reviews that may be missed fraud, for a model without a backtest.
const SAVED_REVIEWS_FRAUD_MAX: f64 = 0.1;
/// The least such share for a model whose backtest has weighed reviews against fraud.
const BACKTESTED_FRAUD_MIN: f64 = 0.25;
/// Reviews may always exceed their prediction by this share of all decisions.
const REVIEWS_SLACK: f64 = 0.02;
/// The decisions of a watch for which the predicted declines hold. Later ones may be a new attack.
const PREDICTED_DECISIONS_MAX: i64 = 1_000;

/// Returns the share of the saved reviews that may be fraud. The challenger approves them because it
/// puts their risk below its level `high`, so twice that level disproves its scores.
fn tolerated_fraud_share(rollout: &Rollout) -> f64 {
    if rollout.predicted().is_none() {
        return SAVED_REVIEWS_FRAUD_MAX;
    }

    let Some(levels) = &rollout.definition.levels else { return BACKTESTED_FRAUD_MIN };
    let [_, high, _] = levels.probabilities().unwrap_or_default();
    (2.0 * high).clamp(BACKTESTED_FRAUD_MIN, 1.0)
}

/// Returns the loss above which a guardrail withdraws the challenger.
pub(super) fn accepted_loss(
    rollout: &Rollout,
    guardrail: &RolloutGuardrail,
    counts: &Counts,
) -> f64 {
    if !rollout.judges_model_by(&guardrail.measure) {
        return guardrail.tolerance;
    }
    if guardrail.measure == Measure::MissedRate {
        // A champion that floods the reviews misses less by that alone.
        let [canary, control] = counts.rates(counts.reviews);
        return tolerated_fraud_share(rollout) * (control - canary).max(0.0);
    }

    let Some(PredictedRates { champion, challenger }) = rollout.predicted() else {
        return guardrail.tolerance;
    };
    let more_reviews = challenger.review_rate - champion.review_rate;
    let more_declines = challenger.decline_rate - champion.decline_rate;

    // A shift of the traffic moves both arms, so the champion's live rate widens the tolerance too.
    let reviews = challenger.review_rate.max(counts.rates(counts.reviews)[1]);
    let declines = challenger.decline_rate.max(counts.rates(counts.declines)[1]);
    let is_outdated = rollout.state.phase.is_promoted()
        && counts.decisions[0].total().count > PREDICTED_DECISIONS_MAX;

    match guardrail.measure {
        Measure::ReviewRate => more_reviews.max(0.0) + reviews.max(REVIEWS_SLACK),
        Measure::DeclineRate if is_outdated => 1.0,
        Measure::DeclineRate => more_declines.abs() + declines.max(guardrail.tolerance),
        Measure::LostDeclines => 2.0 * (-more_declines).max(0.0),
        _ => guardrail.tolerance,
    }
}
