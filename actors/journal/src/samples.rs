//! Samples of rollouts: what each arm made of one request, in a small frame of its own.
//!
//! A sample is separate from the record, because a failed request has no record and a shadow run
//! ends after it. It holds no input, so a reader needs neither a key nor a flow. Samples use the
//! index of reported outcomes, under ids that no client can send.

use super::event_part::NewEvents;
use super::frame::KIND_SAMPLE;
use super::head::sample_key;
use super::{DecisionId, EventCursor, Journal, JournalError, RolloutSample};

impl Journal {
    /// Writes a sample. When this returns, it survives a process crash.
    ///
    /// # Errors
    /// The errors of [`Self::append`].
    pub fn append_sample(&self, sample: &RolloutSample) -> Result<(), JournalError> {
        let events = NewEvents { received_ms: sample.at_ms, events: &[] };
        let rest = |buffer: &mut Vec<u8>| sample.encode_tail(buffer);
        self.core()
            .write(KIND_SAMPLE, events, sample, rest, |index, at| index.push_sample(sample, at))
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
        let Some((segment, row)) = self.core().find_outcome(key)? else { return Ok(None) };
        let start = EventCursor { segment: segment.number, offset: row.offset.into() };
        let sample = RolloutSample::decode(&segment.frame(row.offset)?.1)
            .map_err(|detail| JournalError::corrupted(&segment.path, start.offset, detail))?;
        Ok(Some((start, sample)))
    }
}
