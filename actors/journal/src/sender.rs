//! The sender of an outcome in a frame: `[payload without it][key][source][key length u16][source
//! length u16]`.
//!
//! The sender is no part of the outcome's body. So a retry with another key, or across an upgrade,
//! is a repeat and no conflict. The first sender stays.

use serde::{Deserialize, Serialize};

use super::frame::WITH_SENDER;

/// The longest stored name in bytes. Valid names are shorter.
const NAME_BYTES_MAX: usize = 1_024;

/// The origin of a reported outcome. Outcomes from before cluster version 9 have none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sender {
    /// The name of the key that sent it.
    pub key: Option<String>,
    /// The source that the client named.
    pub source: Option<String>,
}

impl Sender {
    /// Returns the bit for the kind of the frame.
    pub(super) const fn flag(&self) -> u8 {
        if self.key.is_some() || self.source.is_some() { WITH_SENDER } else { 0 }
    }

    /// Appends the sender, if there is one, to a complete payload.
    pub(super) fn push(&self, buffer: &mut Vec<u8>) {
        if self.flag() == 0 {
            return;
        }
        let names = [&self.key, &self.source].map(|name| {
            let bytes = name.as_deref().unwrap_or_default().as_bytes();
            &bytes[..bytes.len().min(NAME_BYTES_MAX)]
        });
        buffer.extend(names.concat());
        buffer.extend(names.iter().flat_map(|name| (name.len() as u16).to_le_bytes()));
    }

    /// Splits a payload into its start and the bytes of key and source.
    pub(super) fn split(payload: &[u8]) -> Option<(&[u8], [&[u8]; 2])> {
        let (rest, source) = payload.split_last_chunk()?;
        let (rest, key) = rest.split_last_chunk()?;
        let start =
            |bytes: &[u8], length| bytes.len().checked_sub(u16::from_le_bytes(length).into());
        let (rest, source) = rest.split_at(start(rest, *source)?);
        let (rest, key) = rest.split_at(start(rest, *key)?);
        Some((rest, [key, source]))
    }

    pub(super) fn decode(names: [&[u8]; 2]) -> Self {
        let [key, source] = names
            .map(|name| (!name.is_empty()).then(|| String::from_utf8_lossy(name).into_owned()));
        Self { key, source }
    }
}
