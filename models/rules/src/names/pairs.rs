//! Pairing of the words of two names, and the cost of their differences.
//!
//! ```text
//! 1. words that are equal, close, or an initial     petrov ~ petrow
//! 2. words that are joined or split on one side     rami + makhlouf ~ ramimakhlouf
//! 3. what is left on both sides: a conflict         hafez ≠ rami
//! ```
//!
//! Pairs with the smallest loss are chosen first, so that each word gets the partner that fits
//! best.

use rapidfuzz::distance::osa;
use smallvec::SmallVec;

use super::budget::{self, Letters, WorkBudget};
use super::folded_name::TOKENS_MAX;
use super::refinement::{Skeleton, is_abbreviation};
use super::vocabulary::Usage;
use super::words::{self, WordKind};

/// Costs of differences. A score is `exp(-loss)`, so losses add up and scores multiply.
///
/// The values are round numbers chosen by hand. Cross-validation over groups of names that share no
/// spelling confirms them (`names/quality.rs`).
#[derive(Debug, Clone, Copy)]
pub struct Weights {
    /// Cost of one to four edits in one word. An edit adds, removes or replaces a letter, or swaps
    /// two.
    pub edits: [f64; 4],
    /// Factor on the cost of edits if both words sound alike.
    pub sound: f64,
    /// Cost of two unrelated words, one left over in each name.
    pub conflict: f64,
    /// Cost of a word that only one of the names has.
    pub extra: f64,
    /// Maximum cost of all such words, so that more of them cannot hide a match.
    pub extra_max: f64,
    /// Cost of names that share a single word if one of them has more.
    pub lone: f64,
    /// Cost of an initial in place of a word.
    pub initial: f64,
    /// Cost of joined or split words.
    pub join: f64,
    /// Cost of names that share only common words.
    pub common: f64,
    /// Whether the rules of evaluation version 4 apply.
    pub is_refined: bool,
}

/// The weights in use.
pub const WEIGHTS: Weights = Weights {
    edits: [0.08, 0.28, 0.58, 0.97],
    sound: 0.75,
    conflict: 1.0,
    extra: 0.06,
    extra_max: 0.24,
    lone: 0.35,
    initial: 0.12,
    join: 0.03,
    common: 0.6,
    is_refined: false,
};

/// The weights from evaluation version 4 on.
pub const REFINED: Weights = Weights { is_refined: true, ..WEIGHTS };
/// Cost of a Latin spelling of an Arabic word, and of each long vowel that it lacks.
const TRANSCRIBED: [f64; 2] = [0.03, 0.15];
/// Cost of an abbreviation.
const ABBREVIATED: f64 = 0.05;

/// Maximum number of joined words compared per candidate, in each direction.
const WINDOWS_MAX: usize = 64;
/// Minimum similarity of joined words.
const JOINED_SIMILARITY_MIN: f64 = 0.8;
/// Maximum length of a legal form that may be attached to a joined word.
const AFFIX_CHARS_MAX: usize = 5;
/// Minimum length of a word with an attached legal form.
const AFFIXED_CHARS_MIN: usize = 4;
/// Maximum number of initials that are written as one word.
const INITIALS_MAX: usize = 4;

/// A word with the data that comparisons need.
#[derive(Debug, Clone, Copy)]
pub struct Word<'t> {
    /// ASCII letters of the word.
    pub text: &'t str,
    /// Kind of the word.
    pub kind: WordKind,
    /// Hash of the word's sound; 0 if the word is too short.
    pub sound: u64,
    /// Set of the word's letters.
    pub letters: Letters,
    /// Its skeleton. A query has none before evaluation version 4.
    pub skeleton: Skeleton,
    /// Its rarity, from evaluation version 5 on.
    pub usage: Usage,
}

impl<'t> Word<'t> {
    /// Creates a word of a name.
    pub fn new(text: &'t str) -> Self {
        let letters = Letters::of(text);
        Self {
            text,
            kind: words::kind(text),
            sound: words::hash_sound(text),
            letters,
            skeleton: Skeleton::default(),
            usage: Usage::default(),
        }
    }

    /// Creates a word of several joined ones. Only its letters are known.
    fn joined(text: &'t str, letters: Letters) -> Self {
        Self {
            text,
            kind: WordKind::Distinctive,
            sound: 0,
            letters,
            skeleton: Skeleton::default(),
            usage: Usage::default(),
        }
    }

    /// Returns how distinctive the word is, from 0 to 1.
    fn weight(&self) -> f64 {
        match (self.kind, self.text.len()) {
            (WordKind::Particle, _) => 0.3,
            (WordKind::Generic, _) => 0.8,
            // A single letter that is not the initial of its counterpart contradicts it.
            (WordKind::Distinctive, 0..=1) => 0.4,
            (WordKind::Distinctive, 2) => 0.6,
            (WordKind::Distinctive, 3) => 0.8,
            (WordKind::Distinctive, _) => 1.0,
        }
    }
}

/// Way in which two words were matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MatchKind {
    /// The words are equal.
    Equal,
    /// The words are a few edits apart.
    Edited,
    /// One word is the initial of the other, or the initials of several.
    Initial,
    /// One word equals several others joined, or has an attached legal form.
    Joined,
    /// The words are left over on both sides and differ.
    Conflict,
}

/// Words that were matched with each other, as bits of their positions.
#[derive(Debug, Clone, Copy)]
pub struct Pair {
    /// Words of the query.
    pub left: u32,
    /// Words of the entry.
    pub right: u32,
    /// Cost of their difference.
    pub loss: f64,
    /// Way in which they were matched.
    pub kind: MatchKind,
}

/// Buffers of a comparison.
#[derive(Debug, Clone, Default)]
pub struct PairScratch {
    found: Vec<Pair>,
    text: String,
    other: String,
    /// The chosen pairs, those without conflict first.
    pub chosen: Vec<Pair>,
    /// Cost of the comparisons.
    pub work: WorkBudget,
}

const fn bit(place: usize) -> u32 {
    // Names have at most 32 words.
    1 << (place % TOKENS_MAX)
}

/// Pairs the words of a query with those of an entry.
pub fn pair_words(
    weights: &Weights,
    query: &[Word<'_>],
    entry: &[Word<'_>],
    scratch: &mut PairScratch,
) {
    let PairScratch { found, text, chosen, work, .. } = scratch;
    found.clear();
    chosen.clear();
    work.spend(budget::pairs_cost(query.len(), entry.len()));
    for (i, one) in query.iter().enumerate() {
        for (j, other) in entry.iter().enumerate() {
            if let Some((loss, kind)) = match_loss(weights, one, other, work) {
                found.push(Pair { left: bit(i), right: bit(j), loss, kind });
            }
        }
    }
    work.spend(budget::SORTED_PAIR_COST * found.len() as u64);
    let mut taken = choose_pairs(found, chosen, (0, 0));
    // Equal words are final. Only the other words may be joined or split.
    let is_open = |taken: u32, count: usize| taken.count_ones() < u32::try_from(count).unwrap_or(0);
    // A word that ends with its partner may be two words.
    let is_part = |pair: &Pair| {
        let (one, other) = (
            query[pair.left.trailing_zeros() as usize].text,
            entry[pair.right.trailing_zeros() as usize].text,
        );
        pair.loss > weights.initial && (one.ends_with(other) || other.ends_with(one))
    };
    let is_strained = weights.is_refined && chosen.iter().any(is_part);
    if is_strained || is_open(taken.0, query.len()) || is_open(taken.1, entry.len()) {
        // A shared particle may also be a part of a joined word.
        let is_loose = |pair: &Pair| {
            let word = &query[pair.left.trailing_zeros() as usize];
            weights.is_refined && pair.kind == MatchKind::Equal && word.kind == WordKind::Particle
        };
        let equal = |pairs: &[Pair]| {
            pairs
                .iter()
                .filter(|pair| pair.kind == MatchKind::Equal && !is_loose(pair))
                .fold((0, 0), |bits, pair| (bits.0 | pair.left, bits.1 | pair.right))
        };
        let fixed = equal(chosen);
        let before = found.len();
        let left = WINDOWS_MAX;
        let mut search = JoinedWordSearch { weights, text, found, work, left, swapped: false };
        let query = Side { words: query, paired: fixed.0 };
        let entry = Side { words: entry, paired: fixed.1 };
        search.find_joined(query, entry);
        search.swapped = true;
        search.left = WINDOWS_MAX;
        search.find_joined(entry, query);
        if found.len() > before {
            let exact = found[before..].iter().filter(|pair| pair.loss <= weights.join);
            let joined = exact.fold((0, 0), |bits, it| (bits.0 | it.left, bits.1 | it.right));
            found.retain(|it| !is_loose(it) || (it.left & joined.0) | (it.right & joined.1) == 0);
            chosen.clear();
            work.spend(budget::SORTED_PAIR_COST * found.len() as u64);
            taken = choose_pairs(found, chosen, (0, 0));
        }
    }
    let query = Side { words: query, paired: taken.0 };
    let entry = Side { words: entry, paired: taken.1 };
    find_conflicts(weights, query, entry, found, work);
    work.spend(budget::SORTED_PAIR_COST * found.len() as u64);
    choose_pairs(found, chosen, taken);
}

/// Chooses pairs in the order of their loss. A word belongs to one pair at most.
fn choose_pairs(found: &mut [Pair], chosen: &mut Vec<Pair>, mut taken: (u32, u32)) -> (u32, u32) {
    found.sort_unstable_by(|one, other| {
        let order = |pair: &Pair| (pair.kind == MatchKind::Joined, pair.left, pair.right);
        one.loss.total_cmp(&other.loss).then_with(|| order(one).cmp(&order(other)))
    });
    for pair in found.iter() {
        if taken.0 & pair.left == 0 && taken.1 & pair.right == 0 {
            taken = (taken.0 | pair.left, taken.1 | pair.right);
            chosen.push(*pair);
        }
    }
    taken
}

/// Returns the similarity of two words from 0 to 1, or 0 if they cannot be matched.
pub fn word_similarity(
    weights: &Weights,
    one: &Word<'_>,
    other: &Word<'_>,
    work: &mut WorkBudget,
) -> f64 {
    match_loss(weights, one, other, work).map_or(0.0, |(loss, _)| (-loss).exp())
}

/// Returns the cost of matching two words, or `None` if they cannot be matched.
fn match_loss(
    weights: &Weights,
    one: &Word<'_>,
    other: &Word<'_>,
    work: &mut WorkBudget,
) -> Option<(f64, MatchKind)> {
    if one.letters == other.letters && one.text == other.text {
        return Some((0.0, MatchKind::Equal));
    }
    if let Some(lacking) = one.skeleton.lacking_vowels(other.skeleton).filter(|it| *it < 2) {
        return Some((TRANSCRIBED[0] + TRANSCRIBED[1] * f64::from(lacking), MatchKind::Edited));
    }
    if one.skeleton.spoken != 0 && one.skeleton.spoken == other.skeleton.spoken {
        return Some((weights.edits[0] * weights.sound, MatchKind::Edited));
    }
    let shortens = |short: &Word<'_>, long: &Word<'_>| {
        long.letters.contains(short.letters)
            && is_abbreviation(short.text, long.text, long.kind == WordKind::Generic)
    };
    if weights.is_refined
        && !one.skeleton.is_arabic
        && (shortens(one, other) || shortens(other, one))
    {
        return Some((ABBREVIATED, MatchKind::Edited));
    }
    let initial = |short: &str, long: &str| short.len() == 1 && long.starts_with(short);
    if initial(one.text, other.text) || initial(other.text, one.text) {
        return Some((weights.initial, MatchKind::Initial));
    }
    if is_affixed(one.text, other.text) {
        return Some((weights.join, MatchKind::Joined));
    }
    let most = weights.conflict * one.weight().min(other.weight());
    let (loss, ratio) = edit_loss(weights, one, other, most, work)?;
    // Short words with that many edits have nothing in common.
    (ratio > 0.3 && loss < most).then_some((loss, MatchKind::Edited))
}

/// Returns the cost of the edits between two words, and the share of equal letters. Returns `None`
/// for more than four edits, and possibly from a cost of `most_loss` on.
fn edit_loss(
    weights: &Weights,
    one: &Word<'_>,
    other: &Word<'_>,
    most_loss: f64,
    work: &mut WorkBudget,
) -> Option<(f64, f64)> {
    let most = weights.edits.len();
    if one.text.len().abs_diff(other.text.len()) > most
        || one.letters.edits_min(other.letters) > most
    {
        return None;
    }
    let cheap = |loss: &f64| loss * weights.sound.min(1.0) < most_loss;
    let useful = weights.edits.iter().rposition(cheap).map_or(0, |at| at + 1);
    if one.letters.edits_min(other.letters) > useful {
        return None;
    }
    if !work.spend(budget::edits_cost(one.text.len() + other.text.len())) {
        return None;
    }
    let args = osa::Args::default().score_cutoff(most);
    let count = osa::distance_with_args(one.text.bytes(), other.text.bytes(), &args)?;
    let Some(loss) = count.checked_sub(1).and_then(|at| weights.edits.get(at)) else {
        return Some((0.0, 1.0));
    };
    let longest = one.text.len().max(other.text.len());
    #[expect(clippy::cast_precision_loss, reason = "at most 64")]
    let ratio = 1.0 - count as f64 / longest as f64;
    let sounds = one.sound != 0 && one.sound == other.sound;
    Some((if sounds { loss * weights.sound } else { *loss }, ratio))
}

/// Checks whether one word is the other with a legal form attached to its beginning or end.
fn is_affixed(one: &str, other: &str) -> bool {
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    let extra = long.len() - short.len();
    let possible = short.len() >= AFFIXED_CHARS_MIN && (2..=AFFIX_CHARS_MAX).contains(&extra);
    possible
        && [long.strip_prefix(short), long.strip_suffix(short)]
            .into_iter()
            .flatten()
            .any(words::is_legal_form)
}

/// The words of one name.
#[derive(Clone, Copy)]
struct Side<'w> {
    words: &'w [Word<'w>],
    /// Words that have a counterpart in the other name, as bits of their positions.
    paired: u32,
}

/// Search for joined and split words.
struct JoinedWordSearch<'s> {
    weights: &'s Weights,
    text: &'s mut String,
    found: &'s mut Vec<Pair>,
    work: &'s mut WorkBudget,
    left: usize,
    swapped: bool,
}

impl JoinedWordSearch<'_> {
    /// Compares joined neighbours of one side with single words of the other, without words that
    /// have an equal counterpart.
    fn find_joined(&mut self, many: Side<'_>, single: Side<'_>) {
        for (place, word) in single.words.iter().enumerate() {
            if single.paired & bit(place) != 0 {
                continue;
            }
            for from in 0..many.words.len() {
                self.find_joined_from(many, from, (place, word));
            }
            self.find_scattered(many, (place, word));
        }
    }

    fn find_joined_from(&mut self, many: Side<'_>, from: usize, single: (usize, &Word<'_>)) {
        let (place, word) = single;
        let (mut mask, mut length, mut letters) = (0, 0, Letters::default());
        for (at, part) in many.words.iter().enumerate().skip(from) {
            self.work.spend(budget::PAIR_COST);
            if many.paired & bit(at) != 0
                || length + part.text.len() > word.text.len() + AFFIX_CHARS_MAX
            {
                return;
            }
            length += part.text.len();
            letters = letters.with(part.letters);
            mask |= bit(at);
            if at == from {
                continue;
            }
            if are_initials(&many.words[from..=at], word.text) {
                self.push(mask, place, self.weights.initial, MatchKind::Initial);
            }
            if length + 2 < word.text.len() || self.left == 0 {
                continue;
            }
            self.left -= 1;
            if !may_be_joined(length, letters, word) {
                continue;
            }
            let parts = &many.words[from..=at];
            let mut best = self.compare(parts.iter(), letters, word);
            if let [_, _] = parts {
                let turned = self.compare(parts.iter().rev(), letters, word);
                best = [best, turned].into_iter().flatten().min_by(f64::total_cmp);
            }
            if let Some(loss) = best {
                self.push(mask, place, loss, MatchKind::Joined);
            }
        }
    }

    fn compare<'w>(
        &mut self,
        parts: impl Iterator<Item = &'w Word<'w>>,
        letters: Letters,
        word: &Word<'_>,
    ) -> Option<f64> {
        self.text.clear();
        parts.for_each(|part| self.text.push_str(part.text));
        joined_loss(self.weights, &Word::joined(self.text, letters), word, self.work)
    }

    /// Finds three or more words that the single word contains in another order.
    fn find_scattered(&mut self, many: Side<'_>, single: (usize, &Word<'_>)) {
        let (place, word) = single;
        if many.words.len() < 3 {
            return;
        }
        self.work.spend(budget::pairs_cost(many.words.len(), 1));
        let mut order: SmallVec<[(usize, &str); 8]> = SmallVec::new();
        for (at, part) in many.words.iter().enumerate() {
            let inside = part.text.len() > 1 && word.letters.contains(part.letters);
            if many.paired & bit(at) == 0
                && inside
                && self.work.spend(budget::edits_cost(word.text.len()))
                && word.text.contains(part.text)
            {
                order.push((at, part.text));
            }
        }
        if order.len() < 3 {
            return;
        }
        order.sort_by_key(|(at, part)| (std::cmp::Reverse(part.len()), *at));
        self.text.clear();
        self.text.push_str(word.text);
        let mut mask = 0;
        for (at, part) in order {
            if let Some(start) = self.text.find(part) {
                // A space separates letters that were not neighbours.
                self.text.replace_range(start..start + part.len(), " ");
                mask |= bit(at);
            }
        }
        let rest = self.text.bytes().filter(|byte| *byte != b' ').count();
        if mask.count_ones() >= 3 && rest <= 2 {
            let loss = if rest == 0 { 0.0 } else { self.weights.edits[rest - 1] };
            self.push(mask, place, self.weights.join + loss, MatchKind::Joined);
        }
    }

    fn push(&mut self, mask: u32, place: usize, loss: f64, kind: MatchKind) {
        let (left, right) = if self.swapped { (bit(place), mask) } else { (mask, bit(place)) };
        self.found.push(Pair { left, right, loss, kind });
    }
}

/// Checks quickly, by length and letters, whether joined words may match a word.
fn may_be_joined(length: usize, letters: Letters, word: &Word<'_>) -> bool {
    let apart = letters.edits_min(word.letters).max(length.abs_diff(word.text.len()));
    // With more edits, less than `JOINED_SIMILARITY_MIN` of the letters are equal. A legal form is the
    // exception.
    let few = 5 * apart <= length.max(word.text.len());
    few || (length < word.text.len() && word.letters.contains(letters))
        || (length > word.text.len() && letters.contains(word.letters))
}

/// Returns the cost of matching joined words with a word, or `None` if they cannot be matched.
fn joined_loss(
    weights: &Weights,
    joined: &Word<'_>,
    word: &Word<'_>,
    work: &mut WorkBudget,
) -> Option<f64> {
    if joined.text == word.text || is_affixed(joined.text, word.text) {
        return Some(weights.join);
    }
    let (loss, ratio) = edit_loss(weights, joined, word, f64::INFINITY, work)?;
    (ratio >= JOINED_SIMILARITY_MIN).then_some(weights.join + loss)
}

/// Checks whether a short word without a vowel consists of the initials of some words.
fn are_initials(words: &[Word<'_>], text: &str) -> bool {
    let vowel = |byte: u8| matches!(byte, b'a' | b'e' | b'i' | b'o' | b'u');
    text.len() == words.len()
        && text.len() <= INITIALS_MAX
        && !text.bytes().any(vowel)
        && words.iter().zip(text.bytes()).all(|(word, first)| word.text.as_bytes()[0] == first)
}

/// Returns all words of both names as one pair, if the names without spaces have nearly the same
/// letters.
pub fn pair_all_words(
    weights: &Weights,
    query: &[Word<'_>],
    entry: &[Word<'_>],
    scratch: &mut PairScratch,
) -> Option<Pair> {
    let measure = |side: &[Word<'_>]| {
        side.iter().fold((0, Letters::default()), |(length, letters), word| {
            (length + word.text.len(), letters.with(word.letters))
        })
    };
    if query.len() == entry.len() {
        return None;
    }
    let (of_query, of_entry) = (measure(query), measure(entry));
    if of_query.0.abs_diff(of_entry.0) > 2 || of_query.1.edits_min(of_entry.1) > weights.edits.len()
    {
        return None;
    }
    let PairScratch { text, other, work, .. } = scratch;
    for (text, side) in [(&mut *text, query), (&mut *other, entry)] {
        text.clear();
        side.iter().for_each(|word| text.push_str(word.text));
    }
    let (one, other) = (Word::joined(text, of_query.1), Word::joined(other, of_entry.1));
    let loss = joined_loss(weights, &one, &other, work)?;
    let all_bits = |side: &[Word<'_>]| (0..side.len()).fold(0, |bits, at| bits | bit(at));
    Some(Pair { left: all_bits(query), right: all_bits(entry), loss, kind: MatchKind::Joined })
}

/// Finds every pair of words that are left over on both sides.
fn find_conflicts(
    weights: &Weights,
    query: Side<'_>,
    entry: Side<'_>,
    found: &mut Vec<Pair>,
    work: &mut WorkBudget,
) {
    found.clear();
    work.spend(budget::pairs_cost(query.words.len(), entry.words.len()));
    for (i, one) in query.words.iter().enumerate().filter(|(i, _)| query.paired & bit(*i) == 0) {
        for (j, other) in
            entry.words.iter().enumerate().filter(|(j, _)| entry.paired & bit(*j) == 0)
        {
            let most = weights.conflict * one.weight().min(other.weight());
            let loss =
                edit_loss(weights, one, other, most, work).map_or(most, |(loss, _)| loss.min(most));
            found.push(Pair { left: bit(i), right: bit(j), loss, kind: MatchKind::Conflict });
        }
    }
}
