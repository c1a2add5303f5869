//! The owner's side of a copy: what the holder lacks, and the order in which it gets that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{HeldFile, Holdings, PIECE_BYTES, Piece, Push, Target, kind_of, segment_of};
use crate::core::JournalCore;
use crate::frame::FILE_HEAD_BYTES;
use crate::keys::SLOT_BYTES;
use crate::keys::notes::{BLOCK_BYTES, UNITS_FILE, block_checksums};
use crate::{FileKind, Journal, JournalError, JournalFile, Place, files, segment};

/// The bytes after which a push takes no further piece. Older files get one piece of them.
const PUSH_BYTES: u64 = 4 << 20;
/// What a file counts at least, because the holder syncs each.
const FILE_COST: u64 = 128 << 10;
/// The most files that one push deletes.
const REMOVED_MAX: usize = 256;

/// How far a holder is once it has applied the last push.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkProgress {
    /// The end that the push was made for, if the holder then has all new frames before it.
    pub reached: Option<Place>,
    /// Whether it has every older frame.
    pub is_complete: bool,
    /// Whether another push should follow at once.
    pub has_more: bool,
}

/// The link of a journal to one holder. It assumes that each push arrives, so a failure ends it. A
/// journal has one at a time.
#[derive(Default)]
pub struct CopyLink {
    turn: u64,
    /// The size of each file of flows and segments at the holder.
    held: BTreeMap<String, u64>,
    /// The bytes that it has of incomplete files.
    parts: BTreeMap<String, u64>,
    /// The size and checksum of each small file, as it is sent.
    small: BTreeMap<String, (usize, u32)>,
    small_pieces: VecDeque<Piece>,
    /// The bytes of the keys of units that it lacks.
    slots: VecDeque<Range<u64>>,
    missing: Vec<JournalFile>,
    surplus: Vec<String>,
    /// The version of the files and the active segment at the last listing.
    listed: Option<(u64, u64)>,
    /// The first segment with new frames. These go first and in order, and older ones newest first.
    tail: u64,
    progress: LinkProgress,
}

/// The pieces of a push, and the bytes that it may still take.
struct Load {
    pieces: Vec<Piece>,
    left: u64,
}

impl Load {
    fn add(&mut self, piece: Piece, cost_min: u64) {
        self.left = self.left.saturating_sub(cost_min.max(piece.bytes.len() as u64));
        self.pieces.push(piece);
    }
}

impl CopyLink {
    /// Begins a link. Returns `None` if the holder has frames that the journal lacks. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn new(journal: &Journal, holdings: Holdings) -> Result<Option<Self>, JournalError> {
        let (core, Holdings { turn, files, key_blocks }) = (journal.core(), holdings);
        if !files.iter().all(|file| core.continues(file)) {
            return Ok(None);
        }
        // From here on every change is noted, so the comparison may miss it.
        core.keys.take_changes();
        let own = block_checksums(&core.folder)?;
        let differing = (0..own.len()).filter(|block| own.get(*block) != key_blocks.get(*block));
        let starts = differing.map(|block| block as u64 * BLOCK_BYTES);
        Ok(Some(Self {
            turn,
            held: files.into_iter().map(|file| (file.name, file.bytes)).collect(),
            slots: starts.map(|start| start..start + BLOCK_BYTES).collect(),
            tail: core.newest(),
            ..Self::default()
        }))
    }

    /// Returns how far the holder is after the last push.
    #[must_use]
    pub const fn progress(&self) -> LinkProgress {
        self.progress
    }

    /// Returns whether a push would be empty.
    #[must_use]
    pub fn is_idle(&self, journal: &Journal) -> bool {
        let end = journal.places().end;
        self.progress.reached == Some(end)
            && !self.progress.has_more
            && self.listed == Some((journal.files_version(), end.segment()))
            && !journal.core().keys.has_changes()
    }

    /// Makes the next push. `end` comes from [`Journal::sync_to_end`], after the link began. Blocking.
    ///
    /// # Errors
    /// The disk fails, or too many keys have changed. The link then ends.
    pub fn next_push(&mut self, journal: &Journal, end: Place) -> Result<Push, JournalError> {
        let version = Some((journal.files_version(), end.segment()));
        if std::mem::replace(&mut self.listed, version) == version {
            let name = segment::name(end.segment());
            self.missing.retain(|file| file.name != name);
            let (bytes, kind) = (end.offset().into(), FileKind::Growing);
            self.missing.push(JournalFile { name, bytes, kind });
        } else {
            self.list(journal, end)?;
        }
        let mut load = Load { pieces: Vec::new(), left: PUSH_BYTES };
        while load.left > 0
            && let Some(piece) = self.small_pieces.pop_front()
        {
            load.add(piece, FILE_COST);
        }
        self.load_slots(journal.core(), &mut load)?;
        let unfinished = self.load_files(journal.folder(), &mut load);
        let is_reached = self.small_pieces.is_empty()
            && self.slots.is_empty()
            && unfinished.iter().all(|number| number.is_some_and(|it| it < self.tail));
        if is_reached {
            self.tail = end.segment();
        }
        // A file stays until its successor is complete.
        let is_replaced = |name: &mut String| is_reached && !unfinished.contains(&segment_of(name));
        let removed: Vec<String> =
            self.surplus.extract_if(.., is_replaced).take(REMOVED_MAX).collect();
        for name in &removed {
            self.held.remove(name);
        }
        let is_complete = self.progress.is_complete || (is_reached && unfinished.is_empty());
        let has_more = load.left == 0 || removed.len() == REMOVED_MAX;
        self.progress = LinkProgress { reached: is_reached.then_some(end), is_complete, has_more };
        let turn = self.turn;
        self.turn = turn.wrapping_add(1);
        Ok(Push { turn, pieces: load.pieces, removed, is_complete })
    }

    /// Compares the journal's files with the holder's.
    fn list(&mut self, journal: &Journal, end: Place) -> Result<(), JournalError> {
        let mut listed = journal.files(end)?;
        listed.retain(|file| file.kind != FileKind::Evicted && kind_of(&file.name).is_some());
        let names: BTreeSet<&String> = listed.iter().map(|file| &file.name).collect();
        self.surplus = self.held.keys().filter(|name| !names.contains(name)).cloned().collect();
        let abandoned = self.parts.extract_if(.., |name, _| !names.contains(name));
        self.surplus.extend(abandoned.map(|(name, _)| name));
        self.missing.clear();
        for file in listed.into_iter().filter(|file| file.name != UNITS_FILE) {
            if matches!(file.kind, FileKind::Key | FileKind::State) {
                self.queue_small(journal.folder(), file.name)?;
            } else if self.held.get(&file.name) != Some(&file.bytes) {
                self.missing.push(file);
            }
        }
        Ok(())
    }

    /// Queues a small file if it has changed: its new end if it has only grown, or else all of it.
    fn queue_small(&mut self, folder: &Path, name: String) -> Result<(), JournalError> {
        let Some(bytes) = files::read_if_present(folder, &name)? else { return Ok(()) };
        let sent = self.small.insert(name.clone(), (bytes.len(), crc32fast::hash(&bytes)));
        let kept =
            sent.filter(|(length, sum)| bytes.get(..*length).map(crc32fast::hash) == Some(*sum));
        let starts = kept.map_or(0..bytes.len().max(1), |(length, _)| length..bytes.len());
        for start in starts.step_by(PIECE_BYTES as usize) {
            let end = bytes.len().min(start + PIECE_BYTES as usize);
            let target = match kept {
                Some(_) => Target::File,
                None if end < bytes.len() => Target::Part,
                None => Target::LastPart,
            };
            let (name, offset, bytes) = (name.clone(), start as u64, bytes[start..end].to_vec());
            self.small_pieces.push_back(Piece { name, offset, target, bytes });
        }
        Ok(())
    }

    fn load_slots(&mut self, core: &JournalCore, load: &mut Load) -> Result<(), JournalError> {
        let mut changed = core.keys.take_changes().ok_or(JournalError::Overloaded)?;
        changed.sort_unstable();
        changed.dedup();
        let slot_bytes = SLOT_BYTES as u64;
        for start in changed.into_iter().map(|slot| u64::from(slot) * slot_bytes) {
            match self.slots.back_mut() {
                Some(run) if run.end == start && start - run.start < BLOCK_BYTES => {
                    run.end += slot_bytes
                }
                _ => self.slots.push_back(start..start + slot_bytes),
            }
        }
        while load.left > 0
            && let Some(run) = self.slots.pop_front()
        {
            let (name, offset) = (UNITS_FILE.to_owned(), run.start);
            let bytes = core.keys.read_slots(run)?;
            load.add(Piece { name, offset, target: Target::File, bytes }, 2 * slot_bytes);
        }
        Ok(())
    }

    /// Loads missing files. Returns the segments that still lack one, and `None` if a flow does.
    fn load_files(&mut self, folder: &Path, load: &mut Load) -> BTreeSet<Option<u64>> {
        let (mut missing, tail) = (std::mem::take(&mut self.missing), self.tail);
        missing.sort_by_key(|file| match segment_of(&file.name) {
            None => (0, 0),
            Some(number) if number >= tail => (1, number),
            Some(number) => (2, u64::MAX - number),
        });
        let mut unfinished = BTreeSet::new();
        for file in missing {
            let number = segment_of(&file.name);
            if number.is_some_and(|number| number < tail) {
                load.left = load.left.min(PIECE_BYTES);
            }
            // An index must not arrive before its blocks.
            let is_blocked = number.is_some() && unfinished.contains(&number);
            if is_blocked || !self.load_file(folder, &file, load) {
                unfinished.insert(number);
                self.missing.push(file);
            }
        }
        unfinished
    }

    /// Loads pieces of a file while there is room. Returns whether the holder then has all of it.
    fn load_file(&mut self, folder: &Path, file: &JournalFile, load: &mut Load) -> bool {
        let is_growing = file.kind == FileKind::Growing;
        loop {
            let sent = if is_growing { &mut self.held } else { &mut self.parts };
            let offset = sent.get(&file.name).copied().unwrap_or(0);
            if is_growing && offset >= file.bytes {
                return true;
            }
            if load.left == 0 {
                return false;
            }
            let Ok(piece) = Piece::read(folder, &file.name, offset, file.bytes) else {
                // Upkeep has replaced it. A file that stays unreadable must not hold up the others.
                self.listed = None;
                return false;
            };
            let is_last = piece.target == Target::LastPart;
            sent.insert(file.name.clone(), piece.end());
            load.add(piece, FILE_COST);
            if is_last {
                self.parts.remove(&file.name);
                self.held.insert(file.name.clone(), file.bytes);
                return true;
            }
        }
    }
}

impl JournalCore {
    /// Returns whether this journal has all that a holder's file has, or has dropped it.
    fn continues(&self, held: &HeldFile) -> bool {
        let Some(number) = segment_of(&held.name) else { return true };
        if kind_of(&held.name) != Some(FileKind::Growing) {
            return number < self.newest();
        }
        // A segment without frames need not survive a power loss.
        if held.bytes <= FILE_HEAD_BYTES as u64 {
            return true;
        }
        let segment = self.segments.read().iter().find(|it| it.number == number).cloned();
        let Some(segment) = segment else { return number < self.newest() };
        let Ok(file) = segment.file() else { return held.bytes <= segment.length() };
        let mut last = vec![0; held.bytes.min(PIECE_BYTES) as usize];
        let start = held.bytes - last.len() as u64;
        file.read_exact_at(&mut last, start).is_ok() && crc32fast::hash(&last) == held.checksum
    }
}
