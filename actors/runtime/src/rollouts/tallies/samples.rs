//! The step from a stored sample and its label to what the guardrails count. Nodes and replays share it.

use verdict_config::definition::Outcome;
use verdict_journal::{ArmResult, RolloutSample};
use verdict_labels::fate::Passage;
use verdict_rollouts::evidence::{Action, Arm, Sample};

use crate::labels::Reading;

/// The age of a decision, and whether its run waits for that.
#[derive(Debug, Clone, Copy)]
pub struct Maturity {
    /// Whether the label's `mature_after` has passed.
    pub is_mature: bool,
    /// Whether the run counts labels as they arrive, as the default guardrails of a model do.
    pub counts_young: bool,
}

/// Returns a sample for each arm that has decided the request, without sums of outcomes.
#[must_use]
pub fn samples_of(
    stored: &RolloutSample,
    reading: Option<&Reading<'_>>,
    maturity: Maturity,
) -> [Option<Sample>; 2] {
    let reading = reading.filter(|_| maturity.is_mature || maturity.counts_young);
    let is_silent_stop = |reading: &Reading<'_>| {
        if maturity.counts_young {
            reading.truth.is_none() && reading.facts.fate().passage == Passage::Stopped
        } else {
            reading.is_silent_stop()
        }
    };

    let sample = |arm, result: &ArmResult, other: Option<&ArmResult>| {
        let class = result.class.as_ref().filter(|_| result.risk.is_none());
        // A request without a decision gets no outcomes, so its silence means nothing.
        let reading = reading.filter(|_| result.outcome.is_some());
        let truth = reading.and_then(|reading| reading.truth);

        Sample {
            epoch: stored.epoch,
            arm,
            group: stored.group,
            segments: stored.segments as u32,
            failed: result.error,
            nan: result.non_finite,
            latency_us: result.latency_us.into(),
            is_untimed: stored.marks.is_untimed,
            action: action_of(result),
            is_challenge: result.outcome == Some(Outcome::Challenge),
            disagrees: other.map(|other| disagree(result, other)),
            other: other.map(action_of),
            score: result.risk.or(class.map(|class| class.1)),
            is_class: class.is_some(),
            is_young: reading.is_some() && !maturity.is_mature,
            label: truth.and_then(|truth| match class {
                Some((name, _)) => truth.confirms(name, result.other_class.as_ref()),
                None => Some(truth.positive),
            }),
            is_plain_negative: truth.is_some_and(|truth| !truth.positive && truth.class.is_none()),
            is_silent_stop: reading.is_some_and(is_silent_stop),
            ..Sample::default()
        }
    };

    let canary = stored.canary.as_ref();
    let control = stored.control.as_ref();
    [
        canary.map(|result| sample(Arm::Canary, result, control)),
        control.map(|result| sample(Arm::Control, result, canary)),
    ]
}

const fn action_of(result: &ArmResult) -> Action {
    match result.outcome {
        Some(Outcome::Approve) | None => Action::Approve,
        Some(Outcome::Decline | Outcome::Block) => Action::Decline,
        Some(Outcome::Challenge | Outcome::Review) => Action::Review,
    }
}

fn disagree(first: &ArmResult, second: &ArmResult) -> bool {
    let classes = [first, second].map(|result| result.class.as_ref().map(|(name, _)| name));
    first.outcome != second.outcome || classes[0] != classes[1]
}
