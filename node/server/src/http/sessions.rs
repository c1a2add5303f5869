//! Sessions of browsers: signing in and out.

use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::{HeaderValue, header};
use ring::rand::SystemRandom;
use verdict_api as api;
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_gateway::http::sessions::{Contents, seal_of, session_of};
use verdict_people::leader_calls::LeaderCall;

use super::admin::features;
use super::forwarding::Forwarded;
use super::keys::{Caller, digest, unknown_key};
use super::problem::{HandlerResult, Problem};
use super::{Handled, Incoming, Services, SharedServices, body, caller, json, leader, now};

const SESSION_SECONDS: i64 = 12 * 3_600;
/// Browsers keep cookies of at most 4,096 bytes.
const KEY_BYTES_MAX: usize = 1_024;
const PATH_BYTES_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 8 << 10;

fn describe(services: &Services, caller: &Caller, csrf_token: Option<String>) -> api::Session {
    let generated = services.console.get().and_then(|console| console.generated_percent.as_ref());
    let of_operator = services.features.as_ref().filter(|_| caller.role == api::Role::Operator);
    api::Session {
        name: caller.name.clone(),
        role: caller.role,
        flows: caller.scope().flows.map(<[String]>::to_vec),
        is_limited: !caller.scope().is_everything(),
        reviews: caller.require_reviews().is_ok(),
        drafts: caller.require_drafts().is_ok(),
        sensitive: caller.sees_sensitive(),
        groups: of_operator.map(|it| it.people.groups_of_settings()).unwrap_or_default(),
        csrf_token,
        generated_percent: generated.map(|percent| percent.load(Ordering::Relaxed)),
        sign_out_url: None,
    }
}

fn with_cookie(session: &api::Session, cookie: Option<String>) -> Handled<api::Session> {
    let mut response = json(session)?;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(cookie) = cookie {
        let cookie = HeaderValue::try_from(cookie + "; HttpOnly; SameSite=Strict");
        let cookie = cookie.map_err(|_| Problem::of(Code::Internal))?;
        response.headers_mut().insert(header::SET_COOKIE, cookie);
    }
    Ok(response)
}

fn random<const N: usize>() -> HandlerResult<[u8; N]> {
    let mut bytes = [0; N];
    let filled = ring::rand::SecureRandom::fill(&SystemRandom::new(), &mut bytes);
    filled.map(|()| bytes).map_err(|_| Problem::of(Code::Internal))
}

/// Returns the key for which a one-time token stands, and ends the token.
fn redeem(services: &Services, token: &str) -> HandlerResult<String> {
    let offer = services.console.get().and_then(|console| {
        console.sign_in.lock().take_if(|offer| digest(&offer.token) == digest(token))
    });
    let detail = "This link was used before, or is of an earlier start: sign in with an API key.";
    offer.map(|offer| offer.key).ok_or_else(|| Problem::new(Code::Unauthenticated, detail))
}

/// Sets a cookie that stands for an API key.
pub(super) async fn post_sign_in(
    State(services): SharedServices,
    request: Incoming<(), api::SignInRequest>,
) -> Handled<api::Session> {
    let parse = body::parser(&request);
    let (parts, content) = request.into_parts();
    body::require_declared_json(&parts.headers)?;
    let bytes = body::read(&parts.headers, content, BODY_BYTES_MAX).await?;
    let api::SignInRequest { key, token, path } = parse(&bytes, services.http.json_depth_max)?;
    let path = path.unwrap_or_else(|| "/".to_owned());
    let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
    if !is_plain || !path.starts_with('/') || path.len() > PATH_BYTES_MAX {
        return Err(Problem::new(Code::RequestInvalid, "Send a `path` such as / or /verdict/."));
    }
    let no_secret = "The cluster has no secret for sessions yet: try again once it has a leader.";
    let seal = seal_of(&services).ok_or_else(|| Problem::new(Code::Forbidden, no_secret))?;
    let key = match (key, token) {
        (Some(key), None) if key.len() <= KEY_BYTES_MAX => key,
        (None, Some(token)) => redeem(&services, &token)?,
        _ => {
            let detail = format!("Send a `key` of at most {KEY_BYTES_MAX} bytes, or a `token`.");
            return Err(Problem::new(Code::RequestInvalid, detail));
        }
    };
    let caller = services.keys.caller(&key).ok_or_else(unknown_key)?;
    caller.require(Role::Viewer)?;
    let until = TimestampMs(now().0.saturating_add(SESSION_SECONDS * 1_000));
    let contents = Contents { key, csrf_token: hex::encode(random::<16>()?), path, until };
    let value = seal.close(&contents, random()?).ok_or_else(|| Problem::of(Code::Internal))?;
    // A proxy may end TLS, so the page's own scheme counts too.
    let origin = parts.headers.get(header::ORIGIN).map_or(&[][..], HeaderValue::as_bytes);
    let is_forwarded = parts.extensions.get::<Forwarded>().is_some_and(|it| it.is_https);
    let is_secure =
        origin.starts_with(b"https:") || is_forwarded || !services.http.tls_certificate.is_empty();
    let secure = if is_secure { "; Secure" } else { "" };
    let Contents { csrf_token, path, .. } = contents;
    let cookie = format!("{}={value}; Path={path}; Max-Age={SESSION_SECONDS}{secure}", seal.name);
    with_cookie(&describe(&services, &caller, Some(csrf_token)), Some(cookie))
}

/// Returns the caller.
pub(super) async fn get(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::Session> {
    let token = session_of(&services, request.headers()).map(|session| session.csrf_token);
    with_cookie(&describe(&services, &caller(&request)?, token), None)
}

/// Removes the cookie, and ends the session of a sign-on on every node.
pub(super) async fn delete(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<api::Session> {
    let session = seal_of(&services).zip(session_of(&services, request.headers()));
    let caller = caller(&request)?;
    let mut ended = describe(&services, &caller, None);
    if caller.session().is_some() {
        let call = LeaderCall::new(&api::SIGN_OUT, "", &());
        let revision = leader::ask(&services, Some(&caller), call).await?;
        leader::catch_up(&services, revision.parse().unwrap_or_default()).await;
        ended.sign_out_url = features(&services)?.people.find_sign_out_url().await;
    }
    let cookie = session.map(|(seal, it)| format!("{}=; Path={}; Max-Age=0", seal.name, it.path));
    with_cookie(&ended, cookie)
}
