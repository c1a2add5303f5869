//! API keys in the headers of requests.

use axum::http::{HeaderMap, HeaderName, header};
use verdict_config::Code;

pub use verdict_cluster::keys::{
    Caller, CatalogueKeys, KeyDigest, KeyEntry, KeyRing, LastKey, digest,
};

use super::problem::{HandlerResult, Problem};

const KEY_HEADER: HeaderName = HeaderName::from_static("x-api-key");

/// Identifies the caller of a request by `Authorization: Bearer` or `X-API-Key`. If both are sent,
/// both must be valid, so that a wrong credential is never ignored.
///
/// # Errors
/// [`Code::Unauthenticated`].
pub fn authenticate(keys: &KeyRing, headers: &HeaderMap) -> HandlerResult<Caller> {
    authenticate_after(keys, &LastKey::default(), headers)
}

/// Does what [`authenticate`] does, with the last key of the request's connection.
pub(super) fn authenticate_after(
    keys: &KeyRing,
    last: &LastKey,
    headers: &HeaderMap,
) -> HandlerResult<Caller> {
    let mut found: Option<Caller> = None;
    for credential in presented_keys(headers) {
        let caller =
            credential.and_then(|key| keys.caller_after(last, key)).ok_or_else(unknown_key)?;
        found = Some(match found {
            Some(first) if first.role < caller.role => first,
            _ => caller,
        });
    }
    found.ok_or_else(|| Problem::of(Code::Unauthenticated))
}

/// Returns the problem of a request without an accepted key.
pub fn unknown_key() -> Problem {
    Problem::new(Code::Unauthenticated, "The API key is not known here.")
}

/// Returns the keys of a request, one per header, or `None` for a header without a valid key.
pub(super) fn presented_keys(headers: &HeaderMap) -> impl Iterator<Item = Option<&str>> {
    let plain = headers.get_all(KEY_HEADER).iter().map(|value| value.to_str().ok());
    let bearer = headers.get_all(header::AUTHORIZATION).iter().map(|value| {
        let (scheme, key) = value.to_str().ok()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| key.trim())
    });
    plain.chain(bearer)
}

#[cfg(test)]
mod tests {
    use verdict_config::settings::Role;

    use super::*;

    fn ring() -> KeyRing {
        let entry = |name: &str, role, key| KeyEntry {
            name: name.into(),
            role,
            digest: digest(key),
            labels: None,
        };
        KeyRing::new(vec![
            entry("shop", Role::Decider, "vk_shop"),
            entry("desk", Role::Editor, "vk_desk"),
        ])
    }

    fn check(name: &'static str, value: &str, expected: Option<&str>) {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        let caller = authenticate(&ring(), &headers).ok().map(|caller| caller.name);
        assert_eq!(caller.as_deref(), expected, "{name}: {value}");
    }

    #[test]
    fn keys_are_found_in_either_header() {
        check("x-api-key", "vk_shop", Some("shop"));
        check("authorization", "Bearer vk_desk", Some("desk"));
        check("authorization", "bearer vk_desk", Some("desk"));
        check("authorization", "Basic vk_desk", None);
        check("authorization", "vk_desk", None);
        check("x-api-key", "vk_sho", None);
        check("x-api-key", "", None);
        check("accept", "vk_shop", None);
    }

    #[test]
    fn each_request_of_a_connection_has_its_own_key() {
        let (ring, last) = (ring(), LastKey::default());
        let keys = ["vk_desk", "vk_desk", "vk_des", "", "vk_shop", "vk_desk"];
        let names =
            keys.map(|key| ring.caller_after(&last, key).map_or(String::new(), |it| it.name));
        assert_eq!(names, ["desk", "desk", "", "", "shop", "desk"]);
    }

    #[test]
    fn a_request_with_one_wrong_key_is_rejected() {
        let mut headers = HeaderMap::new();
        headers.insert("x-api-key", "vk_shop".parse().unwrap());
        headers.insert("authorization", "Bearer wrong".parse().unwrap());
        assert!(authenticate(&ring(), &headers).is_err());
        headers.insert("authorization", "Bearer vk_desk".parse().unwrap());
        assert_eq!(authenticate(&ring(), &headers).unwrap().name, "shop");
    }
}
