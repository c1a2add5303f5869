//! IP addresses, CIDR networks and ranges of addresses.

use std::borrow::Cow;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};

use super::{is_digits, split_range};

/// The longest range of two addresses, with room for spaces and ports.
const TEXT_BYTES_MAX: usize = 128;
/// The bits before an IPv4 address in its IPv6 form `::ffff:a.b.c.d`.
const MAPPED_PREFIX_BITS: u8 = 96;

/// Parses an IP address as servers write it: also with a port, brackets, a zone or padding zeros.
/// `::ffff:a.b.c.d` gives the IPv4 address.
#[must_use]
pub fn parse_address(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    if text.len() > TEXT_BYTES_MAX || !text.contains(['.', ':']) {
        return None;
    }

    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let without_zone = || bare.split_once('%')?.0.parse().ok().map(IpAddr::V6);
    let with_port = || text.parse().ok().map(|socket: SocketAddr| socket.ip());
    let address = bare.parse::<IpAddr>().ok().or_else(with_port).or_else(without_zone);
    address.or_else(|| parse_padded(text)).map(|address| address.to_canonical())
}

/// The prefix lengths by which addresses are grouped into networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NetworkLengths {
    /// The length for IPv4, at most 32.
    pub v4: u8,
    /// The length for IPv6, at most 128.
    pub v6: u8,
}

impl NetworkLengths {
    /// The smallest IPv4 network that is routed on the internet, and the IPv6 network of one connection.
    pub const USUAL: Self = Self { v4: 24, v6: 64 };
}

/// Returns the network of an address as `203.0.113.0/24`. Names of series contain this text.
#[must_use]
pub fn network_of(text: &str, lengths: NetworkLengths) -> Option<String> {
    let address = parse_address(text)?;
    let length = if address.is_ipv4() { lengths.v4 } else { lengths.v6 };
    Some(IpNet::new(address, length).ok()?.trunc().to_string())
}

/// Parses `010.001.002.003`, which the standard library refuses because C reads it as octal.
fn parse_padded(text: &str) -> Option<IpAddr> {
    let mut parts = text.split('.');
    let mut octets = [0u8; 4];
    for octet in &mut octets {
        *octet = parts.next().filter(|part| part.len() <= 3 && is_digits(part))?.parse().ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

/// Parses `203.0.113.0/24`, `203.0.113.0/255.255.255.0`, `203.0.113.*` or one address. The result has
/// no bits after its prefix.
#[must_use]
pub fn parse_network(text: &str) -> Option<IpNet> {
    let text = text.trim();
    if text.ends_with(".*") {
        return parse_wildcard(text);
    }
    let Some((written, length)) = text.split_once('/') else {
        return parse_address(text).map(IpNet::from);
    };

    let address = parse_address(written)?;
    let length = length.trim();
    let mut bits = length.parse::<u8>().ok().or_else(|| {
        let mask = length.parse().ok()?;
        ipnet::ipv4_mask_to_prefix(mask).ok()
    })?;
    let is_mapped = address.is_ipv4() && written.matches(':').count() > 1;
    if is_mapped {
        bits = bits.checked_sub(MAPPED_PREFIX_BITS)?;
    }
    IpNet::new(address, bits).ok().map(|network| network.trunc())
}

fn parse_wildcard(text: &str) -> Option<IpNet> {
    let fixed = Some(text.trim_end_matches(".*")).filter(|fixed| !fixed.contains('*'))?;
    let octets = u8::try_from(fixed.split('.').count()).ok().filter(|octets| *octets < 4)?;
    let address = parse_padded(&text.replace('*', "0"))?;
    IpNet::new(address, 8 * octets).ok()
}

/// Parses a canonical network, which has more than one address.
pub(super) fn parse_subnet(key: &str) -> Option<IpNet> {
    let network = key.contains('/').then(|| key.parse::<IpNet>().ok())??;
    (network.prefix_len() < network.max_prefix_len()).then_some(network)
}

fn parse_ends(text: &str) -> Option<(IpAddr, IpAddr)> {
    let (first, last) = split_range(text)?;
    Some((parse_address(first)?, parse_address(last)?))
}

fn parse_range(text: &str) -> Option<(IpAddr, IpAddr)> {
    parse_ends(text).filter(|(first, last)| first.is_ipv4() == last.is_ipv4() && first <= last)
}

fn to_key(network: IpNet) -> String {
    let is_address = network.prefix_len() == network.max_prefix_len();
    if is_address { network.addr().to_string() } else { network.to_string() }
}

pub(super) fn canonical(text: &str) -> Option<Cow<'_, str>> {
    if text.parse::<Ipv4Addr>().is_ok() {
        return Some(Cow::Borrowed(text));
    }
    let range = || parse_range(text).map(|(first, last)| format!("{first}-{last}"));
    parse_network(text).map(to_key).or_else(range).map(Cow::Owned)
}

pub(super) fn range_keys(entry: &str) -> Option<Vec<String>> {
    let networks: IpSubnets = match parse_range(entry)? {
        (IpAddr::V4(first), IpAddr::V4(last)) => Ipv4Subnets::new(first, last, 0).into(),
        (IpAddr::V6(first), IpAddr::V6(last)) => Ipv6Subnets::new(first, last, 0).into(),
        _ => return None,
    };
    Some(networks.map(to_key).collect())
}

/// Tries the networks around an address or a network, for each prefix length whose bit is set.
pub(super) fn find(
    value: &str,
    v4_lengths: u128,
    v6_lengths: u128,
    has_key: &mut impl FnMut(&str) -> bool,
) -> bool {
    if v4_lengths == 0 && v6_lengths == 0 {
        return false;
    }
    let narrowest = value.parse::<IpAddr>().ok().map(IpNet::from).or_else(|| parse_subnet(value));
    let Some(narrowest) = narrowest else { return false };
    let address = narrowest.addr();
    let lengths = if address.is_ipv4() { v4_lengths } else { v6_lengths };

    let mut key = String::new();
    let used = (0..narrowest.prefix_len()).filter(|bits| (lengths >> bits) & 1 == 1);
    used.rev().filter_map(|bits| IpNet::new(address, bits).ok()).any(|network| {
        key.clear();
        write!(key, "{}", network.trunc()).is_ok() && has_key(&key)
    })
}

/// Describes a text that is meant as an address or a network, and is none. `1.2.3.400` can also be a
/// version, so it is a mistake only among addresses.
pub(super) fn describe_mistake(entry: &str, is_among_addresses: bool) -> Option<&'static str> {
    if parse_network(entry).is_some() || parse_range(entry).is_some() {
        return None;
    }
    if parse_ends(entry).is_some() {
        return Some("a range goes from the lower to the higher address, both IPv4 or both IPv6");
    }
    let has_wrong_length = entry
        .split_once('/')
        .is_some_and(|(address, length)| address.parse::<IpAddr>().is_ok() && is_digits(length));
    if has_wrong_length {
        return Some("the prefix length after `/` is at most 32 for IPv4, and 128 for IPv6");
    }

    if entry.contains("[.]") {
        return Some("write `.` in place of `[.]`");
    }
    let first_word = entry.split_once([',', ';', '#', ' ', '\t']).map(|(first, _)| first);
    if first_word.is_some_and(|word| parse_network(word).is_some()) {
        return Some("write one address or network in an entry, and any remark in its comment");
    }
    let has_placeholder = entry
        .to_lowercase()
        .strip_suffix(".x")
        .is_some_and(|fixed| parse_wildcard(&format!("{}.*", fixed.replace('x', "*"))).is_some());
    if has_placeholder {
        return Some("write a network such as `203.0.113.0/24` or `203.0.113.*`");
    }

    // A spreadsheet reads `192.168.100.200` as a number with separators of thousands.
    if is_among_addresses && (11..=12).contains(&entry.len()) && is_digits(entry) {
        return Some("a spreadsheet has removed its points: format the column as text");
    }

    let is_sign = |letter: char| ".:/*-,; ".contains(letter);
    let is_like_v4 = entry.contains('.')
        && entry.chars().all(|letter| letter.is_ascii_digit() || letter == 'x' || is_sign(letter));
    let is_like_v6 = entry.matches(':').count() >= 2
        && entry.chars().all(|letter| letter.is_ascii_hexdigit() || is_sign(letter));
    (is_among_addresses && (is_like_v4 || is_like_v6)).then_some(
        "it is no IP address: write one address such as `203.0.113.9`, or one network such as \
         `203.0.113.0/24`",
    )
}
