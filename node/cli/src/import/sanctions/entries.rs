//! The entries of an import, which the readers of all publishers fill part by part.

use std::collections::{BTreeMap, HashMap};

use indexmap::{IndexMap, IndexSet};
use verdict_config::Date;
use verdict_config::countries::country_code;
use verdict_config::csv::describe_spreadsheet_error;
use verdict_config::definition::ListEntry;
use verdict_config::party::{Birth, PartyType};
use verdict_rules::names::{NAME_BYTES_MAX, is_bic, is_wallet};

use super::numbers::Numbers;

pub const UNKNOWN_FORMAT: &str = "this is no CSV or SDN.XML of OFAC, XML of the UN, XML or CSV of the EU, CSV \
    of the UK Sanctions List or the US Consolidated Screening List, or entities.ftm.json of OpenSanctions: check the download";
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
/// The years before and after a birth that is only about right.
const CIRCA_YEARS: i16 = 2;
/// The length of a value from which the file is no publisher's.
const VALUE_BYTES_MAX: usize = 64 << 10;
/// The longest remark of the EU that is only a mark of its name.
const MARK_BYTES_MAX: usize = 50;
/// The most unread fields that are counted by their names.
const FIELDS_MAX: usize = 200;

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
    /// The kind of risk in OpenSanctions, such as `sanction` or `role.pep`.
    Topic,
    /// The list from which OpenSanctions has the entry.
    Dataset,
    /// A number whose addition ends no dismissal, such as a BIC. It joins the other numbers.
    FurtherNumber,
}

const COLUMNS: [&str; 10] = [
    "value",
    "type",
    "born",
    "country",
    "identifier",
    "programme",
    "aliases",
    "weak_aliases",
    "topics",
    "datasets",
];

/// How badly a name suits as the main name of an entry of the EU, which marks none.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NameRank {
    is_other_script: bool,
    is_translation: bool,
    is_called_alias: bool,
    /// The EU numbers names as it enters them, and the legal act has the main name first.
    number: u64,
}

/// All that the files have given so far.
#[derive(Default)]
pub struct Reading {
    /// Whether the counter-sanctions of OpenSanctions become entries.
    pub takes_counter_sanctions: bool,
    /// The CSV files whose last line has no end.
    pub unfinished: Vec<String>,
    /// The signs that somebody has edited a file.
    pub edits: IndexSet<String>,
    /// The earliest time of generation that a file states.
    pub generated_at: Option<verdict_config::TimestampMs>,
    /// The latest such time.
    pub last_generated_at: Option<verdict_config::TimestampMs>,
    entries: IndexMap<String, BTreeMap<Part, IndexSet<String>>>,
    /// What is left out, each with its count and its first example.
    ignored: BTreeMap<&'static str, (u64, String)>,
    /// The number of values in each field that screening does not compare.
    pub unread: BTreeMap<String, u64>,
    /// The first number of each document, by the id of its entry.
    pub documents: HashMap<String, Vec<String>>,
    /// The error about the first value that is absurdly long.
    pub oversized: Option<String>,
    main_names: HashMap<String, (NameRank, String)>,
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

/// Returns whether a spreadsheet has made a decimal or an error of a document's number.
fn is_spoilt_number(text: &str) -> bool {
    let is_decimal = text.ends_with(".0") || text.contains("e+");
    text.contains("E+")
        || (is_decimal && text.parse::<f64>().is_ok())
        || describe_spreadsheet_error(text).is_some()
}

impl Reading {
    pub fn ignore(&mut self, what: &'static str, example: &str) {
        self.ignored.entry(what).or_insert_with(|| (0, example.chars().take(60).collect())).0 += 1;
    }

    /// Counts a value of a field that screening does not compare.
    pub fn skip(&mut self, field: &str) {
        if let Some(count) = self.unread.get_mut(field) {
            *count += 1;
            return;
        }
        let field = if self.unread.len() < FIELDS_MAX { field } else { "others" };
        *self.unread.entry(format!("{field:.100}")).or_default() += 1;
    }

    fn insert(&mut self, id: &str, part: Part, value: String) {
        self.entries.entry(id.to_owned()).or_default().entry(part).or_default().insert(value);
    }

    fn add_numbers(&mut self, id: &str, part: Part, text: &str) {
        let Numbers { kept, dropped } = Numbers::find(text);
        let Some(first) = kept.first() else {
            return self.ignore("documents without a number", text);
        };
        if !dropped.is_empty() {
            self.ignore("dates or short figures beside a number", text);
        }
        if part == Part::Number && !is_bic(first) {
            self.documents.entry(id.to_owned()).or_default().push(first.clone());
        }

        for number in kept {
            // Evaluation version 4 takes the prefix for a part of the number.
            if let Some(digits) = number.strip_prefix("IMO").filter(|_| !is_bic(&number)) {
                self.insert(id, Part::Number, digits.trim().to_owned());
            }
            self.insert(id, Part::Number, number);
        }
    }

    /// Adds a value if OFAC's label names a number, and counts it otherwise.
    pub fn add_labelled(&mut self, id: &str, label: &str, text: &str) {
        match find_number_part(label) {
            Some(part) => self.add_of_kind(id, part, label, text),
            None => {
                self.ignore("details that are no known kind of number", &format!("{label} {text}"))
            }
        }
    }

    /// Adds a number with its publisher's word for its kind, which a BIC and an IMO number need.
    pub fn add_of_kind(&mut self, id: &str, part: Part, kind: &str, text: &str) {
        let kind = kind.to_lowercase();
        let label = match text.trim() {
            "" => return,
            _ if kind.contains("swift") => "BIC ",
            digits if kind.starts_with("imo") && digits.parse::<u32>().is_ok() => "IMO ",
            _ if kind.starts_with("kpp") => "KPP ",
            _ => "",
        };
        for text in text.split(';') {
            self.add(id, part, &[label, text].concat());
        }
    }

    /// Adds the IMO numbers, BICs and wallets of a remark. Those of a person's remark may be an employer's.
    pub fn add_remark(&mut self, id: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        self.skip("remarks");
        let has_sign =
            ["IMO", "SWIFT", "BIC", "allet", "urrency"].iter().any(|sign| text.contains(sign));
        if !has_sign || text.len() > VALUE_BYTES_MAX {
            return;
        }

        let types = self.entries.get(id).and_then(|parts| parts.get(&Part::Type));
        let is_person = types.is_none_or(|types| types.contains("person"));
        for number in Numbers::find(&text.replace(';', ",")).kept {
            let is_of_company = number.starts_with("IMO") || is_bic(&number);
            if is_wallet(&number) || (is_of_company && !is_person) {
                self.insert(id, Part::Number, number);
            }
        }
    }

    /// Adds a value as its publisher writes it. Several may be separated by `;`.
    pub fn add(&mut self, id: &str, part: Part, text: &str) {
        if text.len().max(id.len()) > VALUE_BYTES_MAX {
            let describe = || {
                format!(
                    "the entry {id:.40} has a name or another value of more than 64 KiB: check the download"
                )
            };
            self.oversized.get_or_insert_with(describe);
            return;
        }

        let is_number = matches!(part, Part::Number | Part::FurtherNumber);
        for text in text.split(|it| part != Part::Name && [';', '|'].contains(&it)) {
            if text.contains("???") || (is_number && is_spoilt_number(text)) {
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
                _ if is_number => {
                    self.add_numbers(id, part, &text);
                    continue;
                }
                _ => (
                    (text.len() <= NAME_BYTES_MAX).then(|| text.clone()),
                    "names that are too long",
                ),
            };
            let Some(value) = value else {
                self.ignore(what, &text);
                continue;
            };
            self.insert(id, part, value);
        }
    }

    /// Returns the entries, and notes on what is left out.
    pub fn finish(&mut self) -> Result<(Vec<ListEntry>, Vec<String>), String> {
        let mut notes = std::mem::take(&mut self.ofac).finish(self)?;
        for (id, (_, name)) in std::mem::take(&mut self.main_names) {
            self.add(&id, Part::Name, &name);
        }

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
        notes.extend(std::mem::take(&mut self.ignored).into_iter().map(describe));
        let advise = |edit| format!("{edit}: give the file as it was downloaded");
        notes.extend(self.edits.iter().map(advise));
        Ok((entries, notes))
    }

    /// Adds a name of the EU. `get` gives its parts by their names in the XML.
    pub fn add_eu_name<'t>(&mut self, id: &str, remark: &str, get: impl Fn(&str) -> &'t str) {
        let parts = ["firstName", "middleName", "lastName"].map(&get).join(" ");
        let name = Some(get("wholeName")).filter(|name| !name.is_empty()).unwrap_or(&parts);

        // The EU calls every name strong, and copies the UN's mark into the remark.
        let remark = remark.to_lowercase().replace('-', " ");
        // A long remark may speak of other names.
        let is_mark = remark.len() <= MARK_BYTES_MAX || remark.starts_with("low");
        let is_low = is_mark && remark.contains("low quality") && !remark.contains("good quality");
        if is_low || get("strong") == "false" {
            return self.add(id, Part::WeakAlias, name);
        }
        self.add(id, Part::Alias, name);

        let name = name.split([';', '|']).next().unwrap_or_default();
        if name.len() > NAME_BYTES_MAX || !name.contains(char::is_alphanumeric) {
            return;
        }
        let latin = name.chars().filter(char::is_ascii_alphabetic).count();
        let rank = NameRank {
            is_other_script: 2 * latin < name.chars().filter(|sign| sign.is_alphabetic()).count(),
            is_translation: !["", "EN", "en"].contains(&get("nameLanguage")),
            is_called_alias: remark.contains("quality") || remark.contains("former"),
            number: get("logicalId").parse().unwrap_or(u64::MAX),
        };
        if self.main_names.get(id).is_none_or(|(best, _)| rank < *best) {
            self.main_names.insert(id.to_owned(), (rank, name.to_owned()));
        }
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

/// Returns the part for a value if OFAC's label names a number that identifies.
pub fn find_number_part(label: &str) -> Option<Part> {
    const FURTHER: &str =
        "swift bic isin bik rsin imo inn ogrn okpo cartilla tarjeta registration resident";
    let lower = label.to_lowercase();
    let is_further = |word: &str| FURTHER.split(' ').any(|known| known == word);

    if lower.starts_with("digital currency address") {
        Some(Part::FurtherNumber)
    } else if is_document(label) {
        Some(Part::Number)
    } else {
        let is_label =
            lower.split(' ').count() <= 6 && !lower.contains("date") && !lower.contains("linked");
        (is_label && lower.split([' ', '/', ':']).any(is_further)).then_some(Part::FurtherNumber)
    }
}

fn is_document(label: &str) -> bool {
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
