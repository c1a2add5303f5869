//! The check of a journal's files against the checksums that they carry.

use verdict_consensus::ContentHash;

use super::frame::{self, FILE_HEAD_BYTES, Frames, Step};
use super::head::strip_checksum;
use super::keys::Keys;
use super::{content_hash, sidecar, tombstones};

/// Returns the number of the segment to which a file belongs.
pub fn segment_of(name: &str) -> Option<u64> {
    let number: u32 = name.strip_prefix("segment-")?.get(..10)?.parse().ok()?;
    Some(number.into())
}

/// Returns whether bytes are the intact content of a journal's file, whose name is its path within the
/// journal's folder. A segment that is not compacted may end after any frame. A file passes if it has no
/// checksum, or only a key can check it.
#[must_use]
pub fn is_intact(name: &str, bytes: &[u8]) -> bool {
    let has_hash = |bytes: &[u8]| name.starts_with(&format!("flows/{}", ContentHash::of(bytes)));
    match name.rsplit_once('.').map_or(name, |(_, ending)| ending) {
        "vj" => intact_length(name, bytes) == bytes.len() && !bytes.is_empty(),
        "vp" => name.ends_with(&format!("-{:016x}.vp", content_hash(bytes) as u64)),
        "vi" => sidecar::is_intact(bytes),
        "chunk" => has_hash(bytes),
        "flow" => {
            let (first, second) = bytes.split_at(bytes.len() / 2);
            first == second && has_hash(first)
        }
        "keys/units" => bytes.as_chunks().0.iter().all(Keys::is_intact_slot),
        "keys/master" | "retention" => strip_checksum(bytes).is_some(),
        tombstones::FILE_NAME => tombstones::is_intact(bytes),
        "format" => bytes == b"verdict journal 1\n" || bytes == b"verdict journal 2\n",
        _ => true,
    }
}

/// Returns the offset of the first corrupted bytes of a segment that is not compacted, or its length.
pub fn intact_length(name: &str, bytes: &[u8]) -> usize {
    if !segment_of(name).is_some_and(|number| bytes.starts_with(&frame::file_head(number))) {
        return 0;
    }
    gaps(bytes).next().map_or(bytes.len(), |gap| gap.start)
}

/// Returns the ranges of a segment's file, after its head, that have no intact frame.
pub fn gaps(file: &[u8]) -> impl Iterator<Item = std::ops::Range<usize>> {
    Frames::new(file, FILE_HEAD_BYTES).filter_map(|step| match step {
        Step::Gap { at, bytes, .. } => Some(at..at + bytes),
        Step::Frame { .. } => None,
    })
}
