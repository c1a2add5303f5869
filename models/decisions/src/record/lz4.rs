//! An encoder of LZ4 blocks whose dictionary is indexed once. `lz4_flex`, which reads them, indexes the
//! dictionary again for each block.
//!
//! A block is a list of sequences: `[token][literals][distance: u16]`. The token's halves are the number
//! of literals and the length of the match minus 4. The last sequence has only literals.

use std::cell::RefCell;

const MATCH_BYTES_MIN: usize = 4;
/// The format forbids a match to reach into this many bytes at the end.
const END_WITHOUT_MATCHES: usize = 5;
/// A half of the token with this value goes on in further bytes.
const LONG: usize = 15;
const HASH_BITS: u32 = 11;
/// A match of less than a word saves few bytes, and takes as long as any other.
const WORD_BYTES: usize = 8;
/// The bytes that one search takes, and the most of a dictionary. Positions in both fit into 16 bits.
const PART_BYTES_MAX: usize = 30 << 10;

/// For each hash of a word, a position at which that word stands.
type Positions = [u16; 1 << HASH_BITS];

/// The text in which the encoder searches. Each position of 16 bits has a word, so no read needs a check.
struct Text([u8; (1 << 16) + WORD_BYTES]);

thread_local! {
    static TEXT: RefCell<Box<Text>> = RefCell::new(Box::new(Text([0; _])));
}

/// Bytes to which a block can refer.
#[derive(Debug, PartialEq, Eq)]
pub struct Dictionary {
    pub bytes: Vec<u8>,
    positions: Positions,
}

/// Bytes of a text that also stand earlier in it.
struct Match {
    start: u16,
    end: u16,
    distance: u16,
}

impl Dictionary {
    pub fn new(bytes: Vec<u8>) -> Self {
        let mut positions = [0; _];
        for (position, word) in last_part(&bytes).array_windows().enumerate() {
            positions[hash(u64::from_le_bytes(*word))] = position as u16;
        }
        Self { bytes, positions }
    }

    /// Appends the block of some bytes.
    pub fn compress(&self, plain: &[u8], block: &mut Vec<u8>) {
        TEXT.with_borrow_mut(|text| self.compress_in(text, plain, block));
    }

    fn compress_in(&self, text: &mut Text, plain: &[u8], block: &mut Vec<u8>) {
        let matchable = &plain[..plain.len().saturating_sub(END_WITHOUT_MATCHES)];
        let mut positions = self.positions;
        let mut dictionary = last_part(&self.bytes);
        let mut written = 0;

        for (number, part) in matchable.chunks(PART_BYTES_MAX).enumerate() {
            let end = dictionary.len() + part.len();
            text.0[..dictionary.len()].copy_from_slice(dictionary);
            text.0[dictionary.len()..end].copy_from_slice(part);

            // It turns a position in the text into one in `plain`.
            let shift = (number * PART_BYTES_MAX).wrapping_sub(dictionary.len());
            let mut at = dictionary.len() as u16;
            while let Some(found) = text.next_match(at, end as u16, &mut positions) {
                let length = usize::from(found.end - found.start) - MATCH_BYTES_MIN;
                push_literals(
                    block,
                    &plain[written..shift.wrapping_add(found.start.into())],
                    length,
                );
                block.extend_from_slice(&found.distance.to_le_bytes());
                push_long(block, length);

                at = found.end;
                written = shift.wrapping_add(at.into());
            }

            // Only the first part follows the dictionary.
            dictionary = &[];
        }
        push_literals(block, &plain[written..], 0);
    }
}

// No position comes near the end of `u16`. Wrapping operations only spare the checks.
impl Text {
    #[inline]
    fn word(&self, at: u16) -> u64 {
        self.0[usize::from(at)..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
    }

    /// Finds the next match between two positions.
    #[inline]
    fn next_match(&self, start: u16, end: u16, positions: &mut Positions) -> Option<Match> {
        let last_word = end.checked_sub(WORD_BYTES as u16)?;
        let mut at = start;
        loop {
            // Two walks with these steps meet within 13 bytes, wherever they began.
            for step in [4, 1, 2, 6] {
                if at > last_word {
                    return None;
                }
                let word = self.word(at);
                let seen = std::mem::replace(&mut positions[hash(word)], at);
                if self.word(seen) == word && seen < at {
                    return Some(Match {
                        start: at.wrapping_sub(self.common_before(seen, at)).max(start),
                        end: self.common_end(seen, at, end),
                        distance: at.wrapping_sub(seen),
                    });
                }
                at = at.wrapping_add(step);
            }

            // Longer steps pass quickly over bytes that do not repeat.
            at = at.wrapping_add(at.wrapping_sub(start) / 256 * 13);
        }
    }

    /// Counts the equal bytes before two positions, up to a word.
    #[inline]
    fn common_before(&self, seen: u16, at: u16) -> u16 {
        let Some(earlier) = seen.checked_sub(WORD_BYTES as u16) else { return 0 };
        let different = self.word(earlier) ^ self.word(at.wrapping_sub(WORD_BYTES as u16));
        (different.leading_zeros() / 8) as u16
    }

    /// Returns the end of a match whose first word is equal.
    #[inline]
    fn common_end(&self, mut seen: u16, mut at: u16, end: u16) -> u16 {
        loop {
            seen = seen.wrapping_add(WORD_BYTES as u16);
            at = at.wrapping_add(WORD_BYTES as u16);
            let different = self.word(seen) ^ self.word(at);
            if different != 0 || at >= end {
                return at.wrapping_add((different.trailing_zeros() / 8) as u16).min(end);
            }
        }
    }
}

fn last_part(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.len().saturating_sub(PART_BYTES_MAX)..]
}

/// Fibonacci hashing.
const fn hash(word: u64) -> usize {
    (word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - HASH_BITS)) as usize
}

/// Appends the start of a sequence. With a `match_length` of 0 it can be a whole block.
#[inline(always)]
pub fn push_literals(block: &mut Vec<u8>, literals: &[u8], match_length: usize) {
    block.push((literals.len().min(LONG) << 4 | match_length.min(LONG)) as u8);
    push_long(block, literals.len());
    block.extend_from_slice(literals);
}

#[inline]
fn push_long(block: &mut Vec<u8>, length: usize) {
    let Some(mut rest) = length.checked_sub(LONG) else { return };
    while rest >= 255 {
        block.push(255);
        rest -= 255;
    }
    block.push(rest as u8);
}

/// Returns the bytes of a block that has no match.
pub fn only_literals(mut block: &[u8]) -> Option<&[u8]> {
    let mut length = usize::from(*block.split_off_first()? >> 4);
    let mut goes_on = length == LONG;
    while goes_on {
        let byte = *block.split_off_first()?;
        length += usize::from(byte);
        goes_on = byte == 255;
    }
    (block.len() == length).then_some(block)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::{Dictionary, only_literals, push_literals};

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
            prop_assert!(only_literals(&block).is_none_or(|read| read == plain));

            block.clear();
            push_literals(&mut block, &plain, 0);
            prop_assert!(only_literals(&block) == Some(plain.as_slice()));
        }
    }
}
