//! A table of texts with their expiries, in shards that clones share.
//!
//! An entry takes 16 bytes beside its text, and an edit copies one shard.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

/// The mean number of entries in a shard of a new table. Few shards then outgrow a capacity of 256.
const SHARD_ENTRIES: usize = 224;

#[derive(Debug, Clone)]
pub(super) struct Table(Vec<Arc<Shard>>);

#[derive(Debug, Clone, Default)]
struct Shard {
    texts: String,
    /// Sorted by tag, and then the last to expire first.
    slots: Vec<Slot>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    tag: u16,
    expires_ms: Reverse<i64>,
    start: u32,
    bytes: u16,
}

impl Shard {
    fn text(&self, slot: &Slot) -> &str {
        &self.texts[slot.start as usize..][..usize::from(slot.bytes)]
    }
}

impl Table {
    pub fn with_capacity(entries: usize) -> Self {
        let slots = entries.min(SHARD_ENTRIES).next_power_of_two();
        let shard = |_| Arc::new(Shard { slots: Vec::with_capacity(slots), ..Shard::default() });
        Self((0..=entries / SHARD_ENTRIES).map(shard).collect())
    }

    /// Returns the shard and the tag of a text.
    fn locate(&self, text: &str) -> (usize, u16) {
        let mut hasher = DefaultHasher::new();
        hasher.write(text.as_bytes());
        let hash = hasher.finish();
        ((((hash >> 32) * self.0.len() as u64) >> 32) as usize, hash as u16)
    }

    /// Adds a text of less than 64 KiB. [`Self::sort`] must follow before the next look-up.
    pub fn push(&mut self, text: &str, expires_ms: i64) {
        let (shard, tag) = self.locate(text);
        let shard = Arc::make_mut(&mut self.0[shard]);
        let start = shard.texts.len() as u32;
        let bytes = text.len() as u16;
        shard.slots.push(Slot { tag, expires_ms: Reverse(expires_ms), start, bytes });
        shard.texts.push_str(text);
    }

    /// Sorts the shards that no other table shares, which includes all changed ones.
    pub fn sort(&mut self) {
        for shard in self.0.iter_mut().filter_map(Arc::get_mut) {
            shard.slots.sort_unstable();
            shard.slots.shrink_to_fit();
            shard.texts.shrink_to_fit();
        }
    }

    /// Removes one entry, or returns `None` if there is none.
    pub fn remove(&mut self, text: &str, expires_ms: i64) -> Option<()> {
        let (shard, _) = self.locate(text);
        let shard = Arc::make_mut(&mut self.0[shard]);
        let is_it = |slot: &Slot| slot.expires_ms.0 == expires_ms && shard.text(slot) == text;
        let position = shard.slots.iter().position(is_it)?;
        let Slot { start, bytes, .. } = shard.slots.remove(position);
        shard.texts.replace_range(start as usize..start as usize + text.len(), "");
        for slot in shard.slots.iter_mut().filter(|slot| slot.start > start) {
            slot.start -= u32::from(bytes);
        }
        Some(())
    }

    /// Returns the latest expiry of a text.
    pub fn expires_ms(&self, text: &str) -> Option<i64> {
        let (shard, tag) = self.locate(text);
        let shard = &self.0[shard];
        let first = shard.slots.partition_point(|slot| slot.tag < tag);
        let mut tagged = shard.slots[first..].iter().take_while(|slot| slot.tag == tag);
        tagged.find(|slot| shard.text(slot) == text).map(|slot| slot.expires_ms.0)
    }

    pub fn texts(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|shard| shard.slots.iter().map(|slot| shard.text(slot)))
    }

    /// Moves the texts into more shards if the table is crowded. [`Self::sort`] must follow.
    pub fn spread(&mut self) {
        if !self.is_crowded() {
            return;
        }
        let mut wider = Self::with_capacity(self.texts().count());
        for shard in &self.0 {
            for slot in &shard.slots {
                wider.push(shard.text(slot), slot.expires_ms.0);
            }
        }
        *self = wider;
    }

    /// Returns whether the table has grown so much that it needs more shards.
    pub fn is_crowded(&self) -> bool {
        let entries: usize = self.0.iter().map(|shard| shard.slots.len()).sum();
        entries > 4 * SHARD_ENTRIES * self.0.len()
    }
}
