//! Options, recovery report and status of the journal.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::{Fault, Faults, TimestampMs};
use verdict_disk::StateFile;

use super::JournalId;

/// Source of the current time.
pub type Clock = Arc<dyn Fn() -> TimestampMs + Send + Sync>;

/// Check whether the clock is trusted enough to drop records by age.
pub type MayExpire = Arc<dyn Fn() -> bool + Send + Sync>;

/// The place of the files that have left a journal's disk.
pub trait Archive: Send + Sync {
    /// Reads a range of a file, or all of it. Blocking.
    ///
    /// # Errors
    /// A description of the failure.
    fn read(
        &self,
        journal: JournalId,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Vec<u8>, String>;
}

/// What a journal is to the node that opens it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalRole {
    /// The node writes its decisions to it, and counts its windows.
    Own,
    /// Its writer is gone for good. The node keeps it, and adds the outcomes of its decisions.
    Inherited,
    /// Another member keeps it. Its segments stay as they are, and what is written lasts while it is open.
    Copy,
}

/// What a journal gets from its node.
#[derive(Clone)]
pub struct JournalHost {
    /// The short id of the journal's writer, a part of every decision id.
    pub node: u16,
    /// What the journal is to this node.
    pub role: JournalRole,
    /// The clock.
    pub clock: Clock,
    /// Whether records may expire by age, so that a wrong clock deletes nothing.
    pub may_expire: MayExpire,
    /// The place of the blocks that have left the disk.
    pub archive: Option<Arc<dyn Archive>>,
}

/// Settings of the journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct JournalOptions {
    /// Size in bytes at which a segment file is full.
    pub segment_bytes: u64,
    /// Milliseconds after which a segment is closed although it is not full.
    pub segment_ms_max: Option<u64>,
    /// Maximum size of all segments and stored flows in bytes. The oldest segment is dropped first.
    pub bytes_max: u64,
    /// Maximum age of a record in days, unless its flow has another.
    pub days_max: u32,
    /// Maximum time in milliseconds until a record of an `async` flow is synced.
    pub sync_ms_max: u64,
    /// Unsynced bytes at which a sync begins at once.
    pub sync_bytes_max: u64,
    /// Maximum unsynced bytes. Beyond it, appends fail as overload.
    pub unsynced_bytes_max: u64,
    /// Hours for which a `request_id` is remembered.
    pub request_hours: u32,
    /// Maximum window series, one per window and key. The longest inactive are dropped first.
    pub window_series_max: usize,
    /// Maximum memory of these series.
    pub window_bytes_max: u64,
    /// Number of own request ids, and of those of other nodes, that are kept for retries across nodes.
    pub window_requests_max: usize,
    /// Maximum milliseconds that an event may be ahead of the clock. Windows ignore later events.
    pub window_ahead_ms_max: u64,
    /// Maximum rows that one search scans.
    pub search_rows_max: usize,
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 32 << 20,
            segment_ms_max: None,
            bytes_max: 2 << 30,
            days_max: 90,
            sync_ms_max: 100,
            sync_bytes_max: 1 << 20,
            unsynced_bytes_max: 64 << 20,
            request_hours: 24,
            window_series_max: 100_000,
            window_bytes_max: u64::MAX,
            window_requests_max: 500_000,
            window_ahead_ms_max: 300_000,
            search_rows_max: 500_000,
        }
    }
}

impl JournalOptions {
    /// Returns every fault of the settings.
    #[must_use]
    pub fn validate(&self) -> Faults {
        let mut faults = Faults::new();
        let mut check = |path: &str, value: u64, least: u64, most: u64| {
            if !(least..=most).contains(&value) {
                let message = format!("{value} is not between {least} and {most}");
                faults.push(Fault::new(verdict_config::Code::InvalidValue, path, message));
            }
        };
        check("segment_bytes", self.segment_bytes, 64 << 10, 1 << 30);
        check("bytes_max", self.bytes_max, 2 * self.segment_bytes, 1 << 44);
        check("days_max", self.days_max.into(), 1, 36_500);
        check("sync_ms_max", self.sync_ms_max, 1, 60_000);
        check("sync_bytes_max", self.sync_bytes_max, 1, 1 << 30);
        check("unsynced_bytes_max", self.unsynced_bytes_max, 1 << 20, 1 << 32);
        check("request_hours", self.request_hours.into(), 1, 24 * 90);
        check("window_series_max", self.window_series_max as u64, 64, 100_000_000);
        check("window_ahead_ms_max", self.window_ahead_ms_max, 0, 86_400_000);
        check("search_rows_max", self.search_rows_max as u64, 1_000, 100_000_000);
        faults
    }
}

/// Corruption that was found when the journal was opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CorruptedRange {
    /// The file, within the journal's folder.
    pub file: String,
    /// Offset at which the corruption begins.
    pub offset: u64,
    /// Unreadable bytes.
    pub bytes: u64,
    /// Lost records, if known.
    pub records: Option<u64>,
    /// Description of the problem.
    pub detail: String,
}

impl CorruptedRange {
    /// Describes a corrupted state file, which costs no record.
    pub(crate) fn of_state_file(file: &StateFile) -> Self {
        Self {
            file: file.name.to_owned(),
            offset: 0,
            bytes: 0,
            records: Some(0),
            detail: file.effect().to_owned(),
        }
    }
}

impl JournalStatus {
    /// Returns advice, in a sentence, if records are dropped before their configured retention.
    #[must_use]
    pub fn short_retention(&self) -> Option<String> {
        let days = self.days_held.filter(|days| *days < f64::from(self.retention_days))?;
        Some(format!(
            "at the present rate the journal holds {days:.1} days of records, not the {} of \
             keep_days or journal.retention_days: raise journal.retention_bytes, or add an archive",
            self.retention_days
        ))
    }
}

/// Report about opening the journal.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct JournalRecovery {
    /// Segments.
    pub segments: u64,
    /// Records and reported outcomes that were read at the start: those after the last checkpoint.
    pub records_read: u64,
    /// Bytes of an incomplete record that were cut off at the end. The record was never
    /// acknowledged.
    pub torn_bytes: u64,
    /// Sidecar indexes that were absent or corrupted, and were rebuilt.
    pub indexes_rebuilt: u64,
    /// Restored window series.
    pub window_series: u64,
    /// Lost records and skipped corrupted files.
    pub damage: Vec<CorruptedRange>,
    /// Whether the windows lack the events of compacted segments, and must be filled from the records.
    #[serde(skip)]
    pub needs_filling: bool,
}

/// Status of the journal.
#[derive(Debug, Clone, PartialEq, Default, Serialize)]
pub struct JournalStatus {
    /// Segments.
    pub segments: u64,
    /// Size of all segments and stored flows in bytes.
    pub bytes: u64,
    /// Days of records that fit into the size limit at the rate of the last day, at most
    /// `retention_days`; `None` until a minute is measured.
    pub days_held: Option<f64>,
    /// The longest configured retention of a flow with records, in days.
    pub retention_days: u32,
    /// The bound in bytes.
    pub bytes_max: u64,
    /// Days until the journal reaches that bound, if it then drops records too early.
    pub days_until_cut: Option<f64>,
    /// Records written since the start.
    pub records: u64,
    /// Reported outcomes written since the start.
    pub outcomes: u64,
    /// Bytes written but not yet synced.
    pub unsynced_bytes: u64,
    /// Age of the oldest record that is not yet synced, in milliseconds.
    pub sync_lag_ms: u64,
    /// Syncs since the start.
    pub syncs: u64,
    /// Duration of the last sync in microseconds.
    pub sync_us_last: u64,
    /// Window series in memory.
    pub window_series: u64,
    /// Series that were dropped before their window ended, to make room for others.
    pub window_series_evicted: u64,
    /// Events that windows ignored because their time was too far ahead.
    pub window_events_refused: u64,
    /// Units with a key.
    pub units: u64,
    /// Segments dropped by retention since the start.
    pub segments_dropped: u64,
    /// Reason why the journal accepts no more writes, if so.
    pub failed: Option<String>,
}
