//! The stored form of a sample of a rollout.

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

use super::head::read_head;

/// The byte of an unknown response that marks follow.
const NO_RESPONSE: u8 = u8::MAX;
const UNTIMED_BIT: u8 = 1;
const CONTROL_ONLY_BIT: u8 = 2;
/// The position of the three bits of a [`ClassChange`].
const CHANGE_SHIFT: u8 = 2;

/// The results of one request in a rollout. A request has at most one sample, and a test has none.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RolloutSample {
    /// The id of the decision. A failed request has an id too, but no record.
    pub decision: u128,
    /// Arrival time of the request in milliseconds since the epoch.
    pub at_ms: i64,
    /// The run of the rollout.
    pub run: u64,
    /// The epoch of the run.
    pub epoch: u32,
    /// One bit for each segment of the rollout that the input is in, the first segment lowest.
    pub segments: u64,
    /// Uniform bits of the unit, equal on all nodes and independent of the arm.
    pub group: u8,
    /// The cluster's keyed hash of the unit, little-endian.
    pub unit: Option<u128>,
    /// The result of the challenger. A shadow run has both results, and a split has one.
    pub canary: Option<ArmResult>,
    /// The result of the champion, or after the promotion that of the previous champion.
    pub control: Option<ArmResult>,
    /// The outcome that the client received, if it is known. It is one byte after the frame's head,
    /// which older programs neither write nor read.
    #[serde(skip)]
    pub response: Option<Outcome>,
    /// The marks. They are one byte after the response, if any is set.
    #[serde(skip)]
    pub marks: SampleMarks,
}

/// The facts about a sample that its results do not show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SampleMarks {
    /// Whether the cache or a rule saved the work of a model, so that the latency does not count.
    pub is_untimed: bool,
    /// Whether the unit is in a canary step's control, and the challenger ran only for its class.
    pub is_control_only: bool,
    /// What the challenger made of the champion's class.
    pub class_change: Option<ClassChange>,
}

/// The challenger's class, compared with the champion's. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClassChange {
    /// The same class as the champion's confident one.
    Kept = 1,
    /// Another class of the champion, or none.
    ToKnown = 2,
    /// A class that the champion's models lack.
    ToNew = 3,
    /// Another class where the champion abstains, and only the challenger declines.
    Declined = 4,
}

impl SampleMarks {
    fn to_byte(self) -> u8 {
        let change = self.class_change.map_or(0, |change| change as u8);
        (u8::from(self.is_untimed) * UNTIMED_BIT)
            | (u8::from(self.is_control_only) * CONTROL_ONLY_BIT)
            | (change << CHANGE_SHIFT)
    }

    fn from_byte(byte: u8) -> Self {
        let changes =
            [ClassChange::Kept, ClassChange::ToKnown, ClassChange::ToNew, ClassChange::Declined];
        let number = (byte >> CHANGE_SHIFT) & 0b111;
        Self {
            is_untimed: byte & UNTIMED_BIT != 0,
            is_control_only: byte & CONTROL_ONLY_BIT != 0,
            class_change: changes.into_iter().find(|change| *change as u8 == number),
        }
    }
}

/// What one arm made of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ArmResult {
    /// The outcome that the arm gives live, also in shadow mode; `None` if the arm reached none.
    pub outcome: Option<Outcome>,
    /// Whether the request, the rules or a model failed, or only this arm rejected the input.
    pub error: bool,
    /// Whether a model's output was NaN or infinite. This is an error too.
    pub non_finite: bool,
    /// Microseconds for rules, models and conclusion.
    pub latency_us: u32,
    /// The probability of the risk label, 0 to 1: of the first score whose models the challenger
    /// changes, else of the flow's first score.
    pub risk: Option<f64>,
    /// The label of the classification with its confidence, 0 to 1. It replaces `risk` if the flow has
    /// no score, or if the challenger changes only the models that classify.
    pub class: Option<(String, f64)>,
    /// The class that was not chosen, and whether it is the positive one. Only a model with two labels
    /// and a positive label has it.
    pub other_class: Option<(String, bool)>,
}

impl RolloutSample {
    /// Reads the payload of a frame of [`KIND_SAMPLE`](super::frame::KIND_SAMPLE).
    pub(super) fn decode(payload: &[u8]) -> Result<Self, String> {
        let (sample, rest): (Self, _) = read_head(payload)?;
        let response = rest.first().and_then(|byte| Outcome::ALL.get(usize::from(*byte))).copied();
        let marks = SampleMarks::from_byte(rest.get(1).copied().unwrap_or(0));
        Ok(Self { response, marks, ..sample })
    }

    /// Writes the bytes that follow the frame's head.
    pub(super) fn encode_tail(&self, buffer: &mut Vec<u8>) {
        let response = self.response.map(|outcome| outcome as u8);
        match self.marks.to_byte() {
            0 => buffer.extend(response),
            marks => buffer.extend([response.unwrap_or(NO_RESPONSE), marks]),
        }
    }
}
