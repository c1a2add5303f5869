//! The search for corrupted and missing parts of an open journal. All of it blocks.

use std::collections::BTreeSet;

use verdict_disk::state_files::RETENTION;

use crate::checks::is_intact;
use crate::columns::Facts;
use crate::core::JournalCore;
use crate::keys::SLOT_BYTES;
use crate::pack::Pack;
use crate::repair_list::{JournalPart, MASTER_FILE};
use crate::segment::{self, Segment};
use crate::{Journal, JournalError, JournalRole, files, tombstones};

/// The result of reading a part.
#[derive(Default)]
pub struct Inspection {
    bytes: u64,
    /// A checksum of the damage; `None` if the part is intact.
    pub damage: Option<u32>,
}

impl Inspection {
    fn of(bytes: &[u8], is_intact: bool) -> Self {
        Self { bytes: bytes.len() as u64, damage: (!is_intact).then(|| crc32fast::hash(bytes)) }
    }
}

impl JournalCore {
    /// Reads a part, and puts it on the list if it has new damage. Returns the bytes that it read.
    pub fn check(&self, part: &JournalPart) -> Result<u64, JournalError> {
        // Without its folder the journal has no place for a repair.
        if self.is_pending(part) || !self.folder.exists() {
            return Ok(0);
        }
        let Inspection { bytes, damage } = self.inspect_part(part)?;
        if damage.is_some() && damage != self.repairs().lost.get(part).copied() {
            self.note_corrupted(part.clone(), 0);
            if let JournalPart::Segment(number) = part {
                self.close_corrupted(*number)?;
            }
        }
        Ok(bytes)
    }

    /// Checks a part in which a read has failed.
    fn check_suspect(&self, part: &JournalPart) -> Result<(), JournalError> {
        // Each read of a lost record fails again.
        if self.repairs().lost.contains_key(part) {
            return Ok(());
        }
        self.check(part)?;
        let JournalPart::Segment(number) = part else { return Ok(()) };
        let segment = self.find_segment(*number);
        if segment.and_then(|it| it.with_pack(Pack::is_corrupted_in_archive)) == Some(true) {
            self.note_corrupted(part.clone(), 0);
        }
        Ok(())
    }

    /// Fails while a repair may bring back what a reader of a part is about to skip.
    pub fn await_repair(&self, part: &JournalPart) -> Result<(), JournalError> {
        if self.role != JournalRole::Copy {
            self.check_suspect(part)?;
        }
        if self.is_pending(part) {
            let detail = format!("a repair is under way ({part})");
            return Err(JournalError::corrupted(&self.folder, 0, detail));
        }
        Ok(())
    }

    /// Returns the facts of an unreadable record, unless its key may return. An index keeps them.
    pub fn facts_of_unreadable(&self) -> Result<Facts, JournalError> {
        let keys = JournalPart::UnitKeys;
        let is_suspect = self.shelf.suspects.lock().contains(&keys);
        if is_suspect || self.is_pending(&keys) {
            self.await_repair(&keys)?;
        }
        Ok(Facts::default())
    }

    pub(super) fn inspect_part(&self, part: &JournalPart) -> Result<Inspection, JournalError> {
        match part {
            JournalPart::Segment(number) => {
                let Some(segment) = self.find_segment(*number) else {
                    return Ok(Inspection::of(&[], !self.is_pending(part)));
                };
                let packed = segment.with_pack(|pack| self.inspect_pack(pack));
                let inspection = packed.unwrap_or_else(|| self.inspect_plain(&segment))?;
                // A compaction deletes the file that it replaces.
                let current = self.find_segment(*number);
                let is_current = current.is_some_and(|it| std::sync::Arc::ptr_eq(&it, &segment));
                Ok(if is_current { inspection } else { Inspection::default() })
            }
            JournalPart::UnitKeys => {
                let (slots, corrupted) = self.keys.find_corrupted()?;
                let numbers: Vec<u8> = corrupted.iter().flat_map(|it| it.to_le_bytes()).collect();
                let damage = (!numbers.is_empty()).then(|| crc32fast::hash(&numbers));
                Ok(Inspection { bytes: slots * SLOT_BYTES as u64, damage })
            }
            // Its damage shows at the start, and later the memory repairs it.
            JournalPart::File(name) if name == tombstones::FILE_NAME => self
                .tombstones
                .rewrite_if_corrupted()
                .map(|bytes| Inspection { bytes, damage: None }),
            JournalPart::File(name) if name == MASTER_FILE => self.inspect_file(name),
            JournalPart::File(name) => {
                let found =
                    self.flows.read_needed(name, self.oldest(), |own| self.inspect_file(own));
                Ok(found.transpose()?.unwrap_or_default())
            }
        }
    }

    fn inspect_file(&self, name: &str) -> Result<Inspection, JournalError> {
        let bytes = files::read_remains(&self.folder, name)?;
        Ok(Inspection::of(&bytes, is_intact(name, &bytes)))
    }

    fn inspect_plain(&self, segment: &Segment) -> Result<Inspection, JournalError> {
        let (name, length) = (segment::name(segment.number), segment.length() as usize);
        let mut bytes = files::read_remains(&self.folder, &name)?;
        bytes.truncate(length);
        // A process that ended while it created the segment has left no frame.
        let is_empty = length < crate::frame::FILE_HEAD_BYTES;
        Ok(Inspection::of(&bytes, is_empty || (bytes.len() == length && is_intact(&name, &bytes))))
    }

    fn inspect_pack(&self, pack: &Pack) -> Result<Inspection, JournalError> {
        let (index, blocks) = (pack.name.index(), pack.name.blocks());
        if !is_intact(&index, &files::read_remains(&self.folder, &index)?) {
            // The next compaction writes it again from the blocks.
            pack.index.note_damaged();
            self.maintenance.wake();
        }
        let bytes = files::read_remains(&self.folder, &blocks)?;
        let is_trusted = pack.is_archived()
            || (self.retention().has_evicted
                && !self.is_pending(&JournalPart::Segment(pack.name.number)));
        let is_evicted = !pack.is_local() && is_trusted;
        let mut inspection = Inspection::of(&bytes, is_evicted || is_intact(&blocks, &bytes));
        inspection.bytes += pack.index.file_bytes();
        Ok(inspection)
    }

    /// Writes the small files again that are corrupted or gone, and whose content is in memory.
    fn rewrite_state(&self) -> Result<(), JournalError> {
        self.keys.rewrite_files(&self.folder)?;
        if !is_intact("format", &files::read_remains(&self.folder, "format")?) {
            files::write_format(&self.folder)?;
        }
        let stored = self.retention.stored.lock();
        match stored.is_empty() {
            true => Ok(()),
            false => files::ensure_file(&self.folder, RETENTION.name, &RETENTION.encode(&stored)),
        }
    }
}

impl Journal {
    /// Returns all parts, with the newest segment last.
    #[must_use]
    pub fn parts(&self) -> Vec<JournalPart> {
        let core = self.core();
        let mut parts = vec![JournalPart::File(MASTER_FILE.to_owned()), JournalPart::UnitKeys];
        parts.push(JournalPart::File(tombstones::FILE_NAME.to_owned()));
        parts.extend(core.flows.needed_names().into_iter().map(JournalPart::File));
        parts.extend(core.segments.read().iter().map(|it| JournalPart::Segment(it.number)));
        parts
    }

    /// Compares a part with its checksums. Returns the bytes that it read.
    ///
    /// # Errors
    /// A read fails for a reason that says nothing about the file.
    pub fn check(&self, part: &JournalPart) -> Result<u64, JournalError> {
        self.core().check(part)
    }

    /// Notes that a reader found a file corrupted, so that [`Self::check_suspects`] reads it.
    pub fn suspect(&self, name: &str) {
        self.core().shelf.suspects.lock().extend(JournalPart::of(name));
    }

    /// Returns whether [`Self::check_suspects`] has work.
    #[must_use]
    pub fn has_suspects(&self) -> bool {
        !self.core().shelf.suspects.lock().is_empty()
    }

    /// Checks the parts in which reads have failed.
    ///
    /// # Errors
    /// Those of [`Self::check`].
    pub fn check_suspects(&self) -> Result<(), JournalError> {
        let core = self.core();
        let suspects = std::mem::take(&mut *core.shelf.suspects.lock());
        suspects.iter().try_for_each(|part| core.check_suspect(part))
    }

    /// Returns the parts that wait for a repair, including those in which a read has just failed.
    ///
    /// # Errors
    /// Those of [`Self::check`].
    pub fn awaited_parts(&self) -> Result<Vec<JournalPart>, JournalError> {
        // A copy has no list of repairs. Its owner or its heir has the frames, or names their loss.
        if self.role() == JournalRole::Copy {
            return Ok(self.core().shelf.suspects.lock().iter().cloned().collect());
        }
        self.check_suspects()?;
        Ok(self.corrupted_parts())
    }

    /// Checks the segments whose files are gone, and the small files. It reads no other segment.
    ///
    /// # Errors
    /// Those of [`Self::check`].
    pub fn check_presence(&self) -> Result<(), JournalError> {
        let core = self.core();
        let segments = core.newest_first();
        let names: BTreeSet<String> = files::names(&core.folder)?.into_iter().collect();
        let has_files = |pack: &Pack| {
            names.contains(&pack.name.index())
                && (!pack.is_local() || names.contains(&pack.name.blocks()))
        };
        for segment in segments {
            let has_plain = || names.contains(&segment::name(segment.number));
            if !segment.with_pack(has_files).unwrap_or_else(has_plain) {
                core.check(&JournalPart::Segment(segment.number))?;
            }
        }
        core.check(&JournalPart::File(MASTER_FILE.to_owned()))?;
        core.rewrite_state()
    }
}
