//! Byte format of checkpoints: a sequence of parts, each after its length.
//!
//! Only the program that wrote a checkpoint reads it, so the parts have no names or versions.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writer of parts.
#[derive(Default)]
pub(super) struct StateWriter(pub Vec<u8>);

impl StateWriter {
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend((bytes.len() as u64).to_le_bytes());
        self.0.extend_from_slice(bytes);
    }

    pub fn json(&mut self, value: &impl Serialize) {
        self.bytes(&serde_json::to_vec(value).unwrap_or_default());
    }

    pub fn floats(&mut self, values: &[f32]) {
        self.0.extend((size_of_val(values) as u64).to_le_bytes());
        self.0.extend(values.iter().flat_map(|value| value.to_le_bytes()));
    }
}

/// Reader of parts. Each method returns `None` if the next part does not fit.
pub(super) struct StateReader<'a>(pub &'a [u8]);

impl<'a> StateReader<'a> {
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
        self.0 = rest;
        Some(part)
    }

    pub fn json<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_slice(self.bytes()?).ok()
    }

    /// Overwrites `values` with a part of the same length.
    pub fn floats(&mut self, values: &mut [f32]) -> Option<()> {
        let part = self.bytes().filter(|part| part.len() == size_of_val(values))?;
        for (value, bytes) in values.iter_mut().zip(part.as_chunks().0) {
            *value = f32::from_le_bytes(*bytes);
        }
        Some(())
    }
}
