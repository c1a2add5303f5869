//! Domains, which match their subdomains and the e-mail and web addresses in them.

use std::borrow::Cow;

/// The limit of the domain name system.
const DOMAIN_BYTES_MAX: usize = 253;
/// The ways in which people write "everything in this domain".
const WILDCARDS: [&str; 5] = ["*@*.", "*.", "*@", "@", "."];
const PUNYCODE_PREFIX: &str = "xn--";
/// Endings that no family name has.
const USUAL_ENDINGS: [&str; 8] = ["com", "net", "org", "info", "biz", "xyz", "example", "test"];

pub(super) fn is_domain(text: &str) -> bool {
    let Some((_, ending)) = text.rsplit_once('.') else { return false };
    let is_label = |label: &str| {
        !label.is_empty()
            && label.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'))
    };
    text.len() <= DOMAIN_BYTES_MAX
        && ending.len() >= 2
        && ending.starts_with(char::is_alphabetic)
        && text.split('.').all(is_label)
}

/// Returns whether a domain ends in a country's code or in one of the most usual endings.
pub(super) fn has_usual_ending(domain: &str) -> bool {
    let ending = domain.rsplit('.').next().unwrap_or_default();
    ending.len() == 2 || USUAL_ENDINGS.contains(&ending)
}

/// Returns a domain in lower case and in Unicode, without a wildcard and a final dot.
pub(super) fn canonical(text: &str) -> Option<Cow<'_, str>> {
    let bare = WILDCARDS.iter().find_map(|wildcard| text.strip_prefix(wildcard)).unwrap_or(text);
    let domain = bare.strip_suffix('.').unwrap_or(bare);
    if !is_domain(domain) {
        return None;
    }
    if !domain.contains(char::is_uppercase) && !domain.contains(PUNYCODE_PREFIX) {
        return Some(Cow::Borrowed(domain));
    }

    let decode = |label: &str| {
        let decoded =
            label.strip_prefix(PUNYCODE_PREFIX).and_then(idna::punycode::decode_to_string);
        decoded.unwrap_or_else(|| label.to_owned())
    };
    let labels: Vec<String> = domain.to_lowercase().split('.').map(decode).collect();
    Some(labels.join(".").into())
}

/// Returns the part of an e-mail or web address that names the host.
fn host(value: &str) -> &str {
    let after_scheme = value.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?']));
    // The part of an e-mail address before `@` may have `?` and `#`.
    let has_user_first = after_scheme.is_none()
        && value.split_once('@').is_some_and(|(user, _)| !user.contains('/'));
    let rest = match after_scheme {
        Some((_, rest)) => rest,
        None if has_user_first => value.rsplit('@').next().unwrap_or(value),
        None => value,
    };

    let authority = rest.split(['/', '\\', '?', '#']).next().unwrap_or(rest);
    let host = authority.rsplit('@').next().unwrap_or(authority);
    host.split([':', '>']).next().unwrap_or(host)
}

/// Tries the host of a value and each domain above it, but not a bare ending such as `com`.
pub(super) fn find(value: &str, has_key: &mut impl FnMut(&str) -> bool) -> bool {
    let Some(domain) = canonical(host(value)) else { return false };
    let mut rest = &*domain;
    while let Some((_, parent)) = rest.split_once('.') {
        if has_key(rest) {
            return true;
        }
        rest = parent;
    }
    false
}
