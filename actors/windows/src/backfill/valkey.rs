//! The backfill of windows in Valkey. No checkpoint holds their events, so each step is a frame with its
//! cursor. A backfill follows these frames before it reads any record, and so repeats nothing after a crash.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_decisions::CompiledFlow;
use verdict_journal::{Journal, JournalError, PastEvents, Place as Offset, RecordReadError};
use verdict_rules::window::WindowSpan;
use verdict_supervision::clock;
use verdict_windows::Frozen;

use super::coverage::partial_until_ms;
use super::ledger::{Cursor, Entry, Statement, WindowId, date_loss};
use super::scan::{Job, Scan, Sources};
use super::tracker::Tracker;
use super::{Backfill, coverage, report};

/// The pause of a backfill whose last frame has not reached Valkey.
const SENDING_PAUSE: Duration = Duration::from_millis(10);

/// The lengths of the windows in Valkey.
pub(crate) struct ValkeyWindows {
    /// Those that count, the shortest first.
    pub counting_ms: Vec<u64>,
    /// The longest, also of those that have stopped: a rollback expects their events.
    pub longest_ms: Option<u64>,
}

/// Returns the cursor after the last step that a journal has of a backfill from an offset. Blocking.
fn last_step(journal: &Journal, cursor_id: WindowId, from: Offset) -> Result<Cursor, JournalError> {
    let mut last = Cursor { filled: from, loss: None };
    while let Some((_, bytes)) = journal.find_fill(cursor_id, last.filled)? {
        let next: Cursor = coverage::decode(&bytes);
        if next.filled <= last.filled {
            break;
        }
        last = next;
    }
    Ok(last)
}

impl Backfill {
    pub(crate) fn valkey_windows(&self) -> ValkeyWindows {
        let known = self.known.lock();
        let entries = known.tracker.iter().flat_map(|tracker| tracker.ledger.windows.values());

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

    fn cursor_of(&self, window: WindowId) -> Cursor {
        let known = self.known.lock();
        known
            .tracker
            .as_ref()
            .and_then(|tracker| tracker.progress.get(&window).cloned())
            .unwrap_or_default()
    }

    /// Backfills a part of one gap. Blocking.
    pub(super) fn step_in_valkey(
        &self,
        sources: Sources<'_>,
        job: &Job,
    ) -> Result<bool, RecordReadError> {
        if self.follow_frames(job)? {
            return Ok(true);
        }

        if self.skip_inherited_steps(job)? {
            return self.follow_frames(job);
        }

        let _erasures = self.journal.delay_erasures();
        let mut scanned = Scan::new(sources, job).run()?;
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
            if let Some(tracker) = &mut self.known.lock().tracker {
                *tracker.records.entry(counter.id).or_default() += scanned.records;
            }
        }
        self.journal.add_past(&job.flow, scanned.past, None);
        self.follow_frames(job)
    }

    /// Skips the steps that earlier owners of a journal have written, because the heir sends those frames.
    /// Returns whether there were any. Blocking.
    fn skip_inherited_steps(&self, job: &Job) -> Result<bool, JournalError> {
        let Some(pass) = &job.pass else { return Ok(false) };
        let has_key = |journal: &&Journal| journal.window_key() == self.journal.window_key();

        let mut has_skipped = false;
        for (counter, share) in job.counters.iter().zip(&job.shares) {
            let cursor_id = job.cursor_id(counter);
            let known = self.cursor_of(cursor_id);
            if known.filled != share.offset {
                continue;
            }

            let mut next = known.clone();
            for journal in job.inherited.iter().filter(has_key) {
                let id = if journal.id() == pass.journal.id() { counter.id } else { cursor_id };
                for from in [Offset::default(), next.filled] {
                    let last = last_step(journal, id, from)?;
                    next.filled = next.filled.max(last.filled);
                    last.loss.into_iter().for_each(|loss| loss.raise(&mut next.loss));
                }
            }

            if next.filled > known.filled {
                let cursor = coverage::encode(&next);
                self.journal.append_fill(
                    &job.flow,
                    cursor_id,
                    known.filled,
                    &PastEvents::default(),
                    &cursor,
                )?;
                has_skipped = true;
            }
        }
        Ok(has_skipped)
    }

    /// Moves the cursors over their next frames. Returns whether any window had one.
    fn follow_frames(&self, job: &Job) -> Result<bool, RecordReadError> {
        let mut has_frame = false;
        for counter in &job.counters {
            let cursor_id = job.cursor_id(counter);
            let Some((offset, cursor)) =
                self.journal.find_fill(cursor_id, self.cursor_of(cursor_id).filled)?
            else {
                continue;
            };
            has_frame = true;
            let cursor: Cursor = coverage::decode(&cursor);
            let is_last = cursor.filled >= job.range.end;
            // The members treat the window as complete as soon as this node announces that.
            if is_last && !self.journal.valkey().waiting.is_sent(offset.after().0) {
                std::thread::sleep(SENDING_PAUSE);
                break;
            }
            let Some(tracker) = &mut self.known.lock().tracker else { break };
            tracker.progress.insert(cursor_id, cursor);
            self.journal.add_past(&job.flow, PastEvents::default(), Some(tracker.encode_note()));
            if is_last {
                if let Some(entry) = tracker.ledger.windows.get_mut(&counter.id) {
                    entry.last_step = Some(offset);
                }
                self.announce(tracker);
                report::log_end(tracker, counter);
            }
        }
        Ok(has_frame)
    }

    /// Returns whether Valkey may still have counts of a flow that has left it.
    pub(crate) fn was_in_valkey(&self, flow: &CompiledFlow) -> bool {
        let known = self.known.lock();
        let entries = known.tracker.iter().flat_map(|tracker| tracker.ledger.windows.values());
        let mut left = entries
            .filter(|it| it.in_valkey && it.stopped.is_some())
            .filter_map(|it| it.flow.as_deref());
        left.any(|name| flow.counted_flows().iter().any(|counted| **counted == *name))
    }

    /// Returns the time until which this node has lost records.
    pub(crate) fn lost_until_ms(&self) -> Option<i64> {
        Some(self.lost_ms.load(Ordering::SeqCst)).filter(|at| *at != coverage::COMPLETE)
    }

    /// Records that a generation in Valkey has counts of lost records. Blocking.
    pub(crate) fn mark_stale(&self, generation: i64) -> Result<(), JournalError> {
        let Some(tracker) = &mut self.known.lock().tracker else { return Ok(()) };
        if tracker.ledger.generation.id == generation && tracker.ledger.stale_ms.is_none() {
            tracker.ledger.mark_stale(clock::now().0);
            self.announce(tracker);
        }
        tracker.try_store(&self.journal)
    }

    /// Begins the next generation in Valkey, unless the present one is younger than the loss, or the loss
    /// has left all windows. Without room for the refill, it only ends a mark that needs none. Blocking.
    pub(crate) fn end_stale(&self, born_ms: i64, has_room: bool) {
        let Some(tracker) = &mut self.known.lock().tracker else { return };
        let Some(stale_ms) = tracker.ledger.stale_ms else { return };

        let now = clock::now();
        let includes_loss = |entry: &Entry| {
            entry.in_valkey && now.0 < partial_until_ms(WindowSpan::new(entry.window_ms), stale_ms)
        };
        if born_ms <= stale_ms && tracker.ledger.windows.values().any(includes_loss) {
            if !has_room {
                return;
            }

            let (next, dropped) = tracker.ledger.generation.next(tracker.ledger.frozen(), now);
            if let Frozen::Until(until_ms) = dropped {
                self.lose_in_valkey(tracker, |_| Some(TimestampMs(until_ms)));
            }
            tracing::warn!(
                generation = next.id,
                "Valkey has counts of lost records, and is refilled under a new prefix"
            );
            tracker.ledger.generation = next;
        }

        tracker.ledger.stale_ms = None;
        self.announce(tracker);
    }

    /// Returns whether a start has skipped records in a range.
    pub(crate) fn has_corrupted(&self, range: Range<Offset>) -> bool {
        let known = self.known.lock();
        known
            .tracker
            .iter()
            .flat_map(|tracker| &tracker.ledger.corrupted)
            .any(|it| it.start < range.end && range.start < it.end)
    }

    /// Records the time until which Valkey has lost the events of each flow for good. Blocking.
    pub(crate) fn record_valkey_loss(&self, until: impl Fn(&str) -> Option<TimestampMs>) {
        let Some(tracker) = &mut self.known.lock().tracker else { return };
        self.lose_in_valkey(tracker, until);
        if !tracker.is_stored() {
            self.announce(tracker);
        }
    }

    fn lose_in_valkey(&self, tracker: &mut Tracker, until: impl Fn(&str) -> Option<TimestampMs>) {
        let now_ms = clock::now().0;
        for entry in tracker.ledger.windows.values_mut().filter(|entry| entry.in_valkey) {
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
                    .for_each(|it| *it = Statement { at_ms: now_ms, from_ms: now_ms });
            }
        }
    }
}
