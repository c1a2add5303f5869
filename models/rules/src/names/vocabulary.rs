//! The rarity of words among ordinary people and firms, from evaluation version 5 on.
//!
//! The tables are fixed, so a score does not depend on the other entries of a list. A change of a
//! table needs a new evaluation version. `scripts/make-name-tables` writes those without a heading.

use std::collections::HashMap;
use std::sync::LazyLock;

use unicode_normalization::UnicodeNormalization;
use verdict_config::EvaluationVersion;

use super::affixes;
use super::folded_name::READ_CHARS_MAX;
use super::pairs::Word;
use super::refinement::{Skeleton, hash_letters, refine, transcribe};
use super::words::{self, WordKind};

/// Shorter words are equal or sound alike by chance.
const DISTINCT_CHARS_MIN: usize = 5;

/// Further spellings of one sound, in which passports and publishers differ.
const PASSPORT_SPELLINGS: [(&str, &str); 9] = [
    ("ii", "i"),
    ("iom", "em"),
    ("ion", "en"),
    ("iod", "ed"),
    ("iov", "ev"),
    ("ie", "e"),
    ("tc", "ts"),
    ("sz", "ch"),
    ("cz", "ch"),
];

const CARON: char = '\u{30c}';

const TRADES: &str = include_str!("vocabulary/trades.txt");

/// Regions and seats of firms that the table of countries and large cities lacks.
const REGIONS: &str = "africa america americas apac asia baltic benelux britain bvi caribbean cis \
    deutschland difc east emea england espana eu eurasia europa europe far geneva gulf hellas hk \
    iberia in italia labuan larnaca latam limassol lugano mena middle nederland nordic north \
    offshore overseas pacific polska rus scandinavia schweiz scotland south suisse turkiye uae uk \
    us usa west zug anatolia balkans bavaria belgie belgique brasil caspian catalonia caucasus \
    crimea danmark flanders fujairah gcc geneve jafza koln latin levant lisboa maghreb maroc milano \
    moskva munchen norge oceania osterreich praha roma rossiya siberia southeast suomi sverige \
    ulster wales warszawa wien";

/// Words for a part of a firm.
const BRANCHES: &str = "branch filial filiale niederlassung predstavitelstvo representative \
    subsidiary succursale sucursal subesi zweigniederlassung filiaal filiala filiali fioktelepe \
    oddzial pobocka podruznica reprasentanz sucursala";

/// The meaning of a word in the name of a firm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Class {
    /// A legal form or a particle.
    Form,
    Branch,
    Place,
    Trade,
    /// A word of the dictionary, or a known name.
    Ordinary,
    /// A short word or a number that no table has.
    #[default]
    Short,
    Rare,
}

impl Class {
    /// Returns whether the word tells a firm from others of its trade and place.
    pub const fn is_naming(self) -> bool {
        matches!(self, Self::Ordinary | Self::Short | Self::Rare)
    }
}

/// The entry of a word in the tables.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    pub class: Class,
    pub is_common_name: bool,
    /// A hash that all spellings of a name share; 0 for a short word that no table has.
    pub spoken: u32,
}

struct Tables {
    classes: HashMap<&'static str, Class>,
    /// Sorted.
    ordinary: Vec<&'static str>,
    /// The hash of each common name, and that of its first spelling.
    common_names: HashMap<u32, u32>,
    /// The same for the words of trades.
    trades: HashMap<u32, u32>,
}

static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    let mut classes = HashMap::new();
    for (table, class) in [
        (TRADES, Class::Trade),
        (include_str!("vocabulary/places.txt"), Class::Place),
        (REGIONS, Class::Place),
        (BRANCHES, Class::Branch),
        (affixes::AMBIGUOUS_FORMS, Class::Form),
    ] {
        classes.extend(
            split_table(table).flat_map(|words| words.split('=')).map(|word| (word, class)),
        );
    }

    let census = split_table(include_str!("vocabulary/census_names.txt"));
    let common_names =
        group(split_table(include_str!("vocabulary/common_names.txt")).chain(census));

    let ordinary = split_table(include_str!("vocabulary/ordinary.txt")).collect();
    Tables { classes, ordinary, common_names, trades: group(split_table(TRADES)) }
});

fn group(names: impl Iterator<Item = &'static str>) -> HashMap<u32, u32> {
    let mut groups = HashMap::new();
    for name in names {
        let mut first = None;
        for spelling in name.split('=').map(hash_spelling) {
            groups.entry(spelling).or_insert(*first.get_or_insert(spelling));
        }
    }
    groups
}

fn split_table(table: &str) -> impl Iterator<Item = &str> {
    table.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_ascii_whitespace)
}

fn hash_spelling(word: &str) -> u32 {
    if word.len() < DISTINCT_CHARS_MIN {
        return word.bytes().fold(0, |hash, letter| hash << 8 | u32::from(letter));
    }

    let mut text = transcribe(word);
    for (written, sound) in PASSPORT_SPELLINGS {
        if text.contains(written) {
            text = text.replace(written, sound);
        }
    }
    hash_letters(text)
}

/// Returns the skeleton and the usage that a word has in a version of evaluation.
pub fn look_up(word: &str, is_arabic: bool, version: EvaluationVersion) -> (Skeleton, Usage) {
    if version < EvaluationVersion::V5 {
        return (Skeleton::of(word, is_arabic), Usage::default());
    }

    let usage = Usage::of(word);
    (Skeleton::with_spoken(word, is_arabic, usage.spoken), usage)
}

/// Gives the words of a name the sounds of their carons, which folding drops: `Šuškov` is `Shushkov`.
pub fn restore_carons(name: &str, words: &mut [Word<'_>], version: EvaluationVersion) {
    if version < EvaluationVersion::V5 || name.is_ascii() {
        return;
    }
    let letters: String = name.nfd().take(READ_CHARS_MAX).collect();
    if !letters.contains(CARON) {
        return;
    }

    let tokens = refine(&letters.replace(CARON, "h"), version).tokens;
    if tokens.len() != words.len() {
        return;
    }
    for (word, token) in words.iter_mut().zip(&tokens) {
        if *word.text != **token {
            word.usage.spoken = Usage::of(token).spoken;
            word.skeleton.spoken = word.usage.spoken;
        }
    }
}

impl Usage {
    fn of(word: &str) -> Self {
        let hash = hash_spelling(word);
        let common_name = TABLES.common_names.get(&hash).copied();
        let is_long = word.len() >= DISTINCT_CHARS_MIN;
        let is_ordinary = |word: &str| TABLES.ordinary.binary_search(&word).is_ok();

        let class = match (words::kind(word), TABLES.classes.get(word)) {
            (WordKind::Particle, _) if word.len() <= 3 => Class::Form,
            (WordKind::Generic, _) => Class::Trade,
            (_, Some(class)) => *class,
            _ if common_name.is_some() || is_ordinary(word) => Class::Ordinary,
            _ if word.strip_suffix('s').is_some_and(is_ordinary) => Class::Ordinary,
            _ if is_long && word.contains(char::is_alphabetic) => Class::Rare,
            _ => Class::Short,
        };

        let known = common_name.or_else(|| TABLES.trades.get(&hash).copied());
        let spoken = known.unwrap_or(if is_long { hash } else { 0 });
        Self { class, is_common_name: common_name.is_some(), spoken }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_consistent() {
        assert!(TABLES.ordinary.is_sorted());

        for name in
            split_table(include_str!("vocabulary/common_names.txt")).chain(split_table(TRADES))
        {
            let mut hashes = name.split('=').map(|spelling| Usage::of(spelling).spoken);
            let first = hashes.next();
            assert!(hashes.all(|hash| Some(hash) == first), "{name}");
        }
    }
}
