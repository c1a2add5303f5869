//! The texts by which a list recognises a party without holding its name.
//!
//! Lists keep hashes of these texts for years, so the texts must never change.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::party::{Birth, Party};

/// The titles and legal forms that people write in one application and leave out in the next.
const IGNORED_WORDS: &str =
    "mr mrs ms dr prof the ltd limited llc inc incorporated corp corporation plc gmbh";
/// Shorter numbers are equal by chance, and those with fewer different signs are placeholders.
const NUMBER_CHARS_MIN: usize = 7;
const NUMBER_SIGNS_MIN: usize = 3;

impl Party {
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
    /// that the listed party's birth is known more exactly. `marks` gets a level and the last one.
    fn link_texts(&self, marks: fn(usize, usize) -> &'static [&'static str]) -> Vec<String> {
        let numbers = self.identifier.iter().chain(&self.identifiers);
        let mut texts: Vec<String> = numbers.filter_map(|number| number_text(number)).collect();

        let mut words = name_words(&self.name);
        let Some((first, last)) = words.first().zip(words.last()) else { return texts };

        let mut births = vec![String::new()];
        let birth = self.born.as_deref().and_then(Birth::parse);
        if let Some(Birth { years: (year, latest), day }) = birth
            && year == latest
        {
            births.push(year.to_string());
            if let Some((month, day)) = day {
                let date = format!("{year}-{month}-{day}");
                // With an equal birthday, middle names need not be equal.
                texts.push(format!("party:{} {}:{date}", first.min(last), first.max(last)));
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

/// Returns the words of a name in lower case and without accents. `Lee, Ann` gives `ann`, `lee`.
fn name_words(name: &str) -> Vec<String> {
    let is_kept = |letter: &char| {
        !is_combining_mark(*letter)
            && !crate::is_invisible(*letter)
            && !['\'', '’'].contains(letter)
    };
    let plain = name.nfkd().filter(is_kept).collect::<String>().to_lowercase().replace('ß', "ss");

    plain
        .rsplit(',')
        .flat_map(|part| part.split(|letter: char| !letter.is_alphanumeric()))
        .filter(|word| !word.is_empty() && !IGNORED_WORDS.split(' ').any(|known| known == *word))
        .map(str::to_owned)
        .collect()
}

fn number_text(number: &str) -> Option<String> {
    let plain: String = number.nfkc().filter(|sign| sign.is_alphanumeric()).collect();
    let signs: std::collections::BTreeSet<char> = plain.chars().collect();
    let is_number = plain.chars().count() >= NUMBER_CHARS_MIN
        && signs.len() >= NUMBER_SIGNS_MIN
        && signs.iter().any(char::is_ascii_digit);

    is_number.then(|| format!("party number:{}", plain.to_lowercase()))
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
        assert!(party("...", "", "00000000").listed_texts().is_empty());
    }
}
