//! Assignment of units to the arms of a rollout: a pure function of run, share and unit.
//!
//! A unit has the position `(murmur3("RUN/canary/UNIT") * 100000) >> 32`, with the run in decimal
//! digits. The canary grows from the lowest position and the control from the highest. So up to
//! 50 percent, a larger share moves no unit out of either.
//!
//! ```text
//! 0          share                         100000 - share        100000
//! |-- canary --|------------- rest --------------|---- control ----|
//! ```

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::assignment::compile_condition;
use super::context::EvaluationContext;
use super::extension::{POSITIONS, Percent};
use super::hash::UnitHasher;
use super::logic::coerce::truthy;
use super::logic::{Evaluator, Logic, Root};
use super::set::FlagSet;
use crate::{Code, Fault, Faults, TimestampMs};

/// An arm of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutArm {
    /// The units of the challenger.
    Canary,
    /// The units of the champion with which the canary is compared.
    Control,
    /// The other units of the champion.
    Rest,
}

impl RolloutArm {
    /// Returns the arm of a unit. Above 50 percent, all units outside the canary are the control.
    #[must_use]
    pub fn assign(run: u64, share: Percent, unit: &str) -> Self {
        let position = UnitHasher::new(&run.to_string(), "canary").position(unit);
        if position < share.positions() {
            Self::Canary
        } else if position >= POSITIONS.saturating_sub(share.positions()) {
            Self::Control
        } else {
            Self::Rest
        }
    }

    /// Returns the arm as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Canary => "canary",
            Self::Control => "control",
            Self::Rest => "rest",
        }
    }
}

/// Compiled conditions of at most 64 segments.
#[derive(Debug, Default)]
pub struct SegmentConditions(Box<[Option<Logic>]>);

impl SegmentConditions {
    /// Compiles named JsonLogic conditions. A `$ref` names a segment of `flags`.
    ///
    /// # Errors
    /// The faults of the first invalid condition, under `segments.NAME`.
    pub fn compile<'a>(
        conditions: impl IntoIterator<Item = (&'a String, &'a Json)>,
        flags: &FlagSet,
    ) -> Result<Self, Faults> {
        let compile = |(name, rule)| {
            let path = format!("segments.{name}");
            let logic = compile_condition(rule, &path, &flags.segments)?;
            if let Some(name) = logic.iter().flat_map(Logic::unresolved).next() {
                let message = format!("there is no segment {name}: create it, or correct the name");
                return Err(vec![Fault::new(Code::UnknownReference, path, message)]);
            }
            Ok(logic)
        };
        conditions.into_iter().map(compile).collect::<Result<_, _>>().map(Self)
    }

    /// Returns one bit for each condition that a context meets, the first condition lowest.
    #[must_use]
    pub fn bits(&self, context: &EvaluationContext<'_>, at: TimestampMs) -> u64 {
        let meets = |logic: &Logic| {
            let root = Root::Flag { key: "", context, timestamp: at.seconds() };
            Evaluator::new(root).run(logic.root()).is_ok_and(|value| truthy(&value))
        };
        let met = (0..u64::BITS).zip(&self.0).filter(|(_, logic)| logic.as_ref().is_none_or(meets));
        met.fold(0, |bits, (bit, _)| bits | 1 << bit)
    }
}
