//! The size of default steps at a flow's traffic.
//!
//! A default step asks for 1,000 decisions in each arm, which 1 percent of a small shop never has. So
//! the controller skips the shares that the traffic cannot fill, and accepts fewer decisions after a time.

use verdict_config::definition::{RolloutDefinition, RolloutStep};
use verdict_config::flags::POSITIONS;
use verdict_config::time::{DAY_MS, HOUR_MS};

/// A canary step before the last is worth taking with this many decisions an hour in each arm.
const HOURLY_DECISIONS_MIN: f64 = 100.0;

/// The decisions of each arm that are enough for a default step after some time.
pub(crate) struct Floor {
    pub after_ms: i64,
    pub samples: u64,
}

impl Floor {
    pub(crate) fn of(definition: &RolloutDefinition, step: &RolloutStep, is_last: bool) -> Self {
        let has_backtest = definition.predicted.is_some();
        if step.shadow && has_backtest {
            Self { after_ms: 2 * HOUR_MS, samples: 60 }
        } else if step.shadow {
            // The shadow is the first comparison of this challenger with the champion.
            Self { after_ms: DAY_MS, samples: 250 }
        } else if is_last {
            Self { after_ms: 2 * HOUR_MS, samples: if has_backtest { 30 } else { 100 } }
        } else {
            Self { after_ms: HOUR_MS, samples: 0 }
        }
    }
}

pub(crate) fn share_of(step: &RolloutStep) -> f64 {
    f64::from(step.share.positions()) / f64::from(POSITIONS)
}

/// Returns the position of the first step after `current` that the traffic fills, or else the last.
pub(crate) fn next_position(steps: &[RolloutStep], current: usize, hourly_decisions: f64) -> usize {
    let last = steps.len().saturating_sub(1);
    let is_filled =
        |position: &usize| share_of(&steps[*position]) * hourly_decisions >= HOURLY_DECISIONS_MIN;
    (current + 1..last).find(is_filled).unwrap_or(last)
}

/// Describes the first step that expires before a flow with this traffic can fill it.
#[must_use]
pub fn find_unreachable_step(
    definition: &RolloutDefinition,
    daily_decisions: f64,
) -> Option<String> {
    let steps = definition.steps();
    steps.iter().enumerate().find_map(|(position, step)| {
        let needed = if definition.steps.is_empty() {
            Floor::of(definition, step, position + 1 == steps.len()).samples
        } else {
            step.samples_min
        };
        let days = step.duration_max.0 as f64 / DAY_MS as f64;
        let expected = daily_decisions * share_of(step) * days;

        (expected < needed as f64).then(|| {
            format!(
                "step {} needs {needed} decisions in each arm within {}, and gets about {expected:.0} \
                 at {daily_decisions:.0} decisions a day: write a lower `samples_min`, or a higher \
                 `share` or `duration_max`",
                position + 1,
                step.duration_max
            )
        })
    })
}
