//! Shared state of the journal, and the write path of a record.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use verdict_config::TimestampMs;
use verdict_consensus::disk_failure;

use super::columns::Columns;
use super::event_part::{self, NewEvents};
use super::events::{self, SeriesEvent};
use super::flows::FlowStore;
use super::frame::{self, FILE_HEAD_BYTES, KIND_RECORD, PAYLOAD_BYTES_MAX, WITH_EVENTS};
use super::head::{RecordHead, push_head, push_part};
use super::id_file::merge::Merge;
use super::index::Index;
use super::keys::Keys;
use super::maintenance_queue::MaintenanceQueue;
use super::pack::Shelf;
use super::policy::{Retention, RetentionFile};
use super::recent::Recent;
use super::release::Release;
use super::repair_list::RepairsFile;
use super::requests::InFlight;
use super::segment::{Segment, SegmentIndex};
use super::segment_list::SegmentList;
use super::series_names::SeriesNames;
use super::sync::GroupCommit;
use super::tombstones::Tombstones;
use super::windows::{Recorded, Windows};
use super::{
    AppendOptions, Appended, Clock, EventCursor, JournalError, JournalOptions, JournalRole,
    MayExpire, NewRecord, NewWindowEvent,
};

/// Shared state of the journal.
pub struct JournalCore {
    pub folder: PathBuf,
    pub options: JournalOptions,
    pub clock: Clock,
    pub opened_at: TimestampMs,
    /// Whether records may expire by age.
    pub may_expire: MayExpire,
    pub node: u16,
    pub flows: FlowStore,
    pub keys: Keys,
    pub tombstones: Tombstones,
    pub release: Release,
    /// Signal after each frame with events.
    pub events_written: tokio::sync::Notify,
    pub windows: Windows,
    pub valkey: super::valkey_outbox::ValkeyOutbox,
    pub series_names: SeriesNames,
    /// Segments, oldest first. The last one is active.
    pub segments: RwLock<SegmentList>,
    pub writer: Mutex<Writer>,
    pub sync: GroupCommit,
    pub maintenance: MaintenanceQueue,
    /// The signals for the thread of the id index.
    pub indexing: MaintenanceQueue,
    pub indexing_states: Mutex<[IndexingState; 2]>,
    /// The policy and the erasures for which the due times of segments hold.
    pub examined: Mutex<Arc<Retention>>,
    pub estimate: Mutex<Option<KeptEstimate>>,
    pub in_flight: Arc<InFlight>,
    /// Lock for batches of reported outcomes, so that each id is stored once.
    pub outcome_turn: Mutex<()>,
    /// Columns of closed segments, by number and generation.
    pub columns: Recent<(u64, u64), Columns, 4>,
    /// Columns with facts, of closed segments whose index lacks them.
    pub described: Recent<u64, Columns, 4>,
    /// Lock for giving rows their facts, so that no erased one returns.
    pub describing: Mutex<()>,
    pub upkeep: Mutex<Failures>,
    pub retention: RetentionFile,
    pub shelf: Arc<Shelf>,
    pub role: JournalRole,
    /// Whether it is a copy that lacked older frames at its opening.
    pub has_holes: bool,
    /// The oldest segment when keys and tombstones were last freed.
    pub collected: AtomicU64,
    /// The first loss of files that this run has detected.
    pub loss: Mutex<Option<String>>,
    pub repairs: RepairsFile,
    /// Whether this run has gone on without a part that nothing could repair.
    pub has_given_up: AtomicBool,
    /// The newest segment that must leave the disk for the sake of the node's other journals.
    pub displaced: AtomicU64,
    /// The number of changes of the journal's files.
    pub changes: AtomicU64,
    pub counts: Counts,
    pub closed: AtomicBool,
    pub threads: Mutex<Vec<JoinHandle<()>>>,
    /// Lock of the folder, held until everything is closed.
    pub lock: Mutex<Option<File>>,
}

/// When each failed compaction is tried again. Its lock lets one thread change closed segments.
pub type Failures = BTreeMap<u64, Instant>;

/// The work in progress on the index of one kind of ids.
#[derive(Default)]
pub struct IndexingState {
    pub merges: Vec<Merge>,
    /// The version of the list of segments at the last search for outdated files.
    pub searched_version: u64,
}

/// The last estimate of the retention, with its time and its policy.
pub struct KeptEstimate {
    pub at_ms: i64,
    pub retention: Arc<Retention>,
    pub days: (Option<f64>, u32, Option<f64>),
}

/// Counts since the start.
#[derive(Debug, Default)]
pub struct Counts {
    pub records: AtomicU64,
    pub outcomes: AtomicU64,
    pub events_refused: AtomicU64,
    pub segments_dropped: AtomicU64,
}

/// Write position at the end of the journal.
pub struct Writer {
    pub segment: Arc<Segment>,
    pub offset: u64,
    pub sequence: u32,
    /// End of the last frame with events, in its segment and in bytes written since the start.
    pub events_end: EventCursor,
    pub events_position: u64,
    /// Earliest time of further frames with events. Exports have read the times before it.
    pub recorded_min_ms: i64,
}

thread_local! {
    /// Buffer in which frames are built, so that a record needs no allocation of its size.
    static BUFFER: std::cell::RefCell<Vec<u8>> = const { std::cell::RefCell::new(Vec::new()) };
}

/// Maximum capacity that the buffer keeps after a large record.
const BUFFER_KEPT_BYTES: usize = 256 << 10;

impl JournalCore {
    pub fn now(&self) -> TimestampMs {
        (self.clock)()
    }

    pub fn append(
        &self,
        record: NewRecord<'_>,
        options: AppendOptions<'_>,
    ) -> Result<Appended, JournalError> {
        let NewRecord { open, sensitive, request, .. } = &record;
        let bytes = open.len() + sensitive.map_or(0, <[u8]>::len);
        if bytes > PAYLOAD_BYTES_MAX / 2 {
            let limit = PAYLOAD_BYTES_MAX / 2;
            return Err(JournalError::TooLarge { what: "a record", bytes, limit });
        }
        let events = self.window_events_of(if record.test { &[] } else { record.window_events });
        let ids = self.window_ids(&record, &events, options);
        let windows = events::encode(&self.keys, record.id.0, &events, &ids);
        let mut head = RecordHead {
            id: record.id.0,
            at_ms: record.at.0,
            flow: record.flow.into(),
            outcome: record.outcome,
            reasons: record.reasons.iter().map(|reason| reason.as_ref().into()).collect(),
            test: record.test,
            request: request.as_ref().map(|guard| (guard.request, guard.body)),
            key: None,
            windows,
        };

        let mut sealed = None;
        if let Some(plain) = sensitive {
            // The record may go into the next segment.
            let key = self.keys.for_unit(record.unit, self.newest() + 1)?;
            head.key = Some(key.reference);
            sealed = Some(match head.is_backdated() {
                true => key.seal(plain, &record.id.0.to_le_bytes())?,
                false => key.seal_once(plain, record.id.0)?,
            });
        }

        let guard =
            request.as_ref().filter(|guard| guard.key_changes == self.keys.window_key_changes());
        let shared = guard.and_then(|guard| guard.shared);
        let for_valkey =
            super::valkey_outbox::entries_of_record(&self.keys, &head, &events, shared);
        let position = self.write(
            KIND_RECORD,
            NewEvents { received_ms: record.at.0, events: options.unit_events },
            &head,
            |buffer| {
                push_part(buffer, open);
                buffer.extend_from_slice(sealed.as_deref().unwrap_or_default());
            },
            |index, offset| {
                index.push_record(&head, offset);
                self.valkey.push(offset, for_valkey);
                let request = head.live_request().map(|request| (request, head.id));
                let recorded = Recorded { flow: record.flow, events: &events, request, shared };
                let count = || self.windows.record(&self.keys, recorded, self.now());
                match options.reservation {
                    Some(reservation) => reservation.end_with(&count),
                    None => count(),
                }
            },
        )?;
        self.counts.records.fetch_add(1, Ordering::Relaxed);
        Ok(Appended { position })
    }

    /// Returns the window of each event, or none if the events must stay in a compacted record.
    fn window_ids(
        &self,
        record: &NewRecord<'_>,
        counted: &[SeriesEvent],
        options: AppendOptions<'_>,
    ) -> Vec<u64> {
        if self.keys.window_key().is_none() {
            return Vec::new();
        }
        // No checkpoint has these, and Valkey may need them again.
        if counted.iter().any(|event| event.in_valkey) {
            return Vec::new();
        }
        let flow = record.flow.strip_prefix(super::IMPORT_PREFIX).unwrap_or(record.flow);
        let given = |event: &SeriesEvent| {
            record.window_events.iter().find(|it| it.series.0 == event.series)
        };
        let id_of = |event: &NewWindowEvent<'_>| {
            let known =
                options.window_ids.iter().find(|(read, _)| std::ptr::eq(&**read, event.read));
            known.map_or_else(|| events::window_id(flow, event.read), |(_, id)| *id)
        };
        counted.iter().filter_map(given).map(id_of).collect()
    }

    /// Returns the latest time of an event that windows accept now.
    pub fn latest_event_time(&self) -> TimestampMs {
        let ahead = i64::try_from(self.options.window_ahead_ms_max).unwrap_or(i64::MAX);
        TimestampMs(self.now().0.saturating_add(ahead))
    }

    /// Returns one event for each series, without those that are too far ahead of the clock.
    pub fn window_events_of(&self, given: &[NewWindowEvent<'_>]) -> Vec<SeriesEvent> {
        if given.is_empty() {
            return Vec::new();
        }
        let (events, refused) = events::events_of(&self.keys, given, self.latest_event_time());
        self.counts.events_refused.fetch_add(refused, Ordering::Relaxed);
        events
    }

    /// Writes one frame with one system call, and lets `index` add it before another frame is
    /// written. Returns the position after it.
    pub fn write<T: Serialize>(
        &self,
        kind: u8,
        events: NewEvents<'_>,
        head: &T,
        rest: impl FnOnce(&mut Vec<u8>),
        index: impl FnOnce(&mut Index, u32),
    ) -> Result<u64, JournalError> {
        BUFFER.with_borrow_mut(|buffer| {
            frame::begin(buffer);
            let (kind, received_ms) = if events.events.is_empty() {
                (kind, None)
            } else {
                events.push(&self.keys, buffer);
                (kind | WITH_EVENTS, Some(events.received_ms))
            };
            push_head(buffer, head).map_err(JournalError::Failed)?;
            rest(buffer);
            let position = self.write_frame(kind, received_ms, buffer, index);
            if received_ms.is_some() {
                self.events_written.notify_waiters();
            }
            if buffer.capacity() > BUFFER_KEPT_BYTES {
                *buffer = Vec::new();
            }
            position
        })
    }

    /// Writes a prepared frame. `received_ms` is the time of its events, if it has any.
    fn write_frame(
        &self,
        kind: u8,
        received_ms: Option<i64>,
        buffer: &mut [u8],
        index: impl FnOnce(&mut Index, u32),
    ) -> Result<u64, JournalError> {
        use std::os::unix::fs::FileExt;
        let mut checksum = frame::checksum(buffer);
        let bytes = buffer.len() as u64;
        let mut writer = self.writer.lock();
        self.sync.admit()?;
        let begun = writer.offset > FILE_HEAD_BYTES as u64;
        if begun && writer.offset + bytes > self.options.segment_bytes {
            self.start_next_segment(&mut writer)?;
        }
        let recorded_ms = received_ms.map(|time| time.max(writer.recorded_min_ms));
        if recorded_ms != received_ms {
            checksum = event_part::set_time(buffer, writer.recorded_min_ms);
        }
        frame::finish(buffer, kind, writer.sequence, checksum);
        let (segment, offset) = (Arc::clone(&writer.segment), writer.offset);
        if let Err(error) = segment.file().and_then(|file| file.write_all_at(buffer, offset)) {
            let failure = format!("{}: {error}", segment.path.display());
            self.sync.fail(&failure);
            return Err(JournalError::Failed(disk_failure(&failure)));
        }
        writer.offset += bytes;
        writer.sequence = writer.sequence.wrapping_add(1);
        segment.bytes.store(writer.offset, Ordering::Release);

        let end =
            super::Place::new(segment.number, u32::try_from(writer.offset).unwrap_or(u32::MAX));
        self.windows.store.begin_frame(end.0);
        if let SegmentIndex::Live(live) = &mut *segment.index.write() {
            index(live, u32::try_from(offset).unwrap_or(u32::MAX));
            if let Some(recorded_ms) = recorded_ms {
                live.push_events(recorded_ms, writer.offset);
            }
        }
        let position = self.sync.record_write(&segment, bytes);
        if recorded_ms.is_some() {
            writer.events_end = EventCursor { segment: segment.number, offset: writer.offset };
            writer.events_position = position;
        }
        Ok(position)
    }

    /// Closes the active segment if it has frames and `is_due` accepts it.
    pub fn close_segment(&self, is_due: impl FnOnce(&Segment) -> bool) -> Result<(), JournalError> {
        let mut writer = self.writer.lock();
        if writer.offset > FILE_HEAD_BYTES as u64 && is_due(&writer.segment) {
            self.sync.admit()?;
            // A disk without room for the next segment may still take records in this one.
            self.require_room()?;
            self.start_next_segment(&mut writer)?;
        }
        Ok(())
    }

    /// Closes a corrupted segment if it is the active one, so that a repair can replace its file.
    pub fn close_corrupted(&self, number: u64) -> Result<(), JournalError> {
        let mut writer = self.writer.lock();
        if writer.segment.number == number {
            self.sync.admit()?;
            self.require_room()?;
            self.start_next_segment(&mut writer)?;
        }
        Ok(())
    }

    /// Starts the next segment, and passes the full one to the maintenance thread.
    fn start_next_segment(&self, writer: &mut Writer) -> Result<(), JournalError> {
        if self.role == JournalRole::Copy {
            return Err(JournalError::Overloaded);
        }
        let number = writer.segment.number + 1;
        let next = match self.require_room().and_then(|()| Segment::create(&self.shelf, number)) {
            Ok(next) => Arc::new(next),
            Err(JournalError::Failed(failure)) => {
                self.sync.fail(&failure);
                return Err(JournalError::Failed(disk_failure(&failure)));
            }
            Err(error) => return Err(error),
        };
        self.sync.record_segment();
        self.valkey.segment.store(number, Ordering::Relaxed);
        self.segments.write().push(Arc::clone(&next));
        if !self.windows.is_resting() {
            self.windows.begin_checkpoint(&self.keys, (number, FILE_HEAD_BYTES as u64));
        }
        let full = std::mem::replace(&mut writer.segment, next);
        (writer.offset, writer.sequence) = (FILE_HEAD_BYTES as u64, 0);
        self.maintenance.seal(full);
        self.note_change();
        Ok(())
    }

    /// Returns the number of the active segment.
    pub fn newest(&self) -> u64 {
        self.segments.read().last().map_or(0, |segment| segment.number)
    }

    /// Returns all segments. Frequent work must choose among them: see `segment_choice`.
    pub fn newest_first(&self) -> Vec<Arc<Segment>> {
        self.segments.read().iter().rev().cloned().collect()
    }

    /// Syncs all data, writes the windows' checkpoint, ends the threads and releases the folder.
    /// Blocking.
    pub fn close(&self) {
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        {
            let _writer = self.writer.lock();
            self.sync.close();
        }
        self.maintenance.close();
        self.indexing.close();
        for thread in self.threads.lock().drain(..) {
            let _ = thread.join();
        }
        self.forget_ended_windows();
        if let Err(error) = self.checkpoint_windows() {
            // The next start counts windows from the previous checkpoint and the records after it.
            tracing::warn!(
                code = %error.code(),
                %error,
                "the window counts cannot be saved: after a restart they are counted again from \
                 all records"
            );
        }
        // Without the file, the next start only keeps records for longer.
        if self.role != JournalRole::Copy {
            let _ = self.release.store(&self.folder);
        }
        *self.lock.lock() = None;
    }
}
