//! Record of a decision: the data that a replay needs, in two parts.
//!
//! ```text
//! open part        id, flow, revision, as_of, input fields that are not sensitive, window values,
//!                  flags, raw score bits with their kernels, outcome, the response as it was sent
//! sensitive part   the unit, sensitive input fields, window values that reveal them
//! ```
//!
//! The parts are encoded separately, so that a journal can encrypt the second part under a key of
//! its unit and erase it by destroying the key. Each part is an envelope
//! `[magic: 4][version: u16, little endian][payload]` with the payload in bincode. A reader rejects
//! unknown versions and envelopes that are too long. Only `LIST` with the results that people's
//! entries of lists have changed may follow the payload.

mod compact;
mod enforcement;
mod lz4;
mod personal;
mod stored;
mod view;

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::Outcome;
use verdict_config::{Code, EvaluationVersion, TimestampMs};

pub use compact::RecordTemplate;
pub(crate) use enforcement::unsealed_response;
pub use personal::{erase_texts, may_need_sealing};
pub use stored::{StoredCall, StoredFlag, StoredScores, StoredValue};
pub use view::RecordView;

use crate::accuracy::AccuracyReport;
use crate::decision::{ControlGroup, Exposure, ExposureKind};
use crate::stage::RulesFailure;

/// Maximum size of an encoded part in bytes.
pub const RECORD_BYTES_MAX: usize = 8 << 20;
/// Newest version of the envelope's payload. Version 2 adds the evaluation version and the partial
/// windows to the open part, from [`EvaluationVersion::V2`] on. Version 3 is the compact record
/// ([`OpenRecord::encode_compact`]), which also lists the exposures.
pub const RECORD_VERSION: u16 = compact::COMPACT_VERSION;

const OPEN_MAGIC: [u8; 4] = *b"VDRO";
const SENSITIVE_MAGIC: [u8; 4] = *b"VDRS";
const LISTS_MAGIC: [u8; 4] = *b"LIST";
const HEADER_BYTES: usize = 6;

/// All data that a replay needs.
#[derive(Debug, Clone, PartialEq)]
pub struct DecisionRecord {
    /// The part that may be stored in plain text.
    pub open: OpenRecord,
    /// The part that must be encrypted. It is `None` if the request contained nothing sensitive or
    /// if its key was destroyed (then `open.has_sensitive` is set).
    pub sensitive: Option<SensitiveRecord>,
}

/// The part of a record that may be stored in plain text.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OpenRecord {
    /// ID of the decision.
    pub decision_id: Arc<str>,
    /// The flow.
    pub flow: Arc<str>,
    /// Content hash of the compiled flow.
    pub flow_hash: [u8; 32],
    /// The catalogue's revision.
    pub revision: u64,
    /// The time for which the decision was made.
    pub as_of: TimestampMs,
    /// Time at which the request arrived.
    pub received_at: TimestampMs,
    /// Whether the request was a test.
    pub test: bool,
    /// The client's ID for the request.
    pub request: Option<RequestMark>,
    /// The unit, unless it comes from a sensitive field.
    pub unit: Option<Arc<str>>,
    /// Whether the record has a sensitive part.
    pub has_sensitive: bool,
    /// Input fields that are not sensitive, as canonical JSON.
    #[serde(with = "stored::bytes")]
    pub input: Vec<u8>,
    /// The values of the flow's windows, then those of its features. Values that reveal sensitive
    /// data are in the other part.
    pub windows: Vec<Option<StoredValue>>,
    /// Whether the windows were read. Otherwise their values are bounds.
    pub windows_read: bool,
    /// Maximum age of the window data from other nodes.
    pub window_lag_ms: Option<u64>,
    /// Results of the flags, in the order of the flow's flags.
    pub flags: Vec<StoredFlag>,
    /// The experiment and its arm.
    pub experiment: Option<(Arc<str>, Arc<str>)>,
    /// Snoozed rules, as positions of set and rule.
    pub snoozed: Vec<(u32, u32)>,
    /// The reason if the rules did not run.
    pub rules_failure: Option<RulesFailure>,
    /// Outputs of the models, in the order of the calls.
    pub calls: Vec<StoredCall>,
    /// The outcome.
    pub outcome: Outcome,
    /// Reason codes, for searches.
    pub reasons: Vec<Arc<str>>,
    /// Cost in cost units.
    pub cost_units: u64,
    /// JSON of the response as it was sent.
    #[serde(with = "stored::bytes")]
    pub answer: Vec<u8>,
    /// Number of the evaluation version of the rules; 1 in records of the first version.
    #[serde(skip, default = "first_evaluation")]
    pub evaluation: u16,
    /// Whether a window was read that had counted for less than its full length; false in records
    /// of the first version.
    #[serde(skip)]
    pub windows_partial: bool,
    /// The assignments to arms; only compact records store them. [`Self::exposures`] also
    /// finds those of other records.
    #[serde(skip)]
    pub exposures: Arc<[Exposure]>,
    /// [`DecisionRecord::list_results`], if there is no sensitive part.
    #[serde(skip)]
    pub lists: Vec<u8>,
}

const fn first_evaluation() -> u16 {
    EvaluationVersion::V1.number()
}

/// Version 2 of the open part.
#[derive(Serialize, Deserialize)]
struct OpenV2<Record> {
    record: Record,
    evaluation: u16,
    windows_partial: bool,
}

/// A client's ID for a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestMark {
    /// The ID, 1 to 128 characters.
    pub request_id: Arc<str>,
    /// SHA-256 of the canonical body in records of older programs. Newer programs write zeros,
    /// because a reader of the record could guess sensitive values until the hash matches. The
    /// journal recognises bodies by a keyed hash.
    pub body_sha256: [u8; 32],
}

/// The part of a record that must be encrypted.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct SensitiveRecord {
    /// The unit, if it comes from a sensitive field.
    pub unit: Option<Arc<str>>,
    /// Sensitive input fields, as canonical JSON.
    #[serde(with = "stored::bytes")]
    pub input: Vec<u8>,
    /// Values of windows and features that reveal sensitive data, by their position in the open part.
    pub windows: Vec<(u32, StoredValue)>,
    /// [`DecisionRecord::list_results`].
    #[serde(skip)]
    pub lists: Vec<u8>,
}

impl SensitiveRecord {
    /// Reads the decrypted part.
    ///
    /// # Errors
    /// Errors of the envelope.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (_, payload) = payload_of(SENSITIVE_MAGIC, 1, bytes)?;
        let (part, lists) = decode(payload)?;
        Ok(Self { lists, ..part })
    }
}

/// Error of writing or reading a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The data is not an envelope of this kind.
    #[error("not a decision record: {0}")]
    Envelope(&'static str),
    /// A newer program wrote the record.
    #[error("record version {found}; this program reads up to {RECORD_VERSION}")]
    Version {
        /// The version of the record.
        found: u16,
    },
    /// The record is longer than [`RECORD_BYTES_MAX`].
    #[error("the record has {bytes} bytes; at most {RECORD_BYTES_MAX} are allowed")]
    TooLarge {
        /// Size of the record in bytes.
        bytes: usize,
    },
    /// The record is compact, and the reader lacks the template of its flow.
    #[error("the record cannot be read without the stored flow that it names")]
    TemplateNeeded,
    /// The payload cannot be read.
    #[error("the record's payload is damaged: {0}")]
    CorruptedPayload(String),
}

impl RecordError {
    /// Returns the stable code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Envelope(_) | Self::TemplateNeeded | Self::CorruptedPayload(_) => {
                Code::StateDamaged
            }
            Self::Version { .. } => Code::StateVersion,
            Self::TooLarge { .. } => Code::LimitExceeded,
        }
    }

    /// Returns whether a retry can succeed: never.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        false
    }
}

impl DecisionRecord {
    /// Encodes the open part so that it can be read alone, without the template of its flow.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`].
    pub fn encode_open(&self) -> Result<Vec<u8>, RecordError> {
        let open = &self.open;
        let part = OpenV2 {
            record: open,
            evaluation: open.evaluation,
            windows_partial: open.windows_partial,
        };
        encode(
            Envelope { magic: OPEN_MAGIC, version: 2 },
            &part,
            &open.lists,
            open.bytes_expected(),
        )
    }

    /// Encodes the sensitive part in its envelope, if there is one.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`].
    pub fn encode_sensitive(&self) -> Result<Option<Vec<u8>>, RecordError> {
        let part = self.sensitive.as_ref();
        part.map(|part| {
            encode(
                Envelope { magic: SENSITIVE_MAGIC, version: 1 },
                part,
                &part.lists,
                part.input.len() + 128,
            )
        })
        .transpose()
    }

    /// Reads a record. Without its sensitive part, operations that need it report that the unit was
    /// erased.
    ///
    /// # Errors
    /// Errors of either envelope.
    pub fn decode(open: &[u8], sensitive: Option<&[u8]>) -> Result<Self, RecordError> {
        Self::with_sensitive(OpenRecord::decode(open)?, sensitive)
    }

    /// Joins an open part and the encoded sensitive part.
    ///
    /// # Errors
    /// Errors of the envelope.
    pub fn with_sensitive(open: OpenRecord, sensitive: Option<&[u8]>) -> Result<Self, RecordError> {
        Ok(Self { open, sensitive: sensitive.map(SensitiveRecord::decode).transpose()? })
    }

    /// Returns the unit, if it is known.
    #[must_use]
    pub fn unit(&self) -> Option<&Arc<str>> {
        let sensitive = self.sensitive.as_ref().and_then(|part| part.unit.as_ref());
        self.open.unit.as_ref().or(sensitive)
    }

    /// Returns the value at a position of [`OpenRecord::windows`], from either part.
    #[must_use]
    pub fn computed(&self, position: usize) -> Option<verdict_config::Value> {
        let mut hidden = self.sensitive.iter().flat_map(|part| &part.windows);
        let hidden = hidden.find(|(at, _)| *at as usize == position).map(|(_, value)| value);
        hidden.or(self.open.windows.get(position)?.as_ref()).map(Into::into)
    }

    /// Returns the results of look-ups that people's entries of lists have changed, as JSON. It is
    /// empty if there are none.
    #[must_use]
    pub fn list_results(&self) -> &[u8] {
        let sealed = self.sensitive.as_ref().filter(|part| !part.lists.is_empty());
        sealed.map_or(&self.open.lists, |part| &part.lists).as_slice()
    }

    /// Returns [`OpenRecord::control_weight`].
    #[must_use]
    pub fn control_weight(&self) -> Option<f64> {
        self.open.control_weight()
    }

    /// Returns whether the sensitive part was written but is missing.
    #[must_use]
    pub const fn is_erased(&self) -> bool {
        self.open.has_sensitive && self.sensitive.is_none()
    }

    /// Returns the complete input.
    ///
    /// # Errors
    /// [`RecordError::CorruptedPayload`] if a part is not a JSON object.
    pub fn input(&self) -> Result<Map<String, Json>, RecordError> {
        let mut input = object(&self.open.input)?;
        if let Some(part) = &self.sensitive
            && !part.input.is_empty()
        {
            input.extend(object(&part.input)?);
        }
        Ok(input)
    }
}

impl OpenRecord {
    /// Estimates the encoded size, so that the buffer need not grow.
    const fn bytes_expected(&self) -> usize {
        self.input.len() + self.answer.len() + 512
    }

    /// Reads only the open part. It suffices for searches, retries and statistics.
    ///
    /// # Errors
    /// Errors of the envelope.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (version, payload) = payload_of(OPEN_MAGIC, RECORD_VERSION, bytes)?;
        if version == 1 {
            return decode(payload).map(|(record, _)| record);
        }
        if version == compact::COMPACT_VERSION {
            return Err(RecordError::TemplateNeeded);
        }
        let (OpenV2 { record, evaluation, windows_partial }, lists) = decode(payload)?;
        Ok(Self { evaluation, windows_partial, lists, ..record })
    }

    /// Returns the assignments to arms. A record of an older program has at most one, of which only
    /// key and arm are known.
    #[must_use]
    pub fn exposures(&self) -> Arc<[Exposure]> {
        #[derive(Deserialize)]
        struct Answer {
            exposures: Arc<[Exposure]>,
        }
        if !self.exposures.is_empty() {
            return Arc::clone(&self.exposures);
        }
        if let Ok(answer) = serde_json::from_slice::<Answer>(&self.answer) {
            return answer.exposures;
        }
        let of_experiment = |(key, arm): &(Arc<str>, Arc<str>)| Exposure {
            kind: ExposureKind::Experiment,
            key: Arc::clone(key),
            flag: None,
            arm: Arc::clone(arm),
            unit: "".into(),
            forced: false,
        };
        self.experiment.iter().map(of_experiment).collect()
    }

    /// Returns how many declines this decision stands for, if the flow approved it for its control
    /// group: 100 divided by the group's percentage at that time. It reads the sealed response.
    #[must_use]
    pub fn control_weight(&self) -> Option<f64> {
        #[derive(Deserialize)]
        struct Response {
            control_group: Option<ControlGroup>,
        }
        if self.outcome != Outcome::Approve {
            return None;
        }
        let group = serde_json::from_slice::<Response>(&self.answer).ok()?.control_group?;
        Some(100.0 / group.percent)
    }

    /// Returns whether the decision is in the random sample for its flow's target accuracy.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        AccuracyReport::read(&self.answer).is_some_and(|report| report.sampled)
    }

    /// Returns the evaluation version for a replay: that of the record if this program knows it,
    /// else the newest.
    #[must_use]
    pub fn replay_evaluation(&self) -> EvaluationVersion {
        EvaluationVersion::from_number(self.evaluation).unwrap_or(EvaluationVersion::CURRENT)
    }
}

fn object(bytes: &[u8]) -> Result<Map<String, Json>, RecordError> {
    serde_json::from_slice(bytes).map_err(|error| RecordError::CorruptedPayload(error.to_string()))
}

/// The header of an encoded part.
struct Envelope {
    magic: [u8; 4],
    version: u16,
}

fn encode<T: Serialize>(
    envelope: Envelope,
    part: &T,
    lists: &[u8],
    bytes_expected: usize,
) -> Result<Vec<u8>, RecordError> {
    let mut writer = Vec::with_capacity(HEADER_BYTES + bytes_expected);
    encode_into(envelope, part, lists, &mut writer)?;
    Ok(writer)
}

/// Replaces the content of a buffer by an encoded part.
fn encode_into<T: Serialize>(
    Envelope { magic, version }: Envelope,
    part: &T,
    lists: &[u8],
    writer: &mut Vec<u8>,
) -> Result<(), RecordError> {
    writer.clear();
    writer.extend_from_slice(&magic);
    writer.extend_from_slice(&version.to_le_bytes());
    bincode::serde::encode_into_std_write(part, writer, bincode::config::standard())
        .map_err(|error| RecordError::CorruptedPayload(error.to_string()))?;
    if !lists.is_empty() {
        writer.extend_from_slice(&LISTS_MAGIC);
        writer.extend_from_slice(lists);
    }
    within_limit(writer.as_slice()).map(drop)
}

fn within_limit<T: AsRef<[u8]>>(part: T) -> Result<T, RecordError> {
    match part.as_ref().len() {
        0..=RECORD_BYTES_MAX => Ok(part),
        bytes => Err(RecordError::TooLarge { bytes }),
    }
}

/// Returns the version of an envelope, at most `known`, and its payload.
fn payload_of(magic: [u8; 4], known: u16, bytes: &[u8]) -> Result<(u16, &[u8]), RecordError> {
    if bytes.len() > RECORD_BYTES_MAX {
        return Err(RecordError::TooLarge { bytes: bytes.len() });
    }
    let Some((header, payload)) = bytes.split_at_checked(HEADER_BYTES) else {
        return Err(RecordError::Envelope("shorter than its header"));
    };
    if header[..4] != magic {
        return Err(RecordError::Envelope("wrong magic"));
    }
    let found = u16::from_le_bytes([header[4], header[5]]);
    if !(1..=known).contains(&found) {
        return Err(RecordError::Version { found });
    }
    Ok((found, payload))
}

/// Returns a part, and the results of lists that follow it.
fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<(T, Vec<u8>), RecordError> {
    let config = bincode::config::standard().with_limit::<RECORD_BYTES_MAX>();
    let (part, read) = bincode::serde::decode_from_slice(payload, config)
        .map_err(|error| RecordError::CorruptedPayload(error.to_string()))?;
    let rest = payload.get(read..).unwrap_or_default();
    match rest.strip_prefix(&LISTS_MAGIC) {
        Some(lists) => Ok((part, lists.to_vec())),
        None if rest.is_empty() => Ok((part, Vec::new())),
        None => Err(RecordError::Envelope("longer than its payload")),
    }
}
