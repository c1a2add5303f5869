//! Filling for windows in Valkey. No checkpoint holds their events, so each step is a frame with its
//! cursor. A fill follows these frames before it reads any record, and so repeats nothing after a crash.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_decisions::CompiledFlow;
use verdict_journal::{PastEvents, Place};

use super::ledger::{Cursor, WindowId, date_loss};
use super::scan::{Job, Scan, Sources};
use super::{Filling, coverage, report};
use crate::error::RuntimeError;

/// The pause of a fill whose last frame has not reached Valkey, or whose range lacks a witness or a claim.
const SENDING_PAUSE: Duration = Duration::from_millis(10);

/// The lengths of the windows in Valkey.
pub(crate) struct ValkeyWindows {
    /// Those that count, the shortest first.
    pub counting_ms: Vec<u64>,
    /// The longest, also of those that have stopped: a rollback expects their events.
    pub longest_ms: Option<u64>,
}

impl Filling {
    pub(crate) fn valkey_windows(&self) -> ValkeyWindows {
        let known = self.known.lock();
        let entries = known.book.iter().flat_map(|book| book.ledger.windows.values());

        let mut windows = ValkeyWindows { counting_ms: Vec::new(), longest_ms: None };
        for entry in entries.filter(|entry| entry.in_valkey) {
            windows.longest_ms = windows.longest_ms.max(Some(entry.window_ms));
            if entry.stopped.is_none() {
                windows.counting_ms.push(entry.window_ms);
            }
        }
        windows.counting_ms.sort_unstable();
        windows
    }

    pub(super) fn cursor_of(&self, window: WindowId) -> Cursor {
        let known = self.known.lock();
        known.book.as_ref().and_then(|book| book.progress.get(&window).cloned()).unwrap_or_default()
    }

    /// Fills a part of one gap. Blocking.
    pub(super) fn step_in_valkey(
        &self,
        sources: Sources<'_>,
        job: &Job,
    ) -> Result<bool, RuntimeError> {
        if self.follow_frames(job)? {
            return Ok(true);
        }

        let is_down = sources.claims.is_some_and(|claims| !claims.is_up());
        let waits_for_claim = is_down && !self.announced_windows(job).is_empty();
        if waits_for_claim || self.waits_for_witnesses(job) {
            std::thread::sleep(SENDING_PAUSE);
            return Ok(false);
        }

        let _erasures = self.journal.delay_erasures();
        let mut scanned = Scan::new(sources, job).run()?;
        if !scanned.for_valkey.is_empty() {
            if self.skip_inherited_steps(job)? {
                return self.follow_frames(job);
            }
            if self.announce_range(job) && self.waits_for_witnesses(job) {
                return Ok(false);
            }
            if let Some(claims) = sources.claims
                && !self.claim_range(claims, job)?
            {
                std::thread::sleep(SENDING_PAUSE);
                return Ok(false);
            }

            self.note_backfill(&job.flow);
        }
        for (counter, loss) in job.counters.iter().zip(scanned.losses) {
            let cursor_id = job.cursor_id(counter);
            let mut cursor = self.cursor_of(cursor_id);
            let from = std::mem::replace(&mut cursor.filled, scanned.next);
            loss.into_iter().for_each(|loss| loss.raise(&mut cursor.loss));
            let events = scanned.for_valkey.remove(&counter.id).unwrap_or_default();
            self.journal.append_fill(
                &job.flow,
                cursor_id,
                from,
                &events,
                &coverage::encode(&cursor),
            )?;
            if let Some(book) = &mut self.known.lock().book {
                *book.records.entry(counter.id).or_default() += scanned.records;
            }
        }
        self.journal.add_past(&job.flow, scanned.past, None);
        self.follow_frames(job)
    }

    /// Moves the cursors over their next frames. Returns whether any window had one.
    fn follow_frames(&self, job: &Job) -> Result<bool, RuntimeError> {
        let mut has_frame = false;
        for counter in &job.counters {
            let cursor_id = job.cursor_id(counter);
            let Some((place, cursor)) =
                self.journal.find_fill(cursor_id, self.cursor_of(cursor_id).filled)?
            else {
                continue;
            };
            has_frame = true;
            let cursor: Cursor = coverage::decode(&cursor);
            let is_last = cursor.filled >= job.range.end;
            // The members take the window for filled as soon as this node announces that.
            if is_last && !self.journal.valkey().waiting.is_sent(place.after().0) {
                std::thread::sleep(SENDING_PAUSE);
                break;
            }
            let Some(book) = &mut self.known.lock().book else { break };
            book.progress.insert(cursor_id, cursor);
            self.journal.add_past(
                &job.flow,
                PastEvents::default(),
                Some(coverage::encode(&book.progress)),
            );
            if is_last {
                self.announce(book);
                report::log_end(book, counter);
            }
        }
        Ok(has_frame)
    }

    /// Returns whether Valkey may still have counts of a flow that has left it.
    pub(crate) fn was_in_valkey(&self, flow: &CompiledFlow) -> bool {
        let known = self.known.lock();
        let entries = known.book.iter().flat_map(|book| book.ledger.windows.values());
        let mut left = entries
            .filter(|it| it.in_valkey && it.stopped.is_some())
            .filter_map(|it| it.flow.as_deref());
        left.any(|name| flow.counted_flows().iter().any(|counted| **counted == *name))
    }

    /// Returns whether a Valkey that began at `born_ms` may have an event whose record is lost.
    pub(crate) fn may_be_only_in_valkey(&self, flow: &str, at_ms: i64, born_ms: i64) -> bool {
        let of_any_node_ms = self.doubts.read().newest_loss_ms();
        let known = self.known.lock();
        let entries = known.book.iter().flat_map(|book| book.ledger.windows.values());
        let mut counting = entries
            .filter(|it| it.in_valkey && it.stopped.is_none() && it.flow.as_deref() == Some(flow));
        counting.any(|entry| {
            let Some(lost_ms) =
                entry.lost_ms.max(of_any_node_ms).filter(|lost_ms| born_ms < *lost_ms)
            else {
                return false;
            };
            // Lost imports have any time. After the statement, an older event is new history.
            let is_stated = entry.statement.is_some_and(|it| it.at_ms >= lost_ms);
            at_ms <= lost_ms && (at_ms >= born_ms || !is_stated)
        })
    }

    /// Returns the time until which this node has lost records.
    pub(crate) fn lost_until_ms(&self) -> Option<i64> {
        Some(self.lost_ms.load(Ordering::SeqCst)).filter(|at| *at != coverage::COMPLETE)
    }

    /// Records that a flow gets an event which a lost record may have had. Blocking.
    pub(crate) fn note_refill(&self, flow: &str, at_ms: i64) {
        if Some(at_ms) <= self.lost_until_ms()
            && let Some(book) = &mut self.known.lock().book
            && book.ledger.refilled.insert(flow.to_owned())
        {
            self.announce(book);
        }
    }

    /// Records whether Valkey has counts of lost records. A statement or an acceptance that rests on those
    /// ends if a lane `is_set_back` to a time before the loss. Blocking.
    pub(crate) fn observe_valkey(&self, knows_more: bool, is_set_back: bool) {
        let Some(book) = &mut self.known.lock().book else { return };
        let knew_more = std::mem::replace(&mut book.ledger.valkey_knows_more, knows_more);
        let now_ms = verdict_supervision::clock::now().0;
        for entry in
            book.ledger.windows.values_mut().filter(|it| it.in_valkey && knew_more && is_set_back)
        {
            if entry.lost_ms <= book.ledger.accepted_ms {
                entry.valkey_lost_ms = entry.valkey_lost_ms.max(entry.lost_ms);
            }
            if entry
                .statement
                .is_some_and(|it| (Some(it.from_ms)..=Some(it.at_ms)).contains(&entry.lost_ms))
            {
                entry.statement = Some(super::Statement { at_ms: now_ms, from_ms: now_ms });
            }
        }
        if !book.is_stored() {
            self.announce(book);
        }
    }

    /// Returns whether a start has skipped records in a range.
    pub(crate) fn has_corrupted(&self, range: Range<Place>) -> bool {
        let known = self.known.lock();
        known
            .book
            .iter()
            .flat_map(|book| &book.ledger.corrupted)
            .any(|it| it.start < range.end && range.start < it.end)
    }

    /// Records the time until which Valkey has lost the events of each flow for good. Blocking.
    pub(crate) fn record_valkey_loss(&self, until: impl Fn(&str) -> Option<TimestampMs>) {
        let Some(book) = &mut self.known.lock().book else { return };
        let now_ms = verdict_supervision::clock::now().0;
        for entry in book.ledger.windows.values_mut().filter(|entry| entry.in_valkey) {
            let Some(flow) = entry.flow.as_deref() else { continue };
            let Some(TimestampMs(mut until_ms)) = until(flow) else { continue };
            if self.first_events.get(flow).is_none_or(|first| first.0 <= until_ms) {
                until_ms = date_loss(entry.window_ms, until_ms, now_ms);
            }

            if Some(until_ms) > entry.valkey_lost_ms {
                entry.valkey_lost_ms = Some(until_ms);
                // An earlier statement that the past is complete was about the lost events.
                entry
                    .statement
                    .iter_mut()
                    .for_each(|it| *it = super::Statement { at_ms: now_ms, from_ms: now_ms });
            }
        }
        if !book.is_stored() {
            self.announce(book);
        }
    }
}
