//! Bloom filter over hashes. It shows without a read whether a sealed segment can contain an id.

/// Bits per key. With 7 probes, 0.8 % of absent keys are reported as present.
const BITS_PER_KEY: usize = 10;
const PROBES: u64 = 7;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Bloom {
    words: Vec<u64>,
}

impl Bloom {
    /// Creates an empty filter with room for some keys.
    pub fn new(keys: usize) -> Self {
        Self { words: vec![0; (keys * BITS_PER_KEY).div_ceil(64)] }
    }

    pub fn from_keys(keys: impl ExactSizeIterator<Item = u128>) -> Self {
        let mut bloom = Self::new(keys.len());
        keys.for_each(|key| bloom.insert(key));
        bloom
    }

    /// Adds a key. The filter must have room for at least one.
    pub fn insert(&mut self, key: u128) {
        for (word, bit) in self.bit_positions(key) {
            self.words[word] |= bit;
        }
    }

    /// Returns whether a key may be present; `false` is certain.
    pub fn may_contain(&self, key: u128) -> bool {
        !self.words.is_empty()
            && self.bit_positions(key).all(|(word, bit)| self.words[word] & bit != 0)
    }

    fn bit_positions(&self, key: u128) -> impl Iterator<Item = (usize, u64)> + use<> {
        let bits = (self.words.len() as u64).saturating_mul(64).max(1);
        let first = hash_key(key);
        let second = mix(first) | 1;
        (0..PROBES).map(move |probe| {
            let place = first.wrapping_add(second.wrapping_mul(probe)) % bits;
            ((place / 64) as usize, 1 << (place % 64))
        })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.words.iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    pub fn from_bytes(bytes: &[u8]) -> Self {
        let word = |chunk: &[u8; 8]| u64::from_le_bytes(*chunk);
        Self { words: bytes.as_chunks::<8>().0.iter().map(word).collect() }
    }
}

/// Returns an even hash of a key. Ids begin with a time, so both halves are mixed.
pub const fn hash_key(key: u128) -> u64 {
    mix((key >> 64) as u64 ^ mix(key as u64))
}

/// Mixes a word with splitmix64's finalizer (Steele, Lea and Flood 2014).
const fn mix(mut word: u64) -> u64 {
    word = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_its_keys_and_few_others() {
        // Keys like ids: the high bits are equal, and few low bits differ.
        let keys: Vec<u128> = (0..10_000).map(|key| 7 << 100 | key).collect();
        let bloom = Bloom::from_bytes(&Bloom::from_keys(keys.iter().copied()).to_bytes());
        assert!(keys.iter().all(|key| bloom.may_contain(*key)));
        let wrong = (10_000..110_000).filter(|key| bloom.may_contain(7 << 100 | key)).count();
        assert!(wrong < 2_000, "{wrong} of 100000");
        assert!(!Bloom::default().may_contain(1));
    }
}
