//! The check of a journal's files against the checksums that they carry.

use ring::digest::{SHA256, digest};

use super::frame::{self, FILE_HEAD_BYTES, Frames, Step};
use super::head::strip_checksum;
use super::keys::Keys;
use super::{sidecar, tombstones};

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
    matches_checksums(name, bytes, &|| sha256(bytes))
}

/// Returns the SHA-256 of a file in hex if [`is_intact`] accepts it. The check uses the same hash.
#[must_use]
pub fn hash_if_intact(name: &str, bytes: &[u8]) -> Option<String> {
    let hash = sha256(bytes);
    matches_checksums(name, bytes, &|| hash).then(|| hex::encode(hash))
}

fn matches_checksums(name: &str, bytes: &[u8], file_hash: &dyn Fn() -> [u8; 32]) -> bool {
    let has_hash = |hash: [u8; 32]| name.starts_with(&format!("flows/{}", hex::encode(hash)));
    match name.rsplit_once('.').map_or(name, |(_, ending)| ending) {
        "vj" => intact_length(name, bytes) == bytes.len() && !bytes.is_empty(),
        "vp" => {
            let content = file_hash().first_chunk().copied().map_or(0, u64::from_le_bytes);
            name.ends_with(&format!("-{content:016x}.vp"))
        }
        "vi" => sidecar::is_intact(bytes),
        "chunk" => has_hash(file_hash()),
        "flow" => {
            let (first, second) = bytes.split_at(bytes.len() / 2);
            first == second && has_hash(sha256(first))
        }
        "keys/units" => bytes.as_chunks().0.iter().all(Keys::is_intact_slot),
        "keys/master" | "retention" => strip_checksum(bytes).is_some(),
        tombstones::FILE_NAME => tombstones::is_intact(bytes),
        "format" => super::files::is_known_format(bytes),
        "dropped" => verdict_disk::state_files::DROPPED.decode(bytes).is_ok(),
        _ => true,
    }
}

/// Hashes a whole file. Unlike sha2, ring has assembly for processors without SHA instructions.
fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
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

#[cfg(test)]
mod tests {
    use verdict_consensus::ContentHash;

    use super::{hash_if_intact, is_intact};

    #[test]
    fn a_file_matches_the_hash_that_its_writer_has_put_in_its_name() {
        let bytes = [7_u8; 1_000];
        let blocks = format!("segment-0000000001-{:016x}.vp", crate::content_hash(&bytes) as u64);
        let chunk = format!("flows/{}.chunk", ContentHash::of(&bytes));

        for name in [blocks, chunk] {
            assert!(is_intact(&name, &bytes), "{name}");
            assert!(!is_intact(&name, &bytes[1..]), "{name}");
            assert_eq!(hash_if_intact(&name, &bytes), Some(ContentHash::of(&bytes).to_string()));
            assert_eq!(hash_if_intact(&name, &bytes[1..]), None);
        }
    }
}
