//! An encoder of LZ4 blocks whose dictionary is indexed once. `lz4_flex`, which reads them, indexes the
//! dictionary again for each block.
//!
//! A block is a list of sequences: `[token][literals][distance: u16]`. The token's halves are the number
//! of literals and the length of the match minus 4. The last sequence has only literals.

use smallvec::SmallVec;

const MATCH_BYTES_MIN: usize = 4;
/// The format forbids a match to begin in this many bytes at the end, or to reach into the last five.
const END_WITHOUT_STARTS: usize = 12;
const END_WITHOUT_MATCHES: usize = 5;
/// A half of the token with this value goes on in further bytes.
const LONG: usize = 15;
const HASH_BITS: u32 = 11;

/// Bytes to which a block can refer.
#[derive(Debug, PartialEq, Eq)]
pub struct Dictionary {
    pub bytes: Vec<u8>,
    /// For each hash of eight bytes, the low bits of a position at which they stand.
    positions: [u16; 1 << HASH_BITS],
}

impl Dictionary {
    pub fn new(bytes: Vec<u8>) -> Self {
        let mut positions = [0; _];
        for (position, word) in bytes.array_windows().enumerate() {
            positions[hash(u64::from_le_bytes(*word))] = position as u16;
        }
        Self { bytes, positions }
    }

    /// Appends the block of some bytes.
    pub fn compress(&self, plain: &[u8], block: &mut Vec<u8>) {
        // The stack is in the processor's cache, and a large allocation seldom is.
        let mut text = SmallVec::<[u8; 8_192]>::new();
        text.extend_from_slice(&self.bytes);
        text.extend_from_slice(plain);
        let text = text.as_slice();
        let word_at = |at: usize| text[at..].first_chunk().map_or(0, |it| u64::from_le_bytes(*it));
        let mut positions = self.positions;
        let mut written = self.bytes.len();
        let mut at = written;
        let mut step = 1;
        while at < text.len().saturating_sub(END_WITHOUT_STARTS) {
            let word = word_at(at);
            let seen = std::mem::replace(&mut positions[hash(word)], at as u16);
            let distance = (at as u16).wrapping_sub(seen);
            let mut from = at - usize::from(distance);
            // A match of less than a word saves few bytes, and takes as long as any other.
            if word_at(from) != word || distance == 0 {
                // Two walks with the steps 1, 2 and 4 meet within seven bytes, wherever they began.
                // Longer steps pass quickly over bytes that do not repeat.
                at += step + (at - written) / 128 * 7;
                step = if step == 4 { 1 } else { 2 * step };
                continue;
            }
            let end =
                at + common_length(&text[from..], &text[at..text.len() - END_WITHOUT_MATCHES]);
            while at > written && from > 0 && text[at - 1] == text[from - 1] {
                at -= 1;
                from -= 1;
            }
            let length = end - at - MATCH_BYTES_MIN;
            push_literals(block, &text[written..at], length);
            block.extend_from_slice(&distance.to_le_bytes());
            push_long(block, length);
            at = end;
            written = end;
        }
        push_literals(block, &text[written..], 0);
    }
}

/// Fibonacci hashing.
const fn hash(word: u64) -> usize {
    (word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - HASH_BITS)) as usize
}

/// Counts equal bytes at the start. It leaves out a last part of less than eight, if all before is equal.
fn common_length(left: &[u8], right: &[u8]) -> usize {
    let mut length = 0;
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        match u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right) {
            0 => length += 8,
            different => return length + different.trailing_zeros() as usize / 8,
        }
    }
    length
}

/// Appends the start of a sequence. With a `match_length` of 0 it can be a whole block.
#[inline]
pub fn push_literals(block: &mut Vec<u8>, literals: &[u8], match_length: usize) {
    block.push((literals.len().min(LONG) << 4 | match_length.min(LONG)) as u8);
    push_long(block, literals.len());
    block.extend_from_slice(literals);
}

#[inline]
fn push_long(block: &mut Vec<u8>, length: usize) {
    if let Some(rest) = length.checked_sub(LONG) {
        block.resize(block.len() + rest / 255, 255);
        block.push((rest % 255) as u8);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::Dictionary;

    /// Short pieces that repeat, some beyond the longest distance.
    fn text() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![vec(0..3u8, 0..30), vec(any::<u8>(), 0..300)];
        let times = prop_oneof![9 => 1..3usize, 1 => 0..900usize];
        vec((piece, times).prop_map(|(piece, times)| piece.repeat(times)), 0..6)
            .prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #[test]
        fn the_library_reads_every_block(shared in text(), own in text(), repeats in 0..3usize) {
            let plain = [shared.repeat(repeats), own].concat();
            let mut block = Vec::new();
            Dictionary::new(shared.clone()).compress(&plain, &mut block);
            let read = lz4_flex::block::decompress_with_dict(&block, plain.len(), &shared);
            prop_assert!(read.unwrap() == plain);
        }
    }
}
