//! A response whose head has arrived. The deadline of the call covers its body too.

use std::io::Read;
use std::time::{Duration, SystemTime};

use ureq::Body;
use ureq::http::{self, StatusCode};

use crate::error::CallError;
use crate::retry::read_retry_after;

/// A response with any status.
#[derive(Debug)]
pub struct Response(pub(crate) http::Response<Body>);

impl Response {
    /// Returns the status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.0.status()
    }

    /// Returns the first value of a header, if it is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    /// Returns the pause that the header `Retry-After` asks for.
    #[must_use]
    pub fn retry_after(&self, now: SystemTime) -> Option<Duration> {
        read_retry_after(self.0.headers(), now)
    }

    /// Reads the body.
    ///
    /// # Errors
    /// The body is incomplete, late, or exceeds the bound.
    pub fn read(&mut self, bytes_max: u64) -> Result<Vec<u8>, CallError> {
        self.0.body_mut().with_config().limit(bytes_max).read_to_vec().map_err(CallError)
    }

    /// Reads the body as text.
    ///
    /// # Errors
    /// Those of [`Self::read`]. Invalid UTF-8 is an error unless the content type is `text/*`.
    pub fn read_text(&mut self, bytes_max: u64) -> Result<String, CallError> {
        let body = self.0.body_mut().with_config().limit(bytes_max);
        body.lossy_utf8(true).read_to_string().map_err(CallError)
    }

    /// Returns the body as a stream, for a download. Only the deadline bounds it.
    #[must_use]
    pub fn into_reader(self) -> impl Read + use<> {
        self.0.into_body().into_reader()
    }
}
