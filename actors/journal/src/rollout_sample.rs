//! The stored form of a sample of a rollout.

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

use super::head::read_head;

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
        Ok(Self { response, ..sample })
    }
}
