//! Compact records, which name their flow by a hash and store only what differs from its template.
//!
//! Most bytes of a record are equal for all decisions of a flow: names of members, rules, flags and
//! fields. The template has these bytes once, and serves as the dictionary of an LZ4 block. A reader
//! gets the response back byte for byte, without running any rule.
//!
//! ```text
//! [magic: 4][version 3: u16][hash of the stored flow: 32][length: u32][LZ4 block of bincode]
//! ```

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::lz4::{self, Dictionary};
use super::{
    Envelope, HEADER_BYTES, OPEN_MAGIC, OpenRecord, RECORD_BYTES_MAX, RECORD_VERSION, RecordError,
    decode, encode_into, payload_of, within_limit,
};
use crate::decision::Exposure;

/// Version of the envelope of a compact record.
pub(super) const COMPACT_VERSION: u16 = 3;

/// Maximum capacity that the buffer keeps after a large record.
const PLAIN_KEPT_BYTES: usize = 64 << 10;

thread_local! {
    /// The buffer of a record before its compression.
    static PLAIN: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The bytes that the records of one flow have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordTemplate {
    /// Content hash of the stored flow, which includes these bytes.
    pub flow: [u8; 32],
    dictionary: Arc<Dictionary>,
}

impl RecordTemplate {
    /// Takes the result of [`crate::CompiledFlow::record_template`] when the flow was stored.
    #[must_use]
    pub fn new(flow: [u8; 32], bytes: Vec<u8>) -> Self {
        Self { flow, dictionary: Arc::new(Dictionary::new(bytes)) }
    }

    /// Returns the start of a compact record, with room for the block of its payload.
    fn begin_record(&self, header: &[u8], payload: &[u8], block_bytes: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(block_bytes + 64);
        bytes.extend_from_slice(header);
        bytes.extend_from_slice(&self.flow);
        bytes.extend_from_slice(&(payload.len() as u32).to_le_bytes());
        bytes
    }
}

#[derive(Serialize, Deserialize)]
struct CompactPayload<Record> {
    record: Record,
    evaluation: u16,
    windows_partial: bool,
    exposures: Arc<[Exposure]>,
}

impl OpenRecord {
    /// Encodes this part as its difference from a template.
    ///
    /// # Errors
    /// [`RecordError::TooLarge`].
    pub fn encode_compact(&self, template: &RecordTemplate) -> Result<Vec<u8>, RecordError> {
        // The response has the exposures, and `experiment` shows a reader that it must look there.
        let is_in_response = self.experiment.is_some() && !self.answer.is_empty();
        let payload = CompactPayload {
            record: self,
            evaluation: self.evaluation,
            windows_partial: self.windows_partial,
            exposures: if is_in_response { Arc::default() } else { Arc::clone(&self.exposures) },
        };
        let envelope = Envelope { magic: OPEN_MAGIC, version: COMPACT_VERSION };

        PLAIN.with_borrow_mut(|plain| {
            let encoded = encode_into(envelope, &payload, &self.lists, plain).and_then(|()| {
                let (header, payload) = plain.split_at(HEADER_BYTES);
                let mut bytes = template.begin_record(header, payload, payload.len() / 2);
                template.dictionary.compress(payload, &mut bytes);
                within_limit(bytes)
            });
            plain.clear();
            plain.shrink_to(PLAIN_KEPT_BYTES);
            encoded
        })
    }

    /// Returns the hash of the stored flow that an encoded part needs, or `None` if the part is no
    /// compact record.
    #[must_use]
    pub fn stored_flow(bytes: &[u8]) -> Option<[u8; 32]> {
        match payload_of(OPEN_MAGIC, RECORD_VERSION, bytes) {
            Ok((COMPACT_VERSION, payload)) => payload.first_chunk().copied(),
            _ => None,
        }
    }

    /// Reads a compact record with the template of its [stored flow](Self::stored_flow).
    ///
    /// # Errors
    /// Errors of the envelope, or [`RecordError::TemplateNeeded`] for another template.
    pub fn decode_compact(bytes: &[u8], template: &RecordTemplate) -> Result<Self, RecordError> {
        let payload = decompress(bytes, template)?;
        let (part, lists) = decode(&payload)?;
        let CompactPayload { record, evaluation, windows_partial, exposures } = part;
        let mut record = Self { evaluation, windows_partial, exposures, lists, ..record };
        if record.experiment.is_some() {
            record.exposures = record.exposures();
        }
        Ok(record)
    }

    /// Returns a compact record whose block has only literals. Many of these compress better together
    /// than each does alone.
    ///
    /// # Errors
    /// The errors of [`Self::decode_compact`].
    pub fn expand(bytes: &[u8], template: &RecordTemplate) -> Result<Vec<u8>, RecordError> {
        let payload = decompress(bytes, template)?;
        let mut full = template.begin_record(&bytes[..HEADER_BYTES], &payload, payload.len());
        lz4::push_literals(&mut full, &payload, 0);
        within_limit(full)
    }
}

/// Returns the payload of a compact record.
pub(super) fn decompress<'b>(
    bytes: &'b [u8],
    template: &RecordTemplate,
) -> Result<Cow<'b, [u8]>, RecordError> {
    let (COMPACT_VERSION, payload) = payload_of(OPEN_MAGIC, RECORD_VERSION, bytes)? else {
        return Err(RecordError::Envelope("not a compact record"));
    };
    let block = payload.strip_prefix(&template.flow).ok_or(RecordError::TemplateNeeded)?;
    let (length, block) =
        block.split_first_chunk().ok_or(RecordError::Envelope("shorter than its header"))?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > RECORD_BYTES_MAX {
        return Err(RecordError::TooLarge { bytes: length });
    }
    if let Some(payload) = lz4::only_literals(block).filter(|payload| payload.len() == length) {
        return Ok(Cow::Borrowed(payload));
    }
    lz4_flex::block::decompress_with_dict(block, length, &template.dictionary.bytes)
        .map(Cow::Owned)
        .map_err(|error| RecordError::CorruptedPayload(error.to_string()))
}
