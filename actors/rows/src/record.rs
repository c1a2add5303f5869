//! Records: the changes of shards, as the payloads of frames have them.
//!
//! ```text
//! shard:1 tag:1 length:8 content
//! ```

use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_experiments::event::SHARDS;
use verdict_experiments::table::Change;

/// One change of a shard.
pub(crate) enum Record {
    Table(Change),
    Metadata(Vec<u8>),
    Clear,
}

impl Record {
    /// Appends the record to `bytes`.
    pub(crate) fn write(&self, shard: u16, bytes: &mut Vec<u8>) {
        let (tag, content) = match self {
            Self::Table(Change::Events(events)) => (1, events),
            Self::Table(Change::Rows(rows)) => (2, rows),
            Self::Table(Change::Removed(remainder)) => (3, &serialise(remainder)),
            Self::Table(Change::Merged(remainder)) => (4, &serialise(remainder)),
            Self::Metadata(metadata) => (5, metadata),
            Self::Clear => (6, &Vec::new()),
        };
        bytes.extend([shard as u8, tag]);
        bytes.extend((content.len() as u64).to_le_bytes());
        bytes.extend_from_slice(content);
    }

    /// Reads records with their shards. Returns `None` if any is invalid.
    pub(crate) fn read_all(mut bytes: &[u8]) -> Option<Vec<(u16, Self)>> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let ([shard, tag], rest) = bytes.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let (content, rest) =
                rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
            let record = match tag {
                _ if u16::from(*shard) >= SHARDS => return None,
                1 => Self::Table(Change::Events(content.to_vec())),
                2 => Self::Table(Change::Rows(content.to_vec())),
                3 => Self::Table(Change::Removed(deserialise(content)?)),
                4 => Self::Table(Change::Merged(deserialise(content)?)),
                5 => Self::Metadata(content.to_vec()),
                6 => Self::Clear,
                _ => return None,
            };
            records.push((u16::from(*shard), record));
            bytes = rest;
        }
        Some(records)
    }
}

/// Serialises numbers, lists and maps, which cannot fail.
pub(crate) fn serialise(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap_or_default()
}

pub(crate) fn deserialise<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let decoded = bincode::serde::decode_from_slice(bytes, bincode::config::standard()).ok();
    decoded.filter(|(_, length)| *length == bytes.len()).map(|(value, _)| value)
}
