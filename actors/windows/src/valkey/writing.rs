//! One write to a lane: the call of `send.lua`, and the folds that follow it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::future::join_all;
use redis::{Cmd, ErrorKind, RedisResult};
use verdict_supervision::clock;
use verdict_windows::valkey::{Encoded, Entry, Key, LANES, Parts, Placed};

use super::client::Client;
use super::key_read::BucketCache;
use super::scripts::{FOLD, LaneKeys, SEND, SEND_TO_FULL, Script};

/// The calls of one write. Each erases 1,000 pairs of a unit, and the next write continues.
const CALLS_MAX: usize = 1_000;
/// The position in `KEYS` of the first key after the prefix and the cursors.
const FIRST_KEY: usize = 3;
/// The lifetime that makes an entry an erasure.
const ERASES: i64 = -1;

/// What `send.lua` returns.
type Response = (i64, i64, HashMap<Vec<u8>, Vec<u8>>, Vec<(String, Vec<u8>)>, Vec<String>);

/// A move of a cursor, with the entries that it covers.
#[derive(Clone, Copy)]
pub(super) struct Step<'a> {
    pub expected: &'a [u8],
    pub next: &'a [u8],
    /// The time before which the journal has nothing more.
    pub complete_at: Option<Instant>,
    pub entries: &'a [Placed],
}

#[derive(Clone, Copy)]
pub(super) struct Write<'a> {
    /// The journal's field among the cursors.
    pub field: &'a [u8],
    /// `None` only reads the cursors.
    pub step: Option<Step<'a>>,
    /// The reservations that end without an entry.
    pub cancelled: &'a [(Key, u64)],
}

/// The state of a lane after a write.
pub(super) struct Written {
    pub server_ms: i64,
    /// The time since the lane's first write to this server.
    pub age_ms: i64,
    pub cursors: Vec<(Vec<u8>, Vec<u8>)>,
}

/// What this node remembers of the stored keys.
pub(super) struct Storage {
    pub buckets: BucketCache,
    is_full: [AtomicBool; LANES],
}

impl Default for Storage {
    fn default() -> Self {
        Self { buckets: BucketCache::new(), is_full: [const { AtomicBool::new(false) }; LANES] }
    }
}

impl Storage {
    /// Returns whether the lane's server had no memory for the last write.
    pub fn is_full(&self, lane: usize) -> bool {
        self.is_full[lane].load(Ordering::Relaxed)
    }

    /// Writes to a lane. A full server takes everything but a step with entries, so that reads go on.
    pub async fn write(
        &self,
        client: &Client,
        names: LaneKeys<'_>,
        write: Write<'_>,
    ) -> RedisResult<Written> {
        let lane = names.lane;
        let without_entries =
            Write { step: write.step.filter(|step| step.entries.is_empty()), ..write };
        let first = if self.is_full(lane) { without_entries } else { write };

        match self.send(client, &SEND, names, first).await {
            Err(error) if error.code() == Some("OOM") => {
                self.is_full[lane].store(true, Ordering::Relaxed);
                self.send(client, &SEND_TO_FULL, names, without_entries).await
            }
            result => {
                self.is_full[lane].store(false, Ordering::Relaxed);
                result
            }
        }
    }

    /// Calls the script again while it asks for keys that only the server can name.
    async fn send(
        &self,
        client: &Client,
        script: &Script,
        names: LaneKeys<'_>,
        write: Write<'_>,
    ) -> RedisResult<Written> {
        let (mut keys, entries) = describe_entries(names, &write);
        let own_keys = keys.len();
        let add = |command: &mut Cmd| add_arguments(command, &write, &entries);

        for _ in 0..CALLS_MAX {
            let (server_ms, age_ms, cursors, long, wanted): Response =
                client.run(script, names, &keys, &add).await?;
            if wanted.is_empty() {
                let mut folds = Vec::new();
                for (name, content) in long {
                    folds.push(self.fold(client, names, name, content));
                }
                join_all(folds).await;

                return Ok(Written { server_ms, age_ms, cursors: cursors.into_iter().collect() });
            }

            keys.truncate(own_keys);
            keys.extend(wanted);
        }
        Err((ErrorKind::Client, "the erasure of a unit with many pairs is not finished").into())
    }

    /// Folds the tail of a key. After a failure the next entry causes another attempt.
    async fn fold(
        &self,
        client: &Client,
        names: LaneKeys<'_>,
        name: String,
        content: Vec<u8>,
    ) -> Option<()> {
        let old = Parts::split(&content)?;
        let new = old.fold(rand::random(), clock::now())?;

        let keys = [name];
        let add = |command: &mut Cmd| _ = command.arg(&old.version[..]).arg(old.tail).arg(&new);
        let is_folded: bool = client.run(&FOLD, names, &keys, add).await.ok()?;

        // Otherwise each parallel read of a busy key would fetch the new buckets.
        let [name] = &keys;
        if is_folded && self.buckets.contains(name) {
            self.buckets.decode(name, &Parts::split(&new)?)?;
        }
        Some(())
    }
}

/// The arguments of `send.lua` for one entry.
#[derive(Default)]
struct EntryArguments {
    position: usize,
    id: u64,
    recorded_ms: i64,
    lifetime_ms: i64,
    encoded: Encoded,
}

/// Returns the keys of a write, and the entries that refer to them.
fn describe_entries(names: LaneKeys<'_>, write: &Write<'_>) -> (Vec<String>, Vec<EntryArguments>) {
    let now = clock::now();
    let mut keys = vec![names.erasures(), names.creation_time()];
    let mut entries = Vec::new();

    for Placed { key, entry, .. } in write.step.iter().flat_map(|step| step.entries) {
        let (lifetime_ms, encoded) = match entry.lifetime_ms(now) {
            Some(lifetime_ms) => (lifetime_ms, entry.encode()),
            None => (ERASES, Entry::erasure(now).encode()),
        };
        entries.push(EntryArguments {
            position: FIRST_KEY + keys.len(),
            id: entry.source.id,
            recorded_ms: entry.source.recorded_ms().max(0),
            lifetime_ms,
            encoded,
        });

        keys.extend(names.content_and_reservations(*key));
        if lifetime_ms == ERASES || *key != key.unit() {
            keys.push(names.pairs(*key));
        }
    }

    for &(key, id) in write.cancelled {
        let position = FIRST_KEY + keys.len();
        entries.push(EntryArguments { position, id, ..EntryArguments::default() });
        keys.extend(names.content_and_reservations(key));
    }
    (keys, entries)
}

fn add_arguments(command: &mut Cmd, write: &Write<'_>, entries: &[EntryArguments]) {
    command.arg(write.field);
    if let Some(step) = write.step {
        let age_ms = step.complete_at.map(|at| at.elapsed().as_millis().to_string());
        command.arg(step.expected).arg(step.next).arg(age_ms.unwrap_or_default());
    } else {
        command.arg("").arg("").arg("");
    }

    for entry in entries {
        command.arg(entry.position).arg(&entry.id.to_le_bytes()[..]);
        command.arg(entry.recorded_ms).arg(entry.lifetime_ms);
        command.arg(&entry.encoded.table).arg(&entry.encoded.entry);
    }
}
