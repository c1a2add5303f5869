//! The header `Idempotency-Key`, which is another spelling of `request_id`.
//!
//! Earlier releases ignored the header, and libraries add it by themselves. So an unusable key is
//! no error: the response reports it. A key that returns with another body is still a conflict.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use sha2::{Digest, Sha256};
use verdict_decisions::DecideRequest;
use verdict_decisions::request::REQUEST_ID_CHARS_MAX;

const KEY_HEADER: HeaderName = HeaderName::from_static("idempotency-key");
const REPLAYED_HEADER: &str = "idempotent-replayed";
const WARNING_HEADER: &str = "x-verdict-warning";

const IS_EMPTY: &str = "Idempotency-Key is ignored, because it is empty.";
const IS_AMBIGUOUS: &str = "Idempotency-Key is ignored, because it has several values.";
const DIFFERS: &str = "Idempotency-Key is ignored, because the body has another request_id.";

/// The key of one HTTP request.
#[derive(Debug, Default)]
pub(super) struct IdempotencyKey<'a> {
    key: Option<&'a [u8]>,
    warning: Option<&'static str>,
}

impl<'a> IdempotencyKey<'a> {
    pub fn of(headers: &'a HeaderMap) -> Self {
        let mut keys = headers.get_all(KEY_HEADER).into_iter().map(without_quotes);
        let ignored = |warning| Self { key: None, warning: Some(warning) };
        match keys.next() {
            None => Self::default(),
            Some(key) if keys.any(|other| other != key) => ignored(IS_AMBIGUOUS),
            Some([]) => ignored(IS_EMPTY),
            key => Self { key, warning: None },
        }
    }

    /// Gives a request without an id the key.
    pub fn name_request(&mut self, request: &mut DecideRequest) {
        let Some(key) = self.key else { return };
        let id = request_id(key);
        if *request.request_id.get_or_insert_with(|| id.clone()) != id {
            self.warning = Some(DIFFERS);
        }
    }

    /// Gives an item of a batch that has no id the key with its position, as in `KEY:0`.
    pub fn name_item(&self, position: usize, request: &mut DecideRequest) {
        if let Some(key) = self.key.filter(|_| request.request_id.is_none()) {
            let suffix = format!(":{position}");
            request.request_id = Some(request_id(&[key, suffix.as_bytes()].concat()));
        }
    }

    /// Adds the headers of a response that is repeated, or whose key was ignored.
    pub fn mark_response(&self, headers: &mut HeaderMap, is_repeated: bool) {
        if is_repeated {
            headers.insert(REPLAYED_HEADER, HeaderValue::from_static("true"));
        }
        if let Some(warning) = self.warning {
            headers.insert(WARNING_HEADER, HeaderValue::from_static(warning));
        }
    }
}

/// Returns a key that may be written as a quoted text.
fn without_quotes(value: &HeaderValue) -> &[u8] {
    match value.as_bytes() {
        [b'"', key @ .., b'"'] => key,
        key => key,
    }
}

/// Returns a key as a `request_id`: itself if it is a valid one, and else its hash.
fn request_id(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if text.chars().count() <= REQUEST_ID_CHARS_MAX => text.to_owned(),
        _ => format!("sha256:{}", hex::encode(Sha256::digest(key))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the id that a request gets, and the warning.
    fn name(keys: &[&[u8]], own: Option<&str>) -> (Option<String>, Option<&'static str>) {
        let mut headers = HeaderMap::new();
        for key in keys {
            headers.append(KEY_HEADER, HeaderValue::from_bytes(key).unwrap());
        }
        let mut request = verdict_decisions::request::parse_body(br#"{"input":{}}"#).unwrap();
        request.request_id = own.map(str::to_owned);
        let mut key = IdempotencyKey::of(&headers);
        key.name_request(&mut request);
        (request.request_id, key.warning)
    }

    #[test]
    fn a_key_names_a_request_or_is_reported() {
        let named = |id: &str, warning| (Some(id.to_owned()), warning);
        assert_eq!(name(&[], None), (None, None));
        assert_eq!(name(&[b"a", b"\"a\""], None), named("a", None));
        assert_eq!(name(&[b"a"], Some("a")), named("a", None));
        assert_eq!(name(&[b"a"], Some("b")), named("b", Some(DIFFERS)));
        assert_eq!(name(&[b"a", b"b"], None), (None, Some(IS_AMBIGUOUS)));
        assert_eq!(name(&[b""], None), (None, Some(IS_EMPTY)));
    }

    #[test]
    fn a_key_that_is_no_valid_id_is_hashed() {
        let keys: [&[u8]; 3] = [&[b'a'; 255], &[b'a'; 254], b"\xff"];
        let [one, other, broken] = keys.map(|key| name(&[key], None).0.unwrap());
        assert_ne!(one, other);
        for id in [one, broken] {
            assert!(id.starts_with("sha256:") && id.len() <= REQUEST_ID_CHARS_MAX, "{id}");
        }
    }
}
