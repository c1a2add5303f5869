//! The writing of window checkpoints: when one is due, and what must be durable before it.

use std::time::Duration;

use verdict_config::time::DAY_MS;
use verdict_disk::state_files::WINDOWS_EVICTED;
use verdict_time::CalendarInstant;
use verdict_windows::Scope;

use super::columns::Columns;
use super::core::JournalCore;
use super::segment::Segment;
use super::segment_tree::Order;
use super::windows::checkpoint::{FILE_NAME, encode};
use super::{IMPORT_PREFIX, JournalError, JournalRole, files};

/// Interval between checkpoints while only batches change the store. An origin that is gone for good
/// cannot send again what a crash of this node loses.
const RECEIVED_INTERVAL: Duration = Duration::from_secs(120);

/// Interval between two searches for ended series.
const ENDED_INTERVAL: Duration = Duration::from_secs(3_600);

/// The size from which a checkpoint is followed by a rest, and the bytes that cause a second of it.
const LARGE_BYTES: usize = 4 << 20;
const BYTES_PER_REST_S: usize = 1 << 20;

impl JournalCore {
    /// Writes a checkpoint of the present state.
    pub fn checkpoint_windows(&self) -> Result<(), JournalError> {
        let mut written = self.windows.written.lock();
        // A checkpoint that the start of a segment began would continue in place of this one.
        self.write_checkpoint(&mut written)?;
        {
            let writer = self.writer.lock();
            self.windows.begin_checkpoint(&self.keys, (writer.segment.number, writer.offset));
        }
        self.write_checkpoint(&mut written)
    }

    /// Writes a checkpoint if series have ended, or if batches have arrived and the last one is old.
    pub fn checkpoint_received_windows(&self) -> Result<(), JournalError> {
        let (at, received) = *self.windows.written.lock();
        let is_due = received != self.windows.store.received() && at.elapsed() >= RECEIVED_INTERVAL;
        let may_search = self.windows.searched.lock().elapsed() >= ENDED_INTERVAL;
        let have_ended = may_search && self.forget_ended_windows();
        if is_due || have_ended { self.checkpoint_windows() } else { Ok(()) }
    }

    /// Drops ended series, whose values may be of erased units. Returns whether there were any.
    pub fn forget_ended_windows(&self) -> bool {
        *self.windows.searched.lock() = CalendarInstant::now();
        let retention = self.retention();
        let in_use = retention.served.iter().filter(|flow| !self.is_quiet(flow));
        let served: Vec<Scope> = in_use.map(|flow| Scope::of_flow(flow)).collect();
        let is_served = |scope| retention.policy.flows.is_empty() || served.contains(&scope);
        (self.may_expire)() && self.windows.store.forget_ended(self.now(), is_served) > 0
    }

    /// Returns whether a flow has had no record for a day. Its series then end by the clock, because no
    /// newer event would end them.
    fn is_quiet(&self, flow: &str) -> bool {
        let since_ms = self.now().0.saturating_sub(DAY_MS);
        let is_flow = |name: &str| name.strip_prefix(IMPORT_PREFIX).unwrap_or(name) == flow;
        let has_flow = |segment: &Segment| {
            let packed =
                segment.with_pack(|it| it.summary.flows.iter().any(|it| is_flow(&it.name)));
            let named = |columns: &Columns| columns.names.iter().any(|name| is_flow(name));
            packed.unwrap_or_else(|| self.with_columns(segment, named).unwrap_or(true))
        };
        let is_recent = |segment: &Segment| segment.span().at_max >= since_ms;
        let mut recent = self
            .segments_where(0..u64::MAX, Order::NewestFirst, |extent| extent.at_max >= since_ms);
        self.opened_at.0 < since_ms
            && !recent.any(|segment| is_recent(&segment) && has_flow(&segment))
    }

    /// Writes the checkpoint that has begun, if any.
    pub fn finish_checkpoint(&self) -> Result<(), JournalError> {
        self.write_checkpoint(&mut self.windows.written.lock())
    }

    fn write_checkpoint(&self, written: &mut (CalendarInstant, u64)) -> Result<(), JournalError> {
        let Some(snapshot) = self.windows.store.finish_snapshot() else { return Ok(()) };
        let Some(header) = self.windows.pending.lock().take() else { return Ok(()) };
        if self.role != JournalRole::Own {
            return Ok(());
        }
        let bytes = encode(header, snapshot)
            .map_err(|detail| JournalError::Io { file: FILE_NAME.to_owned(), detail })?;
        // After a power loss, no new frame may get a position that the checkpoint covers.
        if let Some(segment) = self.find_segment(header.position.0) {
            segment.sync().map_err(|error| {
                // The kernel reports a failed write once, so the sync thread would not see it.
                self.sync.fail(&format!("{}: {error}", segment.path.display()));
                JournalError::io(&segment.path, &error)
            })?;
        }
        files::replace_file(&self.folder, FILE_NAME, &bytes)?;
        let evicted = [&bytes[bytes.len() - 4..], &self.windows.store.evicted_names()].concat();
        // Without an intact file, the next start only marks more decisions.
        drop(WINDOWS_EVICTED.write(&self.folder, &evicted));
        *written = (CalendarInstant::now(), header.received);
        let rest =
            Duration::from_secs((bytes.len() / BYTES_PER_REST_S) as u64).min(RECEIVED_INTERVAL);
        *self.windows.rests_until.lock() = (bytes.len() >= LARGE_BYTES).then(|| written.0 + rest);
        self.windows.checkpointed.store(header.position.0, std::sync::atomic::Ordering::Release);
        Ok(())
    }
}
