//! The supervised task that sends the journals' entries to Valkey: new ones from the outbox, and lost ones
//! from the journal.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use redis::RedisResult;
use verdict_journal::{Journal, JournalId};
use verdict_supervision::clock;
use verdict_supervision::supervisor::ChildSpec;
use verdict_windows::valkey::{LANES, Placed};

use super::Valkey;
use super::client::Client;
use super::cursor::Cursor;
use super::feed::{Feed, next_offset};
use super::view::Times;
use super::writing::{Step, Write, Written};

/// An idle lane gets this many batches within `windows.partial_after_ms`.
const HEARTBEATS: u64 = 6;

/// Entries of one journal for one lane.
pub(super) struct Batch<'a> {
    pub feed: &'a Feed,
    pub entries: Vec<Placed>,
    /// The cursor after them.
    pub next: Cursor,
    /// The time before which the journal has nothing more.
    pub complete_at: Option<Instant>,
}

/// One look at the outbox of a journal.
struct Round<'a> {
    feed: Feed,
    end: u64,
    taken: Instant,
    /// All journals of this node.
    journals: &'a [Journal],
}

fn read_cursor((field, value): &(Vec<u8>, Vec<u8>)) -> Option<(JournalId, Cursor)> {
    Some((JournalId(u64::from_le_bytes(*field.first_chunk()?)), Cursor::decode(value)?))
}

impl Valkey {
    /// Returns the child of the supervision tree that watches the servers and sends to them.
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let this = Arc::clone(self);
        ChildSpec::background("valkey", move || {
            let this = Arc::clone(&this);
            async move {
                tokio::join!(
                    this.watch_servers(),
                    this.send_new(),
                    this.refill(false),
                    this.refill(true),
                    this.store_seen()
                );
            }
        })
    }

    /// Returns whether a lane's cursor is before entries that only the journal has.
    pub(super) fn is_behind(&self, journal: &Journal, lane: usize) -> bool {
        let floor = journal.valkey().waiting.floor(lane);
        next_offset(journal, &self.lanes[lane].view.load().cursor(journal.id())) < floor
    }

    pub(super) fn fail(&self, lanes: &[usize], cause: String) {
        if lanes.is_empty() {
            tracing::debug!(cause, "a server of Valkey fails, and no lane depends on it");
            return;
        }
        if self.failure().is_none() {
            tracing::error!(cause, "Valkey cannot be used: decisions say windows_unavailable");
        }

        *self.failure.lock() = Some(cause);
        for lane in lanes {
            self.lanes[*lane].is_up.store(false, Ordering::Release);
        }
    }

    async fn send_new(&self) {
        let mut ticks =
            tokio::time::interval(Duration::from_millis(self.settings().batch_interval_ms));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // A round may wait for a silent server. The next one leaves out those lanes.
        let mut rounds = FuturesUnordered::new();
        loop {
            tokio::select! {
            _ = ticks.tick(), if rounds.len() <= LANES => rounds.push(self.send_round()),
            Some(()) = rounds.next() => {}
            }
        }
    }

    async fn send_round(&self) {
        let Some(client) = self.client.load_full() else { return };
        let journals = self.journals();
        for journal in &journals {
            let taken = Instant::now();
            let end = journal.places().end.0;
            let round =
                Round { feed: Feed::owned(journal.clone()), end, taken, journals: &journals };
            let send = |lane| self.send_waiting(&client, lane, &round);
            let due: Vec<usize> =
                (0..LANES).filter(|lane| self.is_due(journal, *lane, end)).collect();
            // A power loss must take nothing from the journal that Valkey has.
            if !due.is_empty() && journal.sync_all_written().await.is_ok() {
                join_all(due.into_iter().map(send)).await;
            }
        }
    }

    fn is_due(&self, journal: &Journal, number: usize, end: u64) -> bool {
        let lane = &self.lanes[number];
        let view = lane.view.load();
        let cursor = view.cursor(journal.id());
        let idle = Duration::from_millis(self.settings().partial_after_ms / HEARTBEATS);
        let needs_heartbeat = match journal.id() == self.journal.id() || cursor.gap.is_some() {
            true => {
                view.age(cursor.complete_ms) + self.backfill.peers.now().saturating_sub(view.asked)
                    >= idle
            }
            false => cursor.run != journal.valkey().opened_at.0 || cursor.complete_ms < cursor.run,
        };
        let has_work =
            journal.valkey().waiting.has_before(number, end) || !lane.cancelled.lock().is_empty();
        lane.is_up.load(Ordering::Acquire) && (has_work || needs_heartbeat)
    }

    async fn send_waiting(&self, client: &Client, lane: usize, round: &Round<'_>) {
        let Ok(_turn) = self.lanes[lane].turn.try_lock() else { return };
        let feed = &round.feed;
        let Some(mut next) = self.resume(feed, lane) else { return };
        let waiting = &feed.journal.valkey().waiting;
        let Some((mut entries, end)) = waiting.batch(lane, next.offset, round.end) else { return };
        next.advance(&mut entries, end);

        // The other members know nothing of this node's inherited journals.
        let is_complete =
            end >= round.end && !round.journals.iter().any(|journal| self.is_behind(journal, lane));
        let complete_at = is_complete.then_some(round.taken);
        self.send(client, lane, Some(Batch { feed, entries, next, complete_at })).await;
    }

    /// Does what must come before the write of a batch. Returns whether that write may follow.
    async fn prepare(
        &self,
        client: &Client,
        lane: usize,
        batch: &mut Batch<'_>,
    ) -> RedisResult<bool> {
        let journal = &batch.feed.journal;
        let cursor = self.lanes[lane].view.load().cursor(journal.id());
        let is_owner = batch.feed.replica_end.is_none();
        if self.holds_writes(lane)
            || (is_owner && !self.detect_lost_records(client, journal, &cursor).await)
        {
            return Ok(false);
        }
        if client.earlier_names.is_empty() || batch.entries.is_empty() {
            return Ok(true);
        }

        // A full server drops erasures, and may have room again for the batch itself.
        if self.storage.is_full(lane) {
            return Ok(false);
        }
        let entries = std::mem::take(&mut batch.entries);
        batch.entries = Box::pin(self.carry_over(client, lane, journal, entries)).await?;
        Ok(!self.storage.is_full(lane))
    }

    /// Sends a batch, or only reads the cursors. The caller holds the lane's turn.
    pub(super) async fn send(
        &self,
        client: &Client,
        number: usize,
        mut batch: Option<Batch<'_>>,
    ) -> bool {
        // The lane's view may be of the next generation already.
        if !self.is_current(client) {
            return false;
        }
        if let Some(prepared) = &mut batch {
            match self.prepare(client, number, prepared).await {
                Ok(true) => {}
                Ok(false) => batch = None,
                Err(error) => {
                    self.fail(&[number], error.to_string());
                    return false;
                }
            }
        }

        let lane = &self.lanes[number];
        let view = lane.view.load_full();
        let own = Feed::owned(self.journal.clone());
        let feed = batch.as_ref().map_or(&own, |batch| batch.feed);
        let journal = &feed.journal;

        let own_start = self.journal.valkey().start().unwrap_or_default().at_ms;
        let started_ms = own_start.min(view.started_ms.unwrap_or(own_start));
        let expected = view.cursor(journal.id());
        let next = batch.as_ref().map_or(expected, |batch| batch.next);
        let next_bytes = Cursor { run: feed.run, started_ms, ..next }.encode_next();
        let expected_bytes = expected.encode_expected();
        let step = batch.as_ref().map(|batch| Step {
            expected: &expected_bytes,
            next: &next_bytes,
            complete_at: batch.complete_at,
            entries: &batch.entries,
        });

        let field = journal.id().0.to_le_bytes();
        let cancelled = std::mem::take(&mut *lane.cancelled.lock());
        let write = Write { field: &field, step, cancelled: &cancelled };
        let asked = self.backfill.peers.now();
        let server = client.route(number);
        let result = self.storage.write(client, client.lane_keys(number), write).await;
        if batch.is_some() {
            lane.has_failed_batch.store(result.is_err(), Ordering::Relaxed);
        }
        let Written { server_ms, age_ms, cursors } = match result {
            Ok(written) => written,
            Err(error) => {
                let address = server.map(|link| format!("{}: ", link.address.addr()));
                self.fail(&[number], format!("{}{error}", address.unwrap_or_default()));
                return false;
            }
        };

        let times = Times { server_ms, node_ms: clock::now().0, asked };
        lane.note_age(age_ms, times);

        let cursors = cursors.iter().filter_map(read_cursor).collect();
        let view = view.next(cursors, times);
        let cursor = view.cursor(journal.id());
        if feed.replica_end.is_none() && expected.run == feed.run && cursor.run > feed.run {
            let cause = "another node sends this node's journal: this node was removed or cloned";
            self.fail(&[number], cause.into());
            return false;
        }

        lane.view.store(Arc::new(view));
        journal.valkey().waiting.confirm(number, next_offset(journal, &cursor));
        journal.valkey().waiting.expire_local(number, clock::now());
        true
    }
}
