//! Maintenance thread of the journal. It seals full segments, writes window checkpoints and drops
//! segments beyond the retention limits. Nothing waits for it, and the next start completes what it
//! failed to do.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use verdict_config::time::DAY_MS;

use super::core::JournalCore;
use super::segment::{Segment, SegmentIndex};
use super::sidecar::{self, Sidecar};
use super::tail::unread_range;
use super::{JournalError, files};

/// Interval between retention checks when no segment is full.
const RETENTION_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct PendingWork {
    /// Full segments. Only as many wait as are written while one is sealed.
    full: VecDeque<Arc<Segment>>,
    closing: bool,
}

/// Work queue of the maintenance thread.
#[derive(Debug, Default)]
pub struct MaintenanceQueue {
    work: Mutex<PendingWork>,
    wake: Condvar,
}

impl MaintenanceQueue {
    /// Queues a full segment for sealing.
    pub fn seal(&self, segment: Arc<Segment>) {
        self.work.lock().full.push_back(segment);
        self.wake.notify_one();
    }

    /// Lets the thread end once its queue is empty.
    pub fn close(&self) {
        self.work.lock().closing = true;
        self.wake.notify_one();
    }

    /// Waits for the next full segment; `Some(None)` when only time has passed, `None` at the end.
    fn next(&self) -> Option<Option<Arc<Segment>>> {
        let mut work = self.work.lock();
        if let Some(segment) = work.full.pop_front() {
            return Some(Some(segment));
        }
        if work.closing {
            return None;
        }
        self.wake.wait_for(&mut work, RETENTION_INTERVAL);
        match work.full.pop_front() {
            Some(segment) => Some(Some(segment)),
            None if work.closing => None,
            None => Some(None),
        }
    }
}

impl JournalCore {
    /// Queues segments that the previous process left unsealed.
    pub fn seal_unsealed(&self) {
        let segments = self.segments.read();
        let Some((_, full)) = segments.split_last() else { return };
        for segment in full.iter().filter(|s| matches!(&*s.index.read(), SegmentIndex::Live(_))) {
            self.maintenance.seal(Arc::clone(segment));
        }
    }

    /// Runs the maintenance thread.
    pub fn run_maintenance(&self) {
        let mut is_short = self.warn_of_small_disk(false);
        while let Some(full) = self.maintenance.next() {
            let maintained = full
                .map_or(Ok(()), |segment| self.seal(&segment))
                .and_then(|()| self.apply_retention())
                .and_then(|()| self.checkpoint_received_windows());
            if let Err(error) = maintained {
                tracing::warn!(
                    code = %error.code(),
                    %error,
                    "old records of the journal cannot be removed yet: check the disk"
                );
            }
            is_short = self.warn_of_small_disk(is_short);
        }
    }

    /// Returns whether the journal will fill its disk, and logs it if that is new.
    fn warn_of_small_disk(&self, was_short: bool) -> bool {
        let missing_bytes = self.missing_bytes();
        if missing_bytes > 0 && !was_short {
            tracing::warn!(
                missing_bytes,
                "the disk cannot hold journal.retention_bytes, so decisions will fail when it is \
                 full: lower the setting, or add space"
            );
        }
        missing_bytes > 0
    }

    fn seal(&self, segment: &Segment) -> Result<(), JournalError> {
        // Retention may have dropped the segment already.
        if !self.segments.read().iter().any(|other| other.number == segment.number) {
            return Ok(());
        }
        let bytes = segment.length();
        if let SegmentIndex::Live(index) = &*segment.index.read() {
            sidecar::write(&self.folder, segment.number, bytes, index)?;
        }
        if let Some(sidecar) = Sidecar::open(&self.folder, segment.number, bytes) {
            *segment.index.write() = SegmentIndex::Sealed(sidecar);
        }
        self.finish_checkpoint()
    }

    /// Drops the oldest segments while the journal is too large or all their records are too old.
    /// The active segment always stays. A stored flow is dropped with its last record. Events that
    /// are not released keep their segment beyond its age, but not beyond the size limit.
    pub fn apply_retention(&self) -> Result<(), JournalError> {
        let first = self.oldest();
        self.flows.collect(first)?;
        while let Some(segment) = self.take_expired_segment() {
            self.columns.lock().retain(|(number, _)| *number != segment.number);
            let undelivered = self.count_events(&segment, self.release.cursor());
            if undelivered > 0 {
                self.release.count_dropped(undelivered);
            }
            std::fs::remove_file(&segment.path)
                .map_err(|error| JournalError::io(&segment.path, &error))?;
            let _ = std::fs::remove_file(self.folder.join(sidecar::name(segment.number)));
            self.counts.segments_dropped.fetch_add(1, Ordering::Relaxed);
            self.release.store(&self.folder)?;
            // After a crash, the records must not return without their flows.
            files::sync_folder(&self.folder)?;
            self.flows.collect(self.oldest())?;
        }
        if self.oldest() != first {
            self.keys.collect(self.oldest())?;
            self.tombstones.collect(self.oldest())?;
        }
        self.release.store(&self.folder)
    }

    /// Removes the oldest segment from the list if it is beyond a retention limit.
    fn take_expired_segment(&self) -> Option<Arc<Segment>> {
        let may_expire = (self.may_expire)();
        let retained_since =
            self.now().0.saturating_sub(i64::from(self.options.days_max).saturating_mul(DAY_MS));
        let mut segments = self.segments.write();
        let [oldest, _, ..] = &segments[..] else { return None };
        let bytes: u64 = segments.iter().map(|segment| segment.length()).sum();
        let too_large = bytes + self.flows.bytes() > self.options.bytes_max;
        let too_old = may_expire
            && oldest.span().at_max < retained_since
            && unread_range(oldest, self.release.cursor()).is_none();
        (too_large || too_old).then(|| segments.remove(0))
    }

    /// Returns the number of the oldest segment.
    fn oldest(&self) -> u64 {
        self.segments.read().first().map_or(0, |segment| segment.number)
    }
}
