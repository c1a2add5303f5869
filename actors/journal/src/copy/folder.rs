//! The holder's side of a copy: a folder that takes pushes, and keeps erased keys out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rand::Rng;
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_experiments::event::UnitId;

use super::{
    HeldFile, Holdings, PIECE_BYTES, Piece, Push, Target, Witness, is_copied, kind_of, segment_of,
};
use crate::keys::notes::{self, ErasedKeys, ErasureNote, UNITS_FILE, erase_in_folder};
use crate::keys::{self, Keys, SLOT_BYTES};
use crate::repair_list::MASTER_FILE;
use crate::{FileKind, JournalError, JournalId, Place, files, loss, synced_length};

/// The empty file that exists while the copy has every older frame.
pub const COMPLETE_FILE: &str = "complete";
const PART_ENDING: &str = ".part";
/// Time after which an owner that pushes has performed an erasure itself.
const NOTE_RETENTION_MS: i64 = 30 * DAY_MS;

/// The folder of a copy. Its methods block.
pub struct CopyFolder {
    pub(super) path: PathBuf,
    /// The files that the owner takes for present, each with its checksum if it is small.
    pub(super) known: BTreeMap<String, Option<u32>>,
    /// The corrupted files of flows and segments, each with the bytes that the owner need not send.
    pub(super) corrupted: BTreeMap<String, u64>,
    erased: ErasedKeys,
    /// The number of the next push; `None` until the owner begins.
    pub(super) turn: Option<u64>,
    end: Place,
    is_complete: bool,
    /// When old notes were last deleted.
    pruned_ms: Option<i64>,
}

impl CopyFolder {
    /// Creates the folder with a journal's master key, or opens it.
    ///
    /// # Errors
    /// The key is not that of the journal, or the disk fails.
    pub fn create(path: &Path, id: JournalId, master: &[u8]) -> Result<Self, JournalError> {
        Self::prepare(path, id, master)?;
        Self::open(path)
    }

    /// Makes the folders and the master key of a copy, unless they are intact.
    ///
    /// # Errors
    /// Those of [`Self::create`].
    pub fn prepare(path: &Path, id: JournalId, master: &[u8]) -> Result<(), JournalError> {
        let is_master = |bytes: &[u8]| keys::journal_id(bytes, id.node()) == Some(id);
        if is_master(&files::read_remains(path, MASTER_FILE)?) && path.join("flows").exists() {
            return Ok(());
        }
        if !is_master(master) {
            return Err(JournalError::corrupted(path, 0, "the master key is of another journal"));
        }
        files::make_folder(&path.join("keys"))?;
        files::make_folder(&path.join("flows"))?;
        files::replace_file(&path.join("keys"), "master", master)?;
        path.ancestors().take(2).try_for_each(files::sync_folder)
    }

    /// Opens an existing folder.
    ///
    /// # Errors
    /// The disk fails.
    pub fn open(path: &Path) -> Result<Self, JournalError> {
        let erased = ErasedKeys::of(&notes::read(path)?);
        let names = files::names(path)?;
        let numbers: BTreeSet<u64> = names.iter().filter_map(|name| segment_of(name)).collect();
        let lost = loss::find_lost(path, &Vec::from_iter(numbers), 0);
        let is_complete = lost.is_empty() && path.join(COMPLETE_FILE).exists();
        let (path, end) = (path.to_owned(), read_end(path)?);
        let (known, corrupted) = Default::default();
        Ok(Self { path, known, corrupted, erased, turn: None, end, is_complete, pruned_ms: None })
    }

    /// Returns the place after its newest frame.
    #[must_use]
    pub const fn end(&self) -> Place {
        self.end
    }

    /// Returns whether it has every older frame.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Ends the pushes of an earlier link, and describes the files for a new one.
    ///
    /// # Errors
    /// The disk fails.
    pub fn begin(&mut self) -> Result<Holdings, JournalError> {
        self.end_link()?;
        let (turn, files) = (rand::rng().next_u64(), self.holdings()?.files);
        self.turn = Some(turn);
        self.known = files.iter().map(|file| (file.name.clone(), None)).collect();
        self.known
            .extend(self.path.join(UNITS_FILE).exists().then(|| (UNITS_FILE.to_owned(), None)));
        self.end = read_end(&self.path)?;
        self.is_complete &= self.path.join(COMPLETE_FILE).exists();
        Ok(Holdings { turn, files, key_blocks: notes::block_checksums(&self.path)? })
    }

    /// Deletes incomplete files, and takes no more pushes until the owner begins.
    ///
    /// # Errors
    /// The disk fails.
    pub fn end_link(&mut self) -> Result<(), JournalError> {
        self.turn = None;
        let names = self.names()?;
        names.iter().filter(|name| name.ends_with(PART_ENDING)).try_for_each(|it| self.remove(it))
    }

    pub(super) fn names(&self) -> Result<Vec<String>, JournalError> {
        let flows = files::names(&self.path.join("flows"))?.into_iter();
        Ok(flows.map(|name| format!("flows/{name}")).chain(files::names(&self.path)?).collect())
    }

    /// Reads its last frames.
    ///
    /// # Errors
    /// The disk fails.
    pub fn witnesses(&self) -> Result<Vec<Witness>, JournalError> {
        self.describe(&BTreeMap::new())?.witnesses(&self.path)
    }

    /// Describes the files of flows and segments, as far as they are intact.
    ///
    /// # Errors
    /// The disk fails.
    pub fn holdings(&self) -> Result<Holdings, JournalError> {
        self.describe(&self.corrupted)
    }

    fn describe(&self, corrupted: &BTreeMap<String, u64>) -> Result<Holdings, JournalError> {
        let mut held = Vec::new();
        for name in self.names()? {
            let (kind, path) = (kind_of(&name), self.path.join(&name));
            if !matches!(kind, Some(FileKind::Fixed | FileKind::Growing)) {
                continue;
            }
            let intact = corrupted.get(&name).copied().unwrap_or(u64::MAX);
            let (bytes, mut checksum) = (length_of(&path).min(intact), 0);
            if kind == Some(FileKind::Growing) {
                let last = files::read_range(&path, bytes.saturating_sub(PIECE_BYTES)..bytes)?;
                checksum = crc32fast::hash(&last);
                // A process that was killed may have left bytes that are not durable.
                let synced = File::open(&path).and_then(|file| file.sync_data());
                synced.map_err(|error| JournalError::io(&path, &error))?;
            }
            held.push(HeldFile { name, bytes, checksum });
        }
        Ok(Holdings { turn: 0, files: held, key_blocks: Vec::new() })
    }

    /// Applies a push durably, unless the disk then has less than `reserve` free bytes.
    ///
    /// # Errors
    /// The push is not the next one or does not fit the files, or the disk fails.
    pub fn apply(&mut self, push: Push, reserve: u64) -> Result<(), JournalError> {
        if self.turn != Some(push.turn) {
            return Err(JournalError::corrupted(&self.path, 0, "the push is not the next one"));
        }
        self.turn = None;
        let has_frames = push.pieces.iter().any(|piece| segment_of(&piece.name).is_some());
        if has_frames && !push.is_complete {
            self.set_complete(false)?;
        }
        self.write(push.pieces, reserve)?;
        for name in push.removed.iter().filter(|name| kind_of(name).is_some()) {
            self.known.remove(name);
            self.corrupted.remove(name);
            self.remove(name).and(self.remove(&format!("{name}{PART_ENDING}")))?;
        }
        let may_be_last = |name: &String| {
            kind_of(name).is_some_and(|kind| end_of(name, kind, || u64::MAX) >= self.end)
        };
        if push.removed.iter().any(may_be_last) {
            self.end = read_end(&self.path)?;
        }
        if push.is_complete {
            self.set_complete(true)?;
            self.prune_notes()?;
        }
        self.turn = Some(push.turn.wrapping_add(1));
        Ok(())
    }

    /// Writes pieces in their order. Each file is durable before the next one changes.
    ///
    /// # Errors
    /// A piece does not fit the files, or the disk fails or lacks the reserve.
    pub fn write(&mut self, mut pieces: Vec<Piece>, reserve: u64) -> Result<(), JournalError> {
        if !pieces.is_empty() && crate::space::free_bytes(&self.path) < reserve {
            let detail = "No space left on device beside the reserve for this node's own records";
            return Err(JournalError::Failed(format!("{}: {detail}", self.path.display())));
        }
        let is_run = |left: &Piece, right: &Piece| {
            left.name == right.name && left.target == Target::File && right.target == Target::File
        };
        pieces.chunk_by_mut(is_run).try_for_each(|run| self.write_run(run))
    }

    /// Writes pieces of one file with one sync.
    fn write_run(&mut self, run: &mut [Piece]) -> Result<(), JournalError> {
        let Some(first) = run.first() else { return Ok(()) };
        let (name, target, is_first) = (first.name.clone(), first.target, first.offset == 0);
        let is_slots = name == UNITS_FILE;
        let refuse = |at| JournalError::corrupted(&self.path, at, "a push does not fit the copy");
        let kind = kind_of(&name).filter(|_| !is_slots || target == Target::File);
        let kind = kind.ok_or_else(|| refuse(0))?;
        let ending = if target == Target::File { "" } else { PART_ENDING };
        let (whole, path) = (self.path.join(&name), self.path.join(format!("{name}{ending}")));
        let io = |error: std::io::Error| JournalError::io(&path, &error);
        let file = files::open_private(&path)?;
        if is_first && target != Target::File {
            file.set_len(0).map_err(io)?;
        }
        let mut length = file.metadata().map_err(io)?.len();
        let is_new = length == 0;
        let mut checksum = None;
        for piece in run {
            let is_aligned = |at: u64| at.is_multiple_of(SLOT_BYTES as u64);
            let fits = match is_slots {
                true => {
                    piece.offset <= length && is_aligned(piece.offset) && is_aligned(piece.end())
                }
                false => piece.offset == length || self.corrupted.get(&name) == Some(&piece.offset),
            };
            if !fits {
                return Err(refuse(piece.offset));
            }
            if is_slots {
                keep_intact_slots(&file, piece);
                self.erased.destroy_in(&mut piece.bytes);
            }
            // The holder adds tombstones of its own.
            let is_small = kind != FileKind::Fixed && name != "tombstones";
            if is_small && piece.offset == 0 && target == Target::LastPart {
                checksum = Some(crc32fast::hash(&piece.bytes));
            }
            if let Some(intact) = self.corrupted.get_mut(&name).filter(|_| target == Target::File) {
                *intact = piece.end();
            }
            file.write_all_at(&piece.bytes, piece.offset).map_err(io)?;
            length = length.max(piece.end());
        }
        if target == Target::Part {
            return Ok(());
        }
        file.sync_data().map_err(io)?;
        if is_slots {
            // By this length an heir detects that keys are gone. An old one only detects less.
            drop(synced_length::write_keys(&self.path, length));
        }
        if target == Target::LastPart {
            std::fs::rename(&path, &whole).map_err(io)?;
        }
        if is_new || target == Target::LastPart {
            files::sync_folder(whole.parent().unwrap_or(&self.path))?;
        }
        self.end = self.end.max(end_of(&name, kind, || length));
        if target == Target::LastPart || self.corrupted.get(&name) >= Some(&length) {
            self.corrupted.remove(&name);
        }
        self.known.insert(name, checksum);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), JournalError> {
        let path = self.path.join(name);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(|error| JournalError::io(&path, &error)),
        }
    }

    pub(super) fn set_complete(&mut self, is_complete: bool) -> Result<(), JournalError> {
        match (std::mem::take(&mut self.is_complete), is_complete) {
            (false, true) => files::replace_file(&self.path, COMPLETE_FILE, b"")?,
            (true, false) => self.remove(COMPLETE_FILE).and(files::sync_folder(&self.path))?,
            _ => {}
        }
        self.is_complete = is_complete;
        Ok(())
    }

    /// Deletes old notes, a day after the first push and then daily. By then, an owner that was away has
    /// fetched its erasures.
    fn prune_notes(&mut self) -> Result<(), JournalError> {
        let now = verdict_supervision::clock::now().0;
        if now - *self.pruned_ms.get_or_insert(now) < DAY_MS {
            return Ok(());
        }
        let mut kept = notes::read(&self.path)?;
        kept.retain(|note| note.until_ms > now - NOTE_RETENTION_MS);
        (self.erased, self.pruned_ms) = (ErasedKeys::of(&kept), Some(now));
        files::ensure_file(&self.path, notes::FILE_NAME, &notes::encode(&kept))
    }

    /// Destroys the key of a unit, also in later pushes. Returns whether there was one.
    ///
    /// # Errors
    /// The disk fails.
    pub fn erase(
        &mut self,
        unit: &str,
        id: Option<UnitId>,
        ordered: Option<TimestampMs>,
    ) -> Result<bool, JournalError> {
        let note = ErasureNote::new(&self.path, unit, id, ordered)?;
        self.erased.add(&note);
        erase_in_folder(&self.path, &[note])
    }

    /// Takes over the erasures of another copy of the journal.
    ///
    /// # Errors
    /// The disk fails.
    pub fn erase_as(&mut self, other: &Path) -> Result<(), JournalError> {
        let notes = notes::read(other)?;
        notes.iter().for_each(|note| self.erased.add(note));
        erase_in_folder(&self.path, &notes).map(drop)
    }

    /// Returns the files of segments that only another copy has in full, each with the range to fetch.
    ///
    /// # Errors
    /// The disk fails.
    pub fn missing(
        &self,
        other: Holdings,
    ) -> Result<Vec<(String, std::ops::Range<u64>)>, JournalError> {
        let names = files::names(&self.path)?;
        let indexes = names.iter().filter(|name| name.ends_with(".vi"));
        let packed: BTreeSet<u64> = indexes.filter_map(|name| segment_of(name)).collect();
        let mut missing = BTreeMap::new();
        for HeldFile { name, bytes, .. } in other.files {
            let is_wanted = segment_of(&name).is_some_and(|number| !packed.contains(&number));
            let Some(kind) = kind_of(&name).filter(|_| is_wanted) else { continue };
            let own = length_of(&self.path.join(&name));
            if own < bytes {
                missing.insert(name, if kind == FileKind::Growing { own } else { 0 }..bytes);
            }
        }
        // In this order the blocks come before their index.
        Ok(missing.into_iter().rev().collect())
    }

    /// Reads a piece of a segment's file, for another copy.
    ///
    /// # Errors
    /// The name is not that of a segment's file, or the disk fails.
    pub fn read(&self, name: &str, offset: u64) -> Result<Piece, JournalError> {
        if kind_of(name).and(segment_of(name)).is_none() {
            return Err(JournalError::corrupted(&self.path, 0, "the copy has no such segment"));
        }
        self.read_for_owner(name, offset)
    }

    /// Reads a piece of any file, for a repair of the journal. It is empty at the end.
    ///
    /// # Errors
    /// The name is not that of a journal's file, or the disk fails.
    pub fn read_for_owner(&self, name: &str, offset: u64) -> Result<Piece, JournalError> {
        if !is_copied(name) {
            return Err(JournalError::corrupted(&self.path, 0, "the copy has no such file"));
        }
        match length_of(&self.path.join(name)) {
            length if offset < length => Piece::read(&self.path, name, offset, length),
            _ => {
                Ok(Piece { name: name.to_owned(), offset, target: Target::File, bytes: Vec::new() })
            }
        }
    }
}

/// Puts the stored slot in the place of each corrupted one of a piece.
fn keep_intact_slots(file: &File, piece: &mut Piece) {
    let offsets = (piece.offset..).step_by(SLOT_BYTES);
    for (offset, slot) in offsets.zip(piece.bytes.as_chunks_mut::<SLOT_BYTES>().0) {
        let mut stored = [0; SLOT_BYTES];
        if !Keys::is_intact_slot(slot) && file.read_exact_at(&mut stored, offset).is_ok() {
            *slot = stored;
        }
    }
}

fn length_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |metadata| metadata.len())
}

/// Returns the place up to which a file shows that the copy has frames.
fn end_of(name: &str, kind: FileKind, length: impl FnOnce() -> u64) -> Place {
    match segment_of(name) {
        Some(number) if kind == FileKind::Growing => {
            Place::new(number, u32::try_from(length()).unwrap_or(u32::MAX))
        }
        Some(number) if name.ends_with(".vi") => Place::new(number + 1, 0),
        _ => Place::default(),
    }
}

fn read_end(folder: &Path) -> Result<Place, JournalError> {
    let end = |name: &String| Some(end_of(name, kind_of(name)?, || length_of(&folder.join(name))));
    Ok(files::names(folder)?.iter().filter_map(end).max().unwrap_or_default())
}
