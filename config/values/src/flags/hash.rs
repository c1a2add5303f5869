//! Hashes of units.
//!
//! Splits use MurmurHash3 (x86, 32 bits, seed 0). It takes input in pieces, so that a key made of
//! parts needs no copy.
//!
//! The algorithm is Austin Appleby's and in the public domain. Every flagd client assigns users
//! with it.

use sha2::{Digest, Sha256};

use super::extension::POSITIONS;

const C1: u32 = 0xcc9e_2d51;
const C2: u32 = 0x1b87_3593;

/// Incremental hash. The boundaries of the pieces do not affect it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Murmur3 {
    state: u32,
    tail: [u8; 4],
    tail_bytes: u8,
    total_bytes: u32,
}

impl Murmur3 {
    /// Creates an empty hash with seed 0.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds bytes.
    pub fn write(&mut self, mut bytes: &[u8]) {
        #[expect(clippy::cast_possible_truncation, reason = "the length enters modulo 2^32")]
        let length = bytes.len() as u32;
        self.total_bytes = self.total_bytes.wrapping_add(length);
        while self.tail_bytes > 0 && !bytes.is_empty() {
            self.push(bytes[0]);
            bytes = &bytes[1..];
        }
        let mut blocks = bytes.chunks_exact(4);
        for block in &mut blocks {
            self.mix(u32::from_le_bytes([block[0], block[1], block[2], block[3]]));
        }
        for byte in blocks.remainder() {
            self.push(*byte);
        }
    }

    /// Returns the hash of all bytes written.
    #[must_use]
    pub fn finish(&self) -> u32 {
        let mut hash = self.state;
        if self.tail_bytes > 0 {
            let mut last = 0_u32;
            for (index, byte) in self.tail.iter().take(usize::from(self.tail_bytes)).enumerate() {
                last |= u32::from(*byte) << (8 * index);
            }
            hash ^= scramble(last);
        }
        hash ^= self.total_bytes;
        hash ^= hash >> 16;
        hash = hash.wrapping_mul(0x85eb_ca6b);
        hash ^= hash >> 13;
        hash = hash.wrapping_mul(0xc2b2_ae35);
        hash ^ (hash >> 16)
    }

    fn push(&mut self, byte: u8) {
        self.tail[usize::from(self.tail_bytes)] = byte;
        self.tail_bytes += 1;
        if self.tail_bytes == 4 {
            self.tail_bytes = 0;
            self.mix(u32::from_le_bytes(self.tail));
        }
    }

    fn mix(&mut self, block: u32) {
        self.state ^= scramble(block);
        self.state = self.state.rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64);
    }
}

fn scramble(block: u32) -> u32 {
    block.wrapping_mul(C1).rotate_left(15).wrapping_mul(C2)
}

/// Returns the hash of one byte string.
#[must_use]
pub fn murmur3(bytes: &[u8]) -> u32 {
    let mut hash = Murmur3::new();
    hash.write(bytes);
    hash.finish()
}

/// Returns the position of a hash among `positions` equal buckets: `(u32(h) * positions) >> 32`.
#[must_use]
pub fn position(hash: u32, positions: u32) -> u32 {
    let product = u64::from(hash) * u64::from(positions);
    u32::try_from(product >> 32).unwrap_or(u32::MAX)
}

/// The hash of units for one purpose: murmur3 of `salt/purpose/unit`. It reads the salt only once.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnitHasher(Murmur3);

impl UnitHasher {
    pub fn new(salt: &str, purpose: &str) -> Self {
        let mut hash = Murmur3::new();
        for part in [salt, "/", purpose, "/"] {
            hash.write(part.as_bytes());
        }
        Self(hash)
    }

    pub fn hash(mut self, unit: &str) -> u32 {
        self.0.write(unit.as_bytes());
        self.0.finish()
    }

    /// Returns the unit's position, below [`POSITIONS`].
    pub fn position(self, unit: &str) -> u32 {
        position(self.hash(unit), POSITIONS)
    }
}

/// Returns the hash of a unit: SHA-256 of the text `verdict-snooze-1:SALT:SCOPE:UNIT`. The scope
/// is the flow of a snooze, or the experiment of a forced arm.
#[must_use]
pub fn hash_unit(salt: &str, scope: &str, unit: &str) -> [u8; 32] {
    let mut hasher = Sha256::new();
    for part in ["verdict-snooze-1", salt, scope] {
        hasher.update(part.as_bytes());
        hasher.update(b":");
    }
    hasher.update(unit.as_bytes());
    hasher.finalize().into()
}
