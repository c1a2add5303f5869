//! The proof that a journal continues a copy, and has not gone another way from an earlier point.
//!
//! A frame keeps its place through every compaction. So a journal that has the last frames of a copy, at
//! their places, has the older ones too.

use std::os::unix::fs::FileExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{HeldFile, Holdings, PIECE_BYTES, segment_of};
use crate::compaction::Origin;
use crate::core::JournalCore;
use crate::frame::{FILE_HEAD_BYTES, Frames, Step};
use crate::pack::blocks::{self, Frame};
use crate::{Journal, JournalError, JournalPart, Place, files};

/// The frames that stand for a copy. Retention may have dropped the last ones of some flows.
const WITNESSES_MAX: usize = 64;

/// One of the last frames of a copy.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Witness {
    place: Place,
    /// Empty unless it is a record.
    flow: String,
    at_ms: i64,
    mark: u128,
}

/// What the names and checksums of a copy's files show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Likeness {
    /// The journal has the copy's newest frames, or retention has dropped them.
    Same,
    /// One of the two is corrupted, or the copy has frames that the journal lacks.
    Different,
    /// The journal has compacted the copy's newest segment since.
    Unknown,
}

/// Returns what no compaction changes of a frame.
fn mark_of(frame: &Frame) -> u128 {
    frame.id.unwrap_or_else(|| crc32fast::hash(&frame.payload).into())
}

impl Holdings {
    /// Returns the newest file with frames. A segment without frames need not survive a power loss.
    fn newest(&self) -> Option<(u64, &HeldFile)> {
        let has_frames =
            |file: &&HeldFile| !file.name.ends_with(".vi") && file.bytes > FILE_HEAD_BYTES as u64;
        let files = self.files.iter().filter(has_frames);
        let numbered = files.filter_map(|file| Some((segment_of(&file.name)?, file)));
        numbered.max_by_key(|(number, file)| (*number, file.name.ends_with(".vp")))
    }

    /// Reads the last intact frames of these files in a folder.
    pub(super) fn witnesses(&self, folder: &Path) -> Result<Vec<Witness>, JournalError> {
        let Some((number, file)) = self.newest() else { return Ok(Vec::new()) };
        let bytes = files::read_remains(folder, &file.name)?;
        let frames: Vec<Frame> = if file.name.ends_with(".vp") {
            blocks::read_file(&bytes).flatten().last().unwrap_or_default()
        } else {
            let steps: Vec<Step<'_>> = Frames::new(&bytes, FILE_HEAD_BYTES).collect();
            let last = steps.iter().skip(steps.len().saturating_sub(WITNESSES_MAX));
            let frames = last.filter_map(|step| match step {
                Step::Frame { at, header, payload } => {
                    Some(Frame::new(*at as u32, header.kind, payload))
                }
                Step::Gap { .. } => None,
            });
            frames.collect()
        };
        let describe = |frame: &Frame| {
            let Origin { flow, at_ms, .. } = Origin::of(frame).ok()?;
            // Any later compaction drops a frame without a time.
            let stays = at_ms != i64::MIN;
            let place = Place::new(number, frame.offsets.start);
            stays.then(|| Witness { place, flow, at_ms, mark: mark_of(frame) })
        };
        Ok(frames.iter().rev().filter_map(describe).take(WITNESSES_MAX).collect())
    }
}

impl JournalCore {
    /// Returns whether the journal has a frame of a copy, or retention has dropped it.
    fn has_frame(&self, witness: &Witness) -> Result<bool, JournalError> {
        let (number, offset) = (witness.place.segment(), witness.place.offset());
        let Some(segment) = self.find_segment(number) else { return Ok(number < self.newest()) };
        let has_expired = |(flow, (segment, until_ms)): (&String, &(u64, i64))| {
            (witness.flow.is_empty() || witness.flow == *flow)
                && number <= *segment
                && witness.at_ms < *until_ms
        };
        match segment.frame(offset) {
            Ok((kind, payload)) => Ok(mark_of(&Frame::new(offset, kind, &payload)) == witness.mark),
            Err(error @ JournalError::Archive { .. }) => Err(error),
            Err(_) if self.retention().expired.iter().any(has_expired) => Ok(true),
            Err(_) => {
                // The copy is what repairs a corrupted segment.
                let part = JournalPart::Segment(number);
                self.check(&part).map(|_| self.is_pending(&part))
            }
        }
    }
}

impl Journal {
    /// Compares the newest frames of a copy with this journal, by names and checksums. Blocking.
    #[must_use]
    pub fn compare(&self, holdings: &Holdings) -> Likeness {
        let core = self.core();
        let Some((number, held)) = holdings.newest() else { return Likeness::Same };
        let same_if = |is_same| if is_same { Likeness::Same } else { Likeness::Different };
        let Some(segment) = core.find_segment(number) else {
            return same_if(number < core.newest());
        };
        if core.is_pending(&JournalPart::Segment(number)) {
            return Likeness::Same;
        }
        if held.name.ends_with(".vp") {
            let is_same = segment.with_pack(|pack| pack.name.blocks() == held.name) == Some(true);
            let is_compacted_since = !is_same && number < core.newest();
            return if is_compacted_since { Likeness::Unknown } else { same_if(is_same) };
        }
        let Ok(file) = segment.file() else {
            let fits = held.bytes <= segment.length();
            return if fits { Likeness::Unknown } else { Likeness::Different };
        };
        let mut last = vec![0; held.bytes.min(PIECE_BYTES) as usize];
        let start = held.bytes - last.len() as u64;
        same_if(
            file.read_exact_at(&mut last, start).is_ok() && crc32fast::hash(&last) == held.checksum,
        )
    }

    /// Returns whether this journal has the last frames of a copy, or retention has dropped them.
    /// Blocking.
    ///
    /// # Errors
    /// The disk or the archive fails.
    pub fn has_frames(&self, witnesses: &[Witness]) -> Result<bool, JournalError> {
        for witness in witnesses.iter().take(WITNESSES_MAX) {
            if !self.core().has_frame(witness)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Puts the parts on the list of repairs of which only a copy has all. Blocking.
    ///
    /// # Errors
    /// The disk fails.
    pub fn check_against(&self, holdings: &Holdings) -> Result<(), JournalError> {
        holdings.files.iter().try_for_each(|file| self.core().check_held(&file.name, file.bytes))
    }
}

impl JournalCore {
    /// Puts the part of a copy's file on the list of repairs, if the journal needs that file.
    pub(super) fn check_held(&self, name: &str, bytes: u64) -> Result<(), JournalError> {
        let Some(number) = segment_of(name) else {
            let needed = self.flows.needed_name(name, self.oldest());
            let absent = needed.filter(|own| !self.folder.join(own).exists());
            match absent {
                Some(own) if self.flows.is_unlisted(&own) => self.request_flow_file(own),
                Some(own) => _ = self.check(&JournalPart::File(own))?,
                None => {}
            }
            return Ok(());
        };
        let part = JournalPart::Segment(number);
        let Some(segment) = self.find_segment(number) else { return Ok(()) };
        // A start cannot tell evicted blocks from lost ones.
        let is_unproven = segment
            .with_pack(|pack| name.ends_with(".vp") && !pack.is_local() && !pack.is_archived());
        let is_longer = name.ends_with(".vj") && segment.file().is_ok() && bytes > segment.length();
        if (is_unproven == Some(true) || is_longer) && !self.repairs().lost.contains_key(&part) {
            self.note_corrupted(part, if is_longer { bytes } else { 0 });
        }
        Ok(())
    }
}
