//! The journal: decision records, reported outcomes, unit keys and velocity windows of this node.
//!
//! ```text
//!  append ──> one write() to the active segment ──> index, windows ──> response may be sent
//!                         │                                            (durable: after fdatasync)
//!                         └──> background threads: fdatasync in groups, sealing of full segments
//!                              (sidecar index), checkpoint of windows, compaction, retention
//! ```
//!
//! Written data survives a process crash immediately, and a machine crash after the next sync. For
//! `async` flows the sync follows at most [`JournalOptions::sync_ms_max`] later; for `durable`
//! flows and reported outcomes it precedes the response. After a failed write or sync the content
//! of the file is unknown, so the journal accepts no more writes.
//!
//! The journal is also the outbox of experiments: a frame carries the events of its units, and
//! [`Journal::read_events`] reads them in order.
//!
//! Sensitive parts are encrypted with a random key per unit. Erasing a unit overwrites its key,
//! after which its data cannot be decrypted. Everything is bounded: segments by bytes and age,
//! window series by number, searches by the rows they scan.

mod bloom;
mod checks;
mod columns;
mod compaction;
mod copy;
mod core;
mod counts;
mod decoding;
mod doubles;
mod entries;
mod epochs;
mod erasure;
mod error;
mod event_part;
mod events;
mod facts;
pub mod files;
pub mod flows;
mod follow;
pub mod frame;
mod head;
mod id;
mod id_file;
mod imported;
mod index;
mod indexing;
mod inspection;
mod journal_id;
mod keys;
mod label_outcomes;
mod listing;
mod lookup;
mod loss;
mod lost_events;
mod low_priority;
mod maintenance;
mod maintenance_queue;
mod matched;
mod options;
mod outcomes;
mod pack;
mod past;
mod personal;
mod places;
mod policy;
mod policy_changes;
mod position;
mod query;
mod recent;
mod record;
mod recovery;
mod redelivery;
mod release;
mod repair;
mod repair_list;
mod requests;
mod retention;
mod retention_estimate;
mod rollout_sample;
mod samples;
mod sealing;
mod search;
mod segment;
mod segment_choice;
mod segment_list;
mod segment_tree;
mod sender;
mod series_names;
mod share;
mod shortening;
mod sidecar;
mod space;
mod starts;
mod sync;
mod synced_length;
mod tail;
mod tombstones;
mod valkey_access;
mod valkey_erasures;
mod valkey_outbox;
mod window_access;
mod window_checkpoints;
mod window_events;
mod windows;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use rand::Rng;
use sha2::{Digest, Sha256};
use verdict_config::{TimestampMs, Value};
use verdict_experiments::event::Event;
use verdict_rules::WindowRead;
use verdict_rules::window::WindowReading;
use verdict_supervision::cpu_time::CpuMeter;
use verdict_supervision::spawn;
use verdict_windows::Query;

pub use checks::{hash_if_intact, is_intact};
pub use copy::{CopyFolder, CopyLink, Holdings, Likeness, LinkProgress, Piece, Push, Witness};
pub use counts::{Distinctions, TimedOutcome};
pub use decoding::RecordReadError;
pub use entries::{CompactedSegment, SegmentEntry};
pub use error::JournalError;
pub use events::{slot_of_key, window_ids};
pub use facts::AMOUNT_SCALE;
pub use follow::{FollowedItem, Items, Progress};
pub use id::DecisionId;
pub use inspection::Contents;
pub use journal_id::JournalId;
pub use keys::notes::{ErasureNote, erase_in_folder};
pub use label_outcomes::{LabelTarget, PlacedOutcome};
pub use label_outcomes::{UnitOutcome, UnitOutcomePage};
pub use listing::{FileKind, JournalFile};
pub use lost_events::{note_if_copied, note_lost_events};
pub use matched::{Match, Traits};
pub use options::{
    Archive, Clock, CorruptedRange, JournalHost, JournalOptions, JournalRecovery, JournalRole,
    JournalStatus, MayExpire,
};
pub use outcomes::KnownOutcome;
pub use past::{Counted, PastEvents};
pub use places::PAGE_ROWS_MAX;
pub use policy::{FieldMark, FlowPolicy, Policy, Shortenings};
pub use position::{CheckedEnd, Cursor, EventCursor, Place};
pub use query::IMPORT_PREFIX;
pub use query::{FLAG_PREFIX, Hit, Page, Rank, SearchQuery};
pub use record::{
    AppendOptions, Appended, EventReservation, NewOutcome, NewRecord, NewWindowEvent, OutcomeState,
    OutcomeTarget, RequestGuard, Reservation, Sensitive, SeriesId, StoredOutcome, StoredRecord,
};
pub use repair::RepairSource;
pub use repair_list::JournalPart;
pub use rollout_sample::{ArmResult, ClassChange, RolloutSample, SampleMarks};
pub use sender::Sender;
pub use series_names::KeyWindows;
pub use space::{default_bytes_max, disk_space, room_to_resume, stored_bytes, trim_if_full};
pub use tail::{EventBatch, EventFrame};
pub use tombstones::TOMBSTONES_MAX;
pub use valkey_access::{ValkeyExtent, ValkeyPage, ValkeySegment};
pub use valkey_erasures::ValkeyErasures;
pub use valkey_outbox::{ValkeyOutbox, ValkeyStart};

use self::core::{Counts, JournalCore, Writer};

/// The journal of this node. Clones share it. Dropping the last clone closes the journal and waits
/// for the disk; [`drain`](Journal::drain) does the same without blocking.
#[derive(Clone)]
pub struct Journal {
    handle: Arc<JournalHandle>,
}

struct JournalHandle {
    core: Arc<JournalCore>,
}

impl Drop for JournalHandle {
    fn drop(&mut self) {
        self.core.close();
    }
}

/// Returns the first half of a SHA-256, which is enough to distinguish ids and bodies.
pub fn content_hash(bytes: &[u8]) -> u128 {
    let hash: [u8; 32] = Sha256::digest(bytes).into();
    let mut half = [0; 16];
    half.copy_from_slice(&hash[..16]);
    u128::from_le_bytes(half)
}

/// Returns the hash under which a flow's request id is stored.
pub fn request_hash(flow: &str, request_id: &str) -> u128 {
    let parts = [&(flow.len() as u64).to_le_bytes(), flow.as_bytes(), request_id.as_bytes()];
    content_hash(&parts.concat())
}

impl Journal {
    /// Opens the journal in a folder, and creates the folder if it is absent. `node` is the node's
    /// short id, a part of every decision id.
    ///
    /// # Errors
    /// Another process uses the folder, its format is newer, a key file is invalid, or the disk
    /// fails. Corrupted records are not an error: the report names them.
    pub fn open(
        folder: &Path,
        options: JournalOptions,
        node: u16,
        clock: Clock,
    ) -> Result<(Self, JournalRecovery), JournalError> {
        let (role, may_expire) = (JournalRole::Own, Arc::new(|| true));
        Self::open_for(
            folder,
            options,
            JournalHost { node, role, clock, may_expire, archive: None },
        )
    }

    /// Opens a journal in any role.
    ///
    /// # Errors
    /// The errors of [`Self::open`].
    pub fn open_for(
        folder: &Path,
        options: JournalOptions,
        host: JournalHost,
    ) -> Result<(Self, JournalRecovery), JournalError> {
        let lock = files::lock_folder(folder)?;
        let mut recovered = recovery::recover(folder, &options, &host)?;
        let JournalHost { node, role, clock, may_expire, .. } = host;
        let oldest = recovered.segments.first().map_or(0, |segment| segment.number);
        let newest = recovered.segments.last().cloned();
        let segment =
            newest.ok_or_else(|| JournalError::corrupted(folder, 0, "it has no segment file"))?;
        let last_written = (role != JournalRole::Copy).then_some(segment.number);
        let flows = flows::FlowStore::open(folder, last_written, &mut recovered.report.damage)?;
        let mut ends = recovered
            .segments
            .iter()
            .map(|segment| EventCursor { segment: segment.number, offset: segment.events_end() });
        let writer = Writer {
            segment,
            offset: recovered.offset,
            sequence: recovered.sequence,
            events_end: ends.rfind(|end| end.offset > 0).unwrap_or_default(),
            events_position: 0,
            recorded_min_ms: i64::MIN,
        };
        let core = Arc::new(JournalCore {
            folder: folder.to_owned(),
            opened_at: clock(),
            has_holes: role == JournalRole::Copy && !folder.join(copy::COMPLETE_FILE).exists(),
            node,
            flows,
            role,
            shelf: recovered.shelf,
            retention: recovered.retention,
            keys: recovered.keys,
            tombstones: tombstones::Tombstones::open(folder, &mut recovered.report.damage)?,
            release: release::Release::open(folder, &mut recovered.report.damage)?,
            events_written: tokio::sync::Notify::new(),
            windows: recovered.windows,
            valkey: ValkeyOutbox::open(
                folder,
                role,
                Place::new(writer.segment.number, writer.offset as u32),
                clock(),
            ),
            series_names: series_names::SeriesNames::new(
                options.window_series_max.min(series_names::NAMES_MAX),
            ),
            segments: RwLock::new(segment_list::SegmentList::open(folder, recovered.segments)?),
            writer: Mutex::new(writer),
            sync: sync::GroupCommit::new(folder, &options)?,
            maintenance: maintenance_queue::MaintenanceQueue::default(),
            indexing: maintenance_queue::MaintenanceQueue::default(),
            indexing_states: Mutex::default(),
            examined: Mutex::default(),
            estimate: Mutex::default(),
            in_flight: Arc::default(),
            outcome_turn: Mutex::new(()),
            columns: Default::default(),
            described: Default::default(),
            describing: Mutex::new(()),
            upkeep: Mutex::default(),
            collected: oldest.into(),
            loss: Mutex::new(None),
            repairs: repair_list::RepairsFile::open(folder),
            has_given_up: AtomicBool::new(false),
            displaced: 0.into(),
            changes: 0.into(),
            counts: Counts::default(),
            closed: AtomicBool::new(false),
            threads: Mutex::new(Vec::new()),
            lock: Mutex::new(Some(lock)),
            options,
            clock,
            may_expire,
        });
        recovered.loss.inspect(|loss| core.report_loss(loss));
        if role != JournalRole::Copy {
            core.note_start(recovered.lacking, &recovered.report.damage);
        }
        core.store_dropped();
        core.apply_erasure_notes()?;
        if role == JournalRole::Copy {
            core.detach_copy();
        } else {
            core.apply_retention()?;
            core.seal_unsealed();
        }
        let journal = Self { handle: Arc::new(JournalHandle { core }) };
        journal.start("verdict-sync", "journal_sync", |core| {
            core.sync.run(&core.folder, &core.keys)
        })?;
        journal.start("verdict-ids", "journal_index", JournalCore::run_indexing)?;
        if role != JournalRole::Copy {
            journal.start("verdict-keeper", "journal_upkeep", |core| core.run_maintenance())?;
        }
        Ok((journal, recovered.report))
    }

    fn start(
        &self,
        name: &str,
        meter: &'static str,
        work: fn(&JournalCore),
    ) -> Result<(), JournalError> {
        let core = Arc::clone(self.core());
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || CpuMeter::named(meter).measure(|| work(&core)))
            .map_err(|error| JournalError::io(&self.core().folder, &error))?;
        self.core().threads.lock().push(thread);
        Ok(())
    }

    fn core(&self) -> &Arc<JournalCore> {
        &self.handle.core
    }

    /// Returns what the journal is to this node.
    #[must_use]
    pub fn role(&self) -> JournalRole {
        self.core().role
    }

    /// Returns the store of the flows that records name.
    pub fn flows(&self) -> &flows::FlowStore {
        &self.core().flows
    }

    /// Keeps a flow for as long as the records that have been written so far.
    pub fn retain_flow(&self, lease: &flows::FlowLease) {
        lease.extend_to(self.core().newest());
    }

    /// Returns a new decision id of this node.
    #[must_use]
    pub fn next_id(&self) -> DecisionId {
        let core = self.core();
        DecisionId::new(core.now(), core.node, rand::rng().next_u64())
    }

    /// Reserves a `request_id` for a decision, or returns the decision or request that has it.
    ///
    /// # Errors
    /// The index of an older segment cannot be read.
    pub fn reserve(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<Reservation, JournalError> {
        self.core().reserve(request_hash(flow, request_id), body_sha256)
    }

    /// Writes a record, counts its window events and stores its request id. When this returns, the
    /// record survives a process crash.
    ///
    /// # Errors
    /// [`JournalError::Overloaded`] while the disk is too slow; [`JournalError::Failed`]
    /// permanently after a disk error.
    pub fn append(&self, record: NewRecord<'_>) -> Result<Appended, JournalError> {
        self.append_with_events(record, &[])
    }

    /// Writes a record as [`Self::append`] does, with the events of its units in the same frame.
    ///
    /// # Errors
    /// The errors of [`Self::append`].
    pub fn append_with_events(
        &self,
        record: NewRecord<'_>,
        events: &[Event],
    ) -> Result<Appended, JournalError> {
        self.append_with(record, AppendOptions { unit_events: events, ..AppendOptions::default() })
    }

    /// Writes a record as [`Self::append`] does, with options.
    ///
    /// # Errors
    /// The errors of [`Self::append`].
    pub fn append_with(
        &self,
        record: NewRecord<'_>,
        options: AppendOptions<'_>,
    ) -> Result<Appended, JournalError> {
        self.core().append(record, options)
    }

    /// Waits until a record survives a machine crash, for `durable` flows.
    ///
    /// # Errors
    /// [`JournalError::Failed`].
    pub async fn synced(&self, appended: Appended) -> Result<(), JournalError> {
        self.core().sync.wait(appended.position).await
    }

    /// Waits until everything written so far survives a machine crash. A retry does this before it
    /// returns a stored record, because the first request may still be waiting for its sync.
    ///
    /// # Errors
    /// [`JournalError::Failed`].
    pub async fn sync_all_written(&self) -> Result<(), JournalError> {
        self.core().sync.wait(self.core().sync.position()).await
    }

    /// Returns a record by its id.
    ///
    /// # Errors
    /// [`JournalError::Corrupted`] if the record is corrupted.
    pub fn get(&self, id: DecisionId) -> Result<Option<StoredRecord>, JournalError> {
        self.core().get(id)
    }

    /// Returns whether a record exists.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn contains(&self, id: DecisionId) -> Result<bool, JournalError> {
        self.core().contains(id)
    }

    /// Searches records, newest first.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub fn search(&self, query: &SearchQuery) -> Result<Page, JournalError> {
        self.core().search(query)
    }

    /// Writes reported outcomes, and returns when they survive a machine crash. A reported outcome
    /// with a known id is not written again.
    ///
    /// # Errors
    /// [`JournalError::Failed`]. It is then unknown which of the reported outcomes were stored.
    pub async fn record_outcomes(
        &self,
        outcomes: Vec<NewOutcome>,
    ) -> Result<Vec<OutcomeState>, JournalError> {
        let core = Arc::clone(self.core());
        let states = spawn::blocking("journal", move || core.append_outcomes(&outcomes)).await;
        let states = states.map_err(|error| JournalError::Failed(error.to_string()))??;
        // A repeated outcome may not be synced yet, so wait for everything that was written.
        self.sync_all_written().await?;
        Ok(states)
    }

    /// Returns the stored outcome with the same id. Blocking.
    pub fn known_outcome(&self, outcome: &NewOutcome) -> Result<KnownOutcome, JournalError> {
        self.core().known_outcome(outcome)
    }

    /// Returns the decision of the newest stored outcome with a client's id. Blocking.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn decision_of_outcome(&self, id: &str) -> Result<Option<DecisionId>, JournalError> {
        let Some((_, row)) = self.core().find_outcome(content_hash(id.as_bytes()))? else {
            return Ok(None);
        };

        // The target may also be the hash of a unit.
        let target = DecisionId(row.target);
        Ok(self.contains(target)?.then_some(target))
    }

    /// Returns the reported outcomes of a decision or unit, oldest first; at most 1,000.
    ///
    /// # Errors
    /// An index or a record cannot be read.
    pub fn outcomes_of(
        &self,
        target: OutcomeTarget<'_>,
    ) -> Result<Vec<StoredOutcome>, JournalError> {
        let target = match target {
            OutcomeTarget::Decision(id) => id.0,
            OutcomeTarget::Unit(unit) => self.core().keys.unit_hash(unit),
        };
        self.core().outcomes_of(target)
    }

    /// Returns the series of a key in all windows that it selects, in the order of the flow. For a
    /// known key this costs one hash.
    #[must_use]
    pub fn series_of_key(&self, windows: KeyWindows<'_>, key: &Value) -> Arc<[SeriesId]> {
        self.core().series_names.of_key(&self.core().keys, windows, key)
    }

    /// Returns the series of a flow's window for a key.
    #[must_use]
    pub fn series(&self, flow: &str, read: &WindowRead, key: &Value) -> SeriesId {
        events::series_of(&self.core().keys, flow, read, key)
    }

    /// Returns the value of a window from its series at a time; `None` if the window's length is
    /// invalid.
    #[must_use]
    pub fn read_series(
        &self,
        SeriesId(series): SeriesId,
        read: &WindowRead,
        as_of: TimestampMs,
    ) -> Option<WindowReading> {
        Some(self.windows().read(Query::of(series, read, as_of)?))
    }

    /// Returns whether windows count an event of time `at` that arrived at `received`.
    pub fn counts_event(&self, at: TimestampMs, received: TimestampMs) -> bool {
        let ahead = self.core().options.window_ahead_ms_max;
        at.0 <= received.0.saturating_add_unsigned(ahead)
    }

    /// Returns the number of records that were written since the start.
    pub fn records_written(&self) -> u64 {
        self.core().counts.records.load(Ordering::Relaxed)
    }

    /// Returns why the journal accepts no writes until it is opened again, if so.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.core().sync.failure()
    }

    /// Returns the journal's status.
    #[must_use]
    pub fn status(&self) -> JournalStatus {
        let core = self.core();
        let (days_held, retention_days, days_until_cut) = core.estimate_retention();
        let sync = core.sync.status();
        // The lock must end here: a second read would wait behind a writer that waits for the first.
        let segments = core.segments.read().len() as u64;
        JournalStatus {
            segments,
            bytes: core.disk_bytes(),
            days_held,
            retention_days,
            bytes_max: core.options.bytes_max,
            days_until_cut,
            records: core.counts.records.load(Ordering::Relaxed),
            outcomes: core.counts.outcomes.load(Ordering::Relaxed),
            unsynced_bytes: sync.unsynced_bytes,
            sync_lag_ms: sync.lag_ms,
            syncs: sync.syncs,
            sync_us_last: sync.sync_us_last,
            window_series: core.windows.store.series_count(),
            window_series_evicted: core.windows.store.evicted(),
            window_events_refused: core.counts.events_refused.load(Ordering::Relaxed),
            units: core.keys.units(),
            segments_dropped: core.counts.segments_dropped.load(Ordering::Relaxed),
            failed: sync.failed,
        }
    }

    /// Syncs all data, writes the windows' checkpoint, closes the journal and releases the folder.
    pub async fn drain(&self) {
        let core = Arc::clone(self.core());
        let _ = spawn::blocking("journal", move || core.close()).await;
    }
}

#[cfg(test)]
mod tests;
