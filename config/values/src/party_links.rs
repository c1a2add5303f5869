//! The texts by which a list recognises a party without holding its name.
//!
//! Lists keep hashes of these texts for years, so the texts must never change.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::normal_form::is_placeholder;
use crate::party::{Birth, Party};

/// The titles and legal forms that people write in one application and leave out in the next.
const IGNORED_WORDS: &str =
    "mr mrs ms dr prof the and ltd limited llc inc incorporated corp corporation plc gmbh";
/// Letters without accents, each with its usual Latin spelling. A library's table could change.
const LATIN_SPELLINGS: &str = "ßss æae œoe øo łl đd ıi аa бb вv гg дd еe жzh зz иi кk лl мm нn оo \
    пp рr сs тt уu фf хkh цts чch шsh щshch ъ ыy ь эe юyu яya іi єye ґg";
/// The spellings that count as equal if the birthdays are, in the order of their replacement.
const EQUAL_SOUNDS: [(&str, &str); 8] = [
    ("ae", "a"),
    ("oe", "o"),
    ("ue", "u"),
    ("y", "i"),
    ("j", "i"),
    ("w", "v"),
    ("x", "ks"),
    ("kh", "h"),
];
/// The letters of a name that count where its spaces do not.
const JOINED_CHARS_MAX: usize = 64;
/// Shorter numbers are equal by chance, and those with fewer different signs are placeholders.
const NUMBER_CHARS_MIN: usize = 7;
const NUMBER_SIGNS_MIN: usize = 3;

/// The marks that a side of the comparison gives a text, by its level and the party's last level.
type Marks = fn(usize, usize) -> &'static [&'static str];

impl Party {
    /// Returns the party of a text that may be a name. Ids and codes are none.
    #[must_use]
    pub fn of_text(text: &str) -> Option<Self> {
        let is_name = text.chars().all(char::is_alphabetic)
            || (text.contains([' ', ',']) && text.contains(char::is_alphabetic));
        is_name.then(|| Self { name: text.to_owned(), ..Self::default() })
    }

    /// Returns the texts that a list gets for this party.
    #[must_use]
    pub fn listed_texts(&self) -> Vec<String> {
        self.link_texts(|level, own| if level < own { &["+"] } else { &[""] })
    }

    /// Returns the texts of which a list has one, if it has this party with a birth that may be the same.
    #[must_use]
    pub fn sought_texts(&self) -> Vec<String> {
        let mut texts = self.link_texts(|level, own| if level < own { &[""] } else { &["", "+"] });
        // People add plain names to lists too.
        texts.push(self.name.clone());
        texts
    }

    /// Joins the name with no birth, the year and the day, as far as they are known. The mark `+` says
    /// that the listed party's birth is known more exactly.
    fn link_texts(&self, marks: Marks) -> Vec<String> {
        let numbers = self.identifier.iter().chain(&self.identifiers);
        let mut texts: Vec<String> = numbers.filter_map(|number| number_text(number)).collect();

        let mut words = name_words(&self.name);
        if is_placeholder(&words.concat()) {
            return texts;
        }

        let mut births = vec![String::new()];
        let birth = self.born.as_deref().and_then(Birth::parse);
        if let Some(Birth { years: (year, latest), day }) = birth
            && year == latest
        {
            births.push(year.to_string());
            if let Some((month, day)) = day {
                let date = format!("{year}-{month}-{day}");
                texts.extend(birthday_texts(&words, &date, marks));
                births.push(date);
            }
        }

        words.sort_unstable();
        let name = words.join(" ");
        for (level, birth) in births.iter().enumerate() {
            let marks = marks(level, births.len() - 1);
            texts.extend(marks.iter().map(|mark| format!("party:{name}:{birth}{mark}")));
        }
        texts
    }
}

/// Returns the looser texts of a name, which are enough with an equal birthday.
fn birthday_texts(words: &[String], date: &str, marks: Marks) -> Vec<String> {
    let sounds: Vec<String> = words.iter().map(|word| to_sound(word)).collect();
    let mut texts = Vec::new();

    // One of two names may have a middle name, or end with a second surname or a patronymic.
    if let [first, middle @ .., last] = sounds.as_slice() {
        let second = middle.first().map(|second| (0, second));
        for (level, other) in second.into_iter().chain([(1, last)]) {
            let pair = format!("party pair:{} {}:{date}", first.min(other), first.max(other));
            texts.extend(marks(level, 1).iter().map(|mark| format!("{pair}{mark}")));
        }
    }

    // The least rotation is the same wherever the spaces are, and whether the surname comes first.
    let joined: String = sounds.concat().chars().take(JOINED_CHARS_MAX).collect();
    let splits = joined.char_indices().map(|(at, _)| joined.split_at(at));
    let least = splits.map(|(head, tail)| [tail, head].concat()).min();
    texts.extend(least.map(|letters| format!("party letters:{letters}:{date}")));
    texts
}

fn to_sound(word: &str) -> String {
    let sound =
        EQUAL_SOUNDS.iter().fold(word.to_owned(), |text, &(from, to)| text.replace(from, to));
    let mut letters: Vec<char> = sound.chars().collect();
    letters.dedup();
    letters.into_iter().collect()
}

fn to_latin(text: &str) -> String {
    let mut latin = String::new();
    for letter in text.chars() {
        let table = if letter.is_ascii() { "" } else { LATIN_SPELLINGS };
        match table.split(' ').find_map(|pair| pair.strip_prefix(letter)) {
            Some(spelling) => latin.push_str(spelling),
            None => latin.push(letter),
        }
    }
    latin
}

/// Returns the words of a name in lower case and without accents. `Lee, Ann` gives `ann`, `lee`.
fn name_words(name: &str) -> Vec<String> {
    let is_kept = |letter: &char| {
        !is_combining_mark(*letter)
            && !crate::is_invisible(*letter)
            && !['\'', '’'].contains(letter)
    };
    let plain = to_latin(&name.nfkd().filter(is_kept).collect::<String>().to_lowercase());

    let is_ignored = |word: &str| IGNORED_WORDS.split(' ').any(|known| known == word);
    let words: Vec<&str> = plain
        .rsplit(',')
        .flat_map(|part| part.split(|letter: char| !letter.is_alphanumeric()))
        .filter(|word| !word.is_empty() && !is_ignored(word))
        .collect();

    // `S.A.` is `SA`, and `L.L.C.` is ignored. The initials `M. S.` are no title.
    let runs = words.chunk_by(|left, right| left.len() == 1 && right.len() == 1);
    runs.map(<[&str]>::concat).filter(|word| word.len() <= 2 || !is_ignored(word)).collect()
}

fn number_text(number: &str) -> Option<String> {
    let plain: String = number.nfkc().filter(|sign| sign.is_alphanumeric()).collect();
    let plain = plain.to_lowercase();
    let plain = plain.trim_start_matches("imo").trim_end_matches("imo");
    let signs: std::collections::BTreeSet<char> = plain.chars().collect();
    let is_number = plain.chars().count() >= NUMBER_CHARS_MIN
        && signs.len() >= NUMBER_SIGNS_MIN
        && signs.iter().any(char::is_ascii_digit);

    is_number.then(|| format!("party number:{plain}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_party_is_found_unless_name_or_birth_differ() {
        let party = |name: &str, born: &str, number: &str| Party {
            name: name.to_owned(),
            born: Some(born.to_owned()),
            identifier: Some(number.to_owned()),
            ..Party::default()
        };
        let finds = |one: &Party, other: &Party| {
            one.sought_texts().iter().any(|text| other.listed_texts().contains(text))
        };

        let listed = party("Renée Marwitz", "1980-02-03", "P 123-4567");
        for (other, is_same) in [
            (party("MARWITZ, Renee", "", ""), true),
            (party("Dr Renee Marwitz", "1980", ""), true),
            (party("Marwitz, Renee Ilse", "1980-02-03", ""), true),
            (party("Renee Quenby", "", "p1234567"), true),
            (party("Renee Marwitz", "1980-02-04", ""), false),
            (party("Renee Marwitz", "1981", ""), false),
            (party("Ilse Marwitz", "1980-02-03", ""), false),
        ] {
            assert_eq!([finds(&other, &listed), finds(&listed, &other)], [is_same; 2], "{other:?}");
        }

        for (one, other, born, is_same) in [
            ("Jürgen Müller", "Juergen Mueller", "1980-02-03", true),
            ("Wang Xiaoming", "Xiao-Ming Wang", "1980-02-03", true),
            ("José García López", "Jose Garcia", "1980-02-03", true),
            ("Сидоров Юрий Петрович", "Yuri Sidorov", "1980-02-03", true),
            ("Ahmed Al-Rashid", "Ahmed Alrashid", "1980-02-03", true),
            ("Ahmed Al-Rashid", "Ahmed Al-Masri", "1980-02-03", false),
            ("Zet & Sons S.A.", "Zet and Sons SA", "", true),
            ("Quam L.L.C.", "Quam", "", true),
            ("M. S. Khan", "D. R. Khan", "", false),
            ("N/A", "N/A", "", false),
        ] {
            let [one, other] = [one, other].map(|name| party(name, born, ""));
            assert_eq!([finds(&one, &other), finds(&other, &one)], [is_same; 2], "{one:?}");
        }

        assert!(finds(&party("Sea", "", "IMO 9074729"), &party("Sky", "", "9074729")));
        assert!(party("...", "", "00000000").listed_texts().is_empty());
    }
}
