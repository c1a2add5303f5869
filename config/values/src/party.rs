//! Parties: the company and the people behind a request, as lists of names are searched for them.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;

use crate::Code;

/// Maximum number of parties of a field without `max_items`.
const PARTIES_DEFAULT: u32 = 20;
/// The largest `max_items` of a field of parties.
pub const PARTIES_MAX: u32 = 100;
/// Maximum length of a party's texts in a field without `max_chars`.
pub const PARTY_CHARS_DEFAULT: u32 = 300;
/// Maximum number of `countries` of a party, and of its `identifiers`.
pub const PARTY_VALUES_MAX: usize = 20;

/// A person, company or vessel.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `name`")]
pub struct Party {
    /// The name, in any script and order.
    pub name: String,
    /// The type. Entries of another type never match.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub party_type: Option<PartyType>,
    /// The birth: `1970-01-31`, `1970-01` or `1970`.
    #[serde(default, deserialize_with = "text_or_number", skip_serializing_if = "Option::is_none")]
    pub born: Option<String>,
    /// A country, as a code or a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub country: Option<String>,
    /// Further countries, at most 20.
    #[serde(default, deserialize_with = "texts", skip_serializing_if = "Vec::is_empty")]
    pub countries: Vec<String>,
    /// A passport, tax or registration number, an IMO number, a BIC, an ISIN or a wallet.
    #[serde(default, deserialize_with = "text_or_number", skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
    /// Further numbers, at most 20.
    #[serde(default, deserialize_with = "texts", skip_serializing_if = "Vec::is_empty")]
    pub identifiers: Vec<String>,
    /// The role, for people. It changes no score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
}

fn text_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Json::deserialize(deserializer)? {
        Json::Null => Ok(None),
        Json::String(text) => Ok(Some(text).filter(|text| !text.trim().is_empty())),
        Json::Number(number) => Ok(Some(number.to_string())),
        _ => Err(serde::de::Error::custom(
            "`born` and `identifier` are texts; several numbers go into `identifiers`",
        )),
    }
}

fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let read = |item: Json| text_or_number(item).transpose();
    let texts = match Json::deserialize(deserializer)? {
        Json::Null => Some(Vec::new()),
        Json::Array(items) => items.into_iter().filter_map(read).map(Result::ok).collect(),
        _ => None,
    };
    texts.ok_or_else(|| {
        serde::de::Error::custom("`countries` and `identifiers` are arrays of texts")
    })
}

/// The type of a party or of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PartyType {
    /// A human being.
    Person,
    /// A company or any other organisation.
    Company,
    /// A ship or an aircraft.
    Vessel,
}

impl PartyType {
    /// Reads the word that a list or its publisher has for a type.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim().to_lowercase().as_str() {
            "person" | "individual" => Some(Self::Person),
            "company" | "entity" | "enterprise" | "organization" | "organisation" => {
                Some(Self::Company)
            }
            "vessel" | "ship" | "aircraft" | "airplane" => Some(Self::Vessel),
            _ => None,
        }
    }

    /// Returns the type as requests have it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Person => "person",
            Self::Company => "company",
            Self::Vessel => "vessel",
        }
    }
}

/// A birth, as exactly as it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Birth {
    /// The first and the last possible year.
    pub years: (i16, i16),
    /// Month and day.
    pub day: Option<(i8, i8)>,
}

impl Birth {
    /// Reads `1970-01-31`, `1970-01`, `1970` or `1968..1972`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let year = |text: &str| text.parse().ok().filter(|year| (1850..2200).contains(year));
        let text = text.trim();
        if let Some((first, last)) = text.split_once("..") {
            let years = (year(first)?, year(last)?);
            return (years.0 <= years.1).then_some(Self { years, day: None });
        }
        let mut parts = text.splitn(3, '-');
        let year = year(parts.next()?)?;
        let month = parts.next().map(str::parse).transpose().ok()?;
        let day = parts.next().map(str::parse).transpose().ok()?;
        jiff::civil::Date::new(year, month.unwrap_or(1), day.unwrap_or(1)).ok()?;
        Some(Self { years: (year, year), day: month.zip(day) })
    }

    /// Returns the least number of years between two births.
    #[must_use]
    pub fn years_from(self, other: Self) -> i16 {
        (self.years.0 - other.years.1).max(other.years.0 - self.years.1).max(0)
    }

    /// Returns whether both may be the same day.
    #[must_use]
    pub fn may_be(self, other: Self) -> bool {
        self.years_from(other) == 0 && self.day.zip(other.day).is_none_or(|(own, its)| own == its)
    }
}

impl Party {
    /// Checks the birth and the lengths.
    ///
    /// # Errors
    /// What is wrong, without the value.
    pub fn check(&self, chars_max: u32) -> Result<(), String> {
        if self.countries.len().max(self.identifiers.len()) > PARTY_VALUES_MAX {
            return Err(format!(
                "a party has at most {PARTY_VALUES_MAX} `countries` and as many `identifiers`"
            ));
        }

        let texts = [&self.country, &self.identifier, &self.role].into_iter().flatten();
        let texts = texts.chain(&self.countries).chain(&self.identifiers);
        if texts.chain([&self.name]).any(|text| text.chars().count() > chars_max as usize) {
            return Err(format!("a text has at most {chars_max} characters"));
        }
        if self.name.trim().is_empty() {
            return Err("`name` is empty".to_owned());
        }
        match self.born.as_deref().map(Birth::parse) {
            Some(None) => {
                Err("`born` is a date like 1970-01-31, or a year from 1850 on".to_owned())
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn read_parties(
    items: &[Json],
    max_items: Option<u32>,
    max_chars: Option<u32>,
) -> Result<Box<[Party]>, (Code, String)> {
    let limit = max_items.unwrap_or(PARTIES_DEFAULT);
    if items.len() > limit as usize {
        return Err((Code::LimitExceeded, format!("at most {limit} parties, got {}", items.len())));
    }
    let read = |item: &Json| {
        let keys = item.as_object().ok_or("expected an object with `name`")?;
        let party = Party::deserialize(keys).map_err(|error| error.to_string())?;
        party.check(max_chars.unwrap_or(PARTY_CHARS_DEFAULT)).map(|()| party)
    };
    let invalid = |at, cause: String| (Code::InvalidValue, format!("party {at}: {cause:.200}"));
    items.iter().enumerate().map(|(at, item)| read(item).map_err(|it| invalid(at, it))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Field, FieldType, Schema};

    #[test]
    fn arrays_are_bounded() {
        let fields = [("parties".to_owned(), Field::plain(FieldType::Parties))].into();
        let is_read = |count: usize| {
            let input = json!({ "parties": [{ "name": "Ora", "identifiers": vec![7; count] }] });
            Schema::new(&fields).read(input.as_object().unwrap()).is_ok()
        };

        assert!(is_read(20));
        assert!(!is_read(21));
    }
}
