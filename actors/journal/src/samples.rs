//! Samples of rollouts: what each arm made of one request, in a small frame of its own.
//!
//! A sample is separate from the record, because a failed request has no record and a shadow run
//! ends after it. It holds no input, so a reader needs neither a key nor a flow. Samples use the
//! index of reported outcomes, under ids that no client can send.

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

use super::event_part::NewEvents;
use super::frame::KIND_SAMPLE;
use super::head::{read_head, sample_key};
use super::{DecisionId, EventCursor, Journal, JournalError};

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
}

/// What one arm made of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ArmResult {
    /// The outcome; `None` if the arm reached none.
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
    /// Reads the payload of a frame of [`KIND_SAMPLE`].
    pub(super) fn decode(payload: &[u8]) -> Result<Self, String> {
        read_head(payload).map(|(sample, _)| sample)
    }
}

impl Journal {
    /// Writes a sample. When this returns, it survives a process crash.
    ///
    /// # Errors
    /// The errors of [`Self::append`].
    pub fn append_sample(&self, sample: &RolloutSample) -> Result<(), JournalError> {
        let events = NewEvents { received_ms: sample.at_ms, events: &[] };
        self.core()
            .write(KIND_SAMPLE, events, sample, |_| {}, |index, at| index.push_sample(sample, at))
            .map(drop)
    }

    /// Returns the sample of a decision with the start of its frame. Blocking.
    ///
    /// # Errors
    /// An index or the frame cannot be read.
    pub fn sample_of(
        &self,
        id: DecisionId,
    ) -> Result<Option<(EventCursor, RolloutSample)>, JournalError> {
        let key = sample_key(id.0);
        for segment in self.core().newest_first() {
            let Some(row) = segment.find_outcome(key)? else { continue };
            let start = EventCursor { segment: segment.number, offset: row.offset.into() };
            let sample = RolloutSample::decode(&segment.frame(row.offset)?.1)
                .map_err(|detail| JournalError::corrupted(&segment.path, start.offset, detail))?;
            return Ok(Some((start, sample)));
        }
        Ok(None)
    }
}
