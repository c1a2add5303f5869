//! A view of a record's open part, which borrows its texts. The index of searches reads every record so.

use std::borrow::Cow;

use serde::Deserialize;
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;

use super::compact::{COMPACT_VERSION, RecordTemplate, decompress};
use super::enforcement::split_shadow_outcome;
use super::personal::{has_other_personal, may_need_sealing};
use super::{OPEN_MAGIC, RECORD_BYTES_MAX, RECORD_VERSION, RecordError, StoredValue, payload_of};
use crate::stage::{ModelFailure, RulesFailure};

/// The stored fields of [`super::OpenRecord`], in their order. Every version of a payload begins with them.
#[derive(Deserialize)]
pub struct RecordView<'a> {
    _decision_id: &'a [u8],
    _flow: &'a [u8],
    _flow_hash: [u8; 32],
    /// The catalogue's revision.
    pub revision: u64,
    _as_of: TimestampMs,
    _received_at: TimestampMs,
    _test: bool,
    _request: Option<(&'a [u8], [u8; 32])>,
    /// The unit, unless it comes from a sensitive field.
    pub unit: Option<&'a str>,
    _has_sensitive: bool,
    /// Input fields that are not sensitive, as canonical JSON.
    pub input: &'a [u8],
    windows: Vec<Option<StoredValue>>,
    _windows_read: bool,
    _window_lag_ms: Option<u64>,
    _flags: Vec<FlagView<'a>>,
    _experiment: Option<(&'a [u8], &'a [u8])>,
    _snoozed: Vec<(u32, u32)>,
    _rules_failure: Option<RulesFailure>,
    calls: Vec<CallView<'a>>,
    _outcome: Outcome,
    _reasons: Vec<&'a [u8]>,
    _cost_units: u64,
    /// JSON of the response as it was sent.
    pub answer: &'a [u8],
}

#[derive(Deserialize)]
struct FlagView<'a> {
    _key: &'a [u8],
    _found: bool,
    _variant: Option<&'a [u8]>,
    _value: Option<&'a [u8]>,
}

#[derive(Deserialize)]
struct CallView<'a> {
    model: &'a str,
    _content_hash: &'a [u8],
    _result: Result<ScoresView<'a>, ModelFailure>,
}

#[derive(Deserialize)]
struct ScoresView<'a> {
    _bits: Vec<u32>,
    _ood_bits: Option<u32>,
    _kernel: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Returns the payload of an open part, for [`Self::read`]. A compact record needs its template.
    ///
    /// # Errors
    /// Errors of the envelope.
    pub fn payload(
        open: &'a [u8],
        template: Option<&RecordTemplate>,
    ) -> Result<Cow<'a, [u8]>, RecordError> {
        match payload_of(OPEN_MAGIC, RECORD_VERSION, open)? {
            (COMPACT_VERSION, _) => decompress(open, template.ok_or(RecordError::TemplateNeeded)?),
            (_, payload) => Ok(Cow::Borrowed(payload)),
        }
    }

    /// Reads a payload. Returns `None` if it is corrupted.
    #[must_use]
    pub fn read(payload: &'a [u8]) -> Option<Self> {
        let config = bincode::config::standard().with_limit::<RECORD_BYTES_MAX>();
        bincode::serde::borrow_decode_from_slice(payload, config).ok().map(|(view, _)| view)
    }

    /// Returns whether the record may have a marked field or a personal value.
    #[must_use]
    pub fn may_need_sealing<'m>(&self, marked: impl Iterator<Item = &'m str>) -> bool {
        may_need_sealing(self.input, marked) || has_other_personal(self.unit, &self.windows)
    }

    /// Returns `NAME@VERSION` of each called model.
    pub fn models(&self) -> impl Iterator<Item = &'a str> {
        self.calls.iter().map(|call| call.model)
    }

    /// Returns what [`super::OpenRecord::shadow_outcome`] returns.
    #[must_use]
    pub fn shadow_outcome(&self) -> Option<Outcome> {
        split_shadow_outcome(self.answer).map(|(_, outcome)| outcome)
    }
}
