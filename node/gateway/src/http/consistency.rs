//! The waits by which a request sees changes that were acknowledged before it.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request};
use verdict_config::Code;

use super::problem::{HandlerResult, Problem};
use super::{Services, majority, problem_of};

const MIN_REVISION_HEADER: HeaderName = HeaderName::from_static("x-verdict-min-revision");

/// Handles `?consistency=linearizable`: waits, for a limited time, until the node serves every
/// change acknowledged before this request. The parameter is removed before the handler runs.
pub(super) async fn ensure_linearizable(
    services: &Services,
    request: &mut Request<Body>,
) -> HandlerResult<()> {
    let Some((value, rest)) = request.uri().query().and_then(split_consistency) else {
        return Ok(());
    };
    if value != "linearizable" {
        return Err(Problem::parameter("consistency", "expected linearizable"));
    }
    let runtime = &services.runtime;
    let catalogue =
        Box::pin(majority::require(services, Code::NoLeader, runtime.log().linearizable())).await?;
    let catalogue = catalogue.map_err(|error| Problem::new(error.code(), error.to_string()))?;
    let reached =
        Box::pin(runtime.wait_for_revision(catalogue.revision(), services.revision_wait)).await;
    reached.map_err(|error| problem_of(&error))?;
    let path = request.uri().path();
    let query = if rest.is_empty() { String::new() } else { format!("?{rest}") };
    if let Ok(uri) = format!("{path}{query}").parse() {
        *request.uri_mut() = uri;
    }
    Ok(())
}

/// Waits, for a limited time, until the node serves the revision that the client has already
/// seen.
pub(super) async fn wait_for_min_revision(
    services: &Services,
    headers: &HeaderMap,
) -> HandlerResult<()> {
    let Some(value) = headers.get(MIN_REVISION_HEADER) else { return Ok(()) };
    let wanted = parse_revision("X-Verdict-Min-Revision", value)?;
    let reached =
        Box::pin(services.runtime.wait_for_revision(wanted, services.revision_wait)).await;
    reached.map(|_| ()).map_err(|error| problem_of(&error))
}

/// Splits the parameter `consistency` from a query.
fn split_consistency(query: &str) -> Option<(String, String)> {
    let is_consistency = |pair: &&str| *pair == "consistency" || pair.starts_with("consistency=");
    let pair = query.split('&').find(is_consistency)?;
    let value = pair.split_once('=').map(|(_, value)| value).unwrap_or_default();
    let rest: Vec<&str> = query.split('&').filter(|other| !is_consistency(other)).collect();
    Some((value.to_owned(), rest.join("&")))
}

/// Parses the revision in a header.
pub fn parse_revision(header: &'static str, value: &HeaderValue) -> HandlerResult<u64> {
    let text = String::from_utf8_lossy(value.as_bytes());
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| digits).ok_or_else(|| {
        let message = format!("expected a revision, a number such as 42; got {text:?}");
        Problem::parameter(header, message)
    })
}
