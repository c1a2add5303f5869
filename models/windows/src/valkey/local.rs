//! The events that one node counts itself while it cannot read a lane of Valkey.
//!
//! They are a part of the true counts, so a value over them is a bound. Dropping a key only weakens
//! that bound, which is why a full lane may drop the keys that it has not used lately.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_config::TimestampMs;

use super::buckets::FoldedSeries;
use super::{Content, Entry, Folded, Key, LANES, Source};

/// The estimated memory of one generation of a lane. All lanes together take 64 MiB.
const GENERATION_BYTES: usize = (64 << 20) / LANES / 2;
/// The time after the last failed read for which the counts stay, because Valkey may fail again.
const RETENTION_MS: i64 = 10 * 60_000;

#[derive(Debug, Default)]
pub(super) struct LocalCounts {
    recent: BTreeMap<u128, Arc<Folded>>,
    recent_bytes: usize,
    /// The keys that go when `recent` is full.
    older: BTreeMap<u128, Arc<Folded>>,
    /// The entries of decisions in progress. Each ends with its record or its cancellation.
    reserved: Vec<(Key, Entry)>,
    last_read_ms: i64,
}

impl LocalCounts {
    /// Counts an entry of the journal.
    pub fn add(&mut self, key: Key, entry: &Entry) {
        if entry.is_erasure() {
            let is_of_other_unit = |name: &u128| Key(*name).unit() != key;
            self.recent.retain(|name, _| is_of_other_unit(name));
            self.older.retain(|name, _| is_of_other_unit(name));
            return;
        }
        self.cancel(key, entry.source.id);

        let mut folded = self.take(key).unwrap_or_default();
        // A reader's copy ends within `read`.
        if let Some(folded) = Arc::get_mut(&mut folded) {
            folded.add(entry, TimestampMs(entry.source.received_ms));
        }
        self.put(key, folded);
    }

    /// Reads a key with the reservations of other decisions, and reserves the reader's entry.
    pub fn read(
        &mut self,
        key: Key,
        reader: &Source,
        reserved: Option<&Entry>,
        read: impl FnOnce(&Content),
    ) {
        self.last_read_ms = reader.received_ms;
        if reserved.is_some() {
            self.cancel(key, reader.id);
        }

        let others = self
            .reserved
            .iter()
            .filter(|(known, entry)| *known == key && entry.source.id != reader.id)
            .map(|(_, entry)| entry.clone())
            .collect();
        let folded = self.take(key);
        read(&Content::new(folded.clone().unwrap_or_default(), others, reader));

        if let Some(folded) = folded {
            self.put(key, folded);
        }
        self.reserved.extend(reserved.map(|entry| (key, entry.clone())));
    }

    pub fn cancel(&mut self, key: Key, id: u64) {
        self.reserved.retain(|(known, entry)| *known != key || entry.source.id != id);
    }

    pub const fn is_expired(&self, now: TimestampMs) -> bool {
        now.0.saturating_sub(self.last_read_ms) >= RETENTION_MS
    }

    fn take(&mut self, key: Key) -> Option<Arc<Folded>> {
        let Some(folded) = self.recent.remove(&key.0) else { return self.older.remove(&key.0) };
        self.recent_bytes = self.recent_bytes.saturating_sub(estimate_bytes(&folded));
        Some(folded)
    }

    fn put(&mut self, key: Key, folded: Arc<Folded>) {
        if self.recent_bytes >= GENERATION_BYTES {
            self.older = std::mem::take(&mut self.recent);
            self.recent_bytes = 0;
        }

        self.recent_bytes += estimate_bytes(&folded);
        self.recent.insert(key.0, folded);
    }
}

fn estimate_bytes(folded: &Folded) -> usize {
    size_of::<Folded>() + folded.series.len() * size_of::<FoldedSeries>() + folded.added_bytes()
}
