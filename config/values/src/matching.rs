//! The values that an entry of a list matches: its other spellings, and the members of a network, a
//! BIN range or a domain.
//!
//! Any map of texts can serve as the index. It holds each entry under its [`canonical`] form and its
//! [`range_keys`]. A look-up tries the value's canonical form, and then [`Patterns::find`].
//! Records replay with these rules, so a change needs a new evaluation version.

mod bins;
mod domains;
mod networks;
mod numbers;

use std::borrow::Cow;

use self::bins::BinRange;
pub use self::networks::{NetworkLengths, network_of, parse_address, parse_network};
use crate::cell::split_name;
use crate::csv::describe_spreadsheet_error;

/// The kind of value that a list is compared with. The digits of a BIN look like those of any id, so
/// only names can tell them apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Subject {
    /// IP addresses.
    Address,
    /// The first digits of card numbers.
    Bin,
    /// Domains, or e-mail and web addresses.
    Domain,
    /// Any other value.
    #[default]
    Other,
}

impl Subject {
    /// Returns the subject of the first name that has one, such as `card_bin` or `blocked_ips`.
    #[must_use]
    pub fn from_names(names: &[&str]) -> Self {
        let mut words = names.iter().flat_map(|name| split_name(name));
        words.find_map(|word| Self::from_word(&word)).unwrap_or_default()
    }

    fn from_word(word: &str) -> Option<Self> {
        match word.strip_suffix('s').unwrap_or(word) {
            "ip" | "ipv" | "cidr" => Some(Self::Address),
            "bin" | "iin" => Some(Self::Bin),
            "domain" | "email" | "mail" | "host" | "hostname" | "url" | "site" | "website"
            | "referer" | "referrer" => Some(Self::Domain),
            _ => None,
        }
    }
}

/// Returns the one spelling of an address, a network, a range, a whole number or a domain. Any other
/// text is only trimmed. Entries and values both take this form.
#[must_use]
pub fn canonical(text: &str) -> Cow<'_, str> {
    let text = text.trim();
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Cow::Borrowed(text);
    }

    networks::canonical(text)
        .or_else(|| BinRange::parse(text).map(|range| range.to_string().into()))
        .or_else(|| numbers::canonical(text))
        .or_else(|| domains::canonical(text))
        .unwrap_or(Cow::Borrowed(text))
}

/// Returns the further keys of a canonical entry: the at most 254 networks or prefixes that make up a
/// range. Other entries have none.
#[must_use]
pub fn range_keys(entry: &str) -> Vec<String> {
    let keys = BinRange::parse(entry).map(|range| range.keys());
    keys.or_else(|| networks::range_keys(entry)).unwrap_or_default()
}

/// Returns whether an entry stands for one value, so that its hash can replace it. A network, a range,
/// a BIN and a domain stand for many.
#[must_use]
pub fn is_single(entry: &str, subject: Subject) -> bool {
    let plain = canonical(entry);
    // A user name such as `anna.berg` has the shape of a domain.
    let is_domain = domains::is_domain(&plain)
        && (subject == Subject::Domain || domains::has_usual_ending(&plain));
    // `@anna.berg` may be a handle.
    let is_handle = entry.trim().starts_with('@')
        && subject != Subject::Domain
        && !domains::has_usual_ending(&plain);
    let is_wildcard = domains::is_wildcard(&plain) && !is_handle;
    let is_bin = subject == Subject::Bin && bins::is_bin(&plain);
    let is_network = networks::parse_subnet(&plain).is_some();

    !is_domain && !is_wildcard && !is_bin && !is_network && range_keys(&plain).is_empty()
}

/// Returns whether `has_entry` accepts a domain of an e-mail address. A list may have hashed that domain,
/// because it looks like a user's name.
pub fn find_mail_domain(value: &str, mut has_entry: impl FnMut(&str) -> bool) -> bool {
    let is_address = value.contains('@') && !value.contains('/');
    is_address && domains::find(value, Subject::Domain, &mut has_entry)
}

/// Returns why an entry can never match, and what to write.
#[must_use]
pub fn describe_dead_entry(entry: &str, subject: Subject) -> Option<&'static str> {
    let entry = entry.trim();
    if !entry.is_empty() && entry.chars().all(crate::is_invisible) {
        return Some("it has only invisible characters: write a value, or remove the entry");
    }

    let as_bin = || (subject == Subject::Bin).then(|| bins::describe_mistake(&canonical(entry)))?;
    let as_domain = || (subject == Subject::Domain).then(|| domains::describe_mistake(entry))?;
    describe_spreadsheet_error(entry)
        .or_else(|| networks::describe_mistake(entry, subject == Subject::Address))
        .or_else(as_bin)
        .or_else(as_domain)
}

/// The kinds of keys in an index, so that a look-up tries only those that can exist. A kind may stay
/// after its last key has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Patterns {
    /// One bit for each prefix length of an IPv4 network.
    v4_lengths: u128,
    /// One bit for each prefix length of an IPv6 network.
    v6_lengths: u128,
    has_bin_ranges: bool,
    has_long_bins: bool,
    has_domains: bool,
}

impl Patterns {
    /// The patterns of an index whose keys are unknown. An IPv6 address then takes 128 look-ups.
    pub const ALL: Self = Self {
        v4_lengths: u128::MAX,
        v6_lengths: u128::MAX,
        has_bin_ranges: true,
        has_long_bins: true,
        has_domains: true,
    };

    /// Notes a key of the index: a canonical entry, or one of its [`range_keys`].
    pub fn add(&mut self, key: &str) {
        match networks::parse_subnet(key) {
            Some(ipnet::IpNet::V4(network)) => self.v4_lengths |= 1 << network.prefix_len(),
            Some(ipnet::IpNet::V6(network)) => self.v6_lengths |= 1 << network.prefix_len(),
            None => {}
        }
        self.has_bin_ranges = self.has_bin_ranges || bins::is_prefix_key(key);
        self.has_long_bins = self.has_long_bins || (key.len() == bins::LONG && bins::is_bin(key));
        self.has_domains = self.has_domains || domains::is_domain(key) || domains::is_wildcard(key);
    }

    /// Returns whether `has_key` accepts the key of a network, a BIN or a domain that contains a
    /// canonical value. It tries at most 128 keys, the narrowest first, and none for other values.
    pub fn find(
        &self,
        value: &str,
        subject: Subject,
        mut has_key: impl FnMut(&str) -> bool,
    ) -> bool {
        let is_bin = subject == Subject::Bin;
        networks::find(value, self.v4_lengths, self.v6_lengths, &mut has_key)
            || (is_bin && bins::find_bin(value, self.has_long_bins, &mut has_key))
            || (self.has_bin_ranges && bins::find_range(value, is_bin, &mut has_key))
            || (self.has_domains && domains::find(value, subject, &mut has_key))
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Splits `first - last`. A word processor writes the dash as `–`.
fn split_range(text: &str) -> Option<(&str, &str)> {
    let (first, last) = text.split_once(['-', '–'])?;
    Some((first.trim(), last.trim()))
}

#[cfg(test)]
mod tests;
