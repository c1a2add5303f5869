//! Similarity score of two names, and its description in words.

use std::fmt::Write as _;

use super::pairs::{MatchKind, Pair, PairScratch, Weights, Word, pair_all_words, pair_words};
use super::words::WordKind;

/// Factors on the cost of an unmatched word: a title, and a word that many companies share.
const EXTRA_PARTICLE: f64 = 0.3;
const EXTRA_GENERIC: f64 = 0.4;
/// Factor on the cost of a repeated word.
const EXTRA_AGAIN: f64 = 0.25;

/// Cost of a word that is added to a name without its middle name.
const ADDED_WORD: f64 = 0.22;
/// Factor on the cost of many small differences, which two transcriptions of a long name have.
const LONG_NAME: f64 = 0.6;
/// Cost of each weakness of a match that rests on one word.
const THIN_MATCH: f64 = 0.25;

/// Minimum length of a word with an edit that is sufficient as the only common word.
const EDITED_CHARS_MIN: usize = 4;

/// Compares a query with one spelling of an entry. Returns 1 for the same words in any order, and 0
/// for nothing in common.
pub fn score(
    weights: &Weights,
    query: &[Word<'_>],
    entry: &[Word<'_>],
    scratch: &mut PairScratch,
) -> f64 {
    if query.is_empty() || entry.is_empty() {
        return 0.0;
    }
    pair_words(weights, query, entry, scratch);
    if weights.is_refined {
        excuse_added_words(entry, &mut scratch.chosen);
    }
    let loss: f64 = scratch.chosen.iter().map(|pair| pair.loss).sum();
    let extra = find_unmatched_words(weights, query, entry, &scratch.chosen);
    let common = little_in_common_loss(weights, query, entry, &scratch.chosen, extra.distinctive);
    let mut loss = loss + extra.loss + common;
    if weights.is_refined {
        loss += thin_match_loss(query, entry, &scratch.chosen);
        if shared_words(entry, &scratch.chosen) >= 4
            && scratch.chosen.iter().all(|it| it.loss < 0.25)
        {
            loss *= LONG_NAME;
        }
    }
    // The names may have the same letters with spaces at other places.
    if loss > weights.join
        && let Some(whole) = pair_all_words(weights, query, entry, scratch)
        && whole.loss < loss
    {
        loss = whole.loss;
        scratch.chosen.clear();
        scratch.chosen.push(whole);
    }
    (-loss).exp().clamp(0.0, 1.0)
}

/// Lowers the cost of words before or after a first and a last name. They contradict no middle name.
fn excuse_added_words(entry: &[Word<'_>], pairs: &mut [Pair]) {
    let partner = |at: usize| {
        let mut close =
            pairs.iter().filter(|pair| pair.loss < 0.1 && entry[at].kind != WordKind::Generic);
        close.find(|pair| pair.right == 1 << at).map(|pair| pair.left)
    };
    let Some((first, last)) = partner(0).zip(partner(entry.len() - 1)) else { return };
    if first << 1 == last {
        let added = pairs
            .iter_mut()
            .filter(|pair| pair.kind == MatchKind::Conflict || pair.loss > ADDED_WORD);
        for (at, pair) in added.enumerate() {
            pair.loss = pair.loss.min(if at == 0 { ADDED_WORD } else { 0.02 });
        }
    }
}

/// Returns the number of distinctive words of the entry that the query has too.
pub fn shared_words(entry: &[Word<'_>], pairs: &[Pair]) -> usize {
    let agreeing =
        pairs.iter().filter(|it| !matches!(it.kind, MatchKind::Conflict | MatchKind::Initial));
    let bits = agreeing.fold(0, |bits, pair| bits | pair.right);
    let shared = entry.iter().enumerate().filter(|(at, _)| bits & (1 << at) != 0);
    shared.filter(|(_, word)| word.kind == WordKind::Distinctive).count()
}

/// Returns the further cost of names that share one short word, which chance often makes similar.
fn thin_match_loss(query: &[Word<'_>], entry: &[Word<'_>], pairs: &[Pair]) -> f64 {
    let is_thin = shared_words(entry, pairs) < 2;
    let length = |pair: &Pair| {
        let [own, listed] = [(query, pair.left), (entry, pair.right)]
            .map(|(side, bits)| side[bits.trailing_zeros() as usize].text.len());
        own.max(listed)
    };
    let is_guessed = |pair: &Pair| {
        let is_distinctive =
            entry[pair.right.trailing_zeros() as usize].kind == WordKind::Distinctive;
        pair.kind == MatchKind::Edited && is_distinctive && is_thin && length(pair) <= 5
    };
    let is_alone = matches!(pairs, [pair] if (is_thin || length(pair) <= 6)
        && (pair.kind != MatchKind::Joined || length(pair) <= 6)
        && ((pair.left.count_ones() + pair.right.count_ones()) as usize) < query.len() + entry.len());
    THIN_MATCH * f64::from(u8::from(pairs.iter().any(is_guessed)) + u8::from(is_alone))
}

struct UnmatchedWords {
    loss: f64,
    /// Number of distinctive words, at least one if there is any.
    distinctive: usize,
}

/// Returns the cost of the words that only one of the names has.
fn find_unmatched_words(
    weights: &Weights,
    query: &[Word<'_>],
    entry: &[Word<'_>],
    pairs: &[Pair],
) -> UnmatchedWords {
    let taken = pairs.iter().fold((0, 0), |bits, pair| (bits.0 | pair.left, bits.1 | pair.right));
    let mut found = UnmatchedWords { loss: 0.0, distinctive: 0 };
    for (side, bits) in [(query, taken.0), (entry, taken.1)] {
        for (_, word) in side.iter().enumerate().filter(|(at, _)| bits & (1 << at) == 0) {
            // The maximum cost is reached, so further words add nothing.
            if found.loss >= weights.extra_max && found.distinctive > 0 {
                break;
            }
            let again = side.iter().filter(|other| other.text == word.text).count() > 1;
            found.loss += weights.extra
                * match word.kind {
                    _ if again => EXTRA_AGAIN,
                    WordKind::Distinctive => 1.0,
                    WordKind::Generic => EXTRA_GENERIC,
                    WordKind::Particle => EXTRA_PARTICLE,
                };
            found.distinctive += usize::from(word.kind == WordKind::Distinctive && !again);
        }
    }
    found.loss = found.loss.min(weights.extra_max);
    found
}

/// Returns the cost of names that have little in common. A surname does not identify a person, and
/// a word that many companies share does not identify a company.
fn little_in_common_loss(
    weights: &Weights,
    query: &[Word<'_>],
    entry: &[Word<'_>],
    pairs: &[Pair],
    extra: usize,
) -> f64 {
    let (mut count, mut distinctive) = (0, false);
    let agreeing = |pair: &&Pair| {
        matches!(pair.kind, MatchKind::Equal | MatchKind::Edited | MatchKind::Joined)
    };
    for pair in pairs.iter().filter(agreeing) {
        let one = &query[pair.left.trailing_zeros() as usize % query.len()];
        let other = &entry[pair.right.trailing_zeros() as usize % entry.len()];
        if one.kind != WordKind::Particle {
            count += pair.left.count_ones().max(pair.right.count_ones());
        }
        // Too many words of three letters are one edit apart, so such a match alone is not
        // sufficient.
        let shortest = if pair.kind == MatchKind::Edited { EDITED_CHARS_MIN } else { 2 };
        let long = one.text.len().min(other.text.len()) >= shortest;
        distinctive |= pair.kind == MatchKind::Joined
            || (one.kind == WordKind::Distinctive && other.kind == WordKind::Distinctive && long);
    }
    let lone = match count {
        0 => 2.0 * weights.lone,
        1 if extra > 0 => weights.lone,
        _ => 0.0,
    };
    let same = query.len() == entry.len() && pairs.iter().all(|pair| pair.kind == MatchKind::Equal);
    match (distinctive, same) {
        (true, _) => lone,
        (false, true) => 0.0,
        (false, false) => lone + weights.common,
    }
}

/// Describes a comparison in words.
pub fn describe(query: &[Word<'_>], entry: &[Word<'_>], pairs: &[Pair]) -> String {
    let words = |side: &[Word<'_>], bits: u32| {
        let chosen = side.iter().enumerate().filter(|(at, _)| bits & (1 << at) != 0);
        chosen.map(|(_, word)| word.text).collect::<Vec<_>>().join(" ")
    };
    let mut pairs = pairs.to_vec();
    pairs.sort_unstable_by_key(|pair| pair.left.trailing_zeros());
    let mut text = String::new();
    for pair in &pairs {
        let (left, right) = (words(query, pair.left), words(entry, pair.right));
        let separator = if text.is_empty() { "" } else { ", " };
        let alike = (-pair.loss).exp();
        // Writing to a string cannot fail.
        let _ = match pair.kind {
            MatchKind::Equal => write!(text, "{separator}{left} = {right}"),
            MatchKind::Conflict => write!(text, "{separator}{left} ≠ {right} {alike:.2}"),
            MatchKind::Edited | MatchKind::Initial | MatchKind::Joined => {
                write!(text, "{separator}{left} ~ {right} {alike:.2}")
            }
        };
    }
    let taken = pairs.iter().fold((0, 0), |bits, pair| (bits.0 | pair.left, bits.1 | pair.right));
    for (name, side, bits) in [("query", query, taken.0), ("entry", entry, taken.1)] {
        let only = words(side, !bits);
        if !only.is_empty() {
            let separator = if text.is_empty() { "" } else { "; " };
            let _ = write!(text, "{separator}only in the {name}: {only}");
        }
    }
    text
}
