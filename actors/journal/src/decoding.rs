//! The decoding of stored decisions. A compact record needs the template of its flow, which the journal has.

use verdict_config::Code;
use verdict_consensus::ContentHash;
use verdict_decisions::{DecisionRecord, OpenRecord, RecordError};

use crate::Journal;
use crate::error::JournalError;
use crate::record::{Sensitive, StoredRecord};

/// An error of reading a record and decoding it.
#[derive(Debug, thiserror::Error)]
pub enum RecordReadError {
    /// The journal has failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The bytes are no valid record.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl RecordReadError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Journal(error) => error.code(),
            Self::Record(error) => error.code(),
        }
    }

    /// Returns whether a retry may succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Journal(error) => error.is_retryable(),
            Self::Record(error) => error.is_retryable(),
        }
    }
}

impl Journal {
    /// Decodes the record of a decision. Blocking.
    ///
    /// # Errors
    /// The record is invalid, or its flow cannot be read.
    pub fn decode_decision(
        &self,
        stored: &StoredRecord,
    ) -> Result<DecisionRecord, RecordReadError> {
        let sensitive = match &stored.sensitive {
            Sensitive::Plain(bytes) => Some(bytes.as_slice()),
            Sensitive::None | Sensitive::Erased => None,
        };
        let open = self.decode_open_part(&stored.open)?;
        Ok(DecisionRecord::with_sensitive(open, sensitive)?)
    }

    /// Decodes the part of a decision's record that is not encrypted. Blocking.
    ///
    /// # Errors
    /// The bytes are invalid, or their flow cannot be read.
    pub fn decode_open_part(&self, bytes: &[u8]) -> Result<OpenRecord, RecordReadError> {
        let Some(flow) = OpenRecord::stored_flow(bytes) else {
            return Ok(OpenRecord::decode(bytes)?);
        };
        let template = self.flows().template(ContentHash(flow))?;
        Ok(OpenRecord::decode_compact(bytes, &template)?)
    }
}
