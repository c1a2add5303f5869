//! The repair of a journal's parts with the files of a copy or an archive. All of it blocks.

use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::checks::{gaps, is_intact};
use crate::compaction::Packer;
use crate::core::JournalCore;
use crate::frame::{self, FILE_HEAD_BYTES, Frames, HEADER_BYTES, Step};
use crate::index::Index;
use crate::pack::{Pack, PackName};
use crate::repair_list::{JournalPart, MASTER_FILE};
use crate::segment::{self, Segment, SegmentIndex};
use crate::{Journal, JournalError, files, keys, sidecar, tombstones};

/// Bytes of one read from a file that may have unreadable sectors.
const SECTOR_BYTES: usize = 4_096;

/// The place from which a file comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairSource {
    /// The archive.
    Archive,
    /// A copy.
    Copy {
        /// The segment before which it has every frame.
        whole_before: u64,
    },
}

/// Returns a segment's file with the frames of another one in place of its gaps, and after its end.
fn merge(number: u64, mut own: Vec<u8>, other: &[u8]) -> Vec<u8> {
    own.extend_from_slice(other.get(own.len()..).unwrap_or_default());
    own.resize(own.len().max(FILE_HEAD_BYTES), 0);
    own[..FILE_HEAD_BYTES].copy_from_slice(&frame::file_head(number));
    let missing: Vec<_> = gaps(&own).collect();
    for step in Frames::new(other, FILE_HEAD_BYTES) {
        let Step::Frame { at, payload, .. } = step else { continue };
        let end = at + HEADER_BYTES + payload.len();
        if missing.iter().any(|gap| gap.start <= at && end <= gap.end) {
            own[at..end].copy_from_slice(&other[at..end]);
        }
    }
    own
}

/// Reads what is left of a segment that is not compacted, also after its name is gone.
fn read_open_file(segment: &Segment) -> Vec<u8> {
    let Ok(file) = segment.file() else { return Vec::new() };
    let mut bytes = vec![0; segment.length() as usize];
    for (number, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
        // What cannot be read becomes a gap.
        let _ = file.read_exact_at(sector, (number * SECTOR_BYTES) as u64);
    }
    bytes
}

impl JournalCore {
    /// Writes a segment that is not compacted, from its own frames and those of another file.
    fn restore_plain(&self, number: u64, other: &[u8]) -> Result<(), JournalError> {
        let (old, name) = (self.find_segment(number), segment::name(number));
        let own = old.as_deref().map(read_open_file).unwrap_or_default();
        let bytes = merge(number, own, other);
        let packed_length = old.as_ref().and_then(|old| old.with_pack(|_| old.length()));
        let is_worse = |length: u64| (bytes.len() as u64) < length || !is_intact(&name, &bytes);
        if packed_length.is_some_and(is_worse) || files::read_remains(&self.folder, &name)? == bytes
        {
            return Ok(());
        }
        let mut index = Index::default();
        for step in Frames::new(&bytes, FILE_HEAD_BYTES) {
            let Step::Frame { at, header, payload } = step else { continue };
            let offsets = at as u32..(at + HEADER_BYTES + payload.len()) as u32;
            let _ = index.push_frame(header.kind, payload, offsets);
        }
        let _ = std::fs::remove_file(self.folder.join(sidecar::name(number)));
        files::replace_file(&self.folder, &name, &bytes)?;
        let new = Arc::new(Segment::open(&self.shelf, number, SegmentIndex::Live(index))?);
        self.install(Arc::clone(&new));
        old.and_then(|old| old.with_pack(|pack| pack.retire(None)));
        self.maintenance.seal(new);
        Ok(())
    }

    /// Takes an intact file of blocks as a segment. Returns whether the segment then has all frames.
    fn restore_blocks(
        &self,
        name: PackName,
        bytes: &[u8],
        is_archived: bool,
    ) -> Result<bool, JournalError> {
        let old = self.find_segment(name.number);
        let old_name = old.as_ref().and_then(|old| old.with_pack(|pack| pack.name));
        let is_same = old_name.is_some_and(|old| old.content == name.content);
        let has_room = self.excess_bytes() == 0
            && self.disk_bytes() + bytes.len() as u64 <= self.options.bytes_max;
        if let Some(old) = old.as_ref().filter(|_| is_same) {
            let restore = |pack: &Pack| {
                if is_archived && !has_room && !pack.is_local() {
                    pack.note_archived();
                    return self.update_retention(|retention| retention.has_evicted = true);
                }
                pack.restore(bytes)
            };
            old.with_pack(restore).transpose()?;
            self.segments.write().refresh(old.number);
            // The blocks of a rebuilt index lack frames although they match their hash.
            return Ok(false);
        }
        files::write_format(&self.folder)?;
        files::replace_file(&self.folder, &name.blocks(), bytes)?;
        // A new index has no terms of the units that were erased meanwhile.
        let generation = old_name.map_or(0, |old| old.generation);
        let (pack, _) = Packer::rebuild(&self.shelf, PackName { generation, ..name })?;
        let successor = pack.name;
        if successor.content != name.content {
            let _ = std::fs::remove_file(self.folder.join(name.blocks()));
        }
        self.install(Arc::new(Segment::packed(&self.shelf, pack)));
        if old.and_then(|old| old.with_pack(|pack| pack.retire(Some(successor)))).is_none() {
            let _ = std::fs::remove_file(self.folder.join(segment::name(name.number)));
            let _ = std::fs::remove_file(self.folder.join(sidecar::name(name.number)));
        }
        Ok(true)
    }

    /// Puts a closed segment into the list, in place of one with its number.
    fn install(&self, new: Arc<Segment>) {
        let _old = self.segments.write().replace(new.number, Some(new));
        self.columns.clear();
        self.described.clear();
        self.note_change();
    }

    fn restore_segment(
        &self,
        number: u64,
        name: &str,
        bytes: &[u8],
        source: RepairSource,
    ) -> Result<(), JournalError> {
        self.close_corrupted(number)?;
        let (part, mut failures) = (JournalPart::Segment(number), self.upkeep.lock());
        // Retention may have dropped it meanwhile.
        if !self.is_pending(&part) || number >= self.newest() {
            return Ok(());
        }
        failures.remove(&number);
        let packs = PackName::find(&[name.to_owned()], true);
        let has_end = match packs.get(&number).and_then(|names| names.first()) {
            Some(pack) => {
                is_intact(name, bytes)
                    && self.restore_blocks(*pack, bytes, source == RepairSource::Archive)?
            }
            None => {
                self.restore_plain(number, bytes)?;
                let is_taken = self.find_segment(number).is_some_and(|it| it.file().is_ok());
                is_taken
                    && matches!(source, RepairSource::Copy { whole_before } if number < whole_before)
            }
        };
        if has_end {
            self.update_repairs(|repairs| repairs.pending.extend([(part, 0)]));
        }
        self.maintenance.wake();
        Ok(())
    }
}

impl Journal {
    /// Takes from a file of [`JournalPart::sources`] what is intact there and corrupted here. Keys of
    /// units go to [`Self::restore_keys`].
    ///
    /// # Errors
    /// The disk fails.
    pub fn restore(
        &self,
        name: &str,
        bytes: &[u8],
        source: RepairSource,
    ) -> Result<(), JournalError> {
        let core = self.core();
        match JournalPart::of(name).filter(|_| crate::copy::is_copied(name)) {
            Some(JournalPart::Segment(number)) => core.restore_segment(number, name, bytes, source),
            Some(JournalPart::File(_)) if name == MASTER_FILE => {
                if keys::journal_id(bytes, self.id().node()) != Some(self.id()) {
                    return Ok(());
                }
                files::make_folder(&core.folder.join("keys"))?;
                files::replace_file(&core.folder.join("keys"), "master", bytes)
            }
            Some(part) if name == tombstones::FILE_NAME => {
                let added = core.tombstones.merge(bytes, core.newest())?;
                core.update_retention(|retention| retention.unscrubbed.extend(added))?;
                if is_intact(name, bytes) && core.is_pending(&part) {
                    core.update_repairs(|repairs| repairs.pending.extend([(part, 0)]));
                }
                core.note_change();
                core.maintenance.wake();
                Ok(())
            }
            Some(JournalPart::File(_)) if is_intact(name, bytes) => {
                core.flows.restore(name, bytes, core.newest())?;
                // A manifest that returns may need chunks that the start has deleted.
                let names = core.flows.needed_names().into_iter();
                let absent = names.filter(|name| !core.folder.join(name).exists());
                absent.for_each(|name| core.request_flow_file(name));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Takes the keys that are corrupted here, or erased only there, from a range of a copy's file of keys.
    ///
    /// # Errors
    /// The disk fails.
    pub fn restore_keys(&self, offset: u64, bytes: &[u8]) -> Result<(), JournalError> {
        self.core().keys.restore(offset, bytes)
    }

    /// Takes a part off the list if it is intact, or has no other damage than a known loss. Returns
    /// whether it is off the list.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish_repair(&self, part: &JournalPart) -> Result<bool, JournalError> {
        let core = self.core();
        let Some(&wanted) = core.repairs().pending.get(part) else { return Ok(true) };
        let mut is_long_enough = wanted == 0;
        if let JournalPart::Segment(number) = *part {
            if core.find_segment(number).is_some_and(|segment| segment.file().is_ok()) {
                // The open file may still have what its name has lost.
                let nothing = RepairSource::Copy { whole_before: 0 };
                core.restore_segment(number, &segment::name(number), &[], nothing)?;
            }
            is_long_enough = core.find_segment(number).is_some_and(|it| it.length() >= wanted);
        }
        if let JournalPart::File(name) = part {
            // A manifest has its content twice.
            let bytes = files::read_remains(&core.folder, name)?;
            let (first, second) = bytes.split_at(bytes.len() / 2);
            let mut doubled = [first, second].into_iter().map(|half| half.repeat(2));
            if let Some(whole) = doubled.find(|it| name.ends_with(".flow") && is_intact(name, it)) {
                core.flows.restore(name, &whole, core.newest())?;
            }
        }
        let damage = core.inspect_part(part)?.damage;
        if damage.is_some() && damage == core.repairs().lost.get(part).copied() {
            return self.give_up(part).map(|()| true);
        }
        if damage.is_some() || !is_long_enough {
            return Ok(false);
        }
        if let JournalPart::Segment(number) = *part {
            core.recount(number)?;
        }
        core.update_repairs(|repairs| {
            repairs.pending.remove(part);
            repairs.lost.remove(part);
        });
        if matches!(part, JournalPart::Segment(_)) {
            core.forget_loss();
        }
        Ok(true)
    }

    /// Takes a part off the list although it is not intact, once its loss is named. The journal goes on
    /// with what is left of it.
    ///
    /// # Errors
    /// The disk fails.
    pub fn give_up(&self, part: &JournalPart) -> Result<(), JournalError> {
        let core = self.core();
        let _turn = core.upkeep.lock();
        let number = if let JournalPart::Segment(number) = part { Some(*number) } else { None };
        let segment = number.and_then(|number| core.find_segment(number));
        let is_listed = number.is_none() || segment.is_some();
        let damage = core.inspect_part(part)?.damage.filter(|_| is_listed);
        core.has_given_up.store(true, Ordering::Release);
        core.update_repairs(|repairs| {
            repairs.lost.remove(part);
            repairs.lost.extend(damage.map(|damage| (part.clone(), damage)));
        });
        let is_gone = |pack: &Pack| {
            let is_evicted = !pack.is_local() && core.retention().has_evicted;
            !is_evicted && matches!(core.folder.join(pack.name.blocks()).try_exists(), Ok(false))
        };
        // Its index would make every search of its period fail.
        if let Some(gone) = segment.filter(|segment| segment.with_pack(is_gone) == Some(true)) {
            core.report_loss(&format!("{part} is gone"));
            core.replace_segment(&gone, None)?;
        }
        core.update_repairs(|repairs| repairs.pending.retain(|other, _| other != part));
        core.store_dropped();
        Ok(())
    }
}
