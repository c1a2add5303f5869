//! The entries of an import, which the readers of all publishers fill part by part.

use std::collections::BTreeMap;

use indexmap::{IndexMap, IndexSet};
use verdict_config::Date;
use verdict_config::countries::country_code;
use verdict_config::definition::ListEntry;
use verdict_config::party::{Birth, PartyType};
use verdict_rules::names::NAME_BYTES_MAX;

pub const UNKNOWN_FORMAT: &str = "this is no CSV or SDN.XML of OFAC, XML of the UN, XML or CSV of the EU, CSV \
    of the UK Sanctions List, or entities.ftm.json of OpenSanctions: check the download";
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
/// The years before and after a birth that is only about right.
const CIRCA_YEARS: i16 = 2;

/// The parts of an entry, in the order of the list's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Name,
    Type,
    Born,
    Country,
    Number,
    Programme,
    Alias,
    WeakAlias,
}

const COLUMNS: [&str; 8] =
    ["value", "type", "born", "country", "identifier", "programme", "aliases", "weak_aliases"];

/// All that the files have given so far.
#[derive(Default)]
pub struct Reading {
    /// The CSV files whose last line has no end.
    pub unfinished: Vec<String>,
    /// The earliest time of generation that a file states.
    pub generated_at: Option<verdict_config::TimestampMs>,
    entries: IndexMap<String, BTreeMap<Part, IndexSet<String>>>,
    /// What is left out, each with its count and its first example.
    ignored: BTreeMap<&'static str, (u64, String)>,
    pub ofac: super::csv_files::OfacFiles,
}

/// Returns the years of a text, and its month and day if it has them. The day comes first unless the year does.
fn date_parts(text: &str) -> (Vec<i16>, Option<(i16, i16)>) {
    let text = text.to_lowercase();
    let numbers: Vec<i16> =
        text.split(|it: char| !it.is_ascii_digit()).flat_map(str::parse).collect();
    let named = (1..).zip(MONTHS).find(|(_, name)| text.contains(name)).map(|(month, _)| month);
    let day = match (&numbers[..], named) {
        (&[1000..=9999, month, day, ..] | &[day, month, 1000..=9999, ..], None)
        | (&[day, 1000..=9999], Some(month)) => Some((month, day)),
        _ => None,
    };
    (numbers.into_iter().filter(|year| (1850..2200).contains(year)).collect(), day)
}

/// Reads a whole date in any publisher's spelling.
pub fn date(text: &str) -> Option<Date> {
    let (years, day) = date_parts(text);
    let (month, day) = day?;
    format!("{}-{month:02}-{day:02}", years.first()?).parse().ok()
}

fn birth(text: &str) -> Option<String> {
    let years = date_parts(text).0;
    let margin = if text.contains("circa") { CIRCA_YEARS } else { 0 };
    let (first, last) = (years.iter().min()? - margin, years.iter().max()? + margin);
    let written = match date(text) {
        _ if first < last => format!("{first}..{last}"),
        Some(date) if years.len() == 1 => date.to_string(),
        _ => first.to_string(),
    };
    Birth::parse(&written).map(|_| written)
}

/// Returns the number in a text such as "Passport RL 0123 (Lebanon) issued 2001".
fn number(text: &str) -> Option<String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let has_digit = |word: &str| word.contains(|it: char| it.is_ascii_digit());
    let is_series = |word: &str| {
        let is_label =
            ["ID", "NO", "SSN", "RFC", "RTN", "INN", "TIN", "VAT", "NIT", "RUC"].contains(&word);
        word.len() <= 3 && word.bytes().all(|it| it.is_ascii_uppercase()) && !is_label
    };
    let first = words.iter().position(|word| has_digit(word))?;
    let start = first - usize::from(first > 0 && is_series(words[first - 1]));
    let parts = words[start..]
        .iter()
        .take_while(|it| (has_digit(it) || is_series(it)) && !it.starts_with('('));
    let joined = parts.copied().collect::<Vec<_>>().join(" ");
    Some(joined.trim_matches(|it: char| !it.is_alphanumeric()).to_owned())
        .filter(|it| it.len() >= 3)
}

impl Reading {
    pub fn ignore(&mut self, what: &'static str, example: &str) {
        self.ignored.entry(what).or_insert_with(|| (0, example.chars().take(60).collect())).0 += 1;
    }

    /// Adds a value as its publisher writes it. Several may be separated by `;`.
    pub fn add(&mut self, id: &str, part: Part, text: &str) {
        for text in text.split(|it| part != Part::Name && [';', '|'].contains(&it)) {
            if text.contains("???") || (part == Part::Number && text.contains("E+")) {
                self.ignore(
                    "values that a spreadsheet has spoilt (it may also have turned dates)",
                    text,
                );
                continue;
            }
            let text =
                text.replace([';', '|'], ",").split_whitespace().collect::<Vec<_>>().join(" ");
            if !text.contains(char::is_alphanumeric) || ["-0-", "00", "na"].contains(&text.as_str())
            {
                continue;
            }
            let (value, what) = match part {
                Part::Born if date_parts(&text).1.is_some_and(|(month, _)| month > 12) => {
                    (None, "births with the month first (others may be misread)")
                }
                _ if id.is_empty() => (None, "values without the id of an entry"),
                Part::Type => {
                    (PartyType::parse(&text).map(|it| it.as_str().to_owned()), "unknown types")
                }
                Part::Born => (birth(&text), "births without a Gregorian year"),
                Part::Country => {
                    (country_code(&text).map(str::to_owned), "places that are no country")
                }
                Part::Number => (number(&text), "documents without a number"),
                _ => (
                    (text.len() <= NAME_BYTES_MAX).then(|| text.clone()),
                    "names that are too long",
                ),
            };
            let Some(value) = value else {
                self.ignore(what, &text);
                continue;
            };
            let values = self.entries.entry(id.to_owned()).or_default().entry(part).or_default();
            // People give the number of a ship with its prefix and without it.
            values.extend(
                value
                    .strip_prefix("IMO")
                    .filter(|_| part == Part::Number)
                    .map(|it| it.trim().to_owned()),
            );
            values.insert(value);
        }
    }

    /// Returns the entries, and notes on what is left out.
    pub fn finish(mut self) -> Result<(Vec<ListEntry>, Vec<String>), String> {
        let mut notes = std::mem::take(&mut self.ofac).finish(&mut self)?;
        let mut entries = Vec::new();
        for (id, mut parts) in std::mem::take(&mut self.entries) {
            let mut take = |part| parts.remove(&part).unwrap_or_default();
            let mut names: IndexSet<String> =
                take(Part::Name).into_iter().chain(take(Part::Alias)).collect();
            let mut weak = &take(Part::WeakAlias) - &names;
            let Some(value) = names.shift_remove_index(0).or_else(|| weak.shift_remove_index(0))
            else {
                self.ignore("entries without a name", &id);
                continue;
            };
            parts.extend([(Part::Alias, names), (Part::WeakAlias, weak)]);
            let mut qualifiers = IndexMap::from([("id".to_owned(), id)]);
            for (part, mut values) in parts.into_iter().filter(|(_, values)| !values.is_empty()) {
                values.sort_unstable();
                qualifiers
                    .insert(COLUMNS[part as usize].to_owned(), Vec::from_iter(values).join(";"));
            }
            entries.push(ListEntry { value, expires: None, comment: None, qualifiers });
        }
        let describe =
            |(what, (count, example))| format!("left out: {count} {what}, such as {example:?}");
        let warn = |file| format!("{file} ends inside a line, so it may be cut: download it again");
        notes.extend(self.unfinished.iter().map(warn));
        notes.extend(self.ignored.into_iter().map(describe));
        Ok((entries, notes))
    }

    /// Adds a birth of the EU. `get` gives its parts by their names in the XML.
    pub fn add_eu_birth<'t>(&mut self, id: &str, get: impl Fn(&str) -> &'t str) {
        let years = ["year", "yearRangeFrom", "yearRangeTo"].map(&get).join(" ");
        let text = Some(get("birthdate")).filter(|it| !it.is_empty()).unwrap_or(years.trim());
        let is_circa =
            ["true", "yes"].contains(&get("circa").to_lowercase().as_str()) && !text.is_empty();
        self.add(id, Part::Born, &[if is_circa { "circa " } else { "" }, text].concat());
    }
}

/// Returns the EU's reference number. Older files have only a plain one, which OFAC may have too.
pub fn eu_id(reference: &str, logical: &str) -> String {
    if reference.is_empty() { format!("EU.{logical}") } else { reference.to_owned() }
}

/// Returns whether OFAC's label of a value names a number that identifies.
pub fn is_document(label: &str) -> bool {
    const OTHERS: &str =
        "phone fax date model sanction order email website linked pob address prohibited";
    const SIGNS: &str = "passport number numero no. # id cedula licen code mmsi ssn fein rfc rtn credencial matricula";
    let label = label.to_lowercase();
    let has = |signs: &str| {
        signs.split(' ').any(|sign| label.split(' ').any(|word| word.starts_with(sign)))
    };
    !OTHERS.split(' ').any(|word| label.contains(word))
        && (has(SIGNS) || label.matches('.').count() >= 3)
}
