//! Hashes of units.
//!
//! Splits use MurmurHash3 (x86, 32 bits, seed 0), as every flagd client does.

use std::hash::Hasher;

use sha2::{Digest, Sha256};

use super::extension::POSITIONS;

/// Returns the hash of one byte string.
#[must_use]
pub fn murmur3(bytes: &[u8]) -> u32 {
    mur3::murmurhash3_x86_32(bytes, 0)
}

/// Returns the hash of two texts in a row, without a copy.
pub(super) fn hash_joined(first: &str, second: &str) -> u32 {
    let mut hasher = mur3::Hasher32::with_seed(0);
    hasher.write(first.as_bytes());
    hasher.write(second.as_bytes());
    hasher.finish32()
}

/// Returns the position of a hash among `positions` equal buckets: `(u32(h) * positions) >> 32`.
#[must_use]
pub fn position(hash: u32, positions: u32) -> u32 {
    let product = u64::from(hash) * u64::from(positions);
    u32::try_from(product >> 32).unwrap_or(u32::MAX)
}

/// The hash of units for one purpose: murmur3 of `salt/purpose/unit`.
#[derive(Debug, Clone)]
pub(super) struct UnitHasher {
    prefix: Box<str>,
}

impl UnitHasher {
    pub fn new(salt: &str, purpose: &str) -> Self {
        Self { prefix: format!("{salt}/{purpose}/").into() }
    }

    pub fn hash(&self, unit: &str) -> u32 {
        hash_joined(&self.prefix, unit)
    }

    /// Returns the unit's position, below [`POSITIONS`].
    pub fn position(&self, unit: &str) -> u32 {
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
