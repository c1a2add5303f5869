//! Keyword matching: finds the lists that have a word or phrase in a text.
//!
//! One function normalises lists and texts: compatibility forms, lower case, no marks, and one
//! space for any run of white space, hyphens, underscores and slashes. So `Sports-Betting`, `sports
//! betting` and `ｓｐｏｒｔｓ betting` are one phrase. One scan looks for all lists of a text field, so
//! its time depends on the length of the text and hardly on the number of entries. Entries that
//! begin with a word are found by that word. An Aho-Corasick automaton finds the others (`.onion`,
//! scripts without spaces) and is skipped if there are none:
//!
//! ```text
//! text ─ normalise ─▶ "best online casinos, sports betting"
//!                      words: "casinos" begins no entry, "sports" begins "sports betting"
//! ```
//!
//! An entry whose first or last character is a letter or digit matches only where the neighbouring
//! character in the text is none. Characters of scripts without spaces between words (Han, kana,
//! Thai, ...) are exempt: an entry in those scripts matches anywhere. Entries expire; the time of
//! the decision is an argument. A scan allocates only to grow its scratch and to report hits.

use std::sync::Arc;

use aho_corasick::automaton::Automaton;
use aho_corasick::nfa::contiguous;
use aho_corasick::{Anchored, dfa};
use smallvec::SmallVec;
use verdict_config::definition::ListDefinition;
use verdict_config::{Code, EvaluationVersion, Fault, Faults, TimestampMs};

mod builder;
mod normalisation;
mod places;
mod words;

use builder::MatcherBuilder;
use places::{Place, Places};
use words::WordTable;

use normalisation::normalise_for;
pub use normalisation::{is_word_char, normalise, normalise_into};

/// Maximum number of terms per list that a hit names.
pub const TERMS_MAX: usize = 4;
/// Maximum length of an entry in bytes, after normalisation.
pub const KEYWORD_BYTES_MAX: usize = 256;
/// Maximum number of entries of a matcher.
pub const KEYWORDS_MAX: usize = 1_000_000;
/// Exclusive upper bound of list ids.
pub const LIST_IDS_MAX: u32 = 65_536;

/// All keyword lists that a scan looks for in one text field, compiled together.
#[derive(Debug, Clone, Default)]
pub struct KeywordMatcher {
    /// Patterns that begin with a character of a word.
    words: WordTable,
    /// All other patterns.
    automaton: Engine,
    /// Position of each pattern of the automaton in `patterns`.
    automaton_patterns: Vec<u32>,
    patterns: Vec<Pattern>,
    /// Entries as their lists spell them.
    terms: Vec<Arc<str>>,
    list_ids_end: u32,
    evaluation: EvaluationVersion,
}

#[derive(Debug, Clone, Default)]
enum Engine {
    #[default]
    Empty,
    Dense(dfa::DFA),
    Compact(contiguous::NFA),
}

#[derive(Debug, Clone)]
struct Pattern {
    bytes: u32,
    entries: SmallVec<[PatternEntry; 1]>,
}

/// An entry of a list whose normal form is the pattern.
#[derive(Debug, Clone, Copy)]
struct PatternEntry {
    list: u32,
    term: u32,
    expires_ms: i64,
}

/// Buffers that scans reuse. Each worker needs one.
#[derive(Debug, Clone, Default)]
pub struct KeywordScratch {
    normalised: Vec<u8>,
    word_bits: Vec<u64>,
    places: Places,
    /// Number of terms reported so far, by list.
    reported: Vec<u8>,
}

/// The result of a scan. It owns its data, so that it can outlive the scratch, and contains no
/// part of the scanned text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeywordHits {
    lists: SmallVec<[u64; 4]>,
    /// List and term, in the order of the text.
    terms: SmallVec<[(u32, u32); 8]>,
    /// The same for the lists in which people's entries have changed the result.
    edited_terms: Vec<(u32, Arc<str>)>,
}

impl KeywordMatcher {
    /// Compiles the lists for the newest version of evaluation, as [`Self::build_for`].
    ///
    /// # Errors
    /// As for [`Self::build_for`].
    pub fn build(lists: &[(u32, &ListDefinition)]) -> Result<Self, Faults> {
        Self::build_for(lists, EvaluationVersion::CURRENT)
    }

    /// Compiles the lists. Ids are chosen by the caller, in any order, below [`LIST_IDS_MAX`].
    ///
    /// # Errors
    /// Every invalid entry (empty, of separators only, or longer than [`KEYWORD_BYTES_MAX`]), and
    /// too many entries. Paths are `entries[3].value`, under `lists[ID]`.
    pub fn build_for(
        lists: &[(u32, &ListDefinition)],
        evaluation: EvaluationVersion,
    ) -> Result<Self, Faults> {
        let mut faults = Faults::new();
        let mut builder = MatcherBuilder::default();
        for (list, definition) in lists {
            if *list >= LIST_IDS_MAX {
                let message = format!("ids of lists end at {LIST_IDS_MAX}: use fewer lists");
                faults.push(Fault::new(Code::LimitExceeded, format!("lists[{list}]"), message));
                continue;
            }
            let mut of_list = crate::lists::check_size(definition, KEYWORDS_MAX);
            for (index, entry) in definition.entries.iter().enumerate().take(KEYWORDS_MAX) {
                match check_keyword(&entry.value, index, evaluation) {
                    Ok(normal) => builder.add(*list, &entry, normal),
                    Err(fault) => of_list.push(fault),
                }
            }
            faults.extend(of_list.into_iter().map(|fault| fault.under(&format!("lists[{list}]"))));
        }
        if builder.terms.len() > KEYWORDS_MAX {
            let message = format!(
                "at most {KEYWORDS_MAX} entries in the lists of one field, got {}",
                builder.terms.len()
            );
            faults.push(Fault::new(Code::LimitExceeded, "lists", message));
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let matcher = builder.build().map_err(|fault| vec![fault])?;
        Ok(Self { evaluation, ..matcher })
    }

    /// Finds every list that has an unexpired entry in the text.
    #[must_use]
    pub fn scan(
        &self,
        text: &str,
        as_of: TimestampMs,
        scratch: &mut KeywordScratch,
    ) -> KeywordHits {
        let mut hits = KeywordHits::default();
        self.scan_into(text, as_of, scratch, &mut hits);
        hits
    }

    /// Scans like [`Self::scan`], and replaces the content of `hits`.
    pub fn scan_into(
        &self,
        text: &str,
        as_of: TimestampMs,
        scratch: &mut KeywordScratch,
        hits: &mut KeywordHits,
    ) {
        hits.lists.clear();
        hits.terms.clear();
        hits.edited_terms.clear();
        let KeywordScratch { normalised, word_bits, places, .. } = scratch;
        places.begin();
        normalise_for(text, self.evaluation, normalised);
        self.words.find(normalised, word_bits, places);
        match &self.automaton {
            Engine::Empty => {}
            Engine::Dense(automaton) => self.find_others(automaton, normalised, places),
            Engine::Compact(automaton) => self.find_others(automaton, normalised, places),
        }
        if !places.is_empty() {
            self.report_all(as_of, scratch, hits);
        }
    }

    /// Adds the places of entries that the automaton finds.
    fn find_others<A: Automaton>(&self, automaton: &A, text: &[u8], places: &mut Places) {
        let Ok(mut state) = automaton.start_state(Anchored::No) else { return };
        for (index, byte) in text.iter().enumerate() {
            state = automaton.next_state(Anchored::No, state, *byte);
            if !automaton.is_special(state) || !automaton.is_match(state) {
                continue;
            }
            let end = index + 1;
            for nth in 0..automaton.match_len(state) {
                let nth = automaton.match_pattern(state, nth).as_usize();
                let Some(number) = self.automaton_patterns.get(nth) else { continue };
                let bytes = self.patterns.get(*number as usize).map_or(0, |found| found.bytes);
                let start = end.saturating_sub(bytes as usize);
                places.add(text, Place { end, start, pattern: *number });
            }
        }
    }

    /// Reports the entries found, in the order of the text.
    fn report_all(&self, as_of: TimestampMs, scratch: &mut KeywordScratch, hits: &mut KeywordHits) {
        let KeywordScratch { places, reported, .. } = scratch;
        for pattern in places.patterns() {
            let Some(pattern) = self.patterns.get(pattern as usize) else { continue };
            for entry in pattern.entries.iter().filter(|entry| as_of.0 < entry.expires_ms) {
                self.report(*entry, reported, hits);
            }
        }
        for (list, _) in &hits.terms {
            reported[*list as usize] = 0;
        }
    }

    fn report(&self, entry: PatternEntry, reported: &mut Vec<u8>, hits: &mut KeywordHits) {
        if hits.lists.is_empty() {
            hits.lists.resize((self.list_ids_end as usize).div_ceil(64), 0);
            reported.resize(reported.len().max(self.list_ids_end as usize), 0);
        }
        hits.lists[entry.list as usize / 64] |= 1 << (entry.list % 64);
        let count = &mut reported[entry.list as usize];
        let term = (entry.list, entry.term);
        if usize::from(*count) < TERMS_MAX && (*count == 0 || !hits.terms.contains(&term)) {
            *count += 1;
            hits.terms.push(term);
        }
    }

    /// Returns the terms of one list that a scan of this matcher found, as the list spells them.
    /// There are at most [`TERMS_MAX`], in the order of the text.
    pub fn terms<'m>(
        &'m self,
        hits: &'m KeywordHits,
        list: u32,
    ) -> impl Iterator<Item = &'m Arc<str>> {
        let of_list = hits.terms.iter().filter(move |(of, _)| *of == list);
        let own = of_list.filter_map(|(_, term)| self.terms.get(*term as usize));
        let edited = hits.edited_terms.iter().filter(move |(of, _)| *of == list);
        own.chain(edited.map(|(_, term)| term)).take(TERMS_MAX)
    }

    /// Returns the number of different normalised entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.patterns.len()
    }

    /// Checks whether the matcher has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Returns the memory of the tables and the entries in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let automaton = match &self.automaton {
            Engine::Empty => 0,
            Engine::Dense(automaton) => automaton.memory_usage(),
            Engine::Compact(automaton) => automaton.memory_usage(),
        };
        let patterns = self.patterns.len() * size_of::<Pattern>();
        let terms = self.terms.iter().map(|term| term.len() + size_of::<Arc<str>>());
        automaton + self.words.memory_bytes() + patterns + terms.sum::<usize>()
    }
}

impl KeywordHits {
    /// Checks whether the scan found an entry of the list.
    #[must_use]
    pub fn contains(&self, list: u32) -> bool {
        let word = self.lists.get(list as usize / 64).copied().unwrap_or(0);
        (word >> (list % 64)) & 1 == 1
    }

    /// Checks whether the scan found nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty() && self.edited_terms.is_empty()
    }

    /// Replaces the terms that the matcher has found for a list.
    pub(crate) fn replace(&mut self, list: u32, terms: &[String]) {
        let word = list as usize / 64;
        self.lists.resize(self.lists.len().max(word + 1), 0);
        self.lists[word] &= !(1 << (list % 64));
        self.lists[word] |= u64::from(!terms.is_empty()) << (list % 64);

        self.terms.retain(|(of, _)| *of != list);
        self.edited_terms.extend(terms.iter().map(|term| (list, Arc::from(term.as_str()))));
    }

    /// Adds the hits of another text.
    pub fn merge(&mut self, other: &Self) {
        if self.lists.len() < other.lists.len() {
            self.lists.resize(other.lists.len(), 0);
        }
        self.lists.iter_mut().zip(&other.lists).for_each(|(word, more)| *word |= more);
        for term in &other.terms {
            let of_list = self.terms.iter().filter(|(list, _)| *list == term.0).count();
            if of_list < TERMS_MAX && !self.terms.contains(term) {
                self.terms.push(*term);
            }
        }
        for term in &other.edited_terms {
            if !self.edited_terms.contains(term) {
                self.edited_terms.push(term.clone());
            }
        }
    }

    /// Returns the bitset of the lists found, 64 ids a word. It may be shorter than the ids allow.
    #[must_use]
    pub fn words(&self) -> &[u64] {
        &self.lists
    }
}

fn check_keyword(
    value: &str,
    index: usize,
    evaluation: EvaluationVersion,
) -> Result<String, Fault> {
    let path = || format!("entries[{index}].value");
    // Normalisation can shorten a text (marks, invisible characters), but only by a limited factor.
    if value.len() > KEYWORD_BYTES_MAX * 4 {
        let message = format!("at most {KEYWORD_BYTES_MAX} bytes, got {}", value.len());
        return Err(Fault::new(Code::LimitExceeded, path(), message));
    }
    let mut normal = Vec::new();
    normalise_for(value, evaluation, &mut normal);
    let normal = String::from_utf8(normal).unwrap_or_default();
    if normal.is_empty() {
        let message = format!("{value:?} holds nothing to look for: write a word, or remove it");
        return Err(Fault::new(Code::InvalidValue, path(), message));
    }
    if normal.len() > KEYWORD_BYTES_MAX {
        let message = format!("at most {KEYWORD_BYTES_MAX} bytes, got {}", normal.len());
        return Err(Fault::new(Code::LimitExceeded, path(), message));
    }
    Ok(normal)
}

#[cfg(test)]
mod tests;
