//! Vocabularies of words or pieces of words.
//!
//! The `tokenizers` crate learns the pieces and divides a word into them. This module divides a
//! text into words, so a folder holds only lists of tokens and no pattern that could run for long.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tokenizers::models::bpe::{BPE, BpeTrainer, Vocab};
use tokenizers::models::wordpiece::WordPiece;
use tokenizers::{AddedToken, Model};

use crate::features::ngrams::{is_word_character, normalise};

/// Id of the token for everything outside the vocabulary.
pub const UNKNOWN: u32 = 0;
/// Id of the token that begins each text. An empty text thus has a token, too.
pub const START: u32 = 1;
/// The tokens of these ids. No text yields them, because brackets are words of their own.
const RESERVED: [&str; 2] = ["[UNK]", "[CLS]"];
/// Prefix of a piece that continues a word.
const CONTINUATION: &str = "##";
/// Maximum number of characters of a word. A longer one counts as several.
const WORD_CHARS_MAX: usize = 32;
/// Minimum number of occurrences of a token. Rarer words train the unknown token or their pieces.
const OCCURRENCES_MIN: u64 = 2;
/// Maximum number of tokens.
pub const VOCABULARY_MAX: usize = 100_000;

/// Method that divides words into tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VocabularyKind {
    /// The most frequent words. All others share one token.
    Words,
    /// The longest known piece first (Wu and others 2016).
    #[default]
    WordPiece,
    /// Merges in the order in which they were learned (Sennrich, Haddow and Birch 2016).
    Bpe,
}

/// A vocabulary as a folder stores it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VocabularyFile {
    pub kind: VocabularyKind,
    /// The tokens in the order of their ids.
    pub tokens: Vec<String>,
    /// The merges of BPE.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merges: Vec<(String, String)>,
}

#[derive(Debug, Clone)]
enum Splitter {
    Words(Vocab),
    WordPiece(WordPiece),
    Bpe(BPE),
}

/// A checked vocabulary.
#[derive(Debug, Clone)]
pub struct TokenVocabulary {
    pub file: VocabularyFile,
    splitter: Splitter,
}

/// Tokens of one text.
pub struct EncodedText {
    pub ids: Vec<u32>,
    /// Share of the words that are not a token, 0 to 1; 1 for a text without words.
    pub unseen: f32,
    /// Whether the text has more tokens than the limit.
    pub is_truncated: bool,
}

impl TokenVocabulary {
    /// Learns at most `size` tokens (at least 16). Equal texts give an equal vocabulary.
    pub fn fit<'a>(
        texts: impl Iterator<Item = &'a str>,
        kind: VocabularyKind,
        size: usize,
    ) -> tokenizers::Result<Self> {
        let mut counts = BTreeMap::<String, u64>::new();
        for text in texts {
            for word in split_words(&normalise(text)) {
                *counts.entry(word.to_owned()).or_default() += 1;
            }
        }
        if kind != VocabularyKind::Words {
            return Self::new(learn_pieces(counts, kind, size)?);
        }
        counts.retain(|_, count| *count >= OCCURRENCES_MIN);
        let tokens = RESERVED.map(str::to_owned).into_iter().chain(by_frequency(counts));
        Self::new(VocabularyFile { kind, tokens: tokens.take(size).collect(), merges: Vec::new() })
    }

    /// Checks an untrusted vocabulary.
    pub fn new(file: VocabularyFile) -> tokenizers::Result<Self> {
        let VocabularyFile { kind, tokens, merges } = &file;
        if tokens.len().max(merges.len()) > VOCABULARY_MAX {
            return Err(format!("it has more than {VOCABULARY_MAX} tokens or merges").into());
        }
        let ids: Vocab = tokens.iter().cloned().zip(0..).collect();
        if ids.len() != tokens.len() || !tokens.iter().take(RESERVED.len()).eq(RESERVED) {
            return Err("a token occurs twice, or a reserved token is missing".into());
        }
        // The library assumes this of merges, and panics otherwise.
        let gives_token = |(left, right): &(String, String)| {
            let rest = right.strip_prefix(CONTINUATION).filter(|_| *kind == VocabularyKind::Bpe);
            rest.is_some_and(|rest| ids.contains_key(&format!("{left}{rest}")))
        };
        if !merges.iter().all(gives_token) {
            return Err("a merge does not give a token".into());
        }
        let splitter = match kind {
            VocabularyKind::Words => Splitter::Words(ids),
            VocabularyKind::WordPiece => {
                Splitter::WordPiece(WordPiece::builder().vocab(ids).build()?)
            }
            VocabularyKind::Bpe => Splitter::Bpe(
                BPE::builder()
                    .vocab_and_merges(ids, merges.clone())
                    .unk_token(RESERVED[0].to_owned())
                    .continuing_subword_prefix(CONTINUATION.to_owned())
                    // The cache belongs to the thread, and would outlive the model.
                    .cache_capacity(0)
                    .build()?,
            ),
        };
        Ok(Self { file, splitter })
    }

    /// Estimates the memory size in bytes. A token is in the list and in two maps.
    pub fn bytes(&self) -> usize {
        let tokens: usize = self.file.tokens.iter().map(|token| 3 * (token.len() + 48)).sum();
        tokens + self.file.merges.len() * 128
    }

    /// Returns the first `limit` tokens of a text. The start token is the first.
    pub fn encode(&self, text: &str, limit: usize) -> EncodedText {
        let mut ids = vec![START];
        let (mut words, mut unseen) = (0u32, 0u32);
        for word in split_words(&normalise(text)) {
            let pieces = self.split(word);
            words += 1;
            unseen += u32::from(pieces.len() > 1 || pieces == [UNKNOWN]);
            ids.extend(pieces);
            if ids.len() > limit {
                break;
            }
        }
        let is_truncated = ids.len() > limit;
        ids.truncate(limit);
        let unseen = if words == 0 { 1.0 } else { unseen as f32 / words as f32 };
        EncodedText { ids, unseen, is_truncated }
    }

    fn split(&self, word: &str) -> Vec<u32> {
        let pieces = match &self.splitter {
            Splitter::Words(ids) => return vec![ids.get(word).copied().unwrap_or(UNKNOWN)],
            Splitter::WordPiece(model) => model.tokenize(word),
            Splitter::Bpe(model) => model.tokenize(word),
        };
        pieces
            .map_or_else(|_| vec![UNKNOWN], |pieces| pieces.iter().map(|piece| piece.id).collect())
    }
}

/// Returns the runs of letters and digits, and each other character apart from white space.
/// Chinese and Japanese have no spaces, so each of their characters is a word.
fn split_words(mut text: &str) -> impl Iterator<Item = &str> {
    let joins =
        |letter: &char| is_word_character(*letter) && !('\u{2e80}'..='\u{9fff}').contains(letter);
    std::iter::from_fn(move || {
        text = text.trim_start();
        let first = text.chars().next()?.len_utf8();
        let run = text.chars().take(WORD_CHARS_MAX).take_while(joins).map(char::len_utf8).sum();
        let (word, rest) = text.split_at(first.max(run));
        text = rest;
        Some(word)
    })
}

/// Returns the keys by descending count, and in their own order for equal counts.
fn by_frequency<T>(counts: BTreeMap<T, u64>) -> impl Iterator<Item = T> {
    let mut counts: Vec<(T, u64)> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.into_iter().map(|(key, _)| key)
}

/// Learns pieces of words. The library's WordPiece trainer is its BPE trainer without the merges.
///
/// The trainer depends on the order of a hash map in two places: it cuts the alphabet among equal
/// counts, and it numbers the continuing characters, whose ids break ties between merges. This
/// function does both beforehand.
fn learn_pieces(
    mut words: BTreeMap<String, u64>,
    kind: VocabularyKind,
    size: usize,
) -> tokenizers::Result<VocabularyFile> {
    let mut characters = BTreeMap::<char, u64>::new();
    for (word, count) in &words {
        word.chars().for_each(|character| *characters.entry(character).or_default() += count);
    }
    // A character takes up to two tokens.
    let room = size.saturating_sub(RESERVED.len()) / 2;
    let alphabet: BTreeSet<char> = by_frequency(characters).take(room).collect();
    words.retain(|word, _| word.chars().all(|character| alphabet.contains(&character)));
    let continuing: BTreeSet<char> = words.keys().flat_map(|word| word.chars().skip(1)).collect();
    let continuing = continuing.iter().map(|character| format!("{CONTINUATION}{character}"));
    let numbered = RESERVED.map(str::to_owned).into_iter().chain(continuing);
    let trainer = BpeTrainer::builder()
        .show_progress(false)
        .vocab_size(size)
        .min_frequency(OCCURRENCES_MIN)
        .continuing_subword_prefix(CONTINUATION.to_owned())
        .special_tokens(numbered.map(|token| AddedToken::from(token, true)).collect())
        .build();
    let mut model = BPE::default();
    let words = words.into_iter().map(|(word, count)| (word.into(), count)).collect();
    trainer.do_train(&words, &mut model)?;
    let tokens = (0..).map_while(|id| model.id_to_token(id)).collect();
    let mut merges = Vec::new();
    if kind == VocabularyKind::Bpe {
        merges = serde_json::from_value(serde_json::to_value(&model)?["merges"].take())?;
    }
    Ok(VocabularyFile { kind, tokens, merges })
}
