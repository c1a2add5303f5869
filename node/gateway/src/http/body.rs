//! Request bodies: read within limits, and checked before parsing.
//!
//! Nesting depth is counted over the bytes before serde runs, so that 10,000 brackets cost one pass
//! and no recursion. The same check validates UTF-8, once.

use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, Version, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::de::DeserializeOwned;
use tokio::time::error::Elapsed;
use verdict_config::error_messages::plain_json_error;
use verdict_config::settings::HttpSettings;
use verdict_config::{Code, Fault};

use super::Incoming;
use super::problem::{HandlerResult, Problem};

/// Maximum time for reading the rest of a body that is too large.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Bodies up to this size are read before the request is processed.
pub(super) const SMALL_BYTES_MAX: u64 = 16 * 1024;

/// Waits until the small body of an HTTP/1 request has arrived, and puts it back into the request.
///
/// If a response is sent before the body is read, the connection must be closed. A client with a
/// connection pool notices that only when its next request fails. Errors and routes without a body
/// would cause this for clients that send head and body separately.
///
/// # Errors
/// [`Code::RequestInvalid`] if the client stopped sending, [`Code::DeadlineExceeded`] if the body
/// did not arrive within `wait`.
pub async fn read_small_body(request: &mut Request, wait: Duration) -> HandlerResult<()> {
    let one_after_the_other = request.version() < Version::HTTP_2;
    let length = announced(request.headers()).unwrap_or_default();
    if !one_after_the_other || !(1..=SMALL_BYTES_MAX).contains(&length) {
        return Ok(());
    }
    let Ok(collected) = await_within(wait, collect(request.body_mut())).await else {
        let detail = format!("The body of {length} bytes did not come within {wait:?}.");
        return Err(Problem::new(Code::DeadlineExceeded, detail));
    };
    *request.body_mut() = Body::from(collected.map_err(|_| ended_early())?);
    Ok(())
}

/// Reads a whole body. Most are one frame, which needs no buffer.
async fn collect<B: HttpBody<Data = Bytes> + Unpin>(mut body: B) -> Result<Bytes, B::Error> {
    let mut frames: Vec<Bytes> = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if frames.is_empty() && body.is_end_stream() {
            return Ok(data);
        }
        frames.extend(Some(data).filter(|data| !data.is_empty()));
    }
    Ok(frames.concat().into())
}

pub(super) fn too_large(bytes_max: usize) -> Problem {
    Problem::new(Code::BodyTooLarge, format!("The body may have at most {bytes_max} bytes."))
}

pub(super) fn ended_early() -> Problem {
    Problem::new(Code::RequestInvalid, "The body ended before it was complete.")
}

/// Reads a body of at most `bytes_max` bytes.
///
/// # Errors
/// [`Code::BodyTooLarge`], [`Code::MediaTypeUnsupported`] if the body is compressed, or
/// [`Code::RequestInvalid`] if the client stopped sending.
pub async fn read(headers: &HeaderMap, body: Body, bytes_max: usize) -> HandlerResult<Bytes> {
    if let Some(compression) = compression(headers) {
        drain(body, bytes_max).await;
        let detail = format!("The body is compressed with {compression}; send it uncompressed.");
        return Err(Problem::new(Code::MediaTypeUnsupported, detail));
    }
    if announced(headers).is_some_and(|length| length > bytes_max as u64) {
        drain(body, bytes_max).await;
        return Err(too_large(bytes_max));
    }
    let mut body = body;
    match collect(Limited::new(&mut body, bytes_max)).await {
        Ok(bytes) => Ok(bytes),
        Err(error) if error.is::<LengthLimitError>() => {
            drain(body, bytes_max).await;
            Err(too_large(bytes_max))
        }
        Err(_) => Err(ended_early()),
    }
}

/// Forwards a body of at most `bytes_max` bytes while it arrives. If the receiver stops early, the
/// rest is read and dropped for a limited time, so that the client can read the response.
///
/// # Errors
/// Those of [`read`].
pub async fn stream(
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
    to: tokio::sync::mpsc::Sender<Bytes>,
) -> HandlerResult<()> {
    if announced(headers).is_some_and(|length| length > bytes_max as u64) {
        drain(body, bytes_max).await;
        return Err(too_large(bytes_max));
    }
    let mut body = body;
    let mut limited = Limited::new(&mut body, bytes_max);
    while let Some(frame) = limited.frame().await {
        match frame {
            Ok(frame) => {
                let Ok(bytes) = frame.into_data() else { continue };
                if to.send(bytes).await.is_err() {
                    drain(body, bytes_max).await;
                    return Ok(());
                }
            }
            Err(error) if error.is::<LengthLimitError>() => {
                drain(body, bytes_max).await;
                return Err(too_large(bytes_max));
            }
            Err(_) => return Err(ended_early()),
        }
    }
    Ok(())
}

/// Returns the compression that a request declares. Other content codings are ignored, because some
/// clients put a character set there.
fn compression(headers: &HeaderMap) -> Option<&'static str> {
    let coding = headers.get(header::CONTENT_ENCODING)?.to_str().ok()?.trim();
    let known = ["gzip", "x-gzip", "deflate", "br", "zstd", "compress"];
    known.into_iter().find(|known| coding.eq_ignore_ascii_case(known))
}

/// Returns whether the headers of a request give [`read`] no reason to reject its body.
pub(super) fn is_readable(headers: &HeaderMap, bytes_max: usize) -> bool {
    compression(headers).is_none() && announced(headers).unwrap_or_default() <= bytes_max as u64
}

/// Returns whether a request announces a body that takes little time to parse.
pub(super) fn is_small(headers: &HeaderMap) -> bool {
    announced(headers).is_some_and(|length| length <= SMALL_BYTES_MAX)
}

pub(super) fn announced(headers: &HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Reads the rest of a body for a limited time. A client that is still sending when the connection
/// closes would see a reset instead of the response.
pub(super) async fn drain(body: Body, bytes_max: usize) {
    let mut rest = Limited::new(body, bytes_max.saturating_mul(4));
    let read = async { while let Some(Ok(_)) = rest.frame().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, read).await;
}

/// Rejects media types other than `application/json` and those ending in `+json`. A missing type is
/// accepted, because many clients send none.
///
/// # Errors
/// [`Code::MediaTypeUnsupported`].
pub fn require_json(headers: &HeaderMap) -> HandlerResult<()> {
    if headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind == "application/json") {
        return Ok(());
    }
    match media_type(headers) {
        None => Ok(()),
        Some(kind) if is_json(&kind) => Ok(()),
        Some(kind) => {
            let detail = format!("{kind} is not supported here; send application/json.");
            Err(Problem::new(Code::MediaTypeUnsupported, detail))
        }
    }
}

/// Rejects changes whose body is not declared as JSON. A web page can send a request without a
/// media type and without a preflight.
///
/// # Errors
/// [`Code::MediaTypeUnsupported`].
pub fn require_declared_json(headers: &HeaderMap) -> HandlerResult<()> {
    if media_type(headers).is_none() {
        let detail = "A change needs the header Content-Type: application/json.";
        return Err(Problem::new(Code::MediaTypeUnsupported, detail));
    }
    require_json(headers)
}

fn is_json(kind: &str) -> bool {
    kind == "application/json" || (kind.starts_with("application/") && kind.ends_with("+json"))
}

/// Returns the media type without its parameters, in lower case.
#[must_use]
pub fn media_type(headers: &HeaderMap) -> Option<String> {
    let text = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    let kind = text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    (!kind.is_empty()).then_some(kind)
}

/// Checks that the bytes are UTF-8 and nest arrays and objects at most `depth_max` deep.
///
/// # Errors
/// [`Code::InputNotJson`] with the position.
pub fn check_text(bytes: &[u8], depth_max: usize) -> HandlerResult<&str> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let detail = format!("The body is not UTF-8: byte {} is wrong.", error.valid_up_to());
        Problem::new(Code::InputNotJson, detail)
    })?;
    check_depth(bytes, depth_max)?;
    Ok(text)
}

/// Checks only the depth, for a parser that repairs broken text.
pub(super) fn check_depth(bytes: &[u8], depth_max: usize) -> HandlerResult<()> {
    let mut depth = 0usize;
    let mut in_text = false;
    let mut escaped = false;
    for (at, byte) in bytes.iter().enumerate() {
        if in_text {
            match byte {
                _ if escaped => escaped = false,
                b'\\' => escaped = true,
                b'"' => in_text = false,
                _ => {}
            }
            continue;
        }
        match byte {
            b'"' => in_text = true,
            b'[' | b'{' => {
                depth += 1;
                if depth > depth_max {
                    let detail = format!("The JSON nests deeper than {depth_max} at byte {at}.");
                    return Err(Problem::new(Code::InputNotJson, detail));
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Parses a checked body into a type.
///
/// # Errors
/// [`Code::InputNotJson`] if the text is not JSON; [`Code::RequestInvalid`] with the path of the
/// fault if the JSON has another shape.
pub fn parse<T: DeserializeOwned>(bytes: &[u8], depth_max: usize) -> HandlerResult<T> {
    let text = check_text(bytes, depth_max)?;
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let value = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        let path = error.path().to_string();
        let path = if path == "." { String::new() } else { path };
        shape_problem(path, error.inner())
    })?;
    deserializer.end().map_err(|error| shape_problem(String::new(), &error))?;
    Ok(value)
}

/// Returns [`parse`] for the type of a request's body, for a handler that reads the bytes itself.
pub fn parser<P, T: DeserializeOwned>(_: &Incoming<P, T>) -> fn(&[u8], usize) -> HandlerResult<T> {
    parse
}

/// Reads and parses the JSON body of a change.
///
/// # Errors
/// Those of [`require_declared_json`], [`read`] and [`parse`].
pub async fn json<P, T: DeserializeOwned>(
    request: Incoming<P, T>,
    bytes_max: usize,
    http: &HttpSettings,
) -> HandlerResult<T> {
    let (parts, content) = request.into_parts();
    require_declared_json(&parts.headers)?;
    let bytes = read(&parts.headers, content, bytes_max).await?;
    parse(&bytes, http.json_depth_max)
}

/// Like [`json`], but returns the default if the body is absent or `null`.
///
/// # Errors
/// Those of [`json`].
pub async fn json_or_default<P, T: DeserializeOwned + Default>(
    request: Incoming<P, T>,
    bytes_max: usize,
    http: &HttpSettings,
) -> HandlerResult<T> {
    let (parts, content) = request.into_parts();
    let bytes = read(&parts.headers, content, bytes_max).await?;
    if bytes.is_empty() {
        return Ok(T::default());
    }
    require_declared_json(&parts.headers)?;
    Ok(parse::<Option<T>>(&bytes, http.json_depth_max)?.unwrap_or_default())
}

/// Converts an error of serde_json to a problem. Invalid syntax and wrong shape have different
/// codes.
#[must_use]
pub fn shape_problem(path: String, error: &serde_json::Error) -> Problem {
    match error.classify() {
        serde_json::error::Category::Data => {
            let fault = Fault::new(Code::RequestInvalid, path, plain_json_error(error));
            Problem::new(Code::RequestInvalid, fault.message.clone()).with_faults(vec![fault])
        }
        serde_json::error::Category::Io
        | serde_json::error::Category::Syntax
        | serde_json::error::Category::Eof => {
            let detail = format!(
                "The body is not JSON at line {}, column {}: {}.",
                error.line(),
                error.column(),
                plain_json_error(error)
            );
            Problem::new(Code::InputNotJson, detail)
        }
    }
}

/// Awaits a future for at most `limit`. Most requests arrive whole and are answered at once, so a timer
/// is only set if the future has to wait.
pub(super) async fn await_within<F: Future>(
    limit: Duration,
    future: F,
) -> Result<F::Output, Elapsed> {
    let mut future = std::pin::pin!(future);
    match futures::poll!(future.as_mut()) {
        Poll::Ready(output) => Ok(output),
        Poll::Pending => Box::pin(tokio::time::timeout(limit, future)).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON_DEPTH_MAX: usize = 64;

    fn check(bytes: &[u8], expected: Result<(), Code>) {
        assert_eq!(
            check_text(bytes, JSON_DEPTH_MAX).map(|_| ()).map_err(|problem| problem.code()),
            expected
        );
    }

    #[test]
    fn text_is_checked_before_any_parser_runs() {
        check(b"{}", Ok(()));
        check("[".repeat(JSON_DEPTH_MAX).as_bytes(), Ok(()));
        check("[".repeat(10_000).as_bytes(), Err(Code::InputNotJson));
        check("{\"a\":".repeat(10_000).as_bytes(), Err(Code::InputNotJson));
        check(format!("\"{}\"", "[".repeat(10_000)).as_bytes(), Ok(()));
        check(format!("\"\\\"{}\"", "[".repeat(10_000)).as_bytes(), Ok(()));
        check(&[b'"', 0xff, 0xfe, b'"'], Err(Code::InputNotJson));
    }

    #[test]
    fn errors_of_the_wrong_shape_contain_the_path() {
        #[derive(Debug, serde::Deserialize)]
        struct Item {
            #[expect(dead_code, reason = "only its type matters")]
            number: u8,
        }
        let problem =
            parse::<Vec<Item>>(br#"[{"number":1},{"number":"x"}]"#, JSON_DEPTH_MAX).unwrap_err();
        assert_eq!(problem.code(), Code::RequestInvalid);
        assert_eq!(problem.faults()[0].path, "[1].number");
        let problem = parse::<Vec<Item>>(br#"[{"number":1}"#, JSON_DEPTH_MAX).unwrap_err();
        assert_eq!(problem.code(), Code::InputNotJson);
        let problem = parse::<u8>(b"1 2", JSON_DEPTH_MAX).unwrap_err();
        assert_eq!(problem.code(), Code::InputNotJson);
    }

    #[tokio::test]
    async fn large_bodies_are_rejected() {
        let headers = HeaderMap::new();
        let read_bytes = read(&headers, Body::from(vec![b' '; 11]), 10).await;
        assert_eq!(read_bytes.unwrap_err().code(), Code::BodyTooLarge);
        let read_bytes = read(&headers, Body::from(vec![b' '; 10]), 10).await;
        assert_eq!(read_bytes.unwrap().len(), 10);
    }

    #[tokio::test]
    async fn compressed_bodies_are_rejected_by_name() {
        for (coding, rejected) in [("GZIP", true), ("br", true), ("identity", false)] {
            let mut headers = HeaderMap::new();
            headers.insert(header::CONTENT_ENCODING, coding.parse().unwrap());
            let read_bytes = read(&headers, Body::from("{}"), 10).await;
            let code = read_bytes.err().map(|problem| problem.code());
            assert_eq!(code, rejected.then_some(Code::MediaTypeUnsupported), "{coding}");
        }
    }
}
