//! Cross-origin requests (CORS): browsers evaluate flags and read decisions from other origins.
//!
//! Clients send keys in headers and never in cookies. `*` allows any origin for the OFREP routes
//! only, because their clients run in browsers. All other routes accept only the origins listed in
//! the settings.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};

/// Response headers that scripts may read.
const EXPOSED: &str = "ETag, X-Verdict-Revision, X-Verdict-Stale, X-Request-Id, Retry-After, \
    X-Verdict-Exposure-Id, X-Verdict-Warning, Idempotent-Replayed, X-Verdict-Repaired";
const METHODS: &str = "GET, POST, DELETE";

/// The allowed origins.
#[derive(Debug, Clone)]
pub struct Cors {
    any: bool,
    origins: Vec<HeaderValue>,
}

impl Cors {
    /// Creates the list from the settings; `*` allows any origin.
    #[must_use]
    pub fn new(origins: &[String]) -> Self {
        Self {
            any: origins.iter().any(|origin| origin == "*"),
            origins: origins.iter().filter_map(|origin| origin.parse().ok()).collect(),
        }
    }

    /// Returns whether the settings list an origin.
    pub(super) fn names(&self, origin: &HeaderValue) -> bool {
        self.origins.contains(origin) && origin.as_bytes() != b"*"
    }

    fn allowed(&self, origin: &HeaderValue, public: bool) -> Option<HeaderValue> {
        if self.any && public {
            return Some(HeaderValue::from_static("*"));
        }
        self.names(origin).then(|| origin.clone())
    }

    /// Returns whether an `OPTIONS` request is a CORS preflight.
    #[must_use]
    pub fn is_preflight(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(header::ORIGIN)
            && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
    }

    /// Returns the response to a preflight. [`Self::decorate`] adds the header for the origin.
    #[must_use]
    pub fn preflight(&self, headers: &HeaderMap, public: bool) -> Response<Body> {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let allowed = headers.get(header::ORIGIN).and_then(|origin| self.allowed(origin, public));
        if allowed.is_some() {
            let answer = response.headers_mut();
            answer.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
            // Client libraries add their own headers. All requested headers are harmless here.
            if let Some(asked) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
                answer.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
            }
            answer.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("3600"));
        }
        response
    }

    /// Adds the headers that let a browser pass the response to a script. `public` marks OFREP
    /// routes.
    pub fn decorate(&self, headers: &mut HeaderMap, origin: &HeaderValue, public: bool) {
        let Some(allowed) = self.allowed(origin, public) else { return };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED));
        if !(self.any && public) {
            headers.append(header::VARY, HeaderValue::from_static("Origin"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(origins: &[&str], origin: &str, public: bool, expected: Option<&str>) {
        let origins: Vec<String> = origins.iter().map(|&origin| origin.to_owned()).collect();
        let mut headers = HeaderMap::new();
        Cors::new(&origins).decorate(&mut headers, &HeaderValue::from_str(origin).unwrap(), public);
        let allowed =
            headers.get("access-control-allow-origin").map(|value| value.to_str().unwrap());
        assert_eq!(allowed, expected);
        assert_eq!(headers.contains_key("access-control-expose-headers"), expected.is_some());
    }

    #[test]
    fn origins_are_allowed_by_name_or_wildcard() {
        let shop = "https://shop.example";
        for public in [false, true] {
            check(&[shop], shop, public, Some(shop));
            check(&[shop], "https://other.example", public, None);
            check(&[], shop, public, None);
            check(&["*"], "*", public, public.then_some("*"));
        }
        check(&["*"], shop, true, Some("*"));
        check(&["*"], shop, false, None);
        check(&["*", shop], shop, false, Some(shop));
    }
}
