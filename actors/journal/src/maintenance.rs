//! Maintenance thread of the journal. It seals and compacts segments, writes window checkpoints and
//! applies retention. Nothing waits for it, and the next start completes what it
//! failed to do.

use std::sync::Arc;
use std::time::Duration;

use super::core::JournalCore;
use super::segment::{Segment, SegmentIndex};
use super::sidecar::{self, Sidecar};
use super::{JournalError, low_priority};

/// Interval between retention checks when no segment is full.
const RETENTION_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after a failed pass, so that one failure does not look like a lasting one.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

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
        let open_ms = self.options.segment_ms_max.unwrap_or(u64::MAX);
        let interval = RETENTION_INTERVAL.min(Duration::from_millis(open_ms / 2));
        let mut pause = interval;

        while let Some(full) = self.maintenance.next(pause) {
            self.check_oldest_file();
            let maintained = full
                .map_or(Ok(()), |segment| self.seal(&segment))
                .and_then(|()| self.checkpoint_received_windows())
                .and(self.compact_idle())
                .and(self.apply_retention())
                .and_then(|()| self.close_old_segment(open_ms));

            self.indexing.wake();

            pause = if maintained.is_ok() { interval } else { interval.min(RETRY_INTERVAL) };
            self.record_pass(maintained.err());
            is_short = self.warn_of_small_disk(is_short);
            verdict_supervision::cpu_time::flush();
        }
    }

    /// Keeps the error of a pass, and logs it unless the last pass failed in the same way.
    fn record_pass(&self, error: Option<JournalError>) {
        // A pass that has skipped a failed segment is no recovery.
        if error.is_none() && !self.upkeep.lock().is_empty() {
            return;
        }

        let mut last = self.maintenance.error.lock();
        if let Some(error) = &error
            && last.as_ref().is_none_or(|(_, last)| last.code() != error.code())
        {
            tracing::warn!(
                code = %error.code(),
                %error,
                "old records of the journal cannot be compacted or removed yet: check the disk"
            );
        }
        *last = error.map(|error| (self.now(), error));
    }

    /// Compacts one segment unless the journal is closing, and comes back for the next.
    fn compact_idle(&self) -> Result<(), JournalError> {
        let is_closing = self.maintenance.is_closing();
        let compacted = if is_closing { Ok(false) } else { self.compact_next() };
        // A segment that fails waits, so that the others go on. A full disk fails without one.
        if matches!(
            compacted,
            Ok(true) | Err(JournalError::Corrupted { .. } | JournalError::Archive { .. })
        ) {
            self.maintenance.wake();
        }
        compacted.map(drop)
    }

    /// Closes a segment that fills slowly, so that its records expire and reach the archive.
    fn close_old_segment(&self, open_ms: u64) -> Result<(), JournalError> {
        let since = self.now().0.saturating_sub_unsigned(open_ms);
        let may_close = self.retention().has_policy && self.sync.admit().is_ok();
        self.close_segment(|segment| may_close && segment.span().at_min < since)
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
        let _turn = self.upkeep.lock();
        // The segment may be compacted or dropped already.
        if !self.find_segment(segment.number).is_some_and(|other| std::ptr::eq(&*other, segment)) {
            return Ok(());
        }
        let bytes = segment.length();
        if let SegmentIndex::Live(index) = &*segment.index.read() {
            let write = || sidecar::write(&self.folder, segment.number, bytes, index);
            low_priority::run(bytes, self.maintenance.has_time(), write)?;
        }
        if let Some(sidecar) = Sidecar::open(&self.folder, segment.number, bytes) {
            *segment.index.write() = SegmentIndex::Sealed(sidecar);
            self.segments.write().refresh(segment.number);
        }
        self.finish_checkpoint()
    }
}
