//! CityHash64 in its first version (Pike and Alakuijala 2011).
//!
//! CatBoost's files hold only these hashes of categories. Later versions of the function give other
//! values.

use std::num::Wrapping;

type Word = Wrapping<u64>;

const K0: Word = Wrapping(0xc3a5_c85c_97cb_3127);
const K1: Word = Wrapping(0xb492_b66f_be98_f273);
const K2: Word = Wrapping(0x9ae1_6a3b_2f90_404f);
const K3: Word = Wrapping(0xc949_d7c7_509e_6557);
const PAIR_FACTOR: Word = Wrapping(0x9ddf_ea08_eb38_2d69);

pub fn hash(bytes: &[u8]) -> u64 {
    let (end, length) = (bytes.len(), Wrapping(bytes.len() as u64));
    let word = |start: usize| read(bytes, start, 8);
    let hash = match end {
        0 => K2,
        1..=3 => {
            let front = read(bytes, 0, 1) + (read(bytes, end / 2, 1) << 8);
            let back = length + (read(bytes, end - 1, 1) << 2);
            fold((front * K2) ^ (back * K3)) * K2
        }
        4..=8 => mix_pair(length + (read(bytes, 0, 4) << 3), read(bytes, end - 4, 4)),
        9..=16 => mix_pair(word(0), rotate(word(end - 8) + length, end as u32)) ^ word(end - 8),
        17..=32 => {
            let (first, last) = (word(0) * K1, word(end - 8) * K2);
            mix_pair(
                rotate(first - word(8), 43) + rotate(last, 30) + word(end - 16) * K0,
                first + rotate(word(8) ^ K3, 20) - last + length,
            )
        }
        33..=64 => {
            let mix_half = |start: usize, seed: Word| {
                let one = seed + word(start);
                let two = one + word(start + 8);
                let (three, last) = (two + word(start + 16), word(start + 24));
                let rotated = rotate(one, 37) + rotate(two, 7) + rotate(three, 31);
                (three + last, rotate(one + last, 52) + rotated)
            };
            let front = mix_half(0, (length + word(end - 16)) * K0);
            let back = mix_half(end - 32, word(16));
            fold(fold((front.0 + back.1) * K2 + (back.0 + front.1) * K0) * K0 + front.1) * K2
        }
        _ => hash_long(bytes),
    };
    hash.0
}

fn hash_long(bytes: &[u8]) -> Word {
    let (end, length) = (bytes.len(), Wrapping(bytes.len() as u64));
    let word = |start: usize| read(bytes, start, 8);
    let mix_half = |start: usize, seed: Word, other_seed: Word| {
        let (one, last) = (seed + word(start), word(start + 24));
        let three = one + word(start + 8) + word(start + 16);
        (three + last, rotate(other_seed + one + last, 21) + rotate(three, 44) + one)
    };
    let mut front = mix_half(end - 64, length, word(end - 16) ^ K1);
    let mut back = mix_half(end - 32, length * K1, K0);
    let mut third = (word(end - 56) ^ K0) + fold(front.1) * K1;
    let mut first = rotate(third + word(0), 39) * K1;
    let mut second = rotate(word(end - 16) ^ K1, 33) * K1;
    for start in (0..end - 64).step_by(64) {
        (first, second, third) = (
            rotate(third ^ back.0, 33),
            (rotate(second + front.1 + word(start + 48), 42) * K1) ^ front.0,
            (rotate(first + second + front.0 + word(start + 16), 37) * K1) ^ back.1,
        );
        front = mix_half(start, front.1 * K1, third + back.0);
        back = mix_half(start + 32, first + back.1, second);
    }
    let low = mix_pair(front.0, back.0) + fold(second) * K1 + third;
    mix_pair(low, mix_pair(front.1, back.1) + first)
}

/// Reads a little-endian number of `count` bytes.
fn read(bytes: &[u8], start: usize, count: usize) -> Word {
    let mut word = [0; 8];
    word[..count].copy_from_slice(&bytes[start..start + count]);
    Wrapping(u64::from_le_bytes(word))
}

fn rotate(word: Word, bits: u32) -> Word {
    Wrapping(word.0.rotate_right(bits))
}

fn fold(word: Word) -> Word {
    word ^ (word >> 47)
}

fn mix_pair(low: Word, high: Word) -> Word {
    fold((high ^ fold((low ^ high) * PAIR_FACTOR)) * PAIR_FACTOR) * PAIR_FACTOR
}
