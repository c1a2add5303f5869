//! The response to a request head that hyper refuses.
//!
//! hyper writes a status without a body, and has no hook for it. So the stream below hyper recognises
//! that response, and sends one with a code in its place.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use metrics::{Unit, counter, describe_counter};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use verdict_config::Code;

use super::{HEAD_BYTES_MAX, HEADERS_MAX};
use crate::http::problem::Problem;
use crate::http::status::status;

/// hyper's own responses are shorter than this. Those of the gateway have more headers.
const BARE_BYTES_MAX: usize = 160;
/// Time for which the rest of a refused request is read. Closing a socket with unread bytes resets
/// the connection, and the client may then lose the response.
const LINGER_TIME: Duration = Duration::from_secs(1);
const REFUSED: &str = "verdict_http_heads_refused_total";

/// Registers the counter of refused heads.
pub fn register_metrics() {
    describe_counter!(REFUSED, Unit::Count, "Request heads that could not be read, by status.");
    for status in ["400", "414", "431"] {
        counter!(REFUSED, "status" => status).increment(0);
    }
}

/// A response with a code that is being sent.
pub struct Refusal {
    unsent: Vec<u8>,
    linger: Pin<Box<Sleep>>,
}

impl Refusal {
    /// Returns the replacement for written bytes, if they are hyper's response to a refused head.
    /// `line_bytes` is the length of that head's first line.
    pub fn replace(written: &[u8], line_bytes: usize) -> Option<Self> {
        if written.len() > BARE_BYTES_MAX {
            return None;
        }
        let text = std::str::from_utf8(written).ok()?.strip_prefix("HTTP/1.")?;
        if !text.contains("\r\ncontent-length: 0\r\n") || text.contains("\r\nx-") {
            return None;
        }
        let limits =
            format!("A head has at most {HEADERS_MAX} headers and {HEAD_BYTES_MAX} bytes.");
        let problem = match text.get(2..5)? {
            "400" => Problem::new(
                Code::RequestInvalid,
                "The request line or a header is not valid HTTP: check also http:// or https://.",
            ),
            "414" => Problem::new(Code::AddressTooLong, limits),
            // hyper reports every head that fills its buffer in this way.
            "431" if line_bytes > HEAD_BYTES_MAX / 2 => Problem::new(Code::AddressTooLong, limits),
            "431" => Problem::new(Code::HeadersTooLarge, limits),
            _ => return None,
        };
        let (status, body) = (status(problem.code()), serde_json::to_string(&problem.body()).ok()?);
        counter!(REFUSED, "status" => status.as_str().to_owned()).increment(1);
        let response = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-type: application/problem+json\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        let linger = Box::pin(tokio::time::sleep(LINGER_TIME));
        Some(Self { unsent: response.into_bytes(), linger })
    }

    /// Sends the response, and then reads until the client closes or the time is over.
    pub fn poll_finish<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        mut stream: Pin<&mut S>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut scrap = [0; 4_096];
        while self.linger.as_mut().poll(context).is_pending() || !self.unsent.is_empty() {
            if !self.unsent.is_empty() {
                let count = ready!(stream.as_mut().poll_write(context, &self.unsent))?;
                if count == 0 {
                    break;
                }
                self.unsent.drain(..count);
                continue;
            }
            ready!(stream.as_mut().poll_shutdown(context))?;
            let mut buffer = ReadBuf::new(&mut scrap);
            ready!(stream.as_mut().poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}
