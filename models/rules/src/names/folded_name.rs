//! Conversion of names into tokens: small Latin letters and digits, without marks and legal forms.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;
use unicode_script::Script;

use super::script::{self, Alphabet};
use super::words;

/// Maximum number of tokens of a name. Further ones are cut.
pub const TOKENS_MAX: usize = 32;
/// Maximum length of a token in characters. Longer ones are cut.
pub const TOKEN_CHARS_MAX: usize = 64;

/// If a name has at least this many words and all are short, they are pieces of longer words.
const PIECES_MIN: usize = 4;
/// Maximum numbers of pieces and letters of a name. Further ones are cut.
const RAW_TOKENS_MAX: usize = 256;
const LETTERS_MAX: usize = 2_048;
/// Maximum number of characters that are read of a name, invisible ones included. Further ones are
/// cut.
pub const READ_CHARS_MAX: usize = 4_096;

/// A name in the form in which it is compared.
#[derive(Debug, Clone, Default)]
pub struct FoldedName {
    /// Tokens in the order of the name.
    pub tokens: Vec<Box<str>>,
    /// The first script that was only read, if any.
    pub read: Option<Script>,
    /// Whether part of the name was cut.
    pub is_cut: bool,
    /// Number of bytes that were read, from at most [`READ_CHARS_MAX`] characters.
    pub letters: usize,
}

/// A token before its conversion to Latin letters.
#[derive(Default)]
struct RawToken {
    chars: Vec<char>,
    latin: usize,
    other: usize,
    /// A script of its letters that is only read.
    read: Option<Script>,
}

/// A token in Latin letters.
struct LatinToken {
    text: Box<str>,
    /// Whether its script is only read. It is then no legal form, even if it looks like one.
    read: bool,
}

/// Converts a name to tokens.
pub fn fold(name: &str) -> FoldedName {
    let mut folded = FoldedName::default();
    let end = name.char_indices().nth(READ_CHARS_MAX).map_or(name.len(), |(end, _)| end);
    folded.is_cut = end < name.len();
    folded.letters = end;
    let name = &name[..end];
    let raws = split(name, &mut folded);
    let some_latin = raws.iter().any(|raw| raw.latin > 0 && raw.other == 0);
    let mut all: Vec<LatinToken> = Vec::with_capacity(raws.len());
    let mut singles = 0usize;
    for raw in &raws {
        let disguise = Disguise::of(raw, some_latin);
        let read = raw.read.filter(|_| !matches!(disguise, Disguise::Latin));
        folded.read = folded.read.or(read);
        let text = to_latin(raw, &disguise, &mut folded.is_cut);
        if text.is_empty() {
            continue;
        }
        let single = text.len() == 1 && text.as_bytes()[0].is_ascii_alphabetic();
        if !single {
            join_single_letters(&mut all, singles, &mut folded.is_cut);
            singles = 0;
        }
        singles += usize::from(single);
        all.push(LatinToken { text: text.into(), read: read.is_some() });
    }
    join_single_letters(&mut all, singles, &mut folded.is_cut);
    let mut tokens = remove_legal_forms(&normalise_spelling(all));
    if tokens.len() > TOKENS_MAX {
        tokens.truncate(TOKENS_MAX);
        folded.is_cut = true;
    }
    folded.tokens = tokens;
    folded
}

/// Splits a name into tokens. An apostrophe joins (O'Brien is OBrien), and everything else
/// separates.
fn split(name: &str, folded: &mut FoldedName) -> Vec<RawToken> {
    let mut raws = Vec::new();
    let mut raw = RawToken::default();
    let mut letters = 0usize;
    let visible = name.chars().filter(|char| !script::is_invisible(*char));
    for char in visible.nfkc().chain(std::iter::once(' ')) {
        let of = script::alphabet(char);
        if is_combining_mark(char) && of == Alphabet::Common {
            continue;
        }
        if char.is_alphanumeric()
            || is_combining_mark(char)
            || matches!(char, '\u{1f100}'..='\u{1f1ff}' | '@' | '$')
        {
            letters += 1;
            match of {
                Alphabet::Common => {}
                Alphabet::Latin => raw.latin += 1,
                Alphabet::Cyrillic | Alphabet::Greek => raw.other += 1,
                Alphabet::Read(of) => {
                    raw.other += 1;
                    raw.read = raw.read.or(Some(of));
                }
            }
            if raw.chars.len() < 2 * TOKEN_CHARS_MAX {
                raw.chars.push(char)
            } else {
                folded.is_cut = true
            }
        } else if char == '&' {
            if !raw.chars.is_empty() {
                raws.push(std::mem::take(&mut raw));
            }
            raws.push(RawToken { chars: vec!['a', 'n', 'd'], latin: 3, ..RawToken::default() });
        } else if !matches!(
            char,
            '\'' | '\u{2019}' | '\u{2018}' | '\u{2bc}' | '\u{2bb}' | '`' | '\u{b4}'
        ) && !raw.chars.is_empty()
        {
            raws.push(std::mem::take(&mut raw));
        }
        // Single letters are joined later, so their number is limited too.
        if raws.len() >= RAW_TOKENS_MAX || letters >= LETTERS_MAX {
            folded.is_cut = true;
            break;
        }
    }
    if !raw.chars.is_empty() {
        raws.push(raw);
    }
    raws
}

/// Converts a token to small Latin letters.
fn to_latin(raw: &RawToken, disguise: &Disguise, is_cut: &mut bool) -> String {
    let letters = raw.latin + raw.other;
    let mut text = String::new();
    for char in &raw.chars {
        let visible = match disguise {
            Disguise::Latin if !char.is_ascii() => script::similar_latin(*char),
            Disguise::Cyrillic => script::similar_cyrillic(*char),
            _ => None,
        };
        // Digits and signs may replace letters that look alike.
        let visible =
            visible.unwrap_or(if letters >= 2 { letter_like_digit(*char) } else { *char });
        script::push_latin(visible, &mut text);
    }
    if letters >= 2 && raw.chars.iter().any(char::is_ascii_digit) {
        // An ordinal number keeps its digits.
        let plain: String = raw.chars.iter().map(char::to_ascii_lowercase).collect();
        if words::usual_spelling(&plain) != plain {
            text = plain;
        }
    }
    text.retain(|char| char.is_ascii_alphanumeric());
    if text.len() > TOKEN_CHARS_MAX {
        text.truncate(TOKEN_CHARS_MAX);
        *is_cut = true;
    }
    text
}

/// Letters of another alphabet in a word that replace letters which look alike.
enum Disguise {
    None,
    /// The word is Latin, and its other letters replace Latin ones.
    Latin,
    /// The word is Cyrillic, and its Latin letters replace Cyrillic ones.
    Cyrillic,
}

impl Disguise {
    fn of(raw: &RawToken, some_latin: bool) -> Self {
        if raw.other == 0 {
            return Self::None;
        }
        let latin = |char: &char| {
            script::alphabet(*char) == Alphabet::Latin || script::similar_latin(*char).is_some()
        };
        let all_latin = raw.chars.iter().all(|char| !char.is_alphabetic() || latin(char));
        if raw.latin == 0 {
            // Among Latin words, a whole word may consist of letters that only look Latin.
            return if some_latin && all_latin { Self::Latin } else { Self::None };
        }
        let cyrillic = |char: &char| {
            script::alphabet(*char) != Alphabet::Latin || script::similar_cyrillic(*char).is_some()
        };
        let all_cyrillic = raw.chars.iter().all(cyrillic);
        match (all_latin, all_cyrillic) {
            _ if raw.read.is_some() => {
                if all_latin {
                    Self::Latin
                } else {
                    Self::None
                }
            }
            (true, false) => Self::Latin,
            (false, true) => Self::Cyrillic,
            _ if raw.latin >= raw.other => Self::Latin,
            _ => Self::Cyrillic,
        }
    }
}

const fn letter_like_digit(char: char) -> char {
    match char {
        '0' => 'o',
        '1' => 'i',
        '3' => 'e',
        '4' | '@' => 'a',
        '5' | '$' => 's',
        '7' => 't',
        '8' => 'b',
        '9' => 'g',
        other => other,
    }
}

/// Joins three or more single letters in a row, and two that are a legal form.
fn join_single_letters(all: &mut Vec<LatinToken>, singles: usize, is_cut: &mut bool) {
    if singles < 2 {
        return;
    }
    let from = all.len() - singles;
    let mut joined: String = all[from..].iter().map(|token| &*token.text).collect();
    if singles >= 3 || words::is_legal_form(&joined) {
        all.truncate(from);
        if joined.len() > TOKEN_CHARS_MAX {
            joined.truncate(TOKEN_CHARS_MAX);
            *is_cut = true;
        }
        all.push(LatinToken { text: joined.into(), read: false });
    }
}

/// Converts tokens to their usual spelling. Tens and units in words become one number.
fn normalise_spelling(all: Vec<LatinToken>) -> Vec<LatinToken> {
    let mut usual: Vec<LatinToken> = Vec::with_capacity(all.len());
    let mut tens = false;
    for token in all {
        let word = words::usual_spelling(&token.text);
        let unit = word.len() == 1 && word.as_bytes()[0].is_ascii_digit();
        if let Some(last) = usual.last_mut().filter(|_| tens && unit) {
            last.text = format!("{}{word}", &last.text[..1]).into();
            tens = false;
            continue;
        }
        tens = word.len() == 2 && word.ends_with('0') && *word != *token.text;
        usual.push(LatinToken { text: word.into(), read: token.read });
    }
    usual
}

/// Removes legal forms and forms of address, unless there is nothing else.
fn remove_legal_forms(all: &[LatinToken]) -> Vec<Box<str>> {
    let mut core = Vec::with_capacity(all.len());
    let texts: Vec<&str> = all.iter().map(|token| &*token.text).collect();
    // The pieces of a split word may look like legal forms.
    let in_pieces = texts.len() >= PIECES_MIN && texts.iter().all(|text| text.len() <= 3);
    let mut at = if in_pieces { all.len() } else { 0 };
    while let Some(token) = all.get(at) {
        if let Some(words) = words::legal_form_length(&texts[at..]) {
            at += words;
            continue;
        }
        let silent = words::is_legal_form(&token.text) || words::is_omitted(&token.text);
        if token.read || !silent {
            core.push(token.text.clone());
        }
        at += 1;
    }
    if core.is_empty() { all.iter().map(|token| token.text.clone()).collect() } else { core }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_latin_words() {
        let check = |name: &str, expected: &[&str]| {
            let folded = fold(name);
            let tokens: Vec<&str> = folded.tokens.iter().map(AsRef::as_ref).collect();
            assert_eq!(tokens, expected, "{name}");
        };
        check("", &[]);
        check("  ... ", &[]);
        check("Ivan  PETROV", &["ivan", "petrov"]);
        check("Müller & Söhne GmbH", &["muller", "and", "sohne"]);
        check("O'Brien-Smith", &["obrien", "smith"]);
        check("Łukasz Ørsted Weiß", &["lukasz", "orsted", "weiss"]);
        check("Иван Щукин", &["ivan", "shchukin"]);
        check("Андрей", &["andrei"]);
        check("Γιώργος", &["giorgos"]);
        check("Al-Qasim Trading Co., Ltd.", &["al", "qasim", "trading"]);
        check("The Company", &["the", "company"]);
        check("李 小龙", &["li", "xiaolong"]);
        check("ООО «Ромашка»", &["romashka"]);
        check("Société Anonyme Lumière", &["lumiere"]);
        check("A.B.C. Holdings", &["abc", "holdings"]);
        check("S.C. Johnson", &["s", "c", "johnson"]);
        check("Casıno", &["casino"]);
        check("4 Seasons", &["4", "seasons"]);
        check("twenty-one club", &["21", "club"]);
        check(&"ab abcd ".repeat(40), &["abcd"; TOKENS_MAX]);
        check("Bo ri sa Le xa", &["bo", "ri", "sa", "le", "xa"]);
    }

    #[test]
    fn truncated_and_unfolded_names_are_marked() {
        assert!(fold(&"word ".repeat(TOKENS_MAX + 1)).is_cut);
        assert!(!fold(&"word ".repeat(TOKENS_MAX)).is_cut);
        assert!(fold(&"x".repeat(TOKEN_CHARS_MAX + 1)).is_cut);
        assert!(!fold(&"x".repeat(TOKEN_CHARS_MAX)).is_cut);
        assert_eq!(fold("Ivan").read, None);
        assert_eq!(fold("Ivan 李").read, Some(Script::Han));
    }
}
