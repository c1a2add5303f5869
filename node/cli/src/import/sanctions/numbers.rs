//! The numbers in a publisher's free text, such as "OGRN: 1000012345678INN: 0012345678 (Russia)".

use verdict_rules::names::{SHARED_CODES, is_bic, is_wallet};

/// Words that announce a number, and are no part of it.
const LABELS: &str = "BIC BIK BIN FEIN ID IMO INN ISIN KPP LEI LICENCE LICENSE MMSI NIT NO NUMBER OGRN OKATO \
    OKPO OKTMO PASSPORT PPC RFC RSIN RTN RUC SRN SSN SWIFT TIN USCC VAT";
/// Labels that may also be a passport's series, and so count only before a further word.
const SHORT_LABELS: [&str; 2] = ["CR ", "IP "];
const DATE_WORDS: &str = "DATE DATED EXPIRATION EXPIRED EXPIRES EXPIRY ISSUE ISSUED VALID";
/// The word that stands for any punctuation between two numbers.
const BREAK: &str = ",";
/// The length from which a word is a number by itself, and no group of digits.
const WHOLE_CHARS: usize = 7;
/// The longest number that a label may touch. A wallet is longer, and may end like a word.
const GLUED_CHARS_MAX: usize = 20;
/// The least length of a first number, or of one with a label.
const CHARS_MIN: usize = 3;
/// The least length of any other number. Shorter ones are mostly years.
const UNLABELLED_CHARS_MIN: usize = 5;

/// The numbers of a text, in their order.
#[derive(Debug, Default)]
pub struct Numbers {
    pub kept: Vec<String>,
    /// The dates, and the numbers that are too short.
    pub dropped: Vec<String>,
}

fn find_in(table: &'static str, word: &str) -> Option<&'static str> {
    let word = word.split(['/', '.', '-']).next()?;
    table.split(' ').find(|known| known.eq_ignore_ascii_case(word))
}

pub fn has_digit(word: &str) -> bool {
    word.contains(|sign: char| sign.is_ascii_digit())
}

fn length(word: &str) -> usize {
    word.chars().filter(|sign| sign.is_alphanumeric()).count()
}

fn is_series(word: &str) -> bool {
    (1..=4).contains(&length(word))
        && word.chars().all(|sign| sign.is_uppercase() || sign == '-')
        && find_in(LABELS, word).is_none()
}

/// Returns whether a text begins with the label of a further number. The UK drops line breaks.
fn begins_with_label(text: &str) -> bool {
    let Some(end) = text.find(|sign: char| !sign.is_ascii_alphabetic()) else { return false };
    let (word, rest) = text.split_at(end);
    let is_word = end >= 3 && word.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
    let is_label = (end >= 3 && find_in(LABELS, word).is_some())
        || SHORT_LABELS.iter().any(|label| text.starts_with(label));
    (is_word || is_label) && rest.starts_with([' ', ':', '/']) && !rest.starts_with(" (")
}

/// Puts [`BREAK`] between spaces wherever a number must end.
fn mark_breaks(text: &str) -> String {
    let mut marked = String::new();
    let mut is_in_number = false;
    for (at, sign) in text.char_indices() {
        let rest = &text[at + sign.len_utf8()..];
        let follows_digit = marked.ends_with(|last: char| last.is_ascii_digit());
        match sign {
            ',' if follows_digit && rest.bytes().take_while(u8::is_ascii_digit).count() == 3 => {}
            // Myanmar and Hong Kong have numbers such as "12/ABC(N)012345" and "A123456(7)".
            '(' if (marked.ends_with(char::is_alphanumeric) || rest.starts_with("NAING"))
                && rest
                    .bytes()
                    .take(6)
                    .take_while(|byte| !byte.is_ascii_lowercase())
                    .any(|byte| byte == b')') =>
            {
                is_in_number = true;
                marked.truncate(marked.trim_end().len());
                marked.push(sign);
            }
            ')' if is_in_number => {
                is_in_number = false;
                marked.push(sign);
            }
            ')' => marked.push_str(" ) "),
            ',' | ':' | '(' | '#' => marked.extend([" ", BREAK, " "]),
            _ => {
                let word_length = || {
                    marked
                        .bytes()
                        .rev()
                        .take(GLUED_CHARS_MAX + 1)
                        .take_while(u8::is_ascii_alphanumeric)
                        .count()
                };
                if follows_digit
                    && begins_with_label(&text[at..])
                    && word_length() <= GLUED_CHARS_MAX
                {
                    marked.extend([" ", BREAK, " "]);
                }
                marked.push(sign);
            }
        }
    }
    marked
}

/// Returns how many of the first words form a number, with its series and its groups of digits.
fn count_words(words: &[&str]) -> Option<usize> {
    let series = words.iter().take(2).take_while(|word| is_series(word)).count();
    words.get(series).filter(|word| has_digit(word))?;

    let mut end = series + 1;
    loop {
        let last = words[end - 1];
        let is_whole = length(last) >= WHOLE_CHARS && !last.ends_with([')', '-', '/']);
        end += match words[end..] {
            [next, ..] if has_digit(next) => {
                let is_plain = next.len() >= UNLABELLED_CHARS_MIN && next.parse::<u32>().is_ok();
                let is_long_code = length(next) >= 10 && next.contains(char::is_alphabetic);
                if is_long_code || (is_whole && (is_plain || length(next) >= WHOLE_CHARS)) {
                    return Some(end);
                }
                1
            }
            // A Russian passport: "1234 No. 567890".
            ["No." | "No" | "№", next, ..] if last.len() <= 4 && has_digit(next) => 2,
            [letters, next, ..] if !is_whole && is_series(letters) && has_digit(next) => 2,
            [letters] | [letters, BREAK, ..] if is_series(letters) && letters.len() <= 2 => 1,
            _ => return Some(end),
        };
    }
}

/// Returns the BIC that the first words form, and their count.
fn find_bic(words: &[&str]) -> Option<(String, usize)> {
    let joined = |count: usize| Some((trim(&words.get(..count)?.concat()).to_owned(), count));
    (1..=3).filter_map(joined).find(|(code, _)| is_bic(code))
}

fn trim(text: &str) -> &str {
    text.trim_matches(|sign: char| !sign.is_alphanumeric() && sign != ')')
}

impl Numbers {
    pub fn find(text: &str) -> Self {
        if is_wallet(text) {
            return Self { kept: vec![text.to_owned()], dropped: Vec::new() };
        }

        let marked = mark_breaks(text);
        let words: Vec<&str> = marked.split_whitespace().collect();
        let mut found = Self::default();
        let mut label = "";
        let mut is_date = false;
        let mut rest = &words[..];
        while let Some(&word) = rest.first() {
            let own_label = find_in(LABELS, word);
            let expects_bic = ["SWIFT", "BIC"].contains(&label) && own_label.is_none();
            let mut used = 1;
            if expects_bic && let Some((code, count)) = find_bic(rest) {
                found.kept.push(code);
                used = count;
            } else if let Some(count) = count_words(rest) {
                found.add(&rest[..count], label, is_date);
                label = "";
                used = count;
            } else if let Some(own_label) = own_label {
                // "IMO number" still announces an IMO number.
                if label.is_empty() || !["NO", "NUMBER"].contains(&own_label) {
                    label = own_label;
                }
                is_date = false;
            } else if word == ")" {
                is_date = false;
            } else if length(word) > 0 && !word.eq_ignore_ascii_case("code") {
                is_date |= find_in(DATE_WORDS, word).is_some();
                label = "";
            }
            rest = &rest[used..];
        }
        found.label_tax_office(text);
        found
    }

    /// Labels the second number of the Russian pair "INN/KPP", which has ten and nine digits.
    fn label_tax_office(&mut self, text: &str) {
        let compact = text.replace(' ', "");
        for at in 1..self.kept.len() {
            let pair = &self.kept[at - 1..=at];
            let has_lengths = pair.iter().map(|number| longest_digits(number).len()).eq([10, 9]);
            if has_lengths && compact.contains(&pair.join("/")) {
                self.kept[at].insert_str(0, "KPP ");
            }
        }
    }

    fn add(&mut self, words: &[&str], label: &str, is_date: bool) {
        let joined = words.join(" ").replace(" No. ", " ").replace(" No ", " ").replace(" № ", " ");
        let number = trim(&joined);
        let is_expected = self.kept.is_empty() || !label.is_empty();
        let chars_min = if is_expected { CHARS_MIN } else { UNLABELLED_CHARS_MIN };
        let is_date = is_date && longest_digits(number).len() <= 4;
        if is_date || length(number) < chars_min {
            self.dropped.push(number.to_owned());
            return;
        }

        // These digits have their meaning only with their label.
        let keeps_label = label == "IMO" || SHARED_CODES.contains(&label);
        self.kept.push(if keeps_label { format!("{label} {number}") } else { number.to_owned() });

        // Three capitals may be a series, or a label that is unknown here.
        if let Some((first, rest)) = number.split_once(' ')
            && is_series(first)
            && first.len() >= 3
            && (first.len() > 3 || length(rest) >= WHOLE_CHARS)
        {
            self.kept.push(rest.to_owned());
        }
        let is_whole = |part: &str| has_digit(part) && length(part) >= WHOLE_CHARS;
        if number.contains('/') && number.split('/').all(is_whole) {
            self.kept.extend(number.split('/').map(|part| part.trim().to_owned()));
        }
    }
}

/// Returns the longest run of digits, which any spelling of a number has.
pub fn longest_digits(number: &str) -> &str {
    let runs = number.split(|sign: char| !sign.is_ascii_digit());
    runs.max_by_key(|run| run.len()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_of_a_cell_is_found() {
        for (text, expected) in [
            (
                "OGRN: 1000012345678KPP: 770001001INN: 0012345678",
                "1000012345678;KPP 770001001;0012345678",
            ),
            ("Number: 12345Tax number: 678 SWIFT/ BIC – VLKB XX MM", "12345;678;VLKBXXMM"),
            ("Passport AB 123 (Cuba) issued 01 Feb 2001 expires 01/02/2011", "AB 123"),
            ("'0123456 1234567 2345678", "0123456;1234567;2345678"),
            ("1 000 012 345 678, 7,123,456", "1 000 012 345 678;7123456"),
            ("0012345678 / 770001001", "0012345678;KPP 770001001"),
            ("US FEIN 12-3456789", "12-3456789"),
            ("1234 No. 567890", "1234 567890"),
            ("12/ABCDEF(N)012345", "12/ABCDEF(N)012345"),
            ("AB1234567/AB7654321", "AB1234567/AB7654321;AB1234567;AB7654321"),
            ("(IMO) Number: 1234567.", "IMO 1234567"),
            ("PASSPORT unknown", ""),
        ] {
            assert_eq!(Numbers::find(text).kept.join(";"), expected, "{text}");
        }
    }
}
