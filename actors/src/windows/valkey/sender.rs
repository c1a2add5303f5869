//! The supervised task that sends the journals' entries to Valkey: new ones from the outbox, and lost ones
//! from the journal.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use redis::Cmd;
use verdict_journal::{Journal, JournalError, Place};
use verdict_supervision::supervisor::ChildSpec;
use verdict_supervision::{clock, spawn};
use verdict_windows::valkey::{Entry, LANES, Parts, Placed};

use super::Valkey;
use super::client::{Client, FOLD, SEND, Servers};
use super::view::Cursor;

/// The interval between two checks of a server, and between two attempts to connect.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An idle lane gets this many batches within `windows.partial_after_ms`.
const HEARTBEATS: u64 = 6;
/// The time after which a server that has no lane is forgotten.
const SERVER_RETENTION: Duration = Duration::from_secs(60);

/// The server's time, the age and the cursors of the lane, and the keys with a long tail.
type Sent = (i64, i64, Vec<u8>, Vec<(String, Vec<u8>)>);

/// Entries of one journal for one lane.
struct Batch<'a> {
    journal: &'a Journal,
    entries: Vec<Placed>,
    end: u64,
    /// The time before which the journal has nothing more.
    complete_at: Option<Instant>,
}

fn add_entry(command: &mut Cmd, Placed { key, entry, .. }: &Placed) {
    let now = clock::now();
    command
        .arg(key.text())
        .arg(&entry.source.id.to_le_bytes()[..])
        .arg(entry.source.received_ms.max(0));
    match entry.expiry_ms() {
        Some(expiry_ms) => command.arg(expiry_ms.saturating_sub(now.0).max(0)).arg(entry.encode()),
        None => command.arg(-1).arg(Entry::erasure(now).encode()),
    };
}

impl Valkey {
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let this = Arc::clone(self);
        ChildSpec::background("valkey", move || {
            let this = Arc::clone(&this);
            async move {
                tokio::join!(this.watch_servers(), this.send_new(), this.send_lost());
            }
        })
    }

    /// Returns the own journal, and the inherited ones whose series have the same names.
    pub(super) fn journals(&self) -> Vec<Journal> {
        let mut journals = self.filling.inherited.lock().clone();
        journals.retain(|it| it.window_key() == self.journal.window_key());
        journals.insert(0, self.journal.clone());
        journals
    }

    fn next_place(&self, journal: &Journal, lane: usize) -> u64 {
        self.lanes[lane].view.load().cursor(journal.id()).next_place(journal)
    }

    /// Returns the places that a lane lacks and that only the journal has.
    pub(super) fn backlog(&self, journal: &Journal, lane: usize) -> Option<Range<u64>> {
        let range = self.next_place(journal, lane)..journal.valkey().waiting.floor(lane);
        (self.lanes[lane].is_up.load(Ordering::Acquire) && !range.is_empty()).then_some(range)
    }

    fn fail(&self, lanes: Range<usize>, cause: String) {
        if self.failure().is_none() {
            tracing::error!(cause, "Valkey cannot be used: decisions say windows_unavailable");
        }
        *self.failure.lock() = Some(cause);
        self.lanes[lanes].iter().for_each(|lane| lane.is_up.store(false, Ordering::Release));
    }

    /// Connects while a lane is down, which also finds a new primary. Checks the servers in turn.
    async fn watch_servers(&self) {
        for turn in (0..LANES).cycle() {
            let Some(window_key) = self.journal.window_key() else {
                tokio::time::sleep(CHECK_INTERVAL / 10).await;
                continue;
            };
            let is_current =
                self.client.load().as_ref().is_some_and(|it| it.window_key == window_key);
            let was_down = self.failure().is_some();
            if !is_current || self.lanes_down() > 0 {
                let connected = match Servers::read(self.settings()) {
                    Ok(servers) => servers.connect(window_key).await,
                    Err(fault) => Err(fault.to_string()),
                };
                match connected {
                    Ok(client) => self.client.store(Some(Arc::new(client))),
                    Err(cause) if !is_current || self.lanes_down() == LANES => {
                        self.client.store(None);
                        self.fail(0..LANES, cause);
                    }
                    Err(_) => {}
                }
            }
            if let Some(client) = self.client.load_full() {
                let is_due = |lane: &usize| {
                    *lane == turn || !self.lanes[*lane].is_up.load(Ordering::Acquire)
                };
                join_all((0..LANES).filter(is_due).map(|lane| self.check(&client, lane))).await;
            }
            if was_down && self.lanes_down() == 0 {
                tracing::info!("Valkey is in use again");
            }
            metrics::gauge!("verdict_valkey_lanes_down").set(self.lanes_down() as f64);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Checks the server of a lane, and reads its cursors.
    async fn check(&self, client: &Client, lane: usize) {
        let state = match client.server_state(lane).await {
            Ok(state) => state,
            Err(error) => return self.fail(lane..lane + 1, error.to_string()),
        };
        let before = self.servers.lock().insert(state.run.clone(), (Instant::now(), state.clone()));
        self.servers.lock().retain(|_, (at, _)| at.elapsed() < SERVER_RETENTION);
        // No cursor shows an eviction.
        if before.is_some_and(|(_, it)| it.evicted_keys < state.evicted_keys) {
            let filling = Arc::clone(&self.filling);
            let mark = move || filling.record_valkey_loss(|_| Some(clock::now()));
            let _ = spawn::blocking("valkey", mark).await;
        }
        if let Some(refusal) = state.refusal {
            return self.fail(0..LANES, refusal);
        }
        let _turn = self.lanes[lane].turn.lock().await;
        if self.send(client, lane, None).await {
            self.lanes[lane].is_up.store(true, Ordering::Release);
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
            let send = |lane| {
                self.send_waiting(
                    &client,
                    lane,
                    &journals,
                    Batch { journal, entries: Vec::new(), end, complete_at: Some(taken) },
                )
            };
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
        let needs_heartbeat = match journal.id() == self.journal.id() {
            true => {
                view.age(cursor.complete_ms) + self.filling.peers.now().saturating_sub(view.asked)
                    >= idle
            }
            false => cursor.run != journal.valkey().opened_at.0 || cursor.complete_ms < cursor.run,
        };
        let has_work =
            journal.valkey().waiting.has_before(number, end) || !lane.cancelled.lock().is_empty();
        lane.is_up.load(Ordering::Acquire) && (has_work || needs_heartbeat)
    }

    async fn send_waiting(
        &self,
        client: &Client,
        lane: usize,
        journals: &[Journal],
        all: Batch<'_>,
    ) {
        let Ok(_turn) = self.lanes[lane].turn.try_lock() else { return };
        let from = self.next_place(all.journal, lane);
        let Some((entries, end)) = all.journal.valkey().waiting.batch(lane, from, all.end) else {
            return;
        };
        // The other members know nothing of this node's inherited journals.
        let is_complete =
            end >= all.end && journals.iter().all(|it| self.backlog(it, lane).is_none());
        let complete_at = all.complete_at.filter(|_| is_complete);
        self.send(client, lane, Some(Batch { entries, end, complete_at, ..all })).await;
    }

    /// Sends a batch, or only reads the cursors. The caller holds the lane's turn.
    async fn send(&self, client: &Client, number: usize, batch: Option<Batch<'_>>) -> bool {
        let lane = &self.lanes[number];
        let view = lane.view.load_full();
        let journal = batch.as_ref().map_or(&self.journal, |batch| batch.journal);
        let expected = view.cursor(journal.id());
        let run = journal.valkey().opened_at.0;
        let own_start = self.journal.valkey().start().unwrap_or_default().at_ms;
        let started_ms = own_start.min(view.started_ms.unwrap_or(own_start));
        let cancelled = batch.as_ref().map(|_| std::mem::take(&mut *lane.cancelled.lock()));
        let add_arguments = |command: &mut Cmd| {
            command.arg(&journal.id().0.to_le_bytes()[..]);
            let Some(batch) = &batch else { return };
            let next = Cursor { place: batch.end, run, started_ms, complete_ms: 0 };
            command.arg(expected.words()[..2].as_flattened()).arg(next.words().as_flattened());
            command.arg(
                batch
                    .complete_at
                    .map(|at| at.elapsed().as_millis().to_string())
                    .unwrap_or_default(),
            );
            batch.entries.iter().for_each(|entry| add_entry(command, entry));
            for (key, id) in cancelled.iter().flatten() {
                command.arg(key.text()).arg(&id.to_le_bytes()[..]).arg(0).arg(0).arg("");
            }
        };
        let asked = self.filling.peers.now();
        let (server_ms, age_ms, cursors, long): Sent =
            match client.run(&SEND, number, add_arguments).await {
                Ok(response) => response,
                Err(error) => {
                    self.fail(number..number + 1, error.to_string());
                    return false;
                }
            };
        lane.born_ms.store(clock::now().0 - age_ms, Ordering::Relaxed);
        let view = view.next(&cursors, server_ms, asked);
        let cursor = view.cursor(journal.id());
        if expected.run == run && cursor.run > run {
            self.fail(
                number..number + 1,
                "another node sends this node's journal: this node was removed or cloned".into(),
            );
            return false;
        }
        if let Some(lost_ms) = self.filling.lost_until_ms() {
            let complete_ms = view.cursor(self.journal.id()).complete_ms;
            let is_set_back = clock::now().0 - (server_ms - complete_ms) < lost_ms;
            if is_set_back || batch.is_none() {
                let knows_more = self
                    .lanes
                    .iter()
                    .any(|it| (1..lost_ms).contains(&it.born_ms.load(Ordering::Relaxed)));
                let filling = Arc::clone(&self.filling);
                let _ = spawn::blocking("valkey", move || {
                    filling.observe_valkey(knows_more, is_set_back)
                })
                .await;
            }
        }
        lane.view.store(Arc::new(view));
        journal.valkey().waiting.confirm(number, cursor.next_place(journal));
        join_all(long.iter().map(|(key, old)| fold(client, number, key, old))).await;
        true
    }

    async fn send_lost(&self) {
        // Lanes that lack little take turns with those that lack much.
        for prefers_newest in [true, false].into_iter().cycle() {
            let mut has_sent = false;
            for journal in self.journals() {
                has_sent |= self.send_page(&journal, prefers_newest).await.is_some();
            }
            if !has_sent {
                tokio::time::sleep(CHECK_INTERVAL / 10).await;
            }
        }
    }

    /// Sends one page of a journal to all lanes that lack it.
    async fn send_page(&self, journal: &Journal, prefers_newest: bool) -> Option<()> {
        let starts = (0..LANES).filter_map(|lane| Some(self.backlog(journal, lane)?.start));
        let from = if prefers_newest { starts.max() } else { starts.min() }?;
        let client = &self.client.load_full()?;
        let range = Place(from)..journal.places().end;
        journal.sync_all_written().await.ok()?;
        let (filling, source) = (Arc::clone(&self.filling), journal.clone());
        let read = move || {
            let page = source.valkey_page(&range);
            let (entries, next, has_loss) = match page {
                Ok(page) => (page.entries, page.next, page.has_loss),
                Err(JournalError::Corrupted { .. }) => {
                    (Vec::new(), range.end.min(Place::new(range.start.segment() + 1, 0)), true)
                }
                Err(error) => return Err(error),
            };
            let has_loss = has_loss || filling.has_corrupted(range.start..next);
            let unreadable = has_loss.then(|| source.newest_time_at(range.start));
            filling
                .record_valkey_loss(|flow| source.dropped_after(flow, range.start).max(unreadable));
            Ok((entries, next.0))
        };
        let (entries, end) = match spawn::blocking("valkey", read).await.ok()? {
            Ok(page) => page,
            Err(error) => {
                tracing::warn!(%error, "the journal cannot be read for Valkey: check the disk and the archive");
                tokio::time::sleep(CHECK_INTERVAL * 8).await;
                return None;
            }
        };
        let entries = &entries;
        let send = |lane: usize| async move {
            let _turn = self.lanes[lane].turn.lock().await;
            let Some(lacking) =
                self.backlog(journal, lane).filter(|it| (from..end).contains(&it.start))
            else {
                return;
            };
            let entries: Vec<_> = entries
                .iter()
                .filter(|it| it.key.lane() == lane && it.place >= lacking.start)
                .cloned()
                .collect();
            metrics::counter!("verdict_valkey_resent_total").increment(entries.len() as u64);
            self.send(client, lane, Some(Batch { journal, entries, end, complete_at: None })).await;
        };
        join_all((0..LANES).map(send)).await;
        Some(())
    }
}

/// Folds the tail of a key. After a failure the next entry causes another attempt.
async fn fold(client: &Client, lane: usize, key: &str, old: &[u8]) {
    let Some(new) = Parts::split(old).and_then(|it| it.fold(rand::random(), clock::now())) else {
        return;
    };
    drop(client.run::<()>(&FOLD, lane, |command| _ = command.arg(key).arg(old).arg(&new)).await);
}
