//! The refill, which reads from the journals what Valkey lacks and the outbox no longer has.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use verdict_config::TimestampMs;
use verdict_journal::{
    Journal, JournalError, JournalId, Place as Offset, ValkeyErasures, ValkeyPage,
};
use verdict_supervision::{clock, spawn};
use verdict_windows::Frozen;
use verdict_windows::valkey::{LANES, Placed};

use super::Valkey;
use super::client::Client;
use super::cursor::Cursor;
use super::feed::Feed;
use super::sender::Batch;
use super::stages::Plan;

const IDLE_INTERVAL: Duration = Duration::from_millis(25);
const REPLICAS_IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after an error of the disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// An old plan is right, but skips less than it could.
const PLAN_LIFETIME: Duration = Duration::from_secs(10);

/// The running refill of one journal.
struct Refill {
    plan: Plan,
    planned: Instant,
    started: Instant,
    read_bytes: u64,
    /// Lanes that lack little take turns with those that lack much.
    prefers_newest: bool,
    erasures: ValkeyErasures,
}

/// A lane that lacks entries.
struct Need {
    lane: usize,
    cursor: Cursor,
    floor: u64,
}

impl Need {
    /// Returns the offset of the next entry. New entries go before those of a gap.
    fn start(&self) -> u64 {
        let gap = self.cursor.gap.filter(|_| self.cursor.offset >= self.floor);
        gap.map_or(self.cursor.offset, |gap| gap.stage_offset)
    }
}

struct Page {
    range: Range<u64>,
    entries: Vec<Placed>,
}

/// Returns the time until which a journal has dropped records after an offset, unless frozen buckets
/// have them all.
fn expired(journal: &Journal, flow: &str, from: Offset, frozen: Frozen) -> Option<TimestampMs> {
    journal.dropped_after(flow, from).filter(|until| Frozen::Until(until.0) > frozen)
}

async fn pause_after(error: &str) {
    tracing::warn!(%error, "the journal cannot be read for Valkey: check the disk and the archive");
    tokio::time::sleep(RETRY_INTERVAL).await;
}

impl Valkey {
    /// Refills from the journals that this node writes, or else from replicas, which are slow to open.
    pub(super) async fn refill(&self, from_replicas: bool) {
        let mut running: BTreeMap<JournalId, Refill> = BTreeMap::new();
        loop {
            let (feeds, idle) = if from_replicas {
                (self.replica_feeds().await, REPLICAS_IDLE_INTERVAL)
            } else {
                (self.journals().into_iter().map(Feed::owned).collect(), IDLE_INTERVAL)
            };

            let mut earlier = std::mem::take(&mut running);
            let mut seconds_left = None;
            for feed in feeds {
                let id = feed.journal.id();
                if let Some(refill) = self.step(&feed, earlier.remove(&id)).await {
                    seconds_left = seconds_left.max(self.estimate(&feed, &refill));
                    running.insert(id, refill);
                }
            }

            self.publish_estimate(from_replicas, seconds_left);
            if running.is_empty() {
                tokio::time::sleep(idle).await;
            }
        }
    }

    fn need(&self, feed: &Feed, lane: usize) -> Option<Need> {
        if !self.is_up(lane) || self.storage.is_full(lane) || self.holds_writes(lane) {
            return None;
        }

        // A batch stores its view before it raises the floor.
        let floor = feed.floor(lane);
        let cursor = self.resume(feed, lane)?;
        (cursor.offset < floor || cursor.gap.is_some()).then_some(Need { lane, cursor, floor })
    }

    fn needs(&self, feed: &Feed) -> Vec<Need> {
        (0..LANES).filter_map(|lane| self.need(feed, lane)).collect()
    }

    /// Returns the seconds that a refill still takes at its rate so far.
    fn estimate(&self, feed: &Feed, refill: &Refill) -> Option<u64> {
        let needs = self.needs(feed);
        let left = needs.iter().map(|need| refill.plan.bytes_left(&need.cursor, need.floor));

        let left_ms = (u128::from(left.max()?) * refill.started.elapsed().as_millis())
            .checked_div(refill.read_bytes.into())?;
        u64::try_from(left_ms / 1_000 + 1).ok()
    }

    fn publish_estimate(&self, from_replicas: bool, seconds: Option<u64>) {
        let mut estimates = self.seconds_left.lock();
        if std::mem::replace(&mut estimates[usize::from(from_replicas)], seconds) != seconds {
            let longest = estimates.iter().flatten().max().copied().unwrap_or(0);
            metrics::gauge!("verdict_valkey_refill_seconds_left").set(longest as f64);
        }
    }

    /// Returns a warning while this node refills.
    pub(super) fn describe_refill(&self) -> Option<String> {
        let seconds = self.seconds_left.lock().iter().flatten().max().copied();
        let mut feeds = self.journals().into_iter().map(Feed::owned);
        let left = match seconds {
            None if feeds.all(|feed| self.needs(&feed).is_empty()) => return None,
            None => "the time left is not measured yet".to_owned(),
            Some(seconds @ ..120) => format!("about {seconds} s left"),
            Some(seconds @ 120..7_200) => format!("about {} minutes left", seconds / 60),
            Some(seconds) => format!("about {} hours left", seconds / 3_600),
        };

        Some(format!(
            "Valkey lacks events that this node is sending again ({left}): decisions say \
             windows_partial until their windows are restored"
        ))
    }

    async fn plan(&self, feed: &Feed) -> Option<Plan> {
        let backfill = Arc::clone(&self.backfill);
        let journal = feed.journal.clone();
        let end = feed.end();
        let is_own = journal.id() == self.journal.id();
        let started_ms = self.journal.valkey().start().unwrap_or_default().at_ms;

        let plan = move || {
            let extent = journal.valkey_extent(end);
            let mut windows = backfill.valkey_windows();
            if !is_own && extent.oldest_ms < started_ms {
                // It may have events of a deleted window that this node never knew, and that can return.
                windows.longest_ms = None;
            }
            Plan::new(extent, &windows, clock::now().0)
        };
        spawn::blocking("valkey", plan).await.ok()
    }

    /// Moves cursors or sends one page. Returns `None` if there is nothing to do, or after an error.
    async fn step(&self, feed: &Feed, earlier: Option<Refill>) -> Option<Refill> {
        let needs = self.needs(feed);
        let client = self.client.load_full().filter(|_| !needs.is_empty())?;

        let now = Instant::now();
        let mut refill = match earlier {
            Some(refill) if refill.planned.elapsed() < PLAN_LIFETIME => refill,
            Some(refill) => Refill { plan: self.plan(feed).await?, planned: now, ..refill },
            None => Refill {
                plan: self.plan(feed).await?,
                planned: now,
                started: now,
                read_bytes: 0,
                prefers_newest: false,
                erasures: ValkeyErasures::default(),
            },
        };

        // A power loss must take nothing from the journal that a cursor has passed.
        let end = feed.end();
        feed.journal.sync_all_written().await.ok()?;

        let frozen = self
            .frozen_in(&client, &feed.journal, needs.iter().map(|need| need.lane).collect())
            .await?;
        if !self.jump(&client, feed, &refill.plan, &needs, frozen).await? {
            refill.prefers_newest = !refill.prefers_newest;
            let starts = needs.iter().map(Need::start);
            let from = if refill.prefers_newest { starts.max() } else { starts.min() }?;

            let mut page = self.read_page(feed, Offset(from)..end, frozen).await?;
            refill.erasures = self.read_erasures(feed, &page, refill.erasures).await?;
            page.entries.retain(|placed| !refill.erasures.covers(placed));

            let sends = needs.iter().map(|need| self.send_page(&client, feed, need.lane, &page));
            join_all(sends).await;
            refill.read_bytes += refill.plan.bytes_in(page.range);
        }
        Some(refill)
    }

    /// Moves the cursors that need no entries for it. Returns whether there were any.
    async fn jump(
        &self,
        client: &Client,
        feed: &Feed,
        plan: &Plan,
        needs: &[Need],
        frozen: Frozen,
    ) -> Option<bool> {
        let origin = |cursor: &Cursor| cursor.gap.map_or(cursor.offset, |gap| gap.start);
        let mut lanes = Vec::new();
        let mut oldest = u64::MAX;
        for need in needs {
            if plan.jump(need.cursor, need.floor).is_some() {
                lanes.push(need.lane);
                oldest = oldest.min(origin(&need.cursor));
            }
        }
        if lanes.is_empty() {
            return Some(false);
        }

        // Retention may have dropped records that a window still needs.
        let backfill = Arc::clone(&self.backfill);
        let journal = feed.journal.clone();
        let record = move || {
            backfill.record_valkey_loss(|flow| expired(&journal, flow, Offset(oldest), frozen))
        };
        spawn::blocking("valkey", record).await.ok()?;

        let send = |lane: usize| async move {
            let _turn = self.lanes[lane].turn.lock().await;
            let need = self.need(feed, lane).filter(|need| origin(&need.cursor) >= oldest);
            if let Some(next) = need.and_then(|need| plan.jump(need.cursor, need.floor)) {
                let batch = Batch { feed, entries: Vec::new(), next, complete_at: None };
                self.send(client, lane, Some(batch)).await;
            }
        };
        join_all(lanes.into_iter().map(send)).await;
        Some(true)
    }

    /// Reads the first entries in a range that have not expired, and records those that are gone.
    async fn read_page(&self, feed: &Feed, range: Range<Offset>, frozen: Frozen) -> Option<Page> {
        let backfill = Arc::clone(&self.backfill);
        let journal = feed.journal.clone();
        let is_owner = feed.replica_end.is_none();

        let read = move || {
            let start = range.start;
            let page = match journal.valkey_page(&range) {
                Ok(page) => page,
                Err(JournalError::Corrupted { .. }) => {
                    let next = range.end.min(Offset::new(start.segment() + 1, 0));
                    ValkeyPage { next, has_loss: true, ..ValkeyPage::default() }
                }
                Err(error) => return Err(error.to_string()),
            };

            let ValkeyPage { mut entries, next, has_loss } = page;
            if has_loss && !is_owner {
                return Err("a replica has a corrupted frame, which waits for its owner".to_owned());
            }

            let has_loss = has_loss || (is_owner && backfill.has_corrupted(start..next));
            let unreadable = has_loss.then(|| journal.newest_time_at(start));
            backfill
                .record_valkey_loss(|flow| expired(&journal, flow, start, frozen).max(unreadable));

            let now = clock::now();
            entries.retain(|placed| placed.entry.lifetime_ms(now) != Some(0));
            Ok(Page { range: start.0..next.0, entries })
        };

        match spawn::blocking("valkey", read).await.ok()? {
            Ok(page) => Some(page).filter(|page| !page.range.is_empty()),
            Err(error) => {
                pause_after(&error).await;
                None
            }
        }
    }

    /// Adds the erasures that can cover the entries of a page.
    async fn read_erasures(
        &self,
        feed: &Feed,
        page: &Page,
        mut erasures: ValkeyErasures,
    ) -> Option<ValkeyErasures> {
        // A removal or an erasure can have a much older time than its frame.
        let additions = page
            .entries
            .iter()
            .filter(|placed| !placed.entry.source.takes_out && !placed.entry.is_erasure());
        let oldest_ms = additions.map(|placed| placed.entry.source.received_ms).min();
        let Some(since_ms) = oldest_ms.filter(|at_ms| feed.journal.may_have_erased(*at_ms)) else {
            return Some(erasures);
        };

        // Only the own journal has the erasures since the owner of another one has left.
        let mut journals = vec![feed.journal.clone(), self.journal.clone()];
        while let Some(journal) = journals.last().cloned() {
            let read =
                move || erasures.read_back(&journal, since_ms).map(|is_done| (erasures, is_done));
            match spawn::blocking("valkey", read).await.ok()? {
                Ok((more, is_done)) => {
                    erasures = more;
                    if is_done {
                        journals.pop();
                    }
                }
                Err(error) => {
                    pause_after(&error.to_string()).await;
                    return None;
                }
            }
        }
        Some(erasures)
    }

    /// Sends a lane's share of a page, if the lane continues within it.
    async fn send_page(&self, client: &Client, feed: &Feed, lane: usize, page: &Page) {
        let _turn = self.lanes[lane].turn.lock().await;
        let Some(need) = self.need(feed, lane) else { return };
        let start = need.start();
        if !page.range.contains(&start) {
            return;
        }

        let is_needed = |placed: &&Placed| placed.key.lane() == lane && placed.place >= start;
        let mut entries: Vec<Placed> = page.entries.iter().filter(is_needed).cloned().collect();

        let mut next = need.cursor;
        if next.offset < need.floor {
            next.advance(&mut entries, page.range.end);
        } else {
            next.advance_stage(&mut entries, page.range.end);
        }

        metrics::counter!("verdict_valkey_resent_total").increment(entries.len() as u64);
        self.send(client, lane, Some(Batch { feed, entries, next, complete_at: None })).await;
    }
}
