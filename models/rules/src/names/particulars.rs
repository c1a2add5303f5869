//! Types, births, countries and numbers, and their effect on a score from evaluation version 4 on.

use std::collections::HashMap;

use sha2::{Digest, Sha256};
use verdict_config::countries::country_code;
use verdict_config::definition::ListEntry;
use verdict_config::party::{Birth, PARTY_VALUES_MAX, PartyType};
use verdict_config::{EvaluationVersion, TimestampMs};

use super::NameQuery;
use super::numbers::{Agreement, Number};
use super::qualifiers::fold_country;
use super::rarity::{DOUBTFUL, REVIEW, Rarity};

/// The score from which a name is similar, so that equal particulars raise it.
const SIMILAR_FROM: f64 = 0.5;
/// Factor on a match with a weak alias.
const WEAK_ALIAS: f64 = 0.62;
/// The highest score of a match that needs a person.
const UNSETTLED_MAX: f64 = 0.9;
/// The score of an equal number of which nothing else is sure.
const NUMBER_ALONE: f64 = 0.75;
/// The points of evidence from which a common name matches.
const COMMON_POINTS_MIN: i32 = 2;
/// The most numbers of a query that are compared.
const NUMBERS_MAX: usize = 2 * PARTY_VALUES_MAX;
/// The qualifier that [`link_dismissals`] writes.
const LINK: &str = "dismissal_link";

const YEAR_MS: i64 = 31_556_952_000;

/// What a query or an entry says beside its name.
#[derive(Debug, Clone, Default)]
pub struct Particulars {
    pub party_type: Option<PartyType>,
    births: Box<[Birth]>,
    countries: Box<[Box<str>]>,
    pub identifiers: Box<[Number]>,
    /// A hash of all that a dismissal depends on.
    pub content: [u8; 16],
    /// The bits in which `content` differs from that of an earlier form of the entry.
    link: u128,
}

/// The match of the names alone.
#[derive(Debug, Clone, Copy)]
pub struct Likeness {
    pub score: f64,
    pub is_weak_alias: bool,
    /// Whether two different names share only one distinctive word, or the entry's last name is absent.
    pub is_partial: bool,
    pub rarity: Rarity,
}

pub fn hash<'t>(parts: impl IntoIterator<Item = &'t [u8]>) -> [u8; 16] {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    hasher.finalize().first_chunk().copied().unwrap_or_default()
}

/// Returns the values of a qualifier.
pub fn values<'e>(entry: &'e ListEntry, name: &str) -> impl Iterator<Item = &'e str> + use<'e> {
    let text = entry.qualifiers.get(name).map_or("", String::as_str);
    text.split([';', '|']).map(str::trim).filter(|value| !value.is_empty())
}

fn countries(text: &str) -> Vec<Box<str>> {
    let code = |text: &str| country_code(text).map(Box::from);
    let parts = || text.split(',').filter_map(|it| code(it).or_else(|| fold_country(it))).collect();
    code(text).map_or_else(parts, |code| vec![code])
}

/// Returns a sentence about the first qualifier of an entry that cannot be read.
pub fn find_unread(entry: &ListEntry) -> Option<String> {
    let find = |name: &str, is_read: &dyn Fn(&str) -> bool, advice: &str| {
        let text = values(entry, name).find(|text| !is_read(text))?;
        Some(format!("{name} {text:?} of {:?} lowers no score: write {advice}", entry.value))
    };
    let is_country = |text: &str| countries(text).iter().all(|code| code.len() == 2);
    find("type", &|it| PartyType::parse(it).is_some(), "person, company or vessel")
        .or_else(|| {
            find("born", &|it| Birth::parse(it).is_some(), "1970-01-31, 1970 or 1968..1972")
        })
        .or_else(|| find("country", &is_country, "its code"))
}

/// Lets the hits of an entry keep the keys that they had with its earlier form, and so their
/// dismissals. The link is a difference of two hashes, so any later edit of the entry ends it.
pub fn link_dismissals(entry: &mut ListEntry, earlier: &ListEntry) {
    let old = Particulars::of_entry(earlier, EvaluationVersion::V5);
    let new = Particulars::of_entry(entry, EvaluationVersion::V5);

    let link = u128::from_be_bytes(old.content) ^ old.link ^ u128::from_be_bytes(new.content);
    if link != 0 {
        entry.qualifiers.insert(LINK.to_owned(), format!("{link:032x}"));
    }
}

impl Particulars {
    pub fn of_entry(entry: &ListEntry, version: EvaluationVersion) -> Self {
        let mut content = vec![entry.value.trim()];
        for name in
            ["id", "type", "born", "country", "identifier", "aliases", "weak_aliases", "programme"]
        {
            content.push("");
            let start = content.len();
            content.extend(values(entry, name));
            content[start..].sort_unstable();
        }
        // The birth that cannot be read may be the right one.
        let births: Option<_> = values(entry, "born").map(Birth::parse).collect();
        let identifiers = values(entry, "identifier").flat_map(|text| text.split(','));
        let party_type = entry.qualifiers.get("type").and_then(|text| PartyType::parse(text));
        let has_kinds = version >= EvaluationVersion::V5;
        let read_number = |text: &str| {
            if has_kinds { Number::parse(text, party_type) } else { Number::plain(text) }
        };
        let link = entry.qualifiers.get(LINK).filter(|_| has_kinds);
        Self {
            party_type,
            link: link.and_then(|text| u128::from_str_radix(text, 16).ok()).unwrap_or_default(),
            births: births.unwrap_or_default(),
            countries: values(entry, "country").flat_map(countries).collect(),
            identifiers: identifiers.filter_map(read_number).collect(),
            content: hash(content.into_iter().map(str::as_bytes)),
        }
    }

    pub fn of_query(query: &NameQuery<'_>, as_of: TimestampMs, version: EvaluationVersion) -> Self {
        // A placeholder or a slip of the century must not clear a listed person.
        let is_possible = |birth: &Birth| {
            birth.years.0 > 1900 && i64::from(birth.years.0) <= 1970 + as_of.0 / YEAR_MS
        };
        let NameQuery { name, party_type, born, country, identifier, .. } = *query;
        let content = [Some(name), party_type.map(PartyType::as_str), born, country, identifier];
        let mut own = Self {
            party_type,
            births: born.and_then(Birth::parse).filter(is_possible).into_iter().collect(),
            countries: country.map(countries).unwrap_or_default().into(),
            identifiers: identifier.and_then(Number::plain).into_iter().collect(),
            content: hash(content.map(|text| text.unwrap_or_default().trim().as_bytes())),
            link: 0,
        };
        if version >= EvaluationVersion::V5 {
            own.read_several(query);
        }
        own
    }

    /// Reads all countries and numbers of a query. A single text may have several, as in a list.
    fn read_several(&mut self, query: &NameQuery<'_>) {
        let texts = query.countries.iter().map(String::as_str).chain(query.country);
        let mut codes: Vec<_> =
            texts.flat_map(|text| text.split([';', '|'])).flat_map(countries).collect();
        codes.sort_unstable();
        codes.dedup();
        self.countries = codes.into();

        // A comma may separate two numbers, or the thousands of one.
        let texts = query.identifiers.iter().map(String::as_str).chain(query.identifier);
        let texts = texts.flat_map(|text| text.split([';', '|']));
        let parts =
            texts.clone().filter(|text| text.contains(',')).flat_map(|text| text.split(','));
        let texts = texts.chain(parts.filter(|part| part.len() > 3));
        let numbers = texts.flat_map(|text| Number::parse_all(text, query.party_type));
        self.identifiers = numbers.take(NUMBERS_MAX + 1).collect();

        // A party without the arrays keeps its hash, and so its dismissals.
        let further = query.countries.iter().chain(query.identifiers);
        let mut further: Vec<&[u8]> = further.map(|text| text.trim().as_bytes()).collect();
        if !further.is_empty() {
            further.sort_unstable();
            further.push(&self.content);
            self.content = hash(further);
        }
    }

    /// Returns whether a query has too many numbers to compare them all.
    pub fn is_cut(&self) -> bool {
        self.identifiers.len() > NUMBERS_MAX
    }

    /// Returns an entry's part of the key of a hit. An equal number may be one that the earlier
    /// form lacked, so the link does not hold then.
    pub fn content_for(&self, party: &Self) -> [u8; 16] {
        if self.link == 0 || party.compare_numbers(self) > Some(Agreement::Different) {
            return self.content;
        }
        (u128::from_be_bytes(self.content) ^ self.link).to_be_bytes()
    }

    /// Returns the strongest evidence of all pairs of numbers.
    fn compare_numbers(&self, entry: &Self) -> Option<Agreement> {
        let best =
            |own: &Number| entry.identifiers.iter().filter_map(|listed| own.compare(listed)).max();
        self.identifiers.iter().filter_map(best).max()
    }

    /// Returns whether an equal number counts although the types differ. A sole trader uses the
    /// owner's tax number.
    pub fn shares_number_across_types(&self, entry: &Self) -> bool {
        let is_trader = self.party_type == Some(PartyType::Company)
            && entry.party_type == Some(PartyType::Person);
        match self.compare_numbers(entry) {
            Some(Agreement::Unique(_)) => true,
            Some(Agreement::Long) => is_trader && self.shares_country(entry) != Some(false),
            _ => false,
        }
    }

    /// Returns whether the types allow a match.
    pub fn may_be(&self, entry: &Self) -> bool {
        self.party_type.zip(entry.party_type).is_none_or(|(own, listed)| own == listed)
    }

    pub fn has_birth_of(&self, entry: &Self) -> bool {
        self.births.iter().any(|own| entry.births.contains(own))
    }

    /// Returns `None` if a country is absent, or is no known one and so may be the other.
    pub fn shares_country(&self, entry: &Self) -> Option<bool> {
        let is_known =
            |of: &Self| !of.countries.is_empty() && of.countries.iter().all(|it| it.len() == 2);
        let is_shared = self.countries.iter().any(|own| entry.countries.contains(own));
        (is_shared || (is_known(self) && is_known(entry))).then_some(is_shared)
    }

    /// Returns the share by which the births raise a score, their factor on it, and the reason.
    fn compare_births(&self, entry: &Self) -> Option<(f64, f64, &'static str)> {
        let own = self.births.first()?;
        Some(match entry.births.iter().map(|birth| own.years_from(*birth)).min()? {
            0 if own.day.is_some() && entry.births.contains(own) => (0.5, 1.0, "the same day"),
            0 if entry.births.iter().any(|birth| own.may_be(*birth)) => {
                (0.25, 1.0, "the same year")
            }
            0 => (0.0, 0.9, "another day of the year"),
            1..=2 => (0.0, 0.85, "up to 2 years apart"),
            3..=5 => (0.0, 0.75, "up to 5 years apart"),
            _ => (0.0, 0.6, "more than 5 years apart"),
        })
    }

    /// Returns the type. If neither side states one, a birth marks a person.
    pub fn likely_type(&self, other: &Self) -> Option<PartyType> {
        let born = (!self.births.is_empty()).then_some(PartyType::Person);
        self.party_type.or(other.party_type).or(born)
    }

    /// Returns whether the days of birth are equal, perhaps with day and month swapped.
    fn has_birthday_of(&self, entry: &Self) -> bool {
        self.births.iter().filter(|own| own.day.is_some()).any(|own| {
            let swapped = Birth { day: own.day.map(|(month, day)| (day, month)), ..*own };
            entry.births.contains(own) || entry.births.contains(&swapped)
        })
    }

    /// Returns each year in which the birth may be.
    pub fn years(&self) -> impl Iterator<Item = u32> {
        let years = self.births.iter().flat_map(|birth| birth.years.0..=birth.years.1);
        years.map(|year| u32::from(year.unsigned_abs()))
    }

    /// Returns the factor by which an entry's birth raises its rank as a candidate.
    pub fn rank_birth(&self, entry: &Self) -> f32 {
        let may_be = |own: &Birth| entry.births.iter().any(|listed| own.may_be(*listed));
        if self.has_birthday_of(entry) {
            10.0
        } else if self.births.iter().any(may_be) {
            1.4
        } else {
            1.0
        }
    }

    /// Returns the points of evidence that births and countries add to a common name.
    fn count_points(&self, entry: &Self, rarity: Rarity) -> i32 {
        let country = i32::from(self.shares_country(entry) == Some(true));
        let Some(own) = self.births.first().filter(|_| !entry.births.is_empty()) else {
            // Leaving out the birth or a middle name must not clear a listed person.
            let omits_birth = self.births.is_empty() && self.party_type != Some(PartyType::Company);
            return country + i32::from(omits_birth || rarity.lacks_only_middle);
        };

        let points = |listed: &Birth| {
            let years = own.years_from(*listed);
            // Registers write 1 January for an unknown day.
            let is_placeholder = years == 0 && [own.day, listed.day].contains(&Some((1, 1)));
            let is_slip = years <= 1 && own.day.is_some() && own.day == listed.day;

            if own.may_be(*listed) {
                1
            } else if is_placeholder || is_slip {
                0
            } else {
                -1
            }
        };
        country + entry.births.iter().map(points).max().unwrap_or(0)
    }

    /// Returns the score that the rarity of a person's name sets in place of `score`, with the reason.
    fn weigh_person(
        &self,
        entry: &Self,
        names: Likeness,
        score: f64,
    ) -> Option<(f64, &'static str)> {
        if self.has_birthday_of(entry) {
            let is_raised =
                names.rarity.suffices_with_birthday && !names.is_weak_alias && score < REVIEW;
            return is_raised.then_some((REVIEW, "the birthday and a part of the name are equal"));
        }

        let points = names.rarity.common_points? + self.count_points(entry, names.rarity);
        let (most, detail) = if points < COMMON_POINTS_MIN {
            (DOUBTFUL, "a common name needs more evidence")
        } else {
            // A list of bare names has nothing else that could settle a match.
            self.likely_type(entry).or(entry.likely_type(self))?;
            (UNSETTLED_MAX, "a common name settles nothing without the birthday")
        };
        (score > most).then_some((most, detail))
    }

    /// Returns the score of a query against an entry. `note` gets each step with the score after it.
    pub fn qualify(
        &self,
        entry: &Self,
        names: Likeness,
        note: &mut dyn FnMut(&'static str, &str, f64),
    ) -> f64 {
        let mut step = |kind, detail: &str, score: f64| {
            note(kind, detail, score);
            score
        };
        let mut score = names.score;
        if let Some((corrected, detail)) = names.rarity.correction {
            score = step("rarity", detail, corrected);
        }

        let is_similar = score >= SIMILAR_FROM;
        let raised =
            |score: f64, share: f64| score + (1.0 - score) * if is_similar { share } else { 0.0 };

        if names.is_weak_alias {
            score = step("alias", "the alias is weak", score * WEAK_ALIAS);
        }
        if self.party_type.is_some() && self.party_type == entry.party_type {
            step("type", "the types are equal", score);
        }
        let shares_country = self.shares_country(entry);
        score = match shares_country {
            Some(true) => step("country", "the entry has this country", raised(score, 0.25)),
            Some(false) => step("country", "the entry has other countries", score * 0.92),
            None => score,
        };
        if let Some((share, factor, detail)) = self.compare_births(entry) {
            score = step("born", detail, raised(score, share) * factor);
        }
        if let Some((weighed, detail)) = self.weigh_person(entry, names, score) {
            score = step("rarity", detail, weighed);
        }
        if (names.is_partial || names.rarity.correction.is_some()) && score > UNSETTLED_MAX {
            score = step("words", "a part of a name settles nothing", UNSETTLED_MAX);
        }
        let Some(agreement) = self.compare_numbers(entry) else { return score };
        let (detail, score) = match (agreement, shares_country) {
            (Agreement::Different, _) => ("the identifiers differ", score * 0.9),
            (Agreement::Unique(detail), _) => (detail, 1.0),
            _ if is_similar => ("the identifiers are equal", 1.0),
            (Agreement::Long, None | Some(true))
                if self.may_be(entry) && self.compare_births(entry).is_none_or(|it| it.0 > 0.0) =>
            {
                ("the identifiers are equal", 1.0)
            }
            (Agreement::Long | Agreement::PossibleShip, _) | (Agreement::Short, Some(true)) => {
                ("the identifiers are equal, and the names are not", NUMBER_ALONE)
            }
            (Agreement::Short, _) => ("a short number alone says nothing", score),
        };
        step("identifier", detail, score)
    }
}

/// The births of a list by country, which can rule out a person whose name cannot be compared.
#[derive(Debug, Clone, Default)]
pub struct Births {
    by_country: HashMap<Box<str>, Vec<Birth>>,
    /// The days of the entries without a country.
    days: std::collections::HashSet<(i16, (i8, i8))>,
    people: usize,
    dated: usize,
}

impl Births {
    pub fn add(&mut self, entry: &Particulars) {
        self.people += usize::from(matches!(entry.party_type, None | Some(PartyType::Person)));
        self.dated += usize::from(!entry.births.is_empty());
        for birth in &entry.births {
            self.days.extend(
                birth.day.filter(|_| entry.countries.is_empty()).map(|day| (birth.years.0, day)),
            );
            for country in &entry.countries {
                self.by_country.entry(country.clone()).or_default().push(*birth);
            }
        }
    }

    /// Returns whether nobody on the list may have the query's birth and its country.
    /// That says little unless nine of ten people have a birth.
    pub fn rule_out(&self, query: &Particulars) -> bool {
        let ([birth], [country]) = (&*query.births, &*query.countries) else { return false };
        let mut compatriots = self.by_country.get(country).into_iter().flatten();
        10 * self.dated >= 9 * self.people
            && country.len() == 2
            && birth.day.is_some_and(|day| !self.days.contains(&(birth.years.0, day)))
            && !compatriots.any(|other| other.may_be(*birth))
    }
}
