//! The bytes of messages between members.
//!
//! ```text
//!  request:   VDTQ [1 u16] [length u8] [topic] [bincode of the request]
//!  response:  VDTR [1 u16] [bincode of Ok(response) or Err(coded error)]
//! ```

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_config::{Code, Fault};
use verdict_consensus::EnvelopeError;
use verdict_consensus::command::{decode_within, open, seal};
use verdict_consensus::peers::PEER_FRAME_BYTES_MAX;

use crate::ClusterError;

/// The first bytes of every request by topic.
const REQUEST_MAGIC: [u8; 4] = *b"VDTQ";
/// The start of a request for another journal of the called node. Its id and the request follow.
pub(crate) const JOURNAL_MAGIC: [u8; 4] = *b"VDTJ";
const RESPONSE_MAGIC: [u8; 4] = *b"VDTR";
const ENVELOPE_VERSION: u16 = 1;
/// The most memory that a forged length can make the decoder allocate.
const DECODED_BYTES_MAX: usize = 4 * PEER_FRAME_BYTES_MAX;

/// Encodes a message in an envelope.
pub fn encode(magic: [u8; 4], message: &impl Serialize) -> Result<Vec<u8>, ClusterError> {
    let bytes = seal(magic, ENVELOPE_VERSION, message)?;
    if bytes.len() > PEER_FRAME_BYTES_MAX {
        return Err(
            EnvelopeError::TooLong { bytes: bytes.len(), limit: PEER_FRAME_BYTES_MAX }.into()
        );
    }
    Ok(bytes)
}

/// Decodes the message in an envelope.
pub fn decode<T: DeserializeOwned>(magic: [u8; 4], bytes: &[u8]) -> Result<T, ClusterError> {
    let (_, payload) = open(magic, ENVELOPE_VERSION, PEER_FRAME_BYTES_MAX, bytes)?;
    decode_payload(payload)
}

/// Decodes a payload, which must use every byte.
pub fn decode_payload<T: DeserializeOwned>(payload: &[u8]) -> Result<T, ClusterError> {
    Ok(decode_within::<T, DECODED_BYTES_MAX>(payload)?)
}

/// Encodes a request. The name of the topic has at most 250 bytes, so that its length takes one.
///
/// # Errors
/// The request is too long.
pub fn encode_request(topic: &str, request: &impl Serialize) -> Result<Vec<u8>, ClusterError> {
    encode(REQUEST_MAGIC, &(topic, request))
}

/// A request whose payload is not decoded yet.
pub(crate) struct RawRequest<'a> {
    pub(crate) topic: &'a str,
    /// The encoded request.
    pub(crate) payload: &'a [u8],
}

impl<'a> RawRequest<'a> {
    /// Reads the head of a request.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Self, ClusterError> {
        let (_, rest) = open(REQUEST_MAGIC, ENVELOPE_VERSION, PEER_FRAME_BYTES_MAX, bytes)?;
        let no_head = || EnvelopeError::Payload("it has no topic".to_owned()).into();
        Self::split_head(rest).ok_or_else(no_head)
    }

    fn split_head(bytes: &'a [u8]) -> Option<Self> {
        let (length, rest) = bytes.split_first()?;
        let (topic, payload) = rest.split_at_checked(usize::from(*length))?;
        Some(Self { topic: str::from_utf8(topic).ok()?, payload })
    }
}

/// An error between nodes. Codes are texts, so that a new one needs no new protocol.
#[derive(Serialize, Deserialize)]
struct CodedError {
    code: String,
    detail: String,
    retryable: bool,
    faults: Vec<CodedFault>,
}

/// A fault of a request, as nodes send it.
#[derive(Serialize, Deserialize)]
struct CodedFault {
    path: String,
    code: String,
    message: String,
}

impl CodedFault {
    fn new(fault: &Fault) -> Self {
        Self {
            path: fault.path.clone(),
            code: fault.code.as_str().to_owned(),
            message: fault.message.clone(),
        }
    }

    /// Returns the fault, or `None` if this program does not know its code.
    fn into_fault(self) -> Option<Fault> {
        Some(Fault::new(Code::from_text(&self.code)?, self.path, self.message))
    }
}

/// Encodes the response to a request that succeeded.
pub fn encode_response(response: &impl Serialize) -> Result<Vec<u8>, ClusterError> {
    encode(RESPONSE_MAGIC, &Ok::<_, CodedError>(response))
}

/// Encodes the response to a request that failed.
pub fn encode_error(error: ClusterError) -> Vec<u8> {
    let ClusterError { code, detail, retryable, faults } = error;
    let faults = faults.iter().map(CodedFault::new).collect();
    let error = CodedError { code: code.as_str().to_owned(), detail, retryable, faults };
    // If the error is too long, the sender reports the empty response as unreadable.
    encode(RESPONSE_MAGIC, &Err::<(), _>(error)).unwrap_or_default()
}

/// Decodes a response.
///
/// # Errors
/// The error that the other node sent, or the bytes are no response.
pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ClusterError> {
    let response: Result<T, CodedError> = decode(RESPONSE_MAGIC, bytes)?;
    response.map_err(|CodedError { code, detail, retryable, faults }| {
        let faults = faults.into_iter().filter_map(CodedFault::into_fault).collect();
        match Code::from_text(&code) {
            Some(code) => ClusterError { code, detail, retryable, faults },
            None => {
                ClusterError::new(Code::PeerMessageInvalid, format!("{code}: {detail}"), retryable)
            }
        }
    })
}

/// A field as JSON text inside a message, because bincode cannot read free-form values.
pub mod as_json {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

    /// Writes a value as JSON text.
    pub fn serialize<S: Serializer>(
        value: &impl Serialize,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&serde_json::to_string(value).map_err(ser::Error::custom)?)
    }

    /// Reads a value from JSON text.
    pub fn deserialize<'de, T: de::DeserializeOwned, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        serde_json::from_str(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}
