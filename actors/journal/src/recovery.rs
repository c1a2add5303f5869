//! Recovery of a journal at its start. It reads the newest segment in full, only the sidecar's head
//! of sealed ones, and windows from their checkpoint and later records. Corrupted data is skipped
//! and reported. An incomplete record at the end was never acknowledged.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_disk::parse_text;
use verdict_disk::state_files::WINDOWS_REFILLED;

use super::checks::segment_of;
use super::compaction::Packer;
use super::frame::{self, FILE_HEAD_BYTES, Frames, KIND_WINDOW_EVENTS, Step};
use super::head::{RecordHead, read_head};
use super::index::Index;
use super::keys::Keys;
use super::loss::{find_loss, find_lost};
use super::lost_events::{note_lost_events, noted_until_ms};
use super::options::{CorruptedRange, JournalRecovery};
use super::pack::{Pack, PackName, Shelf};
use super::policy::RetentionFile;
use super::segment::{self, OVERLAY_NAME, Segment, SegmentIndex};
use super::sidecar::{self, Sidecar};
use super::windows::{Loaded, Position, Windows};
use super::{
    Clock, JournalError, JournalHost, JournalId, JournalOptions, JournalRole, files, synced_length,
};

pub struct Recovered {
    pub keys: Keys,
    pub windows: Windows,
    pub shelf: Arc<Shelf>,
    pub retention: RetentionFile,
    pub segments: Vec<Arc<Segment>>,
    /// Offset and sequence number of the next frame in the newest segment.
    pub offset: u64,
    pub sequence: u32,
    pub report: JournalRecovery,
    /// A description of segments that are gone.
    pub loss: Option<String>,
    /// The segments that are gone or have lost blocks, each with its least length or `u64::MAX`.
    pub lacking: Vec<(u64, u64)>,
}

struct Recovery<'a> {
    folder: &'a Path,
    shelf: Arc<Shelf>,
    lacking: Vec<(u64, u64)>,
    clock: &'a Clock,
    role: JournalRole,
    windows: Windows,
    /// Position from which records are counted in windows.
    windows_from: Position,
    keys: Keys,
    /// Number of the newest segment.
    newest: u64,
    report: JournalRecovery,
}

/// Content of a scanned segment.
struct Scanned {
    index: Index,
    /// End of the last intact frame.
    end: u64,
    next_sequence: u32,
    /// Whether intact frames follow corrupted bytes.
    has_gap: bool,
}

/// Recovers a journal from its locked folder.
pub fn recover(
    folder: &Path,
    options: &JournalOptions,
    host: &JournalHost,
) -> Result<Recovered, JournalError> {
    let (clock, role, names) = (&host.clock, host.role, files::names(folder)?);
    let plain = files::numbered(folder, "segment", ".vj")?;
    // A copy gets blocks before their index.
    let packed = PackName::find(&names, role != JournalRole::Copy);
    let mut numbers: Vec<u64> = plain.iter().chain(packed.keys()).copied().collect();
    numbers.sort_unstable();
    numbers.dedup();
    let newest = numbers.last().copied().unwrap_or(0);
    let (synced, synced_bytes) = synced_length::read(folder).unwrap_or_default();
    let loss = find_loss(folder, &numbers, synced).filter(|_| role != JournalRole::Copy);
    let with_length =
        |number: u64| (number, if number == synced { synced_bytes } else { u64::MAX });
    let lacking = find_lost(folder, &numbers, synced).into_iter().map(with_length).collect();
    if role != JournalRole::Copy {
        synced_length::restore_length_of_keys(folder)?;
    }
    for orphan in files::numbered(folder, "segment", ".vx")? {
        if plain.binary_search(&orphan).is_err() {
            let path = folder.join(sidecar::name(orphan));
            std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))?;
        }
    }
    // A segment that is gone may return from a copy, and then needs its keys.
    let (keys, keys_damaged) = Keys::open(folder, newest.max(synced))?;
    let Loaded { windows, from: windows_from, damage } = Windows::load(folder, options, &keys)?;
    let id = JournalId((keys.hash(b"journal id", &[]) as u64) << 16 | u64::from(host.node));
    let shelf = Arc::new(Shelf::new(folder, id, host.archive.clone()));
    let mut recovery = Recovery {
        folder,
        shelf,
        lacking,
        clock,
        role,
        windows,
        windows_from,
        keys,
        newest,
        report: JournalRecovery::default(),
    };
    if keys_damaged > 0 {
        let detail = format!("{keys_damaged} keys of units cannot be read");
        recovery.report_corruption("keys/units", 0, 0, None, detail);
    }
    if let Some(detail) = damage {
        let detail = format!("{detail}; windows are counted again from every record");
        recovery.report_corruption("windows.checkpoint", 0, 0, None, detail);
    }
    let retention = RetentionFile::open(folder, &mut recovery.report.damage)?;
    let has_evicted = retention.current.load().has_evicted;
    let mut packs = BTreeMap::new();
    for (number, found) in packed {
        let has_plain = plain.binary_search(&number).is_ok();
        packs.extend(recovery.open_pack(&found, has_plain, has_evicted).map(|it| (number, it)));
    }
    numbers.retain(|number| packs.contains_key(number) || plain.binary_search(number).is_ok());
    if role != JournalRole::Copy {
        remove_replaced(folder, &names, &packs);
    }
    recovery.choose_windows_start(packs.keys().next_back().copied())?;
    Ok(Recovered { loss, ..recovery.open_segments(&numbers, packs, retention)? })
}

/// Removes the files that a compacted segment has replaced, and those of an unfinished one.
fn remove_replaced(folder: &Path, names: &[String], packs: &BTreeMap<u64, Pack>) {
    for name in names {
        let Some(number) = name.strip_prefix("segment-").and_then(|it| it.get(..10)?.parse().ok())
        else {
            continue;
        };
        let is_replaced = match packs.get(&number) {
            Some(pack) => *name != pack.name.blocks() && *name != pack.name.index(),
            None => {
                let is_packed = name.ends_with(".vp") || name.ends_with(".vi");
                name.ends_with(".tmp") || (is_packed && folder.join(segment::name(number)).exists())
            }
        };
        if is_replaced {
            let _ = std::fs::remove_file(folder.join(name));
        }
    }
}

impl Recovery<'_> {
    fn report_corruption(
        &mut self,
        file: &str,
        offset: u64,
        bytes: u64,
        records: Option<u64>,
        detail: String,
    ) {
        let file = file.to_owned();
        self.report.damage.push(CorruptedRange { file, offset, bytes, records, detail });
    }

    /// Opens the newest usable one of a segment's indexes. Returns `None` if its plain file serves better.
    fn open_pack(
        &mut self,
        names: &[PackName],
        has_plain: bool,
        has_evicted: bool,
    ) -> Option<Pack> {
        let shelf = &Arc::clone(&self.shelf);
        let mut intact = names.iter().filter_map(|name| Pack::open(shelf, *name));
        let (name, pack) = (*names.first()?, intact.find(|it| it.is_local() || !has_plain));
        if pack.as_ref().is_some_and(|pack| !pack.is_local() && !has_evicted) {
            self.report_corruption(&name.blocks(), 0, 0, None, "the file is gone".to_owned());
        }
        if pack.is_some() || has_plain {
            return pack;
        }
        let rebuilt = Packer::rebuild(shelf, name);
        let detail = match &rebuilt {
            Ok((_, 0)) => None,
            Ok((_, blocks)) => Some(format!("{blocks} block(s) cannot be read")),
            Err(error) => Some(format!("its index is damaged and cannot be built again: {error}")),
        };
        detail.into_iter().for_each(|it| self.report_corruption(&name.blocks(), 0, 0, None, it));
        self.report.indexes_rebuilt += u64::from(rebuilt.is_ok());
        // The new file matches its hash, so only other blocks make the segment whole.
        self.lacking.extend(matches!(rebuilt, Ok((_, 1..))).then_some((name.number, u64::MAX)));
        rebuilt.ok().map(|(pack, _)| pack)
    }

    /// Moves the start of counting past compacted segments, whose records have no events.
    fn choose_windows_start(&mut self, last_packed: Option<u64>) -> Result<(), JournalError> {
        if self.role != JournalRole::Own {
            self.windows_from = (u64::MAX, 0);
            *self.windows.checkpointed.get_mut() = u64::MAX;
        } else if let Some(last) = last_packed.filter(|last| *last >= self.windows_from.0) {
            // With an older checkpoint, filling would count its events again.
            self.windows.store.clear(self.windows.epochs.current);
            (self.windows_from, self.report.needs_filling) = ((last + 1, 0), true);
            WINDOWS_REFILLED.write(self.folder, (last + 1).to_string().as_bytes())?;
        }

        let refilled = WINDOWS_REFILLED.try_read(self.folder, parse_text::<u64>)?;
        if refilled.is_corrupted() && self.role == JournalRole::Own {
            // An unfinished backfill would take the compacted records for counted, and skip them.
            note_lost_events(self.folder)?;
            WINDOWS_REFILLED.write(self.folder, b"0")?;
        }

        self.windows.counted_from = refilled.intact().unwrap_or(0);
        Ok(())
    }

    fn open_segments(
        mut self,
        numbers: &[u64],
        mut packs: BTreeMap<u64, Pack>,
        retention: RetentionFile,
    ) -> Result<Recovered, JournalError> {
        let mut segments = Vec::new();
        let (mut offset, mut sequence) = (FILE_HEAD_BYTES as u64, 0);
        for (position, &number) in numbers.iter().enumerate() {
            let is_newest = position + 1 == numbers.len();
            if let Some(pack) = packs.remove(&number) {
                segments.push(Arc::new(Segment::packed(&self.shelf, pack)));
            } else if self.role == JournalRole::Copy {
                let index = SegmentIndex::Live(self.scan(number)?.index);
                segments.push(Arc::new(Segment::open(&self.shelf, number, index)?));
            } else if is_newest {
                let (segment, end) = self.open_newest(number)?;
                segments.push(Arc::new(segment));
                // A cursor may point into durable bytes that are gone, so no new frame goes there.
                let synced = synced_length::read(self.folder).unwrap_or_default();
                let next = number.max(synced.0).saturating_add(1);
                match end.filter(|(offset, _)| (number, *offset) >= synced) {
                    Some(end) => (offset, sequence) = end,
                    None => segments.push(Arc::new(self.create_segment(next)?)),
                }
            } else {
                segments.push(Arc::new(self.open_sealed(number)?));
            }
        }
        let next = self.newest + 1;
        if self.role == JournalRole::Copy {
            segments.push(Arc::new(Segment::create_as(&self.shelf, OVERLAY_NAME, next)?));
        } else if segments.last().is_none_or(|last| last.with_pack(|_| ()).is_some()) {
            // Cursors may point into a segment that is gone, so its number is not used again.
            let synced = synced_length::read(self.folder).unwrap_or_default().0;
            segments.push(Arc::new(self.create_segment(next.max(synced.saturating_add(1)))?));
        }
        files::sync_folder(self.folder)?;
        if let Some(oldest) = segments.first().filter(|one| one.number > self.windows_from.0.max(1))
        {
            // Retention has dropped records that no checkpoint holds.
            let until = TimestampMs(oldest.span().at_min).min((self.clock)());
            self.windows.store.mark_missing(until);
        }
        if self.role == JournalRole::Own {
            self.note_skipped_frames()?;
        }
        self.report.segments = segments.len() as u64;
        self.report.window_series = self.windows.store.series_count();
        let Recovery { keys, windows, report, shelf, lacking, .. } = self;
        Ok(Recovered {
            keys,
            windows,
            shelf,
            retention,
            segments,
            offset,
            sequence,
            report,
            loss: None,
            lacking,
        })
    }

    /// Marks the windows if frames after their checkpoint are corrupted or gone.
    fn note_skipped_frames(&mut self) -> Result<(), JournalError> {
        let mut skipped = Vec::new();
        for range in self.report.damage.iter().filter(|range| range.records != Some(0)) {
            let Some(number) = segment_of(&range.file) else { continue };
            let end = if range.bytes == 0 { u64::MAX } else { range.offset + range.bytes };
            if (number, end) > self.windows_from {
                // No frame follows an unknown number of records, but a replica may have more.
                let end = range.records.map_or(u64::MAX, |_| end);
                skipped.push(self.windows_from.max((number, range.offset))..(number, end));
            }
        }
        for &(number, _) in self.lacking.iter().filter(|end| **end > self.windows_from) {
            skipped.push(self.windows_from.max((number, 0))..(number, u64::MAX));
        }
        if skipped.is_empty() {
            return Ok(());
        }

        let recount = self.windows.recount.get_mut();
        recount.skipped = skipped;
        recount.otherwise_lost_ms = noted_until_ms(self.folder);
        note_lost_events(self.folder)
    }

    fn create_segment(&self, number: u64) -> Result<Segment, JournalError> {
        let segment = Segment::create(&self.shelf, number)?;
        segment.sync().map_err(|error| JournalError::io(&segment.path, &error))?;
        Ok(segment)
    }

    /// Opens a segment that was full. Reads it only if its sidecar is missing or windows need it.
    fn open_sealed(&mut self, number: u64) -> Result<Segment, JournalError> {
        let path = self.folder.join(segment::name(number));
        let bytes =
            std::fs::metadata(&path).map_err(|error| JournalError::io(&path, &error))?.len();
        let sidecar = Sidecar::open(self.folder, number, bytes);
        if let Some(sidecar) = sidecar {
            if self.windows_from.0 <= number {
                self.scan(number)?;
            }
            return Segment::open(&self.shelf, number, SegmentIndex::Sealed(sidecar));
        }
        let scanned = self.scan(number)?;
        if let Some(claimed) = Sidecar::described_bytes(self.folder, number).filter(|c| *c > bytes)
        {
            let detail = "the segment was longer when it was sealed".to_owned();
            self.report_corruption(&segment::name(number), bytes, claimed - bytes, None, detail);
        }
        self.report.indexes_rebuilt += 1;
        sidecar::write(self.folder, number, bytes, &scanned.index)?;
        let body = match Sidecar::open(self.folder, number, bytes) {
            Some(sidecar) => SegmentIndex::Sealed(sidecar),
            None => SegmentIndex::Live(scanned.index),
        };
        Segment::open(&self.shelf, number, body)
    }

    /// Opens the newest segment and cuts off an incomplete write at its end. If intact frames
    /// follow corrupted bytes, it leaves the segment as it is and returns no end, so that a new one
    /// begins.
    fn open_newest(&mut self, number: u64) -> Result<(Segment, Option<(u64, u32)>), JournalError> {
        let marked = synced_length::read(self.folder);
        let scanned = self.scan(number)?;
        let (end, sequence, has_gap) = (scanned.end, scanned.next_sequence, scanned.has_gap);
        let mut segment = Segment::open(&self.shelf, number, SegmentIndex::Live(scanned.index))?;
        if let Some((marked_number, marked_bytes)) = marked
            && marked_number == number
            && marked_bytes > end
        {
            let detail = "the end of the segment was durable and is gone".to_owned();
            self.report_corruption(&segment::name(number), end, marked_bytes - end, None, detail);
        }
        if let Some((marked_number, _)) = marked
            && marked_number > number
        {
            let detail = format!("segment {marked_number} was durable and is gone");
            self.report_corruption(&segment::name(marked_number), 0, 0, None, detail);
        }
        if has_gap {
            return Ok((segment, None));
        }
        let torn = segment.length().saturating_sub(end);
        if torn > 0 || end < segment.length() {
            segment
                .file()
                .and_then(|file| file.set_len(end))
                .map_err(|error| JournalError::io(&segment.path, &error))?;
            self.report.torn_bytes = torn;
        }
        *segment.bytes.get_mut() = end;
        segment.sync().map_err(|error| JournalError::io(&segment.path, &error))?;
        if end < FILE_HEAD_BYTES as u64 {
            // The head is incomplete: the process ended while it created the segment.
            return Ok((Segment::create(&self.shelf, number)?, Some((FILE_HEAD_BYTES as u64, 0))));
        }
        Ok((segment, Some((end, sequence))))
    }

    /// Reads a whole segment. Builds its index, and counts the window events that no checkpoint
    /// has.
    fn scan(&mut self, number: u64) -> Result<Scanned, JournalError> {
        let name = segment::name(number);
        let path = self.folder.join(&name);
        let bytes = std::fs::read(&path).map_err(|error| JournalError::io(&path, &error))?;
        let mut scanned =
            Scanned { index: Index::default(), end: 0, next_sequence: 0, has_gap: false };
        if bytes.starts_with(&frame::file_head(number)) {
            scanned.end = FILE_HEAD_BYTES as u64;
        } else if bytes.len() <= FILE_HEAD_BYTES {
            return Ok(scanned);
        } else if let Some(found) = frame::newer_head(&bytes) {
            let folder = path.display().to_string();
            return Err(JournalError::Newer { folder, found, known: frame::FILE_VERSION });
        } else {
            let detail = "the head of the file is damaged; its records are read all the same";
            self.report_corruption(&name, 0, FILE_HEAD_BYTES as u64, Some(0), detail.to_owned());
            scanned.has_gap = true;
        }
        for step in Frames::new(&bytes, FILE_HEAD_BYTES) {
            self.add_step(number, step, &mut scanned);
        }
        Ok(scanned)
    }

    fn add_step(&mut self, number: u64, step: Step<'_>, scanned: &mut Scanned) {
        let name = segment::name(number);
        match step {
            Step::Frame { at, header, payload } => {
                self.report.records_read += 1;
                let offset = u32::try_from(at).unwrap_or(u32::MAX);
                let bytes = (frame::HEADER_BYTES + payload.len()) as u64;
                let offsets = offset..offset.saturating_add(bytes as u32);
                let taken = scanned.index.push_frame(header.kind, payload, offsets);
                match taken {
                    Ok(head) if (number, at as u64) >= self.windows_from => {
                        self.count_windows(head, (header.kind, payload), (number, at as u64));
                    }
                    Ok(_) => {}
                    Err(detail) => self.report_corruption(&name, at as u64, bytes, Some(1), detail),
                }
                scanned.end = at as u64 + bytes;
                scanned.next_sequence = header.sequence.wrapping_add(1);
            }
            Step::Gap { at, bytes, next_sequence: Some(next) } => {
                let lost = u64::from(next.wrapping_sub(scanned.next_sequence));
                let detail = format!("{lost} record(s) cannot be read");
                self.report_corruption(&name, at as u64, bytes as u64, Some(lost), detail);
                scanned.has_gap = true;
                scanned.next_sequence = next;
            }
            // The last write of the newest segment is incomplete. The caller cuts it off.
            Step::Gap { .. } if number == self.newest => {}
            Step::Gap { at, bytes, .. } => {
                let detail = "the end of the segment cannot be read".to_owned();
                self.report_corruption(&name, at as u64, bytes as u64, None, detail);
            }
        }
    }

    /// Counts the window events of a frame that no checkpoint has.
    fn count_windows(&mut self, record: Option<RecordHead>, frame: (u8, &[u8]), at: Position) {
        let now = (self.clock)();
        let counted = match (record, frame) {
            (Some(head), _) => self.windows.replay_record(&self.keys, &head, at, now),
            (None, (KIND_WINDOW_EVENTS, payload)) => read_head(payload)
                .ok()
                .and_then(|(head, _)| self.windows.replay_events(&self.keys, &head, at, now)),
            (None, _) => Some(()),
        };
        if counted.is_none() {
            let detail = "window events of a record cannot be read";
            self.report_corruption(&segment::name(at.0), at.1, 0, Some(0), detail.to_owned());
        }
    }
}
