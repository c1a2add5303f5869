//! The start of a new generation in Valkey, and the use of the frozen buckets that earlier ones keep.
//!
//! An earlier generation's cursors show which entries it has. So a refill leaves out exactly the events
//! that its frozen buckets count.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::try_join_all;
use redis::{ErrorKind, RedisResult, cmd};
use verdict_journal::Journal;
use verdict_rules::window::WindowSeries;
use verdict_supervision::{clock, spawn};
use verdict_windows::valkey::{Earlier, Key, Placed};
use verdict_windows::{Frozen, Query};

use super::Valkey;
use super::client::Client;
use super::cursor::Cursor;
use super::feed::next_offset;
use super::key_read::KeyRequest;
use super::reading::Lookup;
use super::scripts::LaneKeys;
use super::writing::{Step, Write};

/// The field of a cursor that never moves, so that erasures can be repeated. It is too short for a journal.
const ERASURES_FIELD: &[u8] = b"e";

/// The frozen buckets that one earlier generation has of one window.
pub(super) struct FrozenPart {
    /// The position of the window in its lookup.
    pub window: usize,
    pub buckets: WindowSeries,
    pub is_marked: bool,
}

impl Valkey {
    /// Returns whether a client uses the newest generation that this node has heard of.
    pub(super) fn is_current(&self, client: &Client) -> bool {
        client.generation.id == self.backfill.generation.load().id
    }

    /// Returns whether all servers have room for a second generation of the present size.
    fn has_room_for_refill(&self) -> bool {
        self.memory().is_none_or(|(used, max)| used <= max / 2)
    }

    /// Returns a warning while a generation waits for memory.
    pub(super) fn describe_lack_of_room(&self) -> Option<String> {
        let is_waiting =
            self.backfill.is_stale.load(Ordering::Acquire) && !self.has_room_for_refill();
        let (used, max) = self.memory().filter(|_| is_waiting)?;
        Some(format!(
            "Valkey has counts of lost records, and a refill does not fit beside them: a server uses {} of \
             {} MiB. Decisions say windows_partial until you raise its maxmemory to twice its use, or \
             empty Valkey",
            used >> 20,
            max >> 20
        ))
    }

    /// Begins a new generation if the present one has counts of lost records.
    pub(super) async fn end_stale(&self, client: &Client) {
        if self.backfill.is_stale.load(Ordering::Acquire)
            && self.lanes_down() == 0
            && self.is_current(client)
        {
            let backfill = Arc::clone(&self.backfill);
            let born_ms = self.born_ms();
            let has_room = self.has_room_for_refill();
            _ = spawn::blocking("valkey", move || backfill.end_stale(born_ms, has_room)).await;
        }
    }

    /// Records that a lane has entries beyond the end of their journal, before a write hides that.
    /// Returns whether the write may follow.
    pub(super) async fn detect_lost_records(
        &self,
        client: &Client,
        journal: &Journal,
        cursor: &Cursor,
    ) -> bool {
        if cursor.entries_end <= Some(next_offset(journal, cursor)) {
            return true;
        }

        let backfill = Arc::clone(&self.backfill);
        let generation = client.generation.id;
        matches!(
            spawn::blocking("valkey", move || backfill.mark_stale(generation)).await,
            Ok(Ok(()))
        )
    }

    /// Applies the erasures of a batch to the earlier generations. Returns its entries without the events
    /// that these have in frozen buckets.
    pub(super) async fn carry_over(
        &self,
        client: &Client,
        lane: usize,
        journal: &Journal,
        mut entries: Vec<Placed>,
    ) -> RedisResult<Vec<Placed>> {
        for (Earlier { frozen, .. }, keys) in client.earlier_keys(lane) {
            self.erase_in(client, keys, &entries).await?;
            if self.storage.is_full(lane) {
                break;
            }
            if frozen == Frozen::Nothing {
                continue;
            }
            prolong_ever(client, keys, &entries).await?;

            if entries.iter().any(|placed| placed.entry.has_frozen(frozen)) {
                let cursor = read_cursor(client, keys, journal).await?;
                let end = next_offset(journal, &cursor);
                entries.retain_mut(|placed| {
                    if placed.place >= end || cursor.gap.is_some_and(|gap| gap.contains(placed)) {
                        return true;
                    }
                    let Some(rest) = placed.entry.without_frozen(frozen) else { return false };
                    placed.entry = Arc::new(rest);
                    true
                });
            }
        }
        Ok(entries)
    }

    async fn erase_in(
        &self,
        client: &Client,
        keys: LaneKeys<'_>,
        entries: &[Placed],
    ) -> RedisResult<()> {
        let erasures: Vec<Placed> =
            entries.iter().filter(|placed| placed.entry.is_erasure()).cloned().collect();
        if erasures.is_empty() {
            return Ok(());
        }

        let expected = Cursor::default().encode_expected();
        let next = Cursor::default().encode_next();
        let step = Step { expected: &expected, next: &next, complete_at: None, entries: &erasures };
        let write = Write { field: ERASURES_FIELD, step: Some(step), cancelled: &[] };
        self.storage.write(client, keys, write).await.map(drop)
    }

    /// Returns the buckets for which all these lanes have the expired records of a journal.
    pub(super) async fn frozen_in(
        &self,
        client: &Client,
        journal: &Journal,
        lanes: Vec<usize>,
    ) -> Option<Frozen> {
        let of_lane = |lane: usize| async move {
            let mut kept = Frozen::Nothing;
            for (old, keys) in
                client.earlier_keys(lane).filter(|(old, _)| old.frozen != Frozen::Nothing)
            {
                let cursor = read_cursor(client, keys, journal).await?;
                if cursor.gap.is_none() && cursor.offset >= journal.places().start.0 {
                    kept = kept.max(old.frozen);
                }
            }
            RedisResult::Ok(kept)
        };
        try_join_all(lanes.into_iter().map(of_lane)).await.ok()?.into_iter().min()
    }

    /// Reads the frozen buckets of the windows that reach back to them. `names` has their series.
    pub(super) async fn read_frozen(
        &self,
        client: &Client,
        lookup: &Lookup<'_>,
        names: &[u128],
    ) -> Option<Vec<FrozenPart>> {
        let mut reads = Vec::new();
        for (window, ((read, ..), name)) in lookup.windows.iter().zip(names).enumerate() {
            let query = Query::of(*name, read, lookup.as_of)?;
            let key = Key::of(*name);

            for (old, keys) in client.earlier_keys(key.lane()) {
                if !old.is_needed(query.span, query.as_of) {
                    continue;
                }
                reads.push(async move {
                    let journal = self.journal.id();
                    let request = KeyRequest {
                        key,
                        journal,
                        reader: &lookup.reader,
                        reserved: None,
                        waiting: &[],
                    };
                    let stored = self.storage.read(client, keys, request).await.ok_or(())?;

                    let content = stored.into_content(Vec::new(), &lookup.reader);
                    let buckets = content.frozen_buckets(query, old.frozen);
                    Ok::<_, ()>(FrozenPart { window, buckets, is_marked: content.marks(query) })
                });
            }
        }
        try_join_all(reads).await.ok()
    }
}

async fn read_cursor(
    client: &Client,
    keys: LaneKeys<'_>,
    journal: &Journal,
) -> RedisResult<Cursor> {
    let mut command = cmd("HGET");
    command.arg(keys.cursors).arg(&journal.id().0.to_le_bytes()[..]);

    let Some(bytes) = client.query::<Option<Vec<u8>>>(keys.lane, &command).await? else {
        return Ok(Cursor::default());
    };
    Cursor::decode(&bytes).ok_or_else(|| (ErrorKind::Client, "a cursor is invalid").into())
}

/// Keeps the old keys of windows over `ever` for as long as the new ones.
async fn prolong_ever(client: &Client, keys: LaneKeys<'_>, entries: &[Placed]) -> RedisResult<()> {
    let mut commands = Vec::new();
    for Placed { key, entry, .. } in entries.iter().filter(|placed| placed.entry.is_for_ever()) {
        let lifetime_ms = entry.lifetime_ms(clock::now()).unwrap_or(0);
        let pairs = (*key != key.unit()).then(|| keys.pairs(*key));

        for name in [keys.content(*key)].into_iter().chain(pairs) {
            let mut command = cmd("PEXPIRE");
            command.arg(name).arg(lifetime_ms).arg("GT");
            commands.push(command);
        }
    }

    let requests = commands.iter().map(|command| client.query::<u64>(keys.lane, command));
    try_join_all(requests).await.map(drop)
}
