//! The evidence in the words that two names share, from evaluation version 5 on.
//!
//! [`super::score`] measures how much two names differ. This module corrects that score by how
//! easily the shared words agree by chance.

use verdict_config::party::PartyType::{self, Company, Person, Vessel};

use super::affixes::{OTHER_NAME, is_ship_word};
use super::pairs::{MatchKind, Pair, PairScratch, REFINED, Word, pair_words};
use super::refinement::SERVANT_OF;
use super::vocabulary::Class;
use super::words::WordKind;

/// The score of a name that asks for a review. It stays a match with another country and number.
pub const REVIEW: f64 = 0.86;
/// The highest score of a name that needs more evidence: a candidate, and no match.
pub const DOUBTFUL: f64 = 0.59;

/// Maximum cost of joined, abbreviated and transcribed words.
const RESPELLED_LOSS_MAX: f64 = 0.055;
/// Maximum cost of a pair with one edit, or with two spellings of one sound.
const CLOSE_LOSS_MAX: f64 = 0.115;
/// Maximum cost of a pair with two edits, and the length from which such words are still close.
const LOOSE_LOSS_MAX: f64 = 0.3;
const LOOSE_CHARS_MIN: usize = 7;
/// Words from this length on rarely differ in one letter by chance.
const LONG_CHARS_MIN: usize = 8;
/// A rare word of this length names a firm even after other words.
const COINED_CHARS_MIN: usize = 12;
/// The weight that identifies a firm: one rare word, or three ordinary ones.
const IDENTIFYING: u32 = 8;
/// The weight of a whole name that no added description hides. An edited word stays below it.
const DESCRIBED_MIN: u32 = 5;
/// Maximum number of words that name a branch, as in `Jebel Ali Representative Office`.
const BRANCH_WORDS_MAX: usize = 5;
/// Three words with fewer letters are syllables, which say as much as two words.
const THREE_NAMES_CHARS_MIN: usize = 14;

/// Maximum number of middle names that a person leaves out.
const MIDDLE_NAMES_MAX: usize = 2;
/// Shorter rare words are often ordinary in another language, as `Novus` is.
const HEAD_CHARS_MIN: usize = 6;

/// Words that name a branch only beside places, unlike in `Atlas Office Supplies`.
const OFFICES: [&str; 9] =
    ["br", "division", "head", "headquarters", "hq", "liaison", "office", "regional", "rep"];
/// Words of official names, which one publisher writes and another leaves out.
const INSTITUTIONS: [&str; 7] =
    ["bureau", "concern", "institute", "nauchno", "plant", "scientific", "zavod"];

/// The findings about the shared words of two names.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rarity {
    /// The score that replaces that of the differences, with the reason.
    pub correction: Option<(f64, &'static str)>,
    /// The points of evidence in a person's name, if all shared words are common names.
    pub common_points: Option<i32>,
    /// Whether a person's name is that of the entry without its middle names.
    pub lacks_only_middle: bool,
    /// Whether the shared words ask for a review together with an equal birthday.
    pub suffices_with_birthday: bool,
}

/// Judges the names of a party and an entry, whose differences gave `score` and the chosen pairs.
pub fn judge(
    [query, entry]: [&[Word<'_>]; 2],
    types: [Option<PartyType>; 2],
    spelling: &str,
    score: f64,
    scratch: &mut PairScratch,
) -> Rarity {
    let weigh = |pairs: &[Pair]| Overlap::new(query, entry, spelling, pairs).judge(score, types);

    // A short added word, as in `AK Transneft`, looks like edits of the name without its spaces.
    if let [whole] = scratch.chosen[..]
        && whole.kind == MatchKind::Joined
        && whole.loss > REFINED.join
    {
        pair_words(&REFINED, query, entry, scratch);
        let by_words = weigh(&scratch.chosen);
        scratch.chosen.clear();
        scratch.chosen.push(whole);

        if by_words.correction.is_some_and(|(corrected, _)| corrected > DOUBTFUL) {
            return by_words;
        }
    }
    weigh(&scratch.chosen)
}

/// The words of one name.
#[derive(Clone, Copy)]
struct Side<'w> {
    words: &'w [Word<'w>],
    /// The positions of the words that the other name has too, as bits.
    shared: u32,
}

fn select<'w>(words: &'w [Word<'w>], bits: u32) -> impl Iterator<Item = &'w Word<'w>> {
    words.iter().enumerate().filter(move |(at, _)| bits & (1 << at) != 0).map(|(_, word)| word)
}

const fn weigh_word(word: &Word<'_>) -> u32 {
    match word.usage.class {
        Class::Form | Class::Branch => 0,
        Class::Place | Class::Trade => 1,
        Class::Ordinary | Class::Short if word.text.len() <= 2 => 1,
        Class::Short if word.text.len() == 4 => DESCRIBED_MIN,
        Class::Ordinary | Class::Short => 3,
        Class::Rare => IDENTIFYING,
    }
}

fn is_name(word: &&Word<'_>) -> bool {
    word.kind != WordKind::Particle || (word.usage.is_common_name && word.text.len() > 3)
}

fn is_patronymic(word: &Word<'_>) -> bool {
    ["vich", "vych", "vna"].iter().any(|end| word.text.ends_with(end))
}

impl<'w> Side<'w> {
    /// Returns the words that the other name lacks.
    fn rest(self) -> impl Iterator<Item = &'w Word<'w>> {
        select(self.words, !self.shared).filter(|word| word.usage.class != Class::Form)
    }

    fn weigh_rest(self) -> u32 {
        self.rest().filter(|word| word.usage.class.is_naming()).map(weigh_word).sum()
    }

    /// Returns the side without its other names, such as a trading name, that share no word.
    fn without_other_names(self) -> Self {
        let mut start = 0;
        for words in self.words.split(|word| word.text == OTHER_NAME || word.text == "ex") {
            let shared = self.shared.checked_shr(start).unwrap_or(0);
            if select(words, shared).count() == self.shared.count_ones() as usize {
                return Self { words, shared };
            }
            start += u32::try_from(words.len()).unwrap_or(0) + 1;
        }
        self
    }

    /// Returns whether the first word that names a firm is shared, or a long last word.
    fn has_head(self) -> bool {
        let head = self.words.iter().position(|word| weigh_word(word) > 1);
        let has_long_end =
            self.words.last().is_some_and(|word| word.text.len() >= COINED_CHARS_MIN);
        let is_shared =
            |at: usize| self.shared & (1 << at) != 0 && self.words[at].text.len() >= HEAD_CHARS_MIN;
        head.is_some_and(is_shared) || (has_long_end && self.has_last())
    }

    /// Returns the words before the first shared one.
    fn prefix(self) -> &'w [Word<'w>] {
        &self.words[..self.words.len().min(self.shared.trailing_zeros() as usize)]
    }

    /// Returns whether only a ship's kind is added, as in `LPG/C` or `Deep Sea Fishing Vessel`.
    fn has_ship_prefix(self) -> bool {
        let prefix = self.prefix();
        let is_kind =
            |word: &Word<'_>| is_ship_word(word.text) || (prefix.len() > 1 && word.text.len() == 1);
        let covered = (0..prefix.len()).fold(self.shared, |bits, at| bits | 1 << at);

        prefix.last().is_some_and(is_kind)
            && Self { shared: covered, ..self }.rest().all(|word| is_ship_word(word.text))
    }

    fn has_last(self) -> bool {
        self.shared & (1 << self.words.len().saturating_sub(1)) != 0
    }

    /// Returns whether the first word of a person is shared, and one of the family names.
    fn has_ends(self, family_names: usize) -> bool {
        let names = self.words.iter().enumerate().filter(|(at, word)| {
            let is_repeated = *at > 0 && self.words[at - 1].text == word.text;
            self.shared & (1 << at) != 0
                || !(word.kind == WordKind::Particle || is_patronymic(word) || is_repeated)
        });
        let mut shared = names.map(|(at, _)| self.shared & (1 << at) != 0);
        shared.next() == Some(true) && shared.rev().take(family_names).any(|is_shared| is_shared)
    }
}

/// Two names with the pairs of their words.
struct Overlap<'w> {
    query: Side<'w>,
    entry: Side<'w>,
    pairs: &'w [Pair],
    /// The entry's name as the list writes it.
    spelling: &'w str,
    /// The weight of the shared words.
    weight: u32,
    /// The cost of their differences.
    loss: f64,
    /// Whether a pair of similar words more likely has two different words.
    has_other_word: bool,
}

fn is_respelled(pair: &Pair, own: &Word<'_>, listed: &Word<'_>) -> bool {
    pair.loss < RESPELLED_LOSS_MAX
        || (own.usage.spoken != 0 && own.usage.spoken == listed.usage.spoken)
}

impl<'w> Overlap<'w> {
    fn new(
        query: &'w [Word<'w>],
        entry: &'w [Word<'w>],
        spelling: &'w str,
        pairs: &'w [Pair],
    ) -> Self {
        let mut overlap = Self {
            query: Side { words: query, shared: 0 },
            entry: Side { words: entry, shared: 0 },
            pairs,
            spelling,
            weight: 0,
            loss: 0.0,
            has_other_word: false,
        };
        pairs.iter().for_each(|pair| overlap.add(pair));
        overlap
    }

    /// Returns the number of the entry's family names, if a comma marks them.
    fn count_family_names(&self) -> Option<usize> {
        self.spelling.split_once(',').map(|(family, _)| family.split([' ', '-']).count())
    }

    /// Returns whether the entry's first name is shared, and a word that may be a family name.
    fn may_have_ends(&self, entry: Side<'_>) -> bool {
        // Without a comma, a person may have two family names.
        entry.has_ends(self.count_family_names().unwrap_or(2))
    }

    fn lacks_only_middle(&self, is_trader: bool) -> bool {
        // `Abdul` is only the first half of a given name.
        let is_whole = |word: &&Word<'_>| !SERVANT_OF.contains(&word.text);
        // Of two family names, a person uses the first.
        let Side { words, shared } = self.entry;
        let family_names = self.count_family_names();
        let mut family = words.len().saturating_sub(family_names.unwrap_or(0))..words.len();
        let main = family.find(|at| words[*at].kind != WordKind::Particle);

        select(words, shared).filter(is_whole).count() >= 2
            && self.entry.rest().count() <= MIDDLE_NAMES_MAX
            && (is_trader || self.query.rest().all(|word| word.kind == WordKind::Particle))
            && self.entry.has_ends(family_names.unwrap_or(1))
            && main.is_none_or(|at| shared & (1 << at) != 0)
    }

    fn first_words(&self, pair: &Pair) -> (&'w Word<'w>, &'w Word<'w>) {
        let own = &self.query.words[pair.left.trailing_zeros() as usize];
        (own, &self.entry.words[pair.right.trailing_zeros() as usize])
    }

    fn add(&mut self, pair: &Pair) {
        let (own, listed) = self.first_words(pair);
        let length = own.text.len().min(listed.text.len());
        let is_known = |word: &Word<'_>| !matches!(word.usage.class, Class::Rare | Class::Short);

        let is_other_word = pair.kind == MatchKind::Edited
            && is_known(own)
            && is_known(listed)
            && length < LONG_CHARS_MIN
            && !is_respelled(pair, own, listed)
            && own.text.trim_end_matches('s') != listed.text.trim_end_matches('s');
        let loss_max = if length >= LOOSE_CHARS_MIN { LOOSE_LOSS_MAX } else { CLOSE_LOSS_MAX };
        if is_other_word || pair.kind == MatchKind::Conflict || pair.loss > loss_max {
            let sounds_alike = own.sound != 0 && own.sound == listed.sound;
            let is_short =
                length <= 3 && own.usage.class.is_naming() && listed.usage.class.is_naming();
            self.has_other_word |=
                (is_other_word && !sounds_alike) || (is_short && pair.kind != MatchKind::Joined);
            return;
        }

        let own_weight: u32 = select(self.query.words, pair.left).map(weigh_word).sum();
        let listed_weight: u32 = select(self.entry.words, pair.right).map(weigh_word).sum();
        let is_sure = pair.kind == MatchKind::Equal
            || (length > 5 && is_respelled(pair, own, listed))
            || (length >= LONG_CHARS_MIN && pair.loss <= CLOSE_LOSS_MAX);

        self.weight +=
            own_weight.min(listed_weight).min(if is_sure { u32::MAX } else { DESCRIBED_MIN - 1 });
        self.loss += pair.loss;
        self.query.shared |= pair.left;
        self.entry.shared |= pair.right;
    }

    fn judge(&self, score: f64, types: [Option<PartyType>; 2]) -> Rarity {
        if !types.contains(&Some(Person)) {
            let correction = self.correct_firm(score, types[1].or(types[0]));
            let may_be_person = types == [None, None]
                && correction.is_none()
                && self.pairs.len() >= 2
                && self.entry.words.iter().all(|word| word.usage.class != Class::Trade);

            // Bare names can bring no further evidence, so they need a point less.
            let points = self.count_common_points(false).filter(|_| may_be_person);
            let common_points = points.map(|points| points + 1);
            return Rarity { correction, common_points, ..Rarity::default() };
        }

        let shared = || select(self.entry.words, self.entry.shared).filter(is_name);
        let is_uncommon = |word: &Word<'_>| !word.usage.is_common_name && word.text.len() > 3;
        let is_trader = types[0] == Some(Company);
        let trader_score = REVIEW * (-self.loss / 2.0).exp();

        Rarity {
            correction: (is_trader && self.is_sole_trader())
                .then_some((trader_score, "the company bears the name of a listed person")),
            common_points: self.count_common_points(is_trader),
            lacks_only_middle: self.lacks_only_middle(is_trader),
            suffices_with_birthday: shared().count() >= 2 || shared().any(is_uncommon),
        }
    }

    fn correct_firm(&self, score: f64, kind: Option<PartyType>) -> Option<(f64, &'static str)> {
        if let Some(reason) = self.identify_firm(kind) {
            let raised = REVIEW * (-self.loss / 2.0).exp();
            return (raised > score).then_some((raised, reason));
        }

        let paired = self.pairs.iter().fold(0, |bits, pair| bits | pair.right);
        let lacking =
            select(self.entry.words, !paired).filter(|word| word.usage.class.is_naming()).count();
        let is_chance = kind.is_some()
            && self.weight < IDENTIFYING
            && select(self.entry.words, self.entry.shared)
                .all(|word| weigh_word(word) < DESCRIBED_MIN)
            && self.entry.shared.count_ones() <= 2
            && (self.has_other_word || lacking >= 2);
        (is_chance && score > DOUBTFUL).then_some((DOUBTFUL, "only ordinary words are shared"))
    }

    /// Returns the reason for a review of a firm or a ship, whatever else differs.
    fn identify_firm(&self, kind: Option<PartyType>) -> Option<&'static str> {
        let query = self.query.without_other_names();
        let entry = self.entry.without_other_names();
        let has_whole_entry = self.weight > 0 && entry.rest().next().is_none();

        if has_whole_entry && (self.loss == 0.0 || self.weight >= DESCRIBED_MIN) {
            let is_ship = kind != Some(Company) && query.rest().all(|word| is_ship_word(word.text));
            let is_prefixed = kind == Some(Vessel) && query.has_ship_prefix();
            if is_ship || is_prefixed || query.rest().next().is_none() {
                return Some("only a legal form, a prefix or a second name is added");
            }

            // A place before a word is mostly a part of another name, as in `Boston Market`.
            let is_seat =
                |word: &Word<'_>| word.usage.class == Class::Place || OFFICES.contains(&word.text);
            let is_placed = query.rest().all(is_seat)
                && query.prefix().iter().all(|word| word.usage.class == Class::Form);
            let is_branch = query.rest().any(|word| word.usage.class == Class::Branch)
                && query.rest().count() <= BRANCH_WORDS_MAX
                && query.weigh_rest() <= IDENTIFYING + 3;
            if kind != Some(Vessel) && (is_placed || is_branch) {
                return Some("only a place or a branch is added");
            }
        }

        if kind == Some(Company) && self.is_described(query, entry) {
            return Some("only a description of the firm is added");
        }

        let rests = [query.weigh_rest(), entry.weigh_rest()];
        let is_small = |rest: &u32| 4 * rest <= self.weight;
        let has_whole_query = query.rest().next().is_none();
        let is_covered = match kind {
            // Sister ships share a word.
            Some(Vessel) => has_whole_entry,
            Some(_) => {
                has_whole_entry
                    || has_whole_query
                    || rests.iter().all(is_small)
                    || (rests.iter().any(is_small)
                        && (self.weight > IDENTIFYING + 2
                            || (query.has_head() && entry.has_head())))
            }
            // Without a type, the rare word may be the family name of another person.
            None if query.rest().any(|word| word.usage.is_common_name) => false,
            None => has_whole_entry || (has_whole_query && entry.weigh_rest() == 0),
        };
        (is_covered && self.weight >= IDENTIFYING).then_some("the shared words are rare")
    }

    /// Returns whether one name is the other with a description, such as `Research Institute`.
    fn is_described(&self, query: Side<'_>, entry: Side<'_>) -> bool {
        let longer = match (query.rest().next(), entry.rest().next()) {
            (_, None) => query,
            (None, _) => entry,
            _ => return false,
        };

        // Publishers end a long name with its abbreviation.
        let is_abbreviation =
            entry.shared.is_power_of_two() && entry.has_last() && query.rest().next().is_none();
        if self.weight >= DESCRIBED_MIN {
            return is_abbreviation || longer.weigh_rest() == 0;
        }

        longer.weigh_rest() == 0
            && self.loss == 0.0
            && select(entry.words, entry.shared).any(|word| weigh_word(word) > 1)
            && longer.rest().any(|word| INSTITUTIONS.contains(&word.text))
    }

    fn is_sole_trader(&self) -> bool {
        let query = self.query.without_other_names();
        let is_personal = |word: &Word<'_>| {
            word.usage.is_common_name || (word.usage.class == Class::Rare && word.text.len() > 5)
        };
        let has_other_name = self.entry.rest().next().is_some()
            && query.rest().any(|word| word.usage.is_common_name || is_patronymic(word));
        let is_exact = self.loss == 0.0 && self.entry.rest().next().is_none();

        query.shared.count_ones() >= 2
            && self.may_have_ends(self.entry)
            && !has_other_name
            && (is_exact || select(query.words, query.shared).any(is_personal))
    }

    fn count_common_points(&self, is_trader: bool) -> Option<i32> {
        let mut query = Side { shared: 0, ..self.query };
        let mut entry = Side { shared: 0, ..self.entry };
        let mut points = 0;

        for pair in self.pairs.iter().filter(|pair| pair.kind != MatchKind::Conflict) {
            let (own, listed) = self.first_words(pair);
            // The tables have Latin spellings.
            let words = if own.skeleton.is_arabic {
                select(entry.words, pair.right)
            } else {
                select(query.words, pair.left)
            };
            if words.filter(is_name).any(|word| !word.usage.is_common_name && word.text.len() > 1) {
                return None;
            }

            if !is_respelled(pair, own, listed) {
                // Hassan and Ghassan are more surely two names than Hamid and Hamed.
                let is_alike = own.text.bytes().next() == listed.text.bytes().next()
                    || (own.sound != 0 && own.sound == listed.sound);
                points -= if is_alike { 1 } else { 2 };
            }
            query.shared |= pair.left;
            entry.shared |= pair.right;
        }

        let shared = || select(query.words, query.shared).filter(is_name);
        let letters: usize = shared().map(|word| word.text.len()).sum();
        match shared().count() {
            0..=2 => {}
            3 => points += i32::from(letters >= THREE_NAMES_CHARS_MIN),
            _ => return None,
        }

        let is_whole = entry.rest().all(|word| word.kind == WordKind::Particle)
            && (is_trader || query.rest().all(|word| word.kind != WordKind::Distinctive));
        Some(points + if is_whole { 2 } else { i32::from(self.may_have_ends(entry)) })
    }
}
