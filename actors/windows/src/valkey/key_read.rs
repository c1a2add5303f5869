//! The read of one key: the call of `read.lua`, and the entries that this node adds to the response.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use redis::Cmd;
use verdict_journal::JournalId;
use verdict_supervision::clock;
use verdict_windows::valkey::{Content, Encoded, Entry, Folded, Key, Parts, Placed, Source};

use super::client::Client;
use super::scripts::{LaneKeys, READ};
use super::writing::Storage;

/// The time for which a reservation counts if its node neither records nor cancels it.
const RESERVATION_MS: i64 = 10_000;
const CACHE_BYTES: u64 = 32 << 20;
/// The size from which the buckets of a key stay in memory.
const CACHED_BYTES_MIN: usize = 1_024;
/// The waiting entries from which a key of a full server is unavailable, because each read adds them up.
const WAITING_MAX: usize = 4_096;

#[derive(Clone)]
struct Cached {
    version: [u8; 6],
    folded: Arc<Folded>,
    bytes: u32,
}

/// The buckets of busy keys, which a read then leaves on the server.
pub(super) struct BucketCache(moka::sync::Cache<String, Cached>);

impl BucketCache {
    pub fn new() -> Self {
        let builder = moka::sync::Cache::builder()
            .max_capacity(CACHE_BYTES)
            .time_to_idle(Duration::from_secs(60))
            .weigher(|_, cached: &Cached| cached.bytes);
        Self(builder.build())
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Decodes the buckets of a key, and keeps them if they are large.
    pub fn decode(&self, name: &str, parts: &Parts<'_>) -> Option<Arc<Folded>> {
        let folded = Arc::new(Folded::decode(parts.folded)?);
        if parts.folded.len() >= CACHED_BYTES_MIN {
            let bytes = u32::try_from(parts.folded.len() + folded.added_bytes()).ok()?;
            let cached = Cached { version: parts.version, folded: Arc::clone(&folded), bytes };
            self.0.insert(name.to_owned(), cached);
        }
        Some(folded)
    }
}

pub(super) struct KeyRequest<'a> {
    pub key: Key,
    pub journal: JournalId,
    pub reader: &'a Source,
    /// The reader's entry, which parallel requests will count.
    pub reserved: Option<&'a Entry>,
    /// The entries of the key in this node's outbox.
    pub waiting: &'a [Placed],
}

/// What the server has of a key.
pub(super) struct StoredKey {
    /// The cursor of the reader's journal.
    pub cursor: Vec<u8>,
    /// The ids of the reservations that nobody has ended in time.
    pub expired: Vec<u64>,
    folded: Arc<Folded>,
    tail: Vec<Entry>,
    reservations: Vec<Entry>,
    /// The time of the unit's erasure, if a waiting entry depends on it.
    erased_ms: Option<i64>,
}

impl Storage {
    /// Reads a key; `None` if that fails.
    pub async fn read(
        &self,
        client: &Client,
        names: LaneKeys<'_>,
        request: KeyRequest<'_>,
    ) -> Option<StoredKey> {
        let KeyRequest { key, journal, reader, reserved, waiting } = request;
        if waiting.len() > WAITING_MAX && self.is_full(key.lane()) {
            return None;
        }

        let mut keys = Vec::from(names.content_and_reservations(key));
        let needs_erasure = |Placed { entry, .. }: &Placed| {
            entry.source.takes_out || entry.source.delay_ms != 0 || entry.is_erasure()
        };
        if waiting.iter().any(needs_erasure) {
            keys.push(names.erasures());
        }

        let name = keys[0].as_str();
        let cached = self.buckets.0.get(name);
        let add_arguments = |command: &mut Cmd| {
            command.arg(&journal.0.to_le_bytes()[..]);
            command.arg(cached.as_ref().map_or(&[][..], |cached| &cached.version));
            if let Some(Encoded { table, entry }) = reserved.map(Entry::encode) {
                command.arg(&reader.id.to_le_bytes()[..]);
                command.arg([table, entry].concat()).arg(RESERVATION_MS);
            }
        };
        let response: Vec<u8> = client.run(&READ, names, &keys, add_arguments).await.ok()?;

        let (erased_ms, rest) = response.split_first_chunk()?;
        let (cursor, rest) = split_part(rest)?;
        let (content, reservations) = split_part(rest)?;
        let parts = Parts::split(content)?;
        let folded = match cached.filter(|cached| cached.version == parts.version) {
            Some(cached) => cached.folded,
            None => self.buckets.decode(name, &parts)?,
        };

        let oldest_ms = clock::now().0 - RESERVATION_MS;
        let mut reservations = Entry::decode_all(reservations)?;
        let expired = reservations.extract_if(.., |entry| entry.source.received_ms < oldest_ms);
        let expired = expired.map(|entry| entry.source.id).collect();

        Some(StoredKey {
            cursor: cursor.to_vec(),
            expired,
            folded,
            tail: Entry::decode_all(parts.tail)?,
            reservations,
            erased_ms: Some(i64::from_le_bytes(*erased_ms)).filter(|at_ms| *at_ms >= 0),
        })
    }
}

fn split_part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

impl StoredKey {
    /// Adds the reservations, and the entries of this node that the cursor does not cover.
    pub fn into_content(self, waiting: Vec<Placed>, reader: &Source) -> Content {
        let Self { mut folded, tail: mut entries, mut reservations, mut erased_ms, .. } = self;

        if !reservations.is_empty() {
            let mut ids: HashSet<u64> =
                waiting.iter().map(|placed| placed.entry.source.id).collect();
            ids.insert(reader.id);
            reservations.retain(|entry| !ids.contains(&entry.source.id));
            entries.append(&mut reservations);
        }

        for Placed { entry, .. } in waiting {
            let recorded_ms = entry.source.recorded_ms();
            if Some(recorded_ms) <= erased_ms {
                continue;
            }

            if entry.is_erasure() {
                erased_ms = Some(recorded_ms);
                if !folded.begins_after(recorded_ms) {
                    folded = Arc::default();
                }
                entries.retain(|kept| kept.source.recorded_ms() > recorded_ms);
            } else {
                entries.push(Arc::unwrap_or_clone(entry));
            }
        }
        Content::new(folded, entries, reader)
    }
}
