//! Search for the spellings of a list that may resemble a query, with bounded work on long lists.
//!
//! Two indexes work together. The word index finds words that are equal, one edit apart, or sound
//! alike. The gram index (four letters in a row, of the spelling without its spaces) finds names
//! whose words are joined, split or written letter by letter, where no word is the same.

use std::collections::HashMap;

use verdict_config::EvaluationVersion;

use super::budget::{self, Letters, WorkBudget};
use super::folded_name::TOKEN_CHARS_MAX;
use super::pairs::{WEIGHTS, Word, word_similarity};
use super::refinement::Skeleton;
use super::vocabulary::{self, Usage};
use super::words::{self, WordKind};
use super::{CANDIDATES_MAX, POSTINGS_MAX};

/// Maximum number of similar list words for one word of the query.
const ALIKE_MAX: usize = 24;
/// Maximum number of compared words per key of the index.
const KEY_WORDS_MAX: usize = 1_024;
/// Maximum number of grams of a query, the rarest first.
const GRAMS_MAX: usize = 64;
/// Maximum number of gram postings per look-up.
const GRAM_POSTINGS_MAX: usize = 6_000;
/// Number of letters of a gram.
const GRAM_CHARS: usize = 4;
/// Minimum length of a part of a word that is looked up by itself.
const PART_CHARS_MIN: usize = 3;
/// Maximum number of neighbouring query words that are joined.
const JOINED_MAX: usize = 4;
/// Weight of a gram compared with that of a word.
const GRAM_SHARE: f32 = 0.25;

/// Index of the words of a list: similar words, and spellings with each word.
#[derive(Debug, Clone, Default)]
pub struct SpellingIndex {
    texts: Vec<Box<str>>,
    kinds: Vec<WordKind>,
    sounds: Vec<u64>,
    letters: Vec<Letters>,
    skeletons: Vec<Skeleton>,
    usages: Vec<Usage>,
    /// Hashes of the skeletons.
    consonants: WordKeys,
    /// Weight of each word, higher for rarer ones.
    weights: Vec<f32>,
    /// Hashes of words.
    whole: WordKeys,
    /// Hashes of words, of words without one letter, and of sounds.
    near: WordKeys,
    words: Postings,
    grams: Postings,
    spellings: usize,
}

/// Map from hashes to words.
#[derive(Debug, Clone, Default)]
struct WordKeys {
    /// Pairs of hash and word, sorted.
    keys: Vec<(u32, u32)>,
    /// First key by leading bits, and the number of remaining bits.
    heads: Vec<u32>,
    tail_bits: u32,
}

/// Spellings of number `n`: `places[starts[n]..starts[n + 1]]`.
#[derive(Debug, Clone, Default)]
struct Postings {
    starts: Vec<u32>,
    places: Vec<u32>,
}

/// Buffers of a look-up.
#[derive(Debug, Clone, Default)]
pub struct Candidates {
    /// Weight that each spelling shares with the query; 0 if not in `touched`.
    common: Vec<f32>,
    touched: Vec<u32>,
    alike: Vec<(u32, f32)>,
    near: Vec<u32>,
    grams: Vec<(u32, u32)>,
    joined: String,
    chosen: Vec<u32>,
    /// Number of visited postings.
    visited: usize,
}

impl Candidates {
    /// Returns the chosen spellings, best first.
    pub fn chosen(&self) -> &[u32] {
        &self.chosen
    }

    /// Returns the number of visited postings.
    pub const fn visited(&self) -> usize {
        self.visited
    }
}

impl Postings {
    /// Groups pairs of number and spelling by number. Pairs must be in the order of spellings.
    fn build(numbers: usize, pairs: impl Fn(&mut dyn FnMut(u32, u32))) -> Self {
        let mut starts = vec![0u32; numbers + 1];
        let mut last = vec![u32::MAX; numbers];
        pairs(&mut |number, spelling| {
            let number = number as usize;
            if last[number] != spelling {
                last[number] = spelling;
                starts[number + 1] += 1;
            }
        });
        for at in 1..starts.len() {
            starts[at] += starts[at - 1];
        }
        let mut places = vec![0u32; starts.last().copied().unwrap_or(0) as usize];
        let mut next = starts.clone();
        last.fill(u32::MAX);
        pairs(&mut |number, spelling| {
            let number = number as usize;
            if last[number] != spelling {
                last[number] = spelling;
                places[next[number] as usize] = spelling;
                next[number] += 1;
            }
        });
        Self { starts, places }
    }

    fn get(&self, number: u32) -> &[u32] {
        let bounds = (self.starts.get(number as usize), self.starts.get(number as usize + 1));
        let (Some(start), Some(end)) = bounds else { return &[] };
        &self.places[*start as usize..*end as usize]
    }

    /// Returns how many numbers there are.
    fn len(&self) -> usize {
        self.starts.len().saturating_sub(1)
    }
}

impl WordKeys {
    fn new(mut keys: Vec<(u32, u32)>) -> Self {
        keys.sort_unstable();
        keys.dedup();
        let (heads, tail_bits) = heads_of(&keys);
        Self { keys, heads, tail_bits }
    }

    fn get(&self, key: u32) -> impl Iterator<Item = u32> {
        let head = key.checked_shr(self.tail_bits).unwrap_or(0) as usize;
        let start = self.heads.get(head).map_or(self.keys.len(), |start| *start as usize);
        let keys = self.keys.get(start..).unwrap_or_default();
        let equal = keys.iter().skip_while(move |(known, _)| *known < key);
        equal.take_while(move |(known, _)| *known == key).map(|(_, number)| *number)
    }
}

impl SpellingIndex {
    /// Builds the index from the words of each spelling, whose id is its position.
    pub fn build(spellings: &[Vec<Box<str>>], version: EvaluationVersion) -> Self {
        let mut texts: Vec<&Box<str>> = spellings.iter().flatten().collect();
        texts.sort_unstable();
        texts.dedup();
        let texts: Vec<Box<str>> = texts.into_iter().cloned().collect();
        let numbers: HashMap<Box<str>, u32> = texts.iter().cloned().zip(0u32..).collect();
        let words = Postings::build(texts.len(), |add| {
            for (spelling, words) in (0u32..).zip(spellings) {
                words.iter().filter_map(|word| numbers.get(word)).for_each(|n| add(*n, spelling));
            }
        });
        let mut keys: Vec<(u32, u32)> = Vec::new();
        for (number, text) in (0u32..).zip(&texts) {
            for_each_key(&Word::new(text), |key| keys.push((key, number)));
        }
        let near = WordKeys::new(keys);
        let keys = (0u32..).zip(&texts).map(|(number, text)| (to_key(hash_text(text)), number));
        let whole = WordKeys::new(keys.collect());
        let rarity = |number: u32, kind: WordKind| {
            let weight = rarity(words.get(number).len(), spellings.len());
            if kind == WordKind::Distinctive { weight } else { weight * 0.35 }
        };
        let kinds: Vec<WordKind> = texts.iter().map(|text| words::kind(text)).collect();
        let weights = (0u32..).zip(&kinds).map(|(number, kind)| rarity(number, *kind)).collect();
        let sounds = texts.iter().map(|text| words::hash_sound(text)).collect();
        let letters = texts.iter().map(|text| Letters::of(text)).collect();
        let grams = grams_of(spellings);
        let spellings = spellings.len();
        let (skeletons, usages): (Vec<_>, Vec<_>) =
            texts.iter().map(|text| vocabulary::look_up(text, false, version)).unzip();
        let consonants = WordKeys::new(
            skeletons
                .iter()
                .zip(0..)
                .flat_map(|(it, at)| [(it.consonants, at), (it.spoken, at)])
                .filter(|it| it.0 != 0)
                .collect(),
        );
        Self {
            skeletons,
            usages,
            consonants,
            texts,
            kinds,
            sounds,
            letters,
            weights,
            whole,
            near,
            words,
            grams,
            spellings,
        }
    }

    /// Returns the number of a word.
    pub fn number(&self, text: &str) -> Option<u32> {
        self.find_by_hash(hash_text(text), text)
    }

    /// Returns the number of a word with a known hash.
    fn find_by_hash(&self, hash: u64, text: &str) -> Option<u32> {
        self.whole
            .get(to_key(hash))
            .find(|number| self.texts.get(*number as usize).is_some_and(|known| **known == *text))
    }

    /// Returns a word by its number.
    pub fn word(&self, number: u32) -> Word<'_> {
        let at = number as usize;
        Word {
            text: self.texts.get(at).map_or("", AsRef::as_ref),
            kind: self.kinds.get(at).copied().unwrap_or(WordKind::Distinctive),
            sound: self.sounds.get(at).copied().unwrap_or(0),
            letters: self.letters.get(at).copied().unwrap_or_default(),
            skeleton: self.skeletons.get(at).copied().unwrap_or_default(),
            usage: self.usages.get(at).copied().unwrap_or_default(),
        }
    }

    /// Returns the maximum number of word and gram postings that a look-up visits.
    pub fn postings_max(&self, words: usize) -> usize {
        let of_words = words.saturating_mul(self.words.places.len()).min(POSTINGS_MAX);
        of_words + self.grams.places.len().min(GRAM_POSTINGS_MAX)
    }

    /// Chooses the spellings that share most with a query, at most [`CANDIDATES_MAX`]. Returns
    /// `false` if a limit cut the search short. `priority` gives a factor on what a spelling
    /// shares, or `None` to leave it out.
    pub fn candidates(
        &self,
        query: &[Word<'_>],
        buffers: &mut Candidates,
        work: &mut WorkBudget,
        priority: impl Fn(u32) -> Option<f32>,
    ) -> bool {
        let mut whole = true;
        if buffers.common.len() < self.spellings {
            buffers.common.resize(self.spellings, 0.0);
        }
        buffers.alike.clear();
        for (at, word) in query.iter().enumerate() {
            whole &= self.find_similar(word, buffers, work);
            if self.number(word.text).is_none() {
                self.add_parts(word.text, buffers);
            }
            self.add_joined(&query[at..], buffers);
        }
        // Rare words weigh most and cost least, so they come before the budget runs out.
        buffers.alike.sort_unstable_by_key(|(word, _)| (self.words.get(*word).len(), *word));
        let some_distinctive = query.iter().any(|word| word.kind == WordKind::Distinctive);
        let mut budget = POSTINGS_MAX;
        for at in 0..buffers.alike.len() {
            let (word, alike) = buffers.alike[at];
            let gain = self.weights[word as usize] * alike;
            let all = buffers.add(self.words.get(word), gain, &mut budget);
            // An entry that shares only words of many companies is no match, so none is lost.
            whole &=
                all || (some_distinctive && self.kinds[word as usize] != WordKind::Distinctive);
        }
        buffers.visited = POSTINGS_MAX - budget;
        self.add_grams(query, buffers);
        buffers.choose(priority);
        whole
    }

    /// Adds list words that a query word begins or ends with: it may be several words joined.
    fn add_parts(&self, word: &str, buffers: &mut Candidates) {
        let (mut before, mut after, mut power) = (hash_text(word), 0u64, 1u64);
        for (at, byte) in word.bytes().enumerate().rev() {
            before = remove_last_letter(before, byte);
            after = after.wrapping_add(value(byte).wrapping_mul(power));
            power = power.wrapping_mul(BASE);
            let (begin, end) = word.split_at(at);
            if begin.len() < PART_CHARS_MIN || end.len() < 2 {
                continue;
            }
            for (part, hash) in [(begin, before), (end, after)] {
                if part.len() >= PART_CHARS_MIN
                    && let Some(number) = self.find_by_hash(hash, part)
                {
                    #[expect(clippy::cast_precision_loss, reason = "at most 64")]
                    buffers.alike.push((number, part.len() as f32 / word.len() as f32));
                }
            }
        }
    }

    /// Adds list words that equal the first words of a query, joined.
    fn add_joined(&self, query: &[Word<'_>], buffers: &mut Candidates) {
        let Candidates { joined, alike, .. } = buffers;
        joined.clear();
        let mut hash = 0;
        for (at, word) in query.iter().take(JOINED_MAX).enumerate() {
            if joined.len() + word.text.len() > TOKEN_CHARS_MAX {
                return;
            }
            joined.push_str(word.text);
            hash = word.text.bytes().fold(hash, append_letter);
            if at > 0
                && let Some(number) = self.find_by_hash(hash, joined)
            {
                alike.push((number, 1.0));
            }
        }
    }

    fn add_grams(&self, query: &[Word<'_>], buffers: &mut Candidates) {
        buffers.joined.clear();
        query.iter().for_each(|word| buffers.joined.push_str(word.text));
        let Candidates { grams, joined, .. } = &mut *buffers;
        grams.clear();
        for_each_gram(joined.as_bytes(), self.grams.len(), |gram| {
            let count = self.grams.get(gram).len();
            if count > 0 {
                grams.push((u32::try_from(count).unwrap_or(u32::MAX), gram));
            }
        });
        grams.sort_unstable();
        grams.dedup();
        let mut budget = GRAM_POSTINGS_MAX;
        for at in 0..buffers.grams.len().min(GRAMS_MAX) {
            let (count, gram) = buffers.grams[at];
            let gain = GRAM_SHARE * rarity(count as usize, self.spellings);
            buffers.add(self.grams.get(gram), gain, &mut budget);
        }
        buffers.visited += GRAM_POSTINGS_MAX - budget;
    }

    /// Adds the list words similar to a query word, with their similarity. Returns `false` if there
    /// are too many to compare.
    fn find_similar(
        &self,
        word: &Word<'_>,
        buffers: &mut Candidates,
        work: &mut WorkBudget,
    ) -> bool {
        let Candidates { alike, near, .. } = buffers;
        let (from, mut whole) = (alike.len(), true);
        near.clear();
        for_each_key(word, |key| {
            let mut equal = self.near.get(key);
            near.extend(equal.by_ref().take(KEY_WORDS_MAX));
            whole &= equal.next().is_none();
        });
        let Skeleton { is_arabic, consonants, spoken, .. } = word.skeleton;
        near.extend(
            self.consonants.get(if is_arabic { consonants } else { spoken }).take(KEY_WORDS_MAX),
        );
        whole &= work.spend(budget::PAIR_COST * near.len() as u64);
        if !whole && work.is_cut() {
            return false;
        }
        near.sort_unstable();
        near.dedup();
        for number in near {
            let score = word_similarity(&WEIGHTS, word, &self.word(*number), work);
            if score > 0.0 {
                #[expect(clippy::cast_possible_truncation, reason = "0 to 1")]
                alike.push((*number, score as f32));
            }
        }
        if alike.len() - from > ALIKE_MAX {
            alike[from..]
                .sort_unstable_by(|one, other| other.1.total_cmp(&one.1).then(one.0.cmp(&other.0)));
            alike.truncate(from + ALIKE_MAX);
        }
        whole && !work.is_cut()
    }
}

impl Candidates {
    /// Adds a shared weight to spellings while the budget lasts. Returns `false` if it runs out.
    fn add(&mut self, postings: &[u32], gain: f32, budget: &mut usize) -> bool {
        let visited = &postings[..postings.len().min(*budget)];
        *budget -= visited.len();
        for spelling in visited {
            let common = &mut self.common[*spelling as usize];
            if *common == 0.0 {
                self.touched.push(*spelling);
            }
            *common += gain;
        }
        visited.len() == postings.len()
    }

    fn choose(&mut self, priority: impl Fn(u32) -> Option<f32>) {
        self.chosen.clear();
        for &spelling in &self.touched {
            if let Some(factor) = priority(spelling) {
                self.common[spelling as usize] *= factor;
                self.chosen.push(spelling);
            }
        }
        let common = &self.common;
        let order = |one: &u32, other: &u32| {
            let (left, right) = (common[*one as usize], common[*other as usize]);
            right.total_cmp(&left).then(one.cmp(other))
        };
        if self.chosen.len() > CANDIDATES_MAX {
            self.chosen.select_nth_unstable_by(CANDIDATES_MAX, order);
            self.chosen.truncate(CANDIDATES_MAX);
        }
        self.chosen.sort_unstable_by(order);
        for spelling in self.touched.drain(..) {
            self.common[spelling as usize] = 0.0;
        }
    }
}

/// Returns the weight of a word that `count` of all spellings share.
fn rarity(count: usize, all: usize) -> f32 {
    #[expect(clippy::cast_precision_loss, reason = "a weight")]
    let share = all.max(1) as f32 / count.max(1) as f32;
    1.0 + share.ln().max(0.0)
}

fn grams_of(spellings: &[Vec<Box<str>>]) -> Postings {
    let letters: usize = spellings.iter().flatten().map(|word| word.len()).sum();
    // About one number for each gram, so that few grams share one.
    let numbers = letters.next_power_of_two().clamp(1 << 8, 1 << 18);
    Postings::build(numbers, |add| {
        let mut joined = String::new();
        for (spelling, words) in (0u32..).zip(spellings) {
            joined.clear();
            words.iter().for_each(|word| joined.push_str(word));
            for_each_gram(joined.as_bytes(), numbers, |gram| add(gram, spelling));
        }
    })
}

/// Calls `found` for each gram of a name without spaces. A name shorter than a gram is one gram.
fn for_each_gram(joined: &[u8], numbers: usize, mut found: impl FnMut(u32)) {
    let mask = u32::try_from(numbers.saturating_sub(1)).unwrap_or(u32::MAX);
    let number = |gram: &[u8]| {
        let key = gram.iter().fold(0u32, |key, byte| key << 8 | u32::from(*byte));
        let mixed = key.wrapping_mul(0x9e37_79b1);
        (mixed ^ mixed >> 15) & mask
    };
    if joined.len() < GRAM_CHARS {
        if !joined.is_empty() {
            found(number(joined));
        }
        return;
    }
    joined.windows(GRAM_CHARS).for_each(|gram| found(number(gram)));
}

/// Returns the first key by leading bits, and the number of remaining bits.
fn heads_of(keys: &[(u32, u32)]) -> (Vec<u32>, u32) {
    // About one key for each value of the leading bits.
    let bits = keys.len().next_power_of_two().trailing_zeros().clamp(1, 24);
    let tail_bits = u32::BITS - bits;
    let mut heads = vec![0u32; (1 << bits) + 1];
    for (key, _) in keys {
        heads[(key >> tail_bits) as usize + 1] += 1;
    }
    for at in 1..heads.len() {
        heads[at] += heads[at - 1];
    }
    (heads, tail_bits)
}

/// Calls `found` with the keys of a word: itself, itself without one letter (words one edit apart
/// share such a key), and its sound.
fn for_each_key(word: &Word<'_>, mut found: impl FnMut(u32)) {
    let bytes = word.text.as_bytes();
    let whole = hash_text(word.text);
    found(to_key(whole));
    if bytes.len() >= 3 {
        // The hash is a sum over positions, so that of a rest follows from those of its two parts.
        let (mut after, mut power) = (0u64, 1u64);
        let mut before = whole;
        for (at, byte) in bytes.iter().enumerate().rev() {
            // Turns the hash of the first `at + 1` letters into that of the first `at`.
            before = remove_last_letter(before, *byte);
            // In a run of equal letters, removing any of them gives the same word.
            if bytes.get(at + 1) != Some(byte) {
                found(to_key(before.wrapping_mul(power).wrapping_add(after)));
            }
            after = after.wrapping_add(value(*byte).wrapping_mul(power));
            power = power.wrapping_mul(BASE);
        }
    }
    if word.sound != 0 {
        #[expect(clippy::cast_possible_truncation, reason = "a hash")]
        found((word.sound ^ word.sound >> 32) as u32);
    }
}

/// An odd number and its inverse modulo 2^64.
const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
const BASE_INVERSE: u64 = inverse(BASE);

/// Returns the inverse modulo 2^64 by Newton's method. Each step doubles the correct bits, from
/// three on.
const fn inverse(odd: u64) -> u64 {
    let (mut inverse, mut step) = (odd, 0);
    while step < 5 {
        inverse = inverse.wrapping_mul(2u64.wrapping_sub(odd.wrapping_mul(inverse)));
        step += 1;
    }
    inverse
}

const fn value(byte: u8) -> u64 {
    byte as u64 + 1
}

const fn append_letter(hash: u64, byte: u8) -> u64 {
    hash.wrapping_mul(BASE).wrapping_add(value(byte))
}

const fn remove_last_letter(hash: u64, byte: u8) -> u64 {
    hash.wrapping_sub(value(byte)).wrapping_mul(BASE_INVERSE)
}

fn hash_text(text: &str) -> u64 {
    text.bytes().fold(0, append_letter)
}

/// Returns the key of a hash. Comparisons resolve collisions.
const fn to_key(hash: u64) -> u32 {
    ((hash ^ hash >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_one_edit_apart_share_a_key() {
        let keys = |text: &str| {
            let mut keys = Vec::new();
            for_each_key(&Word::new(text), |key| keys.push(key));
            keys
        };
        let share = |one: &str, other: &str| {
            let other = keys(other);
            keys(one).iter().any(|key| other.contains(key))
        };
        assert_eq!(BASE.wrapping_mul(BASE_INVERSE), 1);
        for other in ["petrov", "petro", "etrov", "petov", "pertov", "petroff", "aetrov", "petrova"]
        {
            assert!(share("petrov", other), "{other}");
        }
        assert!(share("anna", "ana") && !share("petrov", "smith"));
    }
}
