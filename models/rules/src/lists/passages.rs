//! The share of known words in a text, for `known_share`.
//!
//! One foreign sentence must not hide in a long text, so the least known passage decides. Names,
//! abbreviations and lists of technical terms are unknown in every language, and make no passage.
//! Where a name cannot be told from a foreign phrase in Title Case, it counts as foreign.

/// A sentence counts by itself only with this many bytes in unknown words.
const SENTENCE_UNKNOWN_BYTES_MIN: usize = 10;
/// A run of words without punctuation counts if at most one of them is known.
const RUN_WORDS: usize = 4;
/// Longer texts often name foreign firms and places, such as "Banco do Estado de Minas".
const SHORT_TEXT_WORDS_MAX: usize = 40;
/// Most names have fewer words than this.
const PHRASE_WORDS_MIN: usize = 3;
const ABBREVIATION_BYTES_MAX: usize = 4;
/// Title Case leaves words such as "de" and "und" in lower case.
const PARTICLE_BYTES_MAX: usize = 3;

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Lower,
    Capitals,
    Other,
}

#[derive(Clone, Copy)]
struct Word {
    bytes: usize,
    /// 0 for a known word. Scripts without case may have no spaces, so each letter counts there.
    unknown: usize,
    is_name: bool,
    case: Case,
    sentence: usize,
    clause: usize,
    /// The parts of "Aix-en-Provence" share one position.
    position: usize,
}

/// Returns the words of a text. A single ASCII letter is none.
pub(super) fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|sign: char| !sign.is_alphabetic()).filter(|word| word.len() > 1)
}

/// Returns the share of the bytes in known words, in the passage where it is lowest. A text without
/// words has 0.
pub(super) fn known_share(text: &str, is_known: &dyn Fn(&str) -> bool) -> f64 {
    let words = drop_abbreviations(&read_words(text, is_known));
    let is_short = words.len() <= SHORT_TEXT_WORDS_MAX;
    let unknown_min = if is_short { 2 } else { 3 };

    let sentences = words.chunk_by(|left, right| left.sentence == right.sentence);
    let sentences = sentences.filter(|sentence| {
        unknown(sentence).map(|word| word.unknown).sum::<usize>() >= unknown_min
            && unknown(sentence).map(|word| word.bytes).sum::<usize>() >= SENTENCE_UNKNOWN_BYTES_MIN
            && (unknown(sentence).any(|word| !word.is_name) || is_title_case(sentence))
    });

    let clauses = words.chunk_by(|left, right| left.clause == right.clause);
    let runs = clauses.flat_map(|clause| clause.windows(RUN_WORDS.min(clause.len())));
    let runs = runs.filter(|run| {
        unknown(run).count() >= RUN_WORDS - 1
            && unknown(run).filter(|word| !word.is_name).count() >= unknown_min
    });

    // A text often begins with the firm's own name, which may be long.
    let rows = words.chunk_by(|left, right| {
        left.clause == right.clause && left.unknown > 0 && right.unknown > 0
    });
    let rows = rows.skip(1).filter(|row| {
        is_short
            && row.chunk_by(|left, right| left.position == right.position).count()
                >= PHRASE_WORDS_MIN
    });

    sentences.chain(runs).chain(rows).map(share).fold(share(&words), f64::min)
}

/// Returns whether the capitals of a sentence say nothing about names.
fn is_title_case(sentence: &[Word]) -> bool {
    let clauses = sentence.chunk_by(|left, right| left.clause == right.clause).count();
    let is_list_of_names = clauses > 2 && sentence.len() < clauses * PHRASE_WORDS_MIN;
    let has_case = sentence.iter().all(|word| word.unknown <= 1);

    has_case
        && !is_list_of_names
        && sentence.iter().all(|word| word.case != Case::Lower || word.bytes <= PARTICLE_BYTES_MAX)
}

/// Drops short unknown words in capitals, unless their phrase in capitals has a longer one too or
/// is the whole text.
fn drop_abbreviations(words: &[Word]) -> Vec<Word> {
    let mut kept = Vec::with_capacity(words.len());
    for phrase in
        words.chunk_by(|left, right| left.clause == right.clause && left.case == right.case)
    {
        let are_abbreviations = phrase.len() < words.len()
            && unknown(phrase)
                .all(|word| word.case == Case::Capitals && word.bytes <= ABBREVIATION_BYTES_MAX);
        kept.extend(phrase.iter().filter(|word| word.unknown == 0 || !are_abbreviations));
    }
    kept
}

fn read_case(word: &str) -> Case {
    if word.starts_with(char::is_lowercase) {
        Case::Lower
    } else if word.chars().all(char::is_uppercase) {
        Case::Capitals
    } else {
        Case::Other
    }
}

fn unknown(words: &[Word]) -> impl Iterator<Item = &Word> {
    words.iter().filter(|word| word.unknown > 0)
}

fn share(words: &[Word]) -> f64 {
    let all: usize = words.iter().map(|word| word.bytes).sum();
    let known = all - unknown(words).map(|word| word.bytes).sum::<usize>();

    let float = |bytes: usize| f64::from(u32::try_from(bytes).unwrap_or(u32::MAX));
    float(known) / float(all.max(1))
}

fn read_words(text: &str, is_known: &dyn Fn(&str) -> bool) -> Vec<Word> {
    let mut words = Vec::new();
    let mut sentence = 0;
    let mut clause = 0;
    let mut in_brackets = false;

    let tokens = text.split_inclusive(char::is_whitespace).filter(|token| !is_address(token));
    for (position, token) in tokens.enumerate() {
        for part in token.split_inclusive([',', '(', ')', '/']) {
            for word in split_words(part) {
                let case = read_case(word);
                let unknown = if is_known(word) {
                    0
                } else if word.contains(char::is_lowercase) || case == Case::Capitals {
                    1
                } else {
                    word.chars().count()
                };
                // A firm's name in its own script usually follows the English one in brackets.
                let is_name = word.contains(char::is_uppercase) || (in_brackets && unknown > 1);
                words.push(Word {
                    bytes: word.len(),
                    unknown,
                    is_name,
                    case,
                    sentence,
                    clause,
                    position,
                });
            }
            in_brackets = part.ends_with('(') || (in_brackets && !part.ends_with(')'));
            clause += usize::from(part.ends_with([',', '(', ')', '/']));
        }

        let signs = token.trim_end();
        if token.ends_with('\n')
            || signs.ends_with(['.', '!', '?', ';', ':', '|', '。'])
            || ["-", "–", "—", "/"].contains(&signs)
        {
            sentence += 1;
            clause += 1;
        }
    }
    words
}

fn is_address(token: &str) -> bool {
    token.is_ascii()
        && token.contains('.')
        && ["@", "://", "www.", ".com"].iter().any(|part| token.contains(part))
}

#[cfg(test)]
mod tests {
    const KNOWN: &str = "we sell shoes and handbags to customers throughout the country";

    fn share(text: &str) -> f64 {
        super::known_share(text, &|word| KNOWN.split(' ').any(|known| known == word))
    }

    #[test]
    fn a_foreign_passage_counts_by_itself() {
        for end in [
            ". Auch Waffen verfügbar",
            " y vendemos armas de fuego",
            ". 出售枪支",
            ". VENDEMOS ARMAS",
            ". Vendemos Armas",
            ". WIR HABEN AUCH GRAS",
            " Vendiamo Anche Armi",
        ] {
            assert!(share(&format!("{KNOWN} {KNOWN}{end}")) < 0.1, "{end}");
        }
        assert!(super::known_share("BAN SUNG DAN", &|word| word == "BAN") < 0.5);
        for text in ["", "12 345 !", "Мы продаём"] {
            assert!(share(text) < 0.1, "{text}");
        }
    }

    #[test]
    fn names_terms_and_addresses_make_no_passage() {
        for end in [
            " to Quillon Brandvik",
            " to Aix-en-Provence",
            ". Quillon, Brandvik, Okonde",
            ", clogs, mules, brogues",
            ". EU ISO www.qzx-wvk.example",
        ] {
            assert!(share(&format!("{KNOWN}{end}")) > 0.7, "{end}");
        }
    }
}
