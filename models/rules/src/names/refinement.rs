//! The reading of names from evaluation version 4 on: roles, abbreviations and the Arabic script.

use unicode_normalization::UnicodeNormalization;
use unicode_script::Script;
use verdict_config::EvaluationVersion;

use super::affixes;
use super::folded_name::{FoldedName, READ_CHARS_MAX, TOKENS_MAX, fold};

/// Roles, degrees and forms of address that people add to a name.
const ADDED_WORDS: &str = "ceo cfo chairman coo cpa cto dame dipl director doctor dott esq founder \
    frau herr hon ing jnr jr llm madame manager managing mba md mlle mme monsieur msc mx owner phd \
    rev secretary senor senora shareholder signor signora snr sr sra treasurer ubo";

/// Spellings of `abd` with the article of the next word.
pub const SERVANT_OF: [&str; 4] = ["abdul", "abdel", "abdal", "abdol"];

/// Converts a name to tokens.
pub fn refine(name: &str, version: EvaluationVersion) -> FoldedName {
    if version < EvaluationVersion::V5 {
        return refine_words(name);
    }

    affixes::remove_forms(refine_words(&affixes::replace_marks(name)))
}

fn refine_words(name: &str) -> FoldedName {
    let mut folded = fold(name);
    if folded.read == Some(Script::Arabic) {
        folded.tokens = arabic_tokens(name);
    }
    let is_added = |word: &str| ADDED_WORDS.split(' ').any(|added| added == word);
    if folded.tokens.len() > 2 && folded.tokens.iter().filter(|word| !is_added(word)).count() >= 2 {
        folded.tokens.retain(|word| !is_added(word));
    }
    // Abdelrahman is also written Abd al-Rahman.
    let is_compound =
        |word: &str| word.len() >= 10 && SERVANT_OF.iter().any(|it| word.starts_with(it));
    while let Some(at) = folded.tokens.iter().position(|word| is_compound(word)) {
        let word = folded.tokens.remove(at);
        folded.tokens.splice(at..at, [word[..5].into(), word[5..].into()]);
    }
    folded.is_cut |= folded.tokens.len() > TOKENS_MAX;
    folded.tokens.truncate(TOKENS_MAX);
    folded
}

/// Returns the tokens of an entry, with `FAMILY, Given` in the spoken order.
pub fn refine_entry(name: &str, version: EvaluationVersion) -> FoldedName {
    let mut folded = refine(name, version);
    let family = name.split_once(',').map_or(0, |(family, _)| refine(family, version).tokens.len());
    if family < folded.tokens.len() {
        folded.tokens.rotate_left(family);
    }
    folded
}

/// The letters of Arabic, Persian and Urdu, and the Latin ones that stand for them.
const ARABIC: &str = "اأإآٱىةبپتطٹثجچحهہھخدڈذضظرڑزژسصشعغفڤقكکگلمنںوؤيیېےئ";
const LATIN: &str = "a e e a a e e b p t t t th j ch h h h h kh d d dh d z r r z j s s sh e gh f v q k k g l m n n w e y y y y e";

fn arabic_tokens(name: &str) -> Vec<Box<str>> {
    let mut text = String::new();
    for char in name.nfkc().take(READ_CHARS_MAX).filter(|it| !['ـ', 'ء'].contains(it)) {
        match ARABIC.chars().zip(LATIN.split(' ')).find(|(arabic, _)| *arabic == char) {
            Some((_, latin)) => text.push_str(latin),
            None => text.push(char),
        }
    }
    // The name of God belongs to the word before it.
    let text = text.replace(" allh", "allh").replace("allh", "llah");
    let text = text.replace("ebdal", "ebd al").replace(" ebw", " ebw ");
    let mut tokens = Vec::new();
    for word in text.split_whitespace().take(TOKENS_MAX + 1) {
        let rest = word.strip_prefix("al").filter(|rest| rest.len() >= 2);
        tokens.extend(rest.map(|_| "al".into()));
        tokens.extend(fold(if word == "bn" { "bin" } else { rest.unwrap_or(word) }).tokens);
    }
    tokens
}

/// The consonants of a word, and the vowels between them. Arabic writes only the long ones.
#[derive(Debug, Clone, Copy, Default)]
pub struct Skeleton {
    /// A hash of the consonants; 0 if there is no skeleton.
    pub consonants: u32,
    /// Three bits for each gap, for sounds like a, i and u.
    vowels: u32,
    pub is_arabic: bool,
    /// A hash that the English, French and German transcriptions of a word share; 0 for a short word.
    pub spoken: u32,
}

/// Spellings of one sound, in the order in which they are replaced. `_` is the border of the word.
const TRANSCRIPTIONS: [(&str, &str); 21] = [
    ("tsch", "ch"),
    ("tch", "ch"),
    ("sch", "ch"),
    ("sh", "ch"),
    ("zh", "ch"),
    ("kh", "ch"),
    ("ou", "u"),
    ("gue", "ge"),
    ("gui", "gi"),
    ("w", "v"),
    ("x", "ks"),
    ("y", "i"),
    ("ine_", "in_"),
    ("ff_", "v_"),
    ("oji", "ochi"),
    ("aji", "achi"),
    ("j", "i"),
    ("_ie", "_e"),
    ("aie", "ae"),
    ("eie", "e"),
    ("oie", "oe"),
];

/// Returns a word with one spelling for each sound.
pub fn transcribe(word: &str) -> String {
    let mut text = format!("_{word}_");
    for (written, sound) in TRANSCRIPTIONS {
        if text.contains(written) {
            text = text.replace(written, sound);
        }
    }
    text
}

/// Returns a hash that ignores doubled letters.
pub fn hash_letters(text: String) -> u32 {
    let mut letters = text.into_bytes();
    letters.dedup();
    letters.into_iter().fold(2, |hash, letter| (hash ^ u32::from(letter)).wrapping_mul(0x9e37_79b1))
}

impl Skeleton {
    pub fn of(word: &str, is_arabic: bool) -> Self {
        let spoken = if word.len() >= 5 { hash_letters(transcribe(word)) } else { 0 };
        Self::with_spoken(word, is_arabic, spoken)
    }

    pub fn with_spoken(word: &str, is_arabic: bool, spoken: u32) -> Self {
        let spoken = if is_arabic { 0 } else { spoken };
        let mut skeleton = Self { consonants: 1, vowels: 0, is_arabic, spoken };
        let word = if SERVANT_OF.contains(&word) { "abd" } else { word };
        let (mut gap, mut last, mut before) = (0, 0, 0);
        for byte in word.replace("dj", "j").trim_end_matches('h').bytes() {
            let (consonant, vowels) = match byte {
                b'h' if b"cdgkpstz".contains(&before) => (0, 0),
                // A first alif carries any vowel.
                b'a' if is_arabic && before == 0 => (0, 0),
                b'e' if is_arabic => (0, 0),
                b'a' => (0, 1),
                b'e' => (0, 3),
                b'i' | b'y' => (0, 2),
                b'o' | b'u' | b'w' | b'v' => (0, 4),
                b'c' | b'q' | b'g' => (b'k', 0),
                b'z' => (b'd', 0),
                b'p' => (b'b', 0),
                other => (other, 0),
            };
            skeleton.vowels |= vowels << (3 * gap.min(9));
            if consonant != 0 && consonant != last {
                skeleton.consonants =
                    (skeleton.consonants ^ u32::from(consonant)).wrapping_mul(0x9e37_79b1);
                (gap, last) = (gap + 1, consonant);
            }
            before = byte;
        }
        skeleton
    }

    /// Returns the number of long vowels that the Latin word lacks, if it may spell the Arabic one.
    pub const fn lacking_vowels(self, other: Self) -> Option<u32> {
        if !self.is_arabic || self.consonants != other.consonants {
            return None;
        }
        Some((self.vowels & !other.vowels).count_ones())
    }
}

/// Returns whether banks would shorten a word so: `comm`, `grp`, `srvces`.
pub fn is_abbreviation(short: &str, long: &str, is_common: bool) -> bool {
    if short.len() < 3 || short.len() + 2 > long.len() || short.as_bytes()[0] != long.as_bytes()[0]
    {
        return false;
    }
    let mut letters = long.bytes();
    let is_inside = short.bytes().all(|letter| letters.any(|other| other == letter));
    let vowels = short.bytes().skip(1).filter(|letter| b"aeiouy".contains(letter)).count();
    let is_noun = || {
        ["tion", "tions", "ing", "ical", "icals", "ment", "ments", "ies"]
            .iter()
            .any(|it| long.ends_with(it))
    };
    let is_start = long.starts_with(short)
        && (is_common || (short.len() >= 4 && long.len() >= 10 && is_noun()));
    is_start
        || (short == "abd" && SERVANT_OF.contains(&long))
        || (is_inside && vowels <= usize::from(is_common) && (is_common || short.len() >= 4))
}
