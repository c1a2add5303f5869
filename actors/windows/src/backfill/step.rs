//! The steps of the worker. Windows take turns, so that a long one does not hold up a short one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_journal::RecordReadError;

use super::coverage::coverage_of;
use super::plan::Counter;
use super::scan::{Job, Scan, Scanned, Sources};
use super::tracker::Tracker;
use super::{Backfill, report};

/// The pause of a backfill whose journal waits for a repair.
const REPAIR_PAUSE: Duration = Duration::from_millis(100);

impl Backfill {
    /// Follows members and inherited journals. If `is_due`, also looks for old names. Blocking.
    pub(super) fn keep_up(&self, is_due: bool) {
        let known = &mut *self.known.lock();
        let Some(tracker) = &mut known.tracker else { return };
        for peer in self.peers.roster().iter() {
            let coverage = coverage_of(&self.journal, Some(peer.node_id));
            self.follow_member(tracker, peer, &coverage);
            tracker.adopt_first_events(&coverage);
            for (id, part) in coverage {
                part.statement.into_iter().for_each(|statement| tracker.adopt(id, statement));
            }
        }

        let inherited = self.inherited.lock().clone();
        if std::mem::replace(&mut tracker.inherited_seen, inherited.len()) != inherited.len() {
            inherited.iter().for_each(|journal| tracker.inherit_first_events(journal));
        }

        if is_due {
            self.find_old_names(tracker);
        }
        self.announce(tracker);
    }

    fn find_old_names(&self, tracker: &mut Tracker) {
        if self.has_old_names.load(Ordering::Acquire) || tracker.has_old_names() {
            self.has_old_names.store(tracker.find_old_names(&self.journal), Ordering::Release);
        }
    }

    /// Backfills a part of one gap. Returns whether it has changed a series. Blocking.
    pub(super) fn step(&self, sources: Sources<'_>) -> Result<bool, RecordReadError> {
        self.follow_repairs();

        let mut turn = self.turn.lock();
        let Some(job) = self.next_job(&mut turn) else { return Ok(false) };
        if self.waits_for_repair(&job) {
            std::thread::sleep(REPAIR_PAUSE);
            return Ok(false);
        }
        if job.counters.iter().any(|it| it.read.storage.in_valkey) {
            return self.step_in_valkey(sources, &job);
        }

        let _erasures = self.journal.delay_erasures();
        let Scanned { past, next, losses, records, .. } = Scan::new(sources, &job).run()?;
        if self.waits_for_repair(&job) {
            // The scan has just found the damage.
            return Ok(false);
        }

        let known = &mut *self.known.lock();
        let Some(tracker) = &mut known.tracker else { return Ok(false) };
        for (counter, loss) in job.counters.iter().zip(losses) {
            let cursor = tracker.progress.entry(job.cursor_id(counter)).or_default();
            cursor.filled = next;
            loss.into_iter().for_each(|loss| loss.raise(&mut cursor.loss));
            *tracker.records.entry(counter.id).or_default() += records;
        }
        let has_added = !past.is_empty();
        self.journal.add_past(&job.flow, past, Some(tracker.encode_note()));
        if next >= job.range.end {
            self.find_old_names(tracker);
            self.announce(tracker);
            job.counters.iter().for_each(|counter| report::log_end(tracker, counter));
        }
        Ok(has_added)
    }

    /// Returns whether a replica may still bring back records that a scan would report as lost.
    fn waits_for_repair(&self, job: &Job) -> bool {
        match &job.pass {
            Some(pass) => !pass.journal.is_complete(),
            None => !self.journal.is_complete() && !self.known_writers().is_empty(),
        }
    }

    /// Returns the gap of the window after `last`, with all windows that need the same records.
    fn next_job(&self, last: &mut u64) -> Option<Job> {
        let (known, plan) = (self.known.lock(), self.plan.read());
        let job = known.tracker.as_ref().and_then(|tracker| {
            let in_turn = plan.counters.range(last.saturating_add(1)..).chain(&plan.counters);
            let mut open = in_turn.filter_map(|(id, it)| Some((it, tracker.next_unread(*id)?)));
            let (first, unread) = open.next()?;
            *last = first.id;
            let is_alike = |other: &&Counter| {
                other.flow() == first.flow()
                    && other.read.storage.in_valkey == first.read.storage.in_valkey
                    && other.read.window_ms == first.read.window_ms
                    && other.read.counts_labels() == first.read.counts_labels()
                    && tracker.next_unread(other.id).is_some_and(|next| next.key() == unread.key())
            };
            let is_own = unread.pass.is_none();
            let counters: Vec<Counter> = plan.counters.values().filter(is_alike).cloned().collect();
            let share_of =
                |counter: &Counter| tracker.first_share(&self.journal, unread.pass, counter.id);
            Some(Job {
                flow: first.flow().to_owned(),
                shares: counters.iter().map(share_of).collect(),
                counters,
                readers: plan.readers_of(first.flow()),
                window_ms: first.read.window_ms,
                counts_labels: first.read.counts_labels(),
                flow_start: tracker
                    .ledger
                    .flows
                    .get(first.flow())
                    .filter(|_| is_own)
                    .map(|it| it.offset),
                first_event_ms: tracker
                    .ledger
                    .first_events_ms
                    .get(first.flow())
                    .copied()
                    .filter(|_| !is_own),
                corrupted: if is_own { tracker.ledger.corrupted.clone() } else { Vec::new() },
                carries: is_own && tracker.ledger.carries,
                pass: unread.pass.cloned(),
                inherited: tracker.passes.iter().map(|pass| pass.journal.clone()).collect(),
                range: unread.range.clone(),
            })
        });
        self.is_busy.store(job.is_some(), Ordering::SeqCst);
        job
    }
}
