//! Payload format of frames: a head for the indexes, then the parts as the caller passed them.
//!
//! Records: `[head length u32][head, bincode][open length u32][open part][sealed sensitive part]`.
//! Reported outcomes: `[head length u32][head, bincode][body]`.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;

/// Reference to the key of a sensitive part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRef {
    pub slot: u32,
    /// The key's own id, because slots are reused.
    pub id: u64,
    /// Keyed hash of the unit.
    pub unit: u128,
}

/// The head of a record (kind 1). Its texts are borrowed while it is written.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordHead<'a> {
    pub id: u128,
    pub at_ms: i64,
    pub flow: Cow<'a, str>,
    pub outcome: Outcome,
    pub reasons: Vec<Cow<'a, str>>,
    pub test: bool,
    /// Hashes of flow and request id, and of the body. The latter is keyed, but plain in old
    /// records. An imported decision has the time of its import in place of it.
    pub request: Option<(u128, u128)>,
    /// Reference to the key of the sensitive part.
    pub key: Option<KeyRef>,
    /// Encoded window events; empty if there are none.
    #[serde(with = "bytes")]
    pub windows: Vec<u8>,
}

impl RecordHead<'_> {
    /// Returns the time of the import, if this is an imported decision.
    pub fn imported_ms(&self) -> Option<i64> {
        let (request, imported_ms) = self.request?;
        (request as u64 == self.id as u64).then_some(imported_ms as i64)
    }

    /// Returns the time at which the node received the record. Retention goes by it.
    pub fn written_ms(&self) -> i64 {
        self.imported_ms().unwrap_or(self.at_ms)
    }

    /// Returns whether this is an imported event or decision. Its id then has any time, and may come again.
    pub fn is_backdated(&self) -> bool {
        self.flow.starts_with(super::IMPORT_PREFIX) || self.imported_ms().is_some()
    }

    /// Returns the hash of the request, if a client may retry it at another node.
    pub fn live_request(&self) -> Option<u128> {
        self.request.filter(|_| !self.is_backdated()).map(|(request, _)| request)
    }
}

/// Serialisation of bytes as one piece, not as a sequence of numbers.
pub mod bytes {
    use std::fmt;

    use serde::de::{Deserializer, Visitor};
    use serde::ser::Serializer;

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = Vec<u8>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }

            fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
        }
        deserializer.deserialize_byte_buf(Bytes)
    }
}

/// The head of a reported outcome (kind 2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeHead {
    pub id: String,
    /// The decision's id, or the hash of the unit.
    pub target: u128,
    pub received_ms: i64,
}

/// The head of an encrypted outcome (kind 4). `[id length u32][id][body]` follows, encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedOutcomeHead {
    /// Hash of the client's id.
    pub id: u128,
    /// Keyed hash of the body.
    pub body: u128,
    pub key: KeyRef,
    pub received_ms: i64,
}

/// The head of the copy of a unit's outcome (kind 6).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHead {
    /// Keyed hash that identifies the original.
    pub id: u128,
    /// The cluster's keyed hash of the unit.
    pub unit: u128,
    pub received_ms: i64,
}

/// Window events without a decision (kind 7).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowEventsHead {
    /// The caller's id of the events, or the decision whose events leave. It masks their values.
    pub id: u128,
    /// Whether the events leave their buckets.
    pub takes_out: bool,
    pub received_ms: i64,
    /// The flow that the windows count.
    pub flow: String,
    #[serde(with = "bytes")]
    pub windows: Vec<u8>,
}

/// Returns the key of a frame of window events in the index of outcomes. The hashed bytes are not
/// UTF-8, and begin otherwise than those of a sample.
pub fn window_events_key(id: u128, takes_out: bool) -> u128 {
    let mut bytes = [if takes_out { 0xfd } else { 0xfe }; 17];
    bytes[1..].copy_from_slice(&id.to_le_bytes());
    super::content_hash(&bytes)
}

/// An erased unit (kind 3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureHead {
    pub unit: u128,
    pub at_ms: i64,
}

/// Returns the key of a decision's or a unit's samples in the index of outcomes. The hashed bytes are
/// not UTF-8, so no id of an outcome has the same key.
pub fn sample_key(target: u128) -> u128 {
    let mut bytes = [0xff; 17];
    bytes[1..].copy_from_slice(&target.to_le_bytes());
    super::content_hash(&bytes)
}

/// Appends a head, preceded by its length.
pub fn push_head<T: Serialize>(buffer: &mut Vec<u8>, head: &T) -> Result<(), String> {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; 4]);
    bincode::serde::encode_into_std_write(head, buffer, bincode::config::standard())
        .map_err(|error| verdict_config::error_messages::plain_library_error(&error))?;
    let length = u32::try_from(buffer.len() - start - 4).unwrap_or(u32::MAX);
    if let Some(place) = buffer.get_mut(start..start + 4) {
        place.copy_from_slice(&length.to_le_bytes());
    }
    Ok(())
}

/// Appends a part, preceded by its length.
pub fn push_part(buffer: &mut Vec<u8>, part: &[u8]) {
    let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
    buffer.extend_from_slice(&length.to_le_bytes());
    buffer.extend_from_slice(part);
}

/// Splits off a part that is preceded by its length.
pub fn split_part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// Returns the bytes before the checksum that ends them, if it matches.
pub fn strip_checksum(bytes: &[u8]) -> Option<&[u8]> {
    let (body, checksum) = bytes.split_last_chunk()?;
    (crc32fast::hash(body) == u32::from_le_bytes(*checksum)).then_some(body)
}

/// Reads a head, and returns it with the bytes after it.
pub fn read_head<T: serde::de::DeserializeOwned>(payload: &[u8]) -> Result<(T, &[u8]), String> {
    let (head, rest) = split_part(payload).ok_or("the head is cut off")?;
    let config = bincode::config::standard().with_limit::<{ 64 << 20 }>();
    let (value, consumed) = bincode::serde::decode_from_slice(head, config)
        .map_err(|error| verdict_config::error_messages::plain_library_error(&error))?;
    if consumed != head.len() {
        return Err(format!("the head has {} bytes too many", head.len() - consumed));
    }
    Ok((value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stored formats never change. A new format needs a new kind of frame.
    #[test]
    fn golden_bytes() {
        let mut buffer = Vec::new();
        let head = RecordHead {
            id: 1 << 100,
            at_ms: 1_000,
            flow: "f".into(),
            outcome: Outcome::Review,
            reasons: vec!["R".into()],
            test: true,
            request: Some((2, 3)),
            key: Some(KeyRef { slot: 7, id: 9, unit: 5 }),
            windows: vec![1],
        };
        push_head(&mut buffer, &head).unwrap();
        assert_eq!(
            hex::encode(&buffer),
            "24000000fe00000000000000000000000010000000fbd00701660201015201010203010709050101"
        );
        assert_eq!(read_head::<RecordHead>(&buffer).unwrap().0, head);
        buffer.clear();
        let outcome = OutcomeHead { id: "o".into(), target: 4, received_ms: 5 };
        push_head(&mut buffer, &outcome).unwrap();
        assert_eq!(hex::encode(&buffer), "04000000016f040a");
        buffer.clear();
        push_head(&mut buffer, &ErasureHead { unit: 6, at_ms: 7 }).unwrap();
        assert_eq!(hex::encode(&buffer), "02000000060e");
        buffer.clear();
        let key = KeyRef { slot: 3, id: 4, unit: 5 };
        let encrypted = EncryptedOutcomeHead { id: 1, body: 2, key, received_ms: 6 };
        push_head(&mut buffer, &encrypted).unwrap();
        assert_eq!(hex::encode(&buffer), "0600000001020304050c");
    }
}
