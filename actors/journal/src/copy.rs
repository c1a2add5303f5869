//! The copy of a journal on another disk. Files travel, not records, so a copy opens as a journal.
//!
//! ```text
//!  owner: CopyLink                                   holder: CopyFolder
//!  begin ──────────────────────────────────────────> its files, with checksums
//!  push { keys, flows, new frames, older files } ──> writes and syncs them in this order
//! ```
//!
//! Only synced frames travel, so no power loss makes the two differ. After any failure the owner
//! begins again, and the holder's files show what is missing.

mod folder;
mod link;
mod scrub;
mod witness;

use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_disk::{Replication, state_files};

pub(crate) use folder::COMPLETE_FILE;
pub use folder::CopyFolder;
pub use link::{CopyLink, LinkProgress};
pub use witness::{Likeness, Witness};

use super::checks::segment_of;
use super::frame::{FILE_HEAD_BYTES, Frames, HEADER_BYTES, Step};
use super::{FileKind, JournalError, files};

/// The most bytes of one piece.
const PIECE_BYTES: u64 = 1 << 20;
/// The longest name of a file.
const NAME_BYTES_MAX: usize = 128;

/// Where the bytes of a piece go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Target {
    /// Into the file itself.
    File,
    /// Into the file's next content.
    Part,
    /// Into that content, which then is complete.
    LastPart,
}

/// Bytes of a file. It has no `Debug`, so no log can show them.
#[derive(Serialize, Deserialize)]
pub struct Piece {
    name: String,
    offset: u64,
    target: Target,
    #[serde(with = "crate::head::bytes")]
    bytes: Vec<u8>,
}

impl Piece {
    /// Reads the next piece of a file that is copied up to `length`.
    fn read(folder: &Path, name: &str, offset: u64, length: u64) -> Result<Self, JournalError> {
        let end = length.min(offset.saturating_add(PIECE_BYTES));
        let mut bytes = files::read_range(&folder.join(name), offset..end)?;
        let target = match kind_of(name) {
            Some(FileKind::Growing) => Target::File,
            _ if end < length => Target::Part,
            _ => Target::LastPart,
        };
        if target == Target::File && end < length {
            // A copy that ends within a frame would look corrupted.
            let first = if offset == 0 { FILE_HEAD_BYTES } else { 0 };
            let ends = Frames::new(&bytes, first).map_while(|step| match step {
                Step::Frame { at, payload, .. } => Some(at + HEADER_BYTES + payload.len()),
                Step::Gap { .. } => None,
            });
            let whole = ends.last().unwrap_or(bytes.len());
            bytes.truncate(whole);
        }
        Ok(Self { name: name.to_owned(), offset, target, bytes })
    }

    /// Returns the offset after it.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }

    /// Returns its bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

/// One message from the owner to the holder.
#[derive(Serialize, Deserialize)]
pub struct Push {
    /// Its number. The holder refuses every other than the next, so a late one changes nothing.
    turn: u64,
    pieces: Vec<Piece>,
    /// The files to delete after the pieces.
    removed: Vec<String>,
    /// Whether the copy then has every older frame.
    is_complete: bool,
}

impl Push {
    /// Returns the size of its pieces.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.bytes.len() as u64).sum()
    }

    /// Returns whether it changes no file.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty() && self.removed.is_empty()
    }
}

/// What a holder has of a journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Holdings {
    /// The number of the next push.
    turn: u64,
    /// The files of flows and segments.
    files: Vec<HeldFile>,
    /// A checksum of each block of keys.
    key_blocks: Vec<u32>,
}

impl Holdings {
    /// Returns the names of the files.
    #[must_use]
    pub fn into_names(self) -> Vec<String> {
        self.files.into_iter().map(|file| file.name).collect()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct HeldFile {
    name: String,
    bytes: u64,
    /// Of the last piece of a segment that is not compacted.
    checksum: u32,
}

/// Returns whether a copy may have a file of this name.
pub fn is_copied(name: &str) -> bool {
    name == super::repair_list::MASTER_FILE || kind_of(name).is_some()
}

/// Returns the kind of a file that a push may change, or `None` for any other name.
fn kind_of(name: &str) -> Option<FileKind> {
    match name {
        "keys/windows" | "keys/units" => return Some(FileKind::Key),
        "tombstones" => return Some(FileKind::State),
        _ => {}
    }
    if state_files::ALL
        .iter()
        .any(|file| file.name == name && file.replication != Replication::Local)
    {
        return Some(FileKind::State);
    }

    let (stem, ending) = name.split_once('.').filter(|_| name.len() <= NAME_BYTES_MAX)?;
    let (hashes, kind) = match ending {
        "chunk" | "flow" => (stem.strip_prefix("flows/")?, FileKind::Fixed),
        "vp" | "vi" => (segment_of(name).and(stem.strip_prefix("segment-"))?, FileKind::Fixed),
        "vj" if super::segment::name(segment_of(name)?) == name => ("", FileKind::Growing),
        _ => return None,
    };
    hashes.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-').then_some(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_changes_only_the_files_of_a_journal() {
        let names =
            "keys/units format flows/0a-7.flow segment-0000000001.vj segment-0000000001-0a-5.vi";
        assert!(names.split(' ').all(|name| kind_of(name).is_some()));
        let others = "keys/master owner erasures ../format flows/../a.flow flows/a/b.chunk /a.vp \
                      segment-1.vj segment-0000000001/a.vp segment-0000000001.vj.part";
        for name in others.split(' ') {
            assert_eq!(kind_of(name), None, "{name}");
        }
    }
}
