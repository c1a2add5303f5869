//! The entries of a list, kept as their JSON text.
//!
//! A parsed entry takes 150 bytes and more. Here it takes six beside the text, which the catalogue
//! holds anyway. In return, each reader parses the entries that it visits.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

use super::ListEntry;
use super::indexes::Indexes;

/// The text of a list before its first entry.
pub(super) const OPENING: &[u8] = b"{\"entries\":[";
/// The distance between two saved states of the hash.
pub(super) const HASH_STEP_BYTES: usize = 256 << 10;

/// The entries of a list in their order. Clones share them.
#[derive(Clone)]
pub struct ListEntries(pub(super) Arc<Packed>);

#[derive(Default)]
pub(super) struct Packed {
    /// A whole list as `serde_json` writes it.
    pub text: Arc<[u8]>,
    /// The offset after each entry.
    pub ends: Vec<u32>,
    /// A short hash of each value, so that a search parses few entries.
    pub tags: Vec<u16>,
    /// The states of the hash at each step, so that an edit hashes only what follows it.
    pub states: OnceLock<Vec<Sha256>>,
    pub indexes: Indexes,
}

impl Packed {
    pub fn push(&mut self, value: &str, end: usize) {
        self.ends.push(u32::try_from(end).unwrap_or(u32::MAX));
        self.tags.push(tag_of(value));
    }
}

/// Hashes a value by FNV-1a.
fn tag_of(value: &str) -> u16 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = value.bytes().fold(0x811c_9dc5, step);
    (hash ^ (hash >> 16)) as u16
}

pub(super) fn write_entry(text: &mut Vec<u8>, entry: &ListEntry) {
    // Texts and times always serialize.
    drop(serde_json::to_writer(text, entry));
}

/// Adds the states of the hash that follow the given ones.
pub(super) fn complete_states(mut states: Vec<Sha256>, text: &[u8]) -> Vec<Sha256> {
    let mut state = states.last().cloned().unwrap_or_default();
    for step in text.as_chunks::<HASH_STEP_BYTES>().0.iter().skip(states.len()) {
        state.update(step);
        states.push(state.clone());
    }
    states
}

impl ListEntries {
    /// Finds the entries in a list's text, or returns `None` if `serde_json` would spell them otherwise.
    pub(super) fn scan(text: &Arc<[u8]>) -> Option<Self> {
        let mut packed = Packed { text: Arc::clone(text), ..Packed::default() };
        let mut rest = text.strip_prefix(OPENING)?;
        let mut written = Vec::new();
        while !rest.starts_with(b"]") {
            if !packed.ends.is_empty() {
                rest = rest.strip_prefix(b",")?;
            }
            let mut reader = serde_json::Deserializer::from_slice(rest);
            let entry = ListEntry::deserialize(&mut reader).ok()?;
            written.clear();
            write_entry(&mut written, &entry);
            rest = rest.strip_prefix(written.as_slice())?;
            packed.push(&entry.value, text.len() - rest.len());
        }
        Some(Self(Arc::new(packed)))
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.ends.len()
    }

    /// Returns whether there is no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.ends.is_empty()
    }

    /// Returns the entry at a position.
    #[must_use]
    pub fn get(&self, position: usize) -> Option<ListEntry> {
        let span = (position < self.len()).then(|| self.span(position..position + 1))?;
        serde_json::from_slice(self.0.text.get(span)?).ok()
    }

    /// Iterates over the entries.
    pub fn iter(&self) -> impl Iterator<Item = ListEntry> + Clone + '_ {
        (0..self.len()).filter_map(|position| self.get(position))
    }

    /// Returns the entries that have one of some values, with their positions.
    #[must_use]
    pub fn with_values(&self, values: &BTreeSet<&str>) -> Vec<(usize, ListEntry)> {
        let mut is_wanted = vec![false; 1 << u16::BITS];
        for value in values {
            is_wanted[usize::from(tag_of(value))] = true;
        }
        let mut found = Vec::new();
        for (position, tag) in self.0.tags.iter().enumerate() {
            if is_wanted[usize::from(*tag)]
                && let Some(entry) = self.get(position)
                && values.contains(entry.value.as_str())
            {
                found.push((position, entry));
            }
        }
        found
    }

    /// Returns the text of the list that was read or patched, and its SHA-256.
    #[must_use]
    pub fn stored_text(&self) -> (&Arc<[u8]>, [u8; 32]) {
        (&self.0.text, self.hash_until(self.0.text.len()))
    }

    /// Returns the place in the text of one entry or more.
    pub(super) fn span(&self, positions: Range<usize>) -> Range<usize> {
        let previous = positions.start.checked_sub(1);
        let start = previous.map_or(OPENING.len(), |it| self.0.ends[it] as usize + 1);
        start..self.0.ends[positions.end - 1] as usize
    }

    /// Returns the offset of the closing bracket.
    pub(super) fn end(&self) -> usize {
        self.0.ends.last().map_or(OPENING.len(), |end| *end as usize)
    }

    pub(super) fn states(&self) -> &[Sha256] {
        self.0.states.get_or_init(|| complete_states(Vec::new(), &self.0.text))
    }

    pub(super) fn hash_until(&self, end: usize) -> [u8; 32] {
        let steps = end / HASH_STEP_BYTES;
        let mut state = self.states()[..steps].last().cloned().unwrap_or_default();
        state.update(&self.0.text[steps * HASH_STEP_BYTES..end]);
        state.finalize().into()
    }
}

impl FromIterator<ListEntry> for ListEntries {
    fn from_iter<I: IntoIterator<Item = ListEntry>>(entries: I) -> Self {
        let mut packed = Packed::default();
        let mut text = OPENING.to_vec();
        for entry in entries {
            if !packed.ends.is_empty() {
                text.push(b',');
            }
            write_entry(&mut text, &entry);
            packed.push(&entry.value, text.len());
        }
        text.extend_from_slice(b"]}");
        Self(Arc::new(Packed { text: text.into(), ..packed }))
    }
}

impl From<Vec<ListEntry>> for ListEntries {
    fn from(entries: Vec<ListEntry>) -> Self {
        entries.into_iter().collect()
    }
}

impl Default for ListEntries {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl PartialEq for ListEntries {
    fn eq(&self, other: &Self) -> bool {
        // Equal entries may have their qualifiers in another order.
        self.len() == other.len() && (self.0.text == other.0.text || self.iter().eq(other.iter()))
    }
}

impl Eq for ListEntries {}

impl std::fmt::Debug for ListEntries {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for ListEntries {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..self.len()).map(|position| self.get(position)))
    }
}

impl<'de> Deserialize<'de> for ListEntries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = ListEntries;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("a sequence")
            }

            fn visit_seq<A>(self, mut entries: A) -> Result<ListEntries, A::Error>
            where
                A: serde::de::SeqAccess<'de>,
            {
                std::iter::from_fn(|| entries.next_element::<ListEntry>().transpose()).collect()
            }
        }
        deserializer.deserialize_seq(Visitor)
    }
}
