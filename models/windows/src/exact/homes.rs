//! Slots of keys, and their homes by rendezvous hashing (Thaler and Ravishankar, 1998).

use serde::{Deserialize, Serialize};

/// The number of slots. All windows of a key are in one slot, and so have one home.
pub const SLOTS: usize = 256;

/// A group of keys with a common home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Slot(pub u8);

impl Slot {
    /// Returns the slot of a key's canonical bytes. It is no secret: about 1 in 256 keys share it.
    #[must_use]
    pub fn of_key(bytes: &[u8]) -> Self {
        let hash = bytes.iter().fold(0, |hash, byte| mix(hash ^ u64::from(*byte)));
        Self(hash.to_be_bytes()[0])
    }

    /// Returns all slots, ascending.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).map(Self)
    }
}

/// Returns the home of a slot among nodes, or `None` if there is no node. A node that comes or goes
/// moves no slot between the others.
pub fn home_of(slot: Slot, nodes: impl IntoIterator<Item = u64>) -> Option<u64> {
    // With this salt, the nodes 1 to N get shares within a tenth of equal, for N up to 5.
    const SALT: u64 = 145 << 8;
    nodes.into_iter().max_by_key(|node| (mix(mix(*node) ^ SALT ^ u64::from(slot.0)), *node))
}

/// One step of SplitMix64 (Steele, Lea and Flood, 2014). Programs of all versions must agree on it.
const fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// A set of slots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slots([u64; SLOTS / 64]);

impl Slots {
    /// No slot.
    pub const NONE: Self = Self([0; SLOTS / 64]);
    /// Every slot.
    pub const ALL: Self = Self([u64::MAX; SLOTS / 64]);

    /// Returns whether the set has a slot.
    #[must_use]
    pub const fn contains(self, Slot(slot): Slot) -> bool {
        self.0[slot as usize / 64] >> (slot % 64) & 1 == 1
    }

    /// Returns the number of slots.
    #[must_use]
    pub fn count(self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// Returns the slots that are in both sets.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] & other.0[word]))
    }

    /// Returns the slots that the other set lacks.
    #[must_use]
    pub fn difference(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] & !other.0[word]))
    }

    /// Returns the slots that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(std::array::from_fn(|word| self.0[word] | other.0[word]))
    }
}

impl FromIterator<Slot> for Slots {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::NONE;
        for Slot(slot) in slots {
            set.0[usize::from(slot) / 64] |= 1 << (slot % 64);
        }
        set
    }
}
