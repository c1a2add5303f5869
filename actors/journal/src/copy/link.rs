//! The owner's side of a copy: what the holder lacks, and the order in which it gets that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use verdict_disk::state_files::DROPPED;

use super::{Holdings, PIECE_BYTES, Piece, Push, Target, kind_of, segment_of};
use crate::core::JournalCore;
use crate::keys::SLOT_BYTES;
use crate::keys::notes::{BLOCK_BYTES, UNITS_FILE, block_checksums};
use crate::{FileKind, Journal, JournalError, JournalFile, JournalPart, Place};
use crate::{files, is_intact, segment};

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
    /// The version of the list of segments and the active segment at the last listing, unless the next
    /// one must compare all segments.
    compared: Option<(u64, u64)>,
    /// The first segment with new frames. These go first and in order, and older ones newest first.
    tail: u64,
    progress: LinkProgress,
    /// The files that matched their checksums before their first piece.
    checked: BTreeSet<String>,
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
    /// Begins a link to a copy that the journal continues: see [`Journal::compare`]. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn new(journal: &Journal, holdings: Holdings) -> Result<Self, JournalError> {
        journal.check_against(&holdings)?;
        let (core, Holdings { turn, files, key_blocks }) = (journal.core(), holdings);
        // From here on every change is noted, so the comparison may miss it.
        core.keys.take_changes();
        let own = block_checksums(&core.folder)?;
        let differing = (0..own.len()).filter(|block| own.get(*block) != key_blocks.get(*block));
        let starts = differing.map(|block| block as u64 * BLOCK_BYTES);
        Ok(Self {
            turn,
            held: files.into_iter().map(|file| (file.name, file.bytes)).collect(),
            slots: starts.map(|start| start..start + BLOCK_BYTES).collect(),
            tail: core.newest(),
            ..Self::default()
        })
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
        let unfinished = self.load_files(journal.core(), &mut load)?;
        let is_reached = self.small_pieces.is_empty()
            && self.slots.is_empty()
            && unfinished.iter().all(|number| number.is_some_and(|it| it < self.tail));
        if is_reached {
            self.tail = end.segment();
        }
        // A file stays until its successor is complete, and while a repair may need it.
        let repairs = journal.core().repairs();
        let lacks_flow = repairs.pending.keys().any(|part| matches!(part, JournalPart::File(_)));
        let is_replaced = |name: &mut String| {
            let is_needed = segment_of(name).map_or(lacks_flow, |number| {
                repairs.pending.contains_key(&JournalPart::Segment(number))
            });
            is_reached && !is_needed && !unfinished.contains(&segment_of(name))
        };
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

    /// Returns the segments whose files may differ from the holder's; `None` for all.
    fn take_unsettled(&mut self, core: &JournalCore, end: Place) -> Option<BTreeSet<u64>> {
        let segments = core.segments.read();
        let (version, active) = self.compared.replace((segments.version(), end.segment()))?;
        let mut numbers = segments.changed_since(version)?;
        drop(segments);

        numbers.extend(active..=end.segment());
        let missing = self.missing.iter().map(|file| &file.name);
        let names = missing.chain(&self.surplus).chain(self.parts.keys());
        numbers.extend(names.filter_map(|name| segment_of(name)));
        Some(numbers)
    }

    /// Returns the names of the holder's files of flows, and of some segments.
    fn held_names(&self, numbers: &BTreeSet<u64>) -> Vec<String> {
        let prefixes = numbers.iter().map(|number| format!("segment-{number:010}"));
        let mut names = Vec::new();
        for prefix in std::iter::once("flows/".to_owned()).chain(prefixes) {
            let following = self.held.range(prefix.clone()..).map(|(name, _)| name);
            names.extend(following.take_while(|name| name.starts_with(&prefix)).cloned());
        }
        names
    }

    /// Compares the journal's files with the holder's.
    fn list(&mut self, journal: &Journal, end: Place) -> Result<(), JournalError> {
        let (mut listed, held) = match self.take_unsettled(journal.core(), end) {
            Some(numbers) => {
                let find = |number: &u64| journal.core().find_segment(*number);
                let segments: Vec<_> = numbers.iter().rev().filter_map(find).collect();
                (journal.files_of(&segments, end)?, self.held_names(&numbers))
            }
            None => (journal.files(end)?, self.held.keys().cloned().collect()),
        };
        listed.retain(|file| file.kind != FileKind::Evicted && kind_of(&file.name).is_some());
        let names: BTreeSet<&String> = listed.iter().map(|file| &file.name).collect();
        self.surplus = held.into_iter().filter(|name| !names.contains(&name)).collect();
        // An heir takes a manifest without its chunks for damage, so manifests go first.
        self.surplus.sort_by_key(|name| !name.ends_with(".flow"));
        for name in &self.surplus {
            journal.core().check_held(name, 0)?;
        }
        self.checked.retain(|name| names.contains(name));
        let abandoned = self.parts.extract_if(.., |name, _| !names.contains(name));
        self.surplus.extend(abandoned.map(|(name, _)| name));
        self.missing.clear();
        self.queue_small(journal.core(), DROPPED.name.to_owned())?;
        for file in listed.into_iter().filter(|file| file.name != UNITS_FILE) {
            if matches!(file.kind, FileKind::Key | FileKind::State) {
                self.queue_small(journal.core(), file.name)?;
            } else if self.held.get(&file.name) != Some(&file.bytes) {
                self.missing.push(file);
            }
        }
        Ok(())
    }

    /// Queues a small file if it has changed: its new end if it has only grown, or else all of it.
    fn queue_small(&mut self, core: &JournalCore, name: String) -> Result<(), JournalError> {
        let Some(bytes) = files::read_if_present(&core.folder, &name)? else { return Ok(()) };
        let is_pending = JournalPart::of(&name).is_some_and(|part| core.is_pending(&part));
        let is_other_key = name == "keys/windows" && !core.keys.is_window_key(&bytes);
        if is_pending || is_other_key || !is_intact(&name, &bytes) {
            return Ok(());
        }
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
    fn load_files(
        &mut self,
        core: &JournalCore,
        load: &mut Load,
    ) -> Result<BTreeSet<Option<u64>>, JournalError> {
        let (mut missing, tail) = (std::mem::take(&mut self.missing), self.tail);
        missing.sort_by_key(|file| match segment_of(&file.name) {
            None => (0, 0),
            Some(number) if number >= tail => (1, number),
            Some(number) => (2, u64::MAX - number),
        });
        let mut unfinished = BTreeSet::new();
        let mut has_renamed_flow = false;
        for file in missing {
            let number = segment_of(&file.name);
            if number.is_some_and(|number| number < tail) {
                load.left = load.left.min(PIECE_BYTES);
            }
            // An index must not arrive before its blocks, and new frames must leave no hole.
            let before = number.map(|number| Some(number.min(tail))..=Some(number));
            let is_blocked = before.is_some_and(|before| {
                has_renamed_flow || unfinished.range(before).next().is_some()
            });
            let is_due = !is_blocked && load.left > 0;
            if is_due && !self.may_send(core, &file)? {
                // The end of the repair lists it again.
                self.compared = None;
                continue;
            }
            if is_blocked || !self.load_file(core, &file, load) {
                // Records must not overtake their flow. The next listing has its new name.
                has_renamed_flow |= number.is_none() && !core.folder.join(&file.name).exists();

                unfinished.insert(number);
                self.missing.push(file);
            }
        }
        Ok(unfinished)
    }

    /// Returns whether a file may go to the holder. A corrupted one waits for its repair.
    fn may_send(&mut self, core: &JournalCore, file: &JournalFile) -> Result<bool, JournalError> {
        let Some(part) = JournalPart::of(&file.name) else { return Ok(true) };
        let is_checked = self.checked.contains(&file.name);
        // Further frames overwrite nothing.
        if is_checked && file.kind == FileKind::Growing {
            return Ok(true);
        }
        if !is_checked && !file.name.ends_with(".vi") {
            core.check(&part)?;
        }
        let is_intact = !core.is_pending(&part);
        self.checked.extend(is_intact.then(|| file.name.clone()));
        Ok(is_intact)
    }

    /// Loads pieces of a file while there is room. Returns whether the holder then has all of it.
    fn load_file(&mut self, core: &JournalCore, file: &JournalFile, load: &mut Load) -> bool {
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
            let Ok(piece) = Piece::read(&core.folder, &file.name, offset, file.bytes) else {
                // Upkeep has replaced it. A file that stays unreadable must not hold up the others.
                self.listed = None;
                self.checked.remove(&file.name);
                core.shelf.suspects.lock().extend(JournalPart::of(&file.name));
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
