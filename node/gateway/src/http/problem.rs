//! Error responses of `/v1`: RFC 9457 problem details with Verdict's error codes.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, header};
use axum::response::IntoResponse;
use verdict_api as api;
use verdict_cluster::ClusterError;
use verdict_config::{Code, Fault, Faults};
use verdict_consensus::Denied;

use super::status::status;

/// An error for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    code: Code,
    detail: String,
    faults: Faults,
    retry_after_s: Option<u32>,
    allow: Option<HeaderValue>,
}

/// Result of a handler.
pub type HandlerResult<T> = Result<T, Problem>;

impl Problem {
    /// Creates a problem with a code and a description of this occurrence.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        let retry_after_s = match code {
            Code::Overloaded | Code::RateExceeded | Code::NoLeader | Code::OutcomeUnknown => {
                Some(1)
            }
            Code::DeadlineExceeded | Code::Draining | Code::StorageFailed | Code::OutboxFull => {
                Some(2)
            }
            _ => None,
        };
        let detail = verdict_config::error_messages::without_numbers(detail.into());
        Self { code, detail, faults: Vec::new(), retry_after_s, allow: None }
    }

    /// Creates a problem with the code's advice as its detail.
    #[must_use]
    pub fn of(code: Code) -> Self {
        Self::new(code, code.advice())
    }

    /// Sets the faults.
    #[must_use]
    pub fn with_faults(mut self, faults: Faults) -> Self {
        self.faults = faults;
        self
    }

    /// Sets the methods that the route allows.
    #[must_use]
    pub fn with_allow(mut self, allow: Option<HeaderValue>) -> Self {
        self.allow = allow;
        self
    }

    /// Replaces one error code by a more specific one.
    #[must_use]
    pub fn recoded(mut self, from: Code, to: Code) -> Self {
        if self.code == from {
            self.code = to;
            for fault in self.faults.iter_mut().filter(|fault| fault.code == from) {
                fault.code = to;
            }
        }
        self
    }

    /// Creates a problem for one query parameter or path segment.
    #[must_use]
    pub fn parameter(name: &str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self::new(Code::RequestInvalid, format!("{name}: {message}")).with_faults(vec![Fault::new(
            Code::RequestInvalid,
            name,
            message,
        )])
    }

    /// Returns the error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        self.code
    }

    /// Returns the description of this occurrence.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Returns the seconds that a client should wait before a retry.
    #[must_use]
    pub const fn retry_after_s(&self) -> Option<u32> {
        self.retry_after_s
    }

    /// Returns all faults.
    #[must_use]
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// Adds the response headers that the problem needs, regardless of the body's format.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        if let Some(seconds) = self.retry_after_s {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.code == Code::Unauthenticated {
            headers.insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::from_static("Bearer realm=\"verdict\""),
            );
        }
        if let Some(allow) = &self.allow {
            headers.insert(header::ALLOW, allow.clone());
        }
    }

    /// Returns the response with a body in the format of another protocol.
    pub(super) fn respond_with(&self, body: impl Into<Body>) -> Response<Body> {
        let mut response = Response::new(body.into());
        *response.status_mut() = status(self.code);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        self.add_headers(headers);
        response
    }

    /// Returns the response body.
    #[must_use]
    pub fn body(&self) -> api::Problem {
        api::Problem {
            kind: format!("urn:verdict:error:{}", self.code),
            title: self.code.title().to_owned(),
            status: status(self.code).as_u16(),
            detail: self.detail.clone(),
            code: self.code.as_str().to_owned(),
            faults: self.faults.iter().map(Into::into).collect(),
        }
    }
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        Self::new(denied.code, denied.detail)
    }
}

impl From<ClusterError> for Problem {
    fn from(error: ClusterError) -> Self {
        Self::new(error.code, error.detail).with_faults(error.faults)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response<Body> {
        let code = self.code;
        // A problem contains only texts and numbers, so it always serializes.
        let body = serde_json::to_vec(&self.body()).unwrap_or_default();
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status(code);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        self.add_headers(headers);
        response
    }
}
