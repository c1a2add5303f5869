//! Frames: the checksummed parts of every file.
//!
//! ```text
//! "VROW" length:8 crc32(payload):4 crc32(the 16 bytes before):4 payload
//! ```
//!
//! The header has its own checksum, so that a reader finds the next frame after a corrupted one.

const MAGIC: &[u8; 4] = b"VROW";

/// Appends a frame to `bytes`.
pub(crate) fn write(payload: &[u8], bytes: &mut Vec<u8>) {
    let start = bytes.len();
    bytes.extend(MAGIC);
    bytes.extend((payload.len() as u64).to_le_bytes());
    bytes.extend(crc32fast::hash(payload).to_le_bytes());
    bytes.extend(crc32fast::hash(&bytes[start..]).to_le_bytes());
    bytes.extend_from_slice(payload);
}

/// Returns the payload of the frame at the start of `bytes`, and the bytes after it.
pub(crate) fn read(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (payload_checksum, rest) = rest.split_first_chunk()?;
    let (header_checksum, rest) = rest.split_first_chunk()?;
    if crc32fast::hash(&bytes[..16]) != u32::from_le_bytes(*header_checksum) {
        return None;
    }
    let (payload, rest) = rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
    (crc32fast::hash(payload) == u32::from_le_bytes(*payload_checksum)).then_some((payload, rest))
}

/// Returns the payloads of all valid frames, and whether they cover all bytes.
pub(crate) fn read_all(mut bytes: &[u8]) -> (Vec<&[u8]>, bool) {
    let (mut payloads, mut is_intact) = (Vec::new(), true);
    while let [_, later @ ..] = bytes {
        if let Some((payload, rest)) = read(bytes) {
            payloads.push(payload);
            bytes = rest;
        } else {
            is_intact = false;
            bytes = later;
        }
    }
    (payloads, is_intact)
}
