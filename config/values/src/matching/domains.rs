//! Domains, which match their subdomains and the e-mail and web addresses in them.

use std::borrow::Cow;

use super::Subject;

/// The limit of the domain name system.
const DOMAIN_BYTES_MAX: usize = 253;
/// The ways in which people write "everything in this domain".
const WILDCARDS: [&str; 5] = ["*@*.", "*.", "*@", "@", "."];
const PUNYCODE_PREFIX: &str = "xn--";
/// The start of the canonical form of a wildcard.
const ANY_HOST: &str = "*.";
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

/// Returns whether a domain has one of the most usual endings. `anna.li` may be a user's name.
pub(super) fn has_usual_ending(domain: &str) -> bool {
    domain.rsplit('.').next().is_some_and(|ending| USUAL_ENDINGS.contains(&ending))
}

/// Returns whether a canonical entry is a wildcard, such as `*.mail.example` or `*.ru`.
pub(super) fn is_wildcard(key: &str) -> bool {
    key.strip_prefix(ANY_HOST).is_some_and(|rest| is_domain(rest) || is_ending(rest))
}

fn is_ending(text: &str) -> bool {
    text.len() >= 2 && text.chars().all(char::is_alphabetic)
}

/// Returns a domain in lower case and in Unicode, without a final dot. Each wildcard becomes `*.`.
pub(super) fn canonical(text: &str) -> Option<Cow<'_, str>> {
    let Some(bare) = WILDCARDS.iter().find_map(|wildcard| text.strip_prefix(wildcard)) else {
        return canonical_host(text);
    };

    // `@anna` is a handle, and `.pdf` a kind of file.
    let may_be_ending = text.contains(ANY_HOST) || (text.starts_with('.') && bare.len() == 2);
    let ending = || (may_be_ending && is_ending(bare)).then(|| bare.to_lowercase().into());
    let domain = canonical_host(bare).or_else(ending)?;
    Some(format!("{ANY_HOST}{domain}").into())
}

fn canonical_host(text: &str) -> Option<Cow<'_, str>> {
    let domain = text.strip_suffix('.').unwrap_or(text);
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

/// Tries the host of a value and each domain above it. A bare ending such as `com` needs a wildcard,
/// and so does a value that may be a user's name: `john.smith` must not match `evil.john.smith`.
pub(super) fn find(value: &str, subject: Subject, has_key: &mut impl FnMut(&str) -> bool) -> bool {
    let named = host(value.strip_prefix(ANY_HOST).unwrap_or(value));
    let Some(domain) = canonical_host(named) else { return false };
    let is_host =
        subject == Subject::Domain || named.len() < value.len() || has_usual_ending(&domain);

    let mut wildcard = String::from(ANY_HOST);
    let mut rest = Some(&*domain);
    while let Some(name) = rest {
        rest = name.split_once('.').map(|(_, parent)| parent);
        wildcard.replace_range(ANY_HOST.len().., name);
        if (is_host && rest.is_some() && has_key(name)) || has_key(&wildcard) {
            return true;
        }
    }
    false
}

/// Describes an entry such as `tempmail.*` among domains.
pub(super) fn describe_mistake(entry: &str) -> Option<&'static str> {
    (entry.ends_with(".*") && entry.contains(char::is_alphabetic) && !entry.contains('@'))
        .then_some("`*` can only begin a domain: write each domain that is meant")
}
