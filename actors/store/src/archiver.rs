//! The work that keeps the archive of one journal current: upload, write tables, evict, delete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use verdict_journal::{CompactedSegment, FileKind, Journal, JournalError, JournalFile, is_intact};
use verdict_time::CalendarInstant;

use crate::flow_columns::FlowFinder;
use crate::journals::{journal_object, stored_files};
use crate::sweep::Sweep;
use crate::table_files::TableFiles;
use crate::tables::build_tables;
use crate::{Store, StoreError};

/// Time after which the store is listed again, so that a lost object is noticed.
const LISTING_LIFE: Duration = Duration::from_secs(3_600);
/// Time after which a step of a pass starts no further request, so that a drain need not wait long.
const STEP_TIME: Duration = Duration::from_secs(2);
/// The most segments that a short pass evicts.
const EVICTIONS_MAX: usize = 64;

/// The state of a journal's archive after a pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveProgress {
    /// Whether the next pass has work at once.
    pub has_more: bool,
    /// What the store lacks and no retry brings.
    pub gap: Option<String>,
    /// Why evictions cannot keep the journal within its bound.
    pub overflow: Option<String>,
}

/// What the store has of the journal.
struct Known {
    listed_at: CalendarInstant,
    files: BTreeMap<String, u64>,
    tables: TableFiles,
    /// The error of each index whose segment gives no tables.
    unreadable: BTreeMap<String, String>,
    /// The version of the journal's segments at the last pass. Without it, the next pass is a full one.
    version: Option<u64>,
    /// The segments in which that pass has left work.
    unsettled: BTreeSet<u64>,
}

/// The archive of one journal. Only the node that owns the journal may have one.
pub struct Archiver {
    store: Store,
    /// The place of the Parquet files.
    table_store: Store,
    journal: Journal,
    find_flow: FlowFinder,
    grace: Duration,
    known: Option<Known>,
    sweep: Sweep,
    pending_bytes: u64,
    /// The result of the last full pass.
    progress: ArchiveProgress,
    /// The error of each file whose last upload failed.
    refused: BTreeMap<String, StoreError>,
}

impl Archiver {
    /// Creates it. An object stays for `grace` after the journal has dropped it, for readers and copies
    /// that lag behind.
    #[must_use]
    pub fn new(store: Store, journal: Journal, grace: Duration) -> Self {
        let sweep = Sweep::open(journal.folder());
        Self {
            table_store: store.clone(),
            store,
            journal,
            find_flow: Box::new(|_, _| None),
            grace,
            known: None,
            sweep,
            pending_bytes: 0,
            progress: ArchiveProgress::default(),
            refused: BTreeMap::new(),
        }
    }

    /// Writes the tables to another place, where queries of the archive do not find them.
    #[must_use]
    pub fn with_tables_in(self, table_store: Store) -> Self {
        Self { table_store, ..self }
    }

    /// Gives the tables the flows of the records, for their pseudonyms and windows.
    #[must_use]
    pub fn with_flows(self, find_flow: FlowFinder) -> Self {
        Self { find_flow, ..self }
    }

    /// Returns the bytes that waited for their upload at the last pass.
    #[must_use]
    pub const fn pending_bytes(&self) -> u64 {
        self.pending_bytes
    }

    /// Returns the number of segments that a full pass lists.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.journal.segment_count()
    }

    /// Does a bounded part of what is due. `region` is that of this node.
    ///
    /// # Errors
    /// The store or the disk fails, or the store is outside a flow's regions. Nothing is lost.
    pub fn run_pass(&mut self, region: &str) -> Result<ArchiveProgress, StoreError> {
        // In this order, a segment that is compacted meanwhile waits for the next pass.
        let version = self.journal.segments_version();
        let segments = self.journal.compacted_segments();
        let mut files = self.journal.files(self.journal.places().end)?;
        self.begin_pass(&mut files, region)?;

        let id = self.journal.id();
        let mut known = match self.known.take().filter(|it| it.listed_at.elapsed() < LISTING_LIFE) {
            Some(known) => known,
            None => Known {
                listed_at: CalendarInstant::now(),
                files: stored_files(&self.store, id)?,
                tables: TableFiles::load(&self.table_store, id)?,
                unreadable: BTreeMap::new(),
                version: None,
                unsettled: BTreeSet::new(),
            },
        };
        known.unsettled.clear();

        // After an error the store is listed again, because a request may have failed half-way.
        let steps = [
            self.upload(&mut known, &files),
            self.write_tables(&mut known, &segments)?,
            self.evict(&mut known, &files, &segments)?,
        ];
        // The store may have only the file that a refused or corrupted one replaces.
        let has_deletions = self.refused.is_empty()
            && self.journal.is_complete()
            && self.delete_unlisted(&mut known, &files, &segments)?;
        known.version = (!has_deletions).then_some(version);

        let is_lost = |file: &&JournalFile| file.kind == FileKind::Evicted && !known.has(file);
        let lost = files.iter().find(is_lost).map(|file| {
            let name = journal_object(id, &file.name);
            format!("the store lacks {name}, which has left the disk: bring the object back")
        });
        let unreadable = segments.iter().find_map(|segment| known.unreadable.get(&segment.index));
        let gap = lost.or(unreadable.map(|error| format!("a segment gives no Parquet: {error}")));
        self.end_pass(known, &files, &segments)?;

        let has_more = has_deletions || steps.contains(&true);
        self.progress = ArchiveProgress { has_more, gap, overflow: self.overflow(&files) };
        Ok(self.progress.clone())
    }

    /// Uploads, writes tables and evicts, at a cost that does not follow the number of segments. Only
    /// [`Self::run_pass`] deletes objects and detects gaps. It runs instead after an error, and each hour.
    ///
    /// # Errors
    /// Those of [`Self::run_pass`].
    pub fn run_short_pass(&mut self, region: &str) -> Result<ArchiveProgress, StoreError> {
        let version = self.journal.segments_version();
        let Some(mut numbers) = self.unsettled_segments() else { return self.run_pass(region) };
        let oldest = self.journal.oldest_local_segments(EVICTIONS_MAX);
        numbers.extend(&oldest);

        let (segments, mut files) = self.journal.list_segments(&numbers)?;
        let evictable = segments.partition_point(|segment| Some(&segment.number) <= oldest.last());
        self.begin_pass(&mut files, region)?;

        let Some(mut known) = self.known.take() else { return self.run_pass(region) };
        known.version = Some(version);
        known.unsettled.clear();
        // Without this, the tables of a segment that expires before a full pass would count as unknown.
        self.sweep
            .note_listed(segments.iter().map(|segment| known.tables.list_name(segment.number)));

        let steps = [
            self.upload(&mut known, &files),
            self.write_tables(&mut known, &segments)?,
            self.evict(&mut known, &files, &segments[..evictable])?,
        ];
        self.end_pass(known, &files, &segments)?;
        Ok(ArchiveProgress { has_more: steps.contains(&true), ..self.progress.clone() })
    }

    /// Returns the segments that may differ from the store's; `None` for all.
    fn unsettled_segments(&self) -> Option<BTreeSet<u64>> {
        let known = self.known.as_ref().filter(|known| known.listed_at.elapsed() < LISTING_LIFE)?;
        let mut numbers = self.journal.changed_segments(known.version?)?;
        numbers.extend(&known.unsettled);
        Some(numbers)
    }

    fn begin_pass(&mut self, files: &mut Vec<JournalFile>, region: &str) -> Result<(), StoreError> {
        files.retain(|file| matches!(file.kind, FileKind::Fixed | FileKind::Evicted));
        let id = self.journal.id();
        self.sweep.note_listed(files.iter().map(|file| journal_object(id, &file.name)));
        self.count_pending(files);
        self.check_region(region)
    }

    /// Keeps what is known of the store for the next pass, unless an upload has failed.
    fn end_pass(
        &mut self,
        mut known: Known,
        files: &[JournalFile],
        segments: &[CompactedSegment],
    ) -> Result<(), StoreError> {
        let waiting = files.iter().filter(|file| file.kind == FileKind::Fixed && !known.has(file));
        let waiting: BTreeSet<&str> = waiting.map(|file| file.name.as_str()).collect();
        for segment in segments {
            if waiting.contains(segment.blocks.as_str())
                || waiting.contains(segment.index.as_str())
                || (self.store.settings().parquet && known.lacks_tables(segment))
            {
                known.unsettled.insert(segment.number);
            }
        }

        self.known = Some(known);
        self.count_pending(files);
        if let Some(error) = self.refused.values().next() {
            self.known = None;
            return Err(error.clone());
        }
        Ok(())
    }

    fn count_pending(&mut self, files: &[JournalFile]) {
        // Without a listing, only the files that have left the disk are certain to be in the store.
        let is_stored = |file: &JournalFile| self.known.as_ref().is_some_and(|it| it.has(file));
        let pending = files.iter().filter(|it| it.kind == FileKind::Fixed && !is_stored(it));
        self.pending_bytes = pending.map(|file| file.bytes).sum();
    }

    /// Refuses a store that nodes of another region began, if a flow of this node must not go there.
    fn check_region(&self, region: &str) -> Result<(), StoreError> {
        let flows = self.journal.policy().flows.into_iter();
        let flows: Vec<_> = flows.map(|(name, flow)| (name, flow.regions)).collect();
        self.store.check_region(region, &flows)
    }

    /// Uploads what the store lacks. Like every step, it returns whether it has left work.
    /// A file that the store has refused comes last, so that it holds up no other.
    fn upload(&mut self, known: &mut Known, files: &[JournalFile]) -> bool {
        let started = Instant::now();
        let is_due = |file: &&JournalFile| file.kind == FileKind::Fixed && !known.has(file);
        let mut due: Vec<&JournalFile> = files.iter().filter(is_due).collect();
        self.refused.retain(|name, _| due.iter().any(|file| file.name == *name));
        due.sort_by_key(|file| self.refused.contains_key(&file.name));
        for file in due {
            if started.elapsed() > STEP_TIME {
                return true;
            }
            let path = self.journal.folder().join(&file.name);
            if std::fs::read(&path).is_ok_and(|bytes| !is_intact(&file.name, &bytes)) {
                // The end of its repair brings another pass.
                self.journal.suspect(&file.name);
                continue;
            }
            match self.store.put_file(&journal_object(self.journal.id(), &file.name), &path) {
                // Upkeep has replaced the file.
                Err(_) if !path.exists() => continue,
                Err(error) => {
                    self.refused.insert(file.name.clone(), error);
                    continue;
                }
                Ok(_) => self.refused.remove(&file.name),
            };
            known.files.insert(file.name.clone(), file.bytes);
            metrics::counter!("verdict_archive_uploaded_bytes_total").increment(file.bytes);
        }
        false
    }

    /// Writes the tables of the oldest segments that lack them.
    fn write_tables(
        &self,
        known: &mut Known,
        segments: &[CompactedSegment],
    ) -> Result<bool, StoreError> {
        let settings = self.store.settings();
        let is_due = |segment: &&CompactedSegment| {
            settings.parquet
                && known.files.contains_key(&segment.blocks)
                && known.lacks_tables(segment)
        };
        let mut due: Vec<&CompactedSegment> = segments.iter().filter(is_due).collect();
        // Evictions and erasures must not wait while old tables get other columns.
        let mut later: Vec<_> =
            due.extract_if(.., |segment| known.tables.is_current(segment)).collect();
        due.append(&mut later);

        let find_flow = settings.backtest_columns.then_some(&self.find_flow);
        let started = Instant::now();
        for segment in due.iter().take_while(|_| started.elapsed() < STEP_TIME) {
            match build_tables(&self.journal, find_flow, segment.number) {
                Err(error @ JournalError::Corrupted { .. }) => {
                    known.unreadable.insert(segment.index.clone(), error.to_string());
                }
                tables => {
                    let tables = tables?;
                    known.unsettled.extend(&tables.outdated);
                    known.tables.replace(&self.table_store, segment, tables)?;
                }
            }
        }
        Ok(!due.is_empty())
    }

    /// Deletes the oldest blocks from the disk while the journal exceeds its bound.
    fn evict(
        &self,
        known: &mut Known,
        files: &[JournalFile],
        segments: &[CompactedSegment],
    ) -> Result<bool, StoreError> {
        let (mut excess, started) = (self.journal.excess_bytes(), Instant::now());
        let local = files.iter().filter(|file| file.kind == FileKind::Fixed && known.has(file));
        let local: BTreeMap<&str, u64> = local.map(|it| (it.name.as_str(), it.bytes)).collect();
        let (mut checked, mut has_more) = (BTreeSet::new(), false);
        for segment in segments {
            let has_tables = !self.store.settings().parquet || known.tables.is_current(segment);
            let Some(&bytes) = local.get(segment.blocks.as_str()).filter(|_| has_tables) else {
                continue;
            };
            if excess == 0 || started.elapsed() > STEP_TIME {
                has_more |= excess > 0;
                break;
            }
            // The last copy of these records must be there now, and match its hash.
            let name = journal_object(self.journal.id(), &segment.blocks);
            let stored = match self.store.get(&name, None) {
                Err(StoreError::Absent(_)) => Vec::new(),
                stored => stored?,
            };
            if is_intact(&segment.blocks, &stored) {
                checked.insert(segment.blocks.as_str());
                excess = excess.saturating_sub(bytes);
            } else {
                known.files.remove(&segment.blocks);
                has_more = true;
            }
        }
        if !checked.is_empty() {
            self.journal.evict(&|name| checked.contains(name))?;
        }
        Ok(has_more)
    }

    /// Deletes what the journal no longer lists and no pin names.
    fn delete_unlisted(
        &mut self,
        known: &mut Known,
        files: &[JournalFile],
        segments: &[CompactedSegment],
    ) -> Result<bool, StoreError> {
        let (store, id) = (&self.store, self.journal.id());
        let objects = known.files.keys().map(|name| journal_object(id, name));
        let stored = objects.chain(known.tables.lists().cloned()).collect();
        // Tables that nobody writes again must not outlast an erasure.
        let with_tables =
            segments.iter().filter(|it| store.settings().parquet || known.tables.is_current(it));
        let lists = with_tables.map(|segment| known.tables.list_name(segment.number));
        let listed = files.iter().map(|it| journal_object(id, &it.name)).chain(lists).collect();
        let due = self.sweep.find_due(self.journal.folder(), stored, listed, self.grace)?;
        if due.is_empty() {
            return Ok(false);
        }
        let mut pinned = BTreeSet::new();
        for pin in store.list(&format!("pins/{id}/"))? {
            let names = store.get(&pin.name, None)?;
            pinned.extend(String::from_utf8_lossy(&names).lines().map(str::to_owned));
        }
        let (prefix, started) = (journal_object(id, ""), Instant::now());
        for object in &due {
            match object.strip_prefix(&prefix) {
                Some(name) if pinned.contains(name) || pinned.contains(object) => {}
                _ if started.elapsed() > STEP_TIME => return Ok(true),
                Some(name) => {
                    store.delete(object)?;
                    known.files.remove(name);
                }
                None => known.tables.delete(&self.table_store, object)?,
            }
        }
        Ok(false)
    }

    fn overflow(&self, files: &[JournalFile]) -> Option<String> {
        let status = self.journal.status();
        let staying = files.iter().filter(|file| !file.name.ends_with(".vp"));
        let bytes: u64 = staying.map(|file| file.bytes).sum();
        (bytes > status.bytes_max).then(|| {
            format!(
                "the indexes and flows stay on the disk, and their {bytes} bytes exceed the bound \
                 of {}: raise journal.retention_bytes, or lower keep_days",
                status.bytes_max
            )
        })
    }
}

impl Known {
    fn lacks_tables(&self, segment: &CompactedSegment) -> bool {
        !self.tables.is_final(segment) && !self.unreadable.contains_key(&segment.index)
    }

    fn has(&self, file: &JournalFile) -> bool {
        self.files.get(&file.name) == Some(&file.bytes)
    }
}
