//! Normal forms of the values that link units, so that two spellings of one value are equal.

mod html;
mod spellings;

use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

pub(crate) use self::spellings::is_placeholder;
pub use self::spellings::{any_query_term, without_query};
use crate::EvaluationVersion;

/// The kind of value that a field is normalised as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NormalForm {
    /// Capitals and digits.
    Iban,
    /// Digits, with `+` before a country's code.
    Phone,
    /// Small letters, without a `+tag`, and at Gmail without dots.
    Email,
    /// Host, path and query, without scheme, `www.`, port and tracking parameters.
    #[serde(alias = "web", alias = "website")]
    Url,
    /// Small words without marks and punctuation, the usual ones abbreviated.
    Address,
    /// The text of a web page, without tags, scripts and styles. `max_chars` limits that text.
    Html,
    /// The meaning of `url` from evaluation version 5 on. Earlier versions drop the whole query.
    #[serde(rename = "url", skip_deserializing)]
    #[schemars(skip)]
    UrlWithQuery,
}

const ADDRESS_WORDS: &str = "street:st saint:st road:rd avenue:ave av:ave boulevard:blvd lane:ln \
    drive:dr court:ct place:pl square:sq highway:hwy parkway:pkwy terrace:ter suite:ste \
    apartment:apt floor:fl building:bldg north:n south:s east:e west:w";

impl NormalForm {
    /// Returns the form that a flow's word means in an evaluation version.
    #[must_use]
    pub fn evaluated_by(self, version: EvaluationVersion) -> Self {
        match self {
            Self::Url | Self::UrlWithQuery if version >= EvaluationVersion::V5 => {
                Self::UrlWithQuery
            }
            Self::UrlWithQuery => Self::Url,
            other => other,
        }
    }

    /// Returns the other normal texts that a normal text links to. A hash in a list or an index cannot
    /// be rewritten, so a look-up tries each of them.
    #[must_use]
    pub fn other_spellings(self, normal: &str) -> Vec<String> {
        let mut all = match self {
            Self::Phone => spellings::of_phone(normal),
            Self::UrlWithQuery => spellings::of_url(normal),
            Self::Iban | Self::Email | Self::Url | Self::Address | Self::Html => Vec::new(),
        };
        all.retain(|spelling| spelling != normal);
        all
    }

    /// Returns the texts that a list gets for a normal text. A placeholder such as `n/a` gives none.
    #[must_use]
    pub fn listed_spellings(self, normal: String) -> Vec<String> {
        if is_placeholder(&normal) {
            return Vec::new();
        }

        let plain = (self == Self::UrlWithQuery).then(|| spellings::plain_url(&normal));
        let mut all = Vec::from_iter(plain.filter(|plain| *plain != normal));
        all.push(normal);
        all
    }

    /// Returns the normal form of a text. A second application changes nothing.
    #[must_use]
    pub fn apply(self, text: &str) -> String {
        let text = if self == Self::Html {
            html::to_text(text)
        } else {
            let visible: String = text.nfkc().filter(|it| !crate::is_invisible(*it)).collect();
            visible.trim().to_lowercase()
        };
        match self {
            Self::Iban => {
                let plain = text.replace(|it: char| !it.is_ascii_alphanumeric(), "");
                plain.trim_start_matches("iban").to_uppercase()
            }
            Self::Phone => phone(&text),
            Self::Email => email(&text),
            Self::Url => url(&text),
            Self::UrlWithQuery => spellings::with_query(url(&text), &text),
            Self::Address => address(&text),
            Self::Html => text,
        }
    }
}

fn phone(text: &str) -> String {
    let mut lead = text.chars().take_while(|it| !it.is_numeric());
    let digits = |text: &str| text.replace(|it: char| !it.is_numeric(), "");
    let number = text.trim_start_matches(|it: char| !it.is_numeric());
    let number = number.split(['x', '#']).next().unwrap_or_default();
    if !number.is_empty() && (lead.any(|it| it == '+') || digits(number).starts_with("00")) {
        return format!("+{}", digits(&number.replace("(0)", "")).trim_start_matches('0'));
    }
    digits(number)
}

fn email(text: &str) -> String {
    let text = text.rsplit('<').next().unwrap_or(text).trim_end_matches(['>', '.']);
    let Some((user, host)) = text.trim_start_matches("mailto:").rsplit_once('@') else {
        return text.to_owned();
    };
    let user = user.split('+').next().filter(|it| !it.is_empty()).unwrap_or(user);
    match host {
        "gmail.com" | "googlemail.com" => format!("{}@gmail.com", user.replace('.', "")),
        _ => format!("{user}@{host}"),
    }
}

/// Returns the domain of an e-mail address in lower case. Any other text has none, so that no other
/// part of a sensitive value can pass for a domain.
#[must_use]
pub fn email_domain(text: &str) -> Option<String> {
    /// The limit of the domain name system.
    const DOMAIN_BYTES_MAX: usize = 253;

    let (user, domain) = text.trim().trim_end_matches(['>', '.']).rsplit_once('@')?;
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|letter| letter.is_alphanumeric() || letter == '-')
    };
    let is_domain =
        domain.len() <= DOMAIN_BYTES_MAX && domain.contains('.') && domain.split('.').all(is_label);

    (is_domain && !user.is_empty()).then(|| domain.to_lowercase())
}

/// The path stays, because many shops share the host of one marketplace.
fn url(text: &str) -> String {
    let text = text.split(['?', '#']).next().unwrap_or(text);
    let text = text.split_once("://").filter(|it| !it.0.contains('/')).map_or(text, |it| it.1);
    let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let host = host.rsplit('@').next().and_then(|it| it.split(':').next()).unwrap_or(host);
    [host.trim_start_matches("www.").trim_end_matches('.'), path.trim_end_matches('/')].concat()
}

fn address(text: &str) -> String {
    let letters = text.nfd().filter(|it| !is_combining_mark(*it) && !['\'', '’'].contains(it));
    let plain = letters.nfc().collect::<String>().replace('ß', "ss").replace("strasse", "str");
    let words = plain.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty());
    let short = |word: &str| {
        ADDRESS_WORDS.split(' ').find_map(|pair| pair.strip_prefix(word)?.strip_prefix(':'))
    };
    words.map(|word| short(word).unwrap_or(word)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::NormalForm::*;

    #[test]
    fn only_an_address_has_a_domain() {
        for address in ["ann@mail.example", " Ann <a@b@Mail.Example> ", "ann@mail.example."] {
            assert_eq!(super::email_domain(address).as_deref(), Some("mail.example"), "{address}");
        }
        for text in ["", "ann.lee", "@ann.lee", "ann@", "ann@lee", "a@b.example (Ann Lee)"] {
            assert_eq!(super::email_domain(text), None, "{text}");
        }
    }

    #[test]
    fn spellings_of_one_value_become_equal() {
        for (form, text, normal) in [
            (Iban, "IBAN: de89 3704\u{a0}0044-05", "DE893704004405"),
            (Phone, "0044 (0)20 7946-0958 ext. 2", "+442079460958"),
            (Phone, "Fax (020) 7946", "0207946"),
            (Email, "Ann <A.Nn+shop@GoogleMail.com>", "ann@gmail.com"),
            (Email, "a.nn@example.com", "a.nn@example.com"),
            (Url, "HTTPS://www.Example.com:443/shop/?a=1", "example.com/shop"),
            (UrlWithQuery, "a.example/p/?utm_source=x&id=1&fbclid=2#top", "a.example/p?id=1"),
            (UrlWithQuery, "a.example?b=2&amp;A=1&c=", "a.example?a=1&b=2"),
            (UrlWithQuery, "a.example/?gclid=1", "a.example"),
            (UrlWithQuery, "?id=1", ""),
            (Address, "12, High Street\nZürich", "12 high st zurich"),
        ] {
            assert_eq!([form.apply(text), form.apply(normal)], [normal; 2]);
        }
    }
}
