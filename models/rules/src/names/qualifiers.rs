//! Countries and identifiers of a query and an entry, and their effect on a score.

use unicode_normalization::UnicodeNormalization;

use super::script::is_invisible;
use super::{NamePart, NameQuery};

/// Share of the distance to 1 by which an equal country raises a score.
const COUNTRY_AGREES: f64 = 0.25;
/// Factor on the score if the countries differ.
const COUNTRY_DIFFERS: f64 = 0.92;
/// Factor on the score if the identifiers differ.
const IDENTIFIER_DIFFERS: f64 = 0.90;

/// Qualifiers of a query, folded once for all candidates.
pub struct QueryQualifiers {
    pub country: Option<Box<str>>,
    pub identifier: Option<Box<str>>,
}

/// Score after the country and after the identifier. `None` means that the query or the entry has
/// no such qualifier.
pub struct QualifiedScore {
    country: Option<(bool, f64)>,
    identifier: Option<(bool, f64)>,
    /// The final score.
    pub score: f64,
}

/// Qualifiers of an entry.
#[derive(Debug, Clone, Default)]
pub struct EntryQualifiers {
    pub countries: Vec<Box<str>>,
    pub identifiers: Vec<Box<str>>,
}

impl QueryQualifiers {
    /// Folds the qualifiers of a query.
    pub fn new(query: &NameQuery<'_>) -> Self {
        Self {
            country: query.country.and_then(fold_country),
            identifier: query.identifier.and_then(fold_identifier),
        }
    }

    /// Applies the qualifiers to the score of an entry.
    pub fn qualify(&self, entry: &EntryQualifiers, base: f64) -> QualifiedScore {
        let agrees = |given: &Option<Box<str>>, listed: &[Box<str>]| {
            given.as_ref().filter(|_| !listed.is_empty()).map(|given| listed.contains(given))
        };
        let mut score = base;
        let country = agrees(&self.country, &entry.countries).map(|agrees| {
            score = if agrees {
                score + (1.0 - score) * COUNTRY_AGREES
            } else {
                score * COUNTRY_DIFFERS
            };
            (agrees, score)
        });
        let identifier = agrees(&self.identifier, &entry.identifiers).map(|agrees| {
            score = if agrees { 1.0 } else { score * IDENTIFIER_DIFFERS };
            (agrees, score)
        });
        QualifiedScore { country, identifier, score }
    }

    /// Adds the steps of the qualifiers to an explanation.
    pub fn explain(
        &self,
        entry: &EntryQualifiers,
        qualified: &QualifiedScore,
        parts: &mut Vec<NamePart>,
    ) {
        if let Some((agrees, score)) = qualified.country {
            let given = self.country.as_deref().unwrap_or_default();
            let listed = entry.countries.join(", ");
            let detail = if agrees {
                format!("{given} is of {listed}")
            } else {
                format!("{given} is not of {listed}")
            };
            parts.push(NamePart { kind: "country".into(), detail, score });
        }
        if let Some((agrees, score)) = qualified.identifier {
            let detail =
                if agrees { "the identifiers are equal" } else { "the identifiers differ" };
            parts.push(NamePart { kind: "identifier".into(), detail: detail.to_owned(), score });
        }
    }
}

/// Returns a country code in capitals, or `None` if the text is empty.
pub fn fold_country(text: &str) -> Option<Box<str>> {
    let visible: String = text.chars().filter(|char| !is_invisible(*char)).nfkc().collect();
    let text = visible.trim();
    (!text.is_empty()).then(|| text.chars().take(16).flat_map(char::to_uppercase).collect())
}

/// Returns an identifier in capitals without punctuation, or `None` if nothing is left.
pub fn fold_identifier(text: &str) -> Option<Box<str>> {
    let characters = text.nfkc().filter(|char| char.is_alphanumeric()).take(64);
    let folded: String = characters.flat_map(char::to_uppercase).collect();
    (!folded.is_empty()).then(|| folded.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qualifiers_are_normalised() {
        assert_eq!(fold_identifier(" gb-123 456/7 ").as_deref(), Some("GB1234567"));
        assert_eq!(fold_identifier("ＧＢ\u{200b}１２"), fold_identifier("gb12"));
        assert_eq!(fold_identifier(" - "), None);
        assert_eq!(fold_country(" d\u{200b}e ").as_deref(), Some("DE"));
        assert_eq!(fold_country(" "), None);
    }
}
