//! The event stream `/ofrep/v1/events`, which notifies OFREP clients to fetch all flags again.
//!
//! A bulk response contains the stream's address (`eventStreams`). The stream reports that flags
//! changed, not their values, which depend on the client's context.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Uri, header};
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::Stream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use verdict_actors::serving::ServingState;
use verdict_api::{self as api, EventStream, EventStreamEndpoint, FlagEvent};
use verdict_cluster::keys::StreamSecret;
use verdict_config::Code;
use verdict_config::flags::ofrep;

use super::forwarding::Forwarded;
use super::keys::Caller;
use super::problem::Problem;
use super::{FLAG_STREAMS_MAX, Handled, Incoming, Reply, Services, SharedServices, caller, now};

const TOKEN: &str = "token";
/// Seconds after which an inactive client may disconnect.
const INACTIVITY_S: u32 = 120;
/// Maximum time between a client's request for the flags and the opening of its stream, in
/// milliseconds.
const OPENING_DELAY_MS_MAX: i64 = 60_000;
/// Interval of keep-alive messages on an idle stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Returns the event streams of a caller for a bulk response.
pub(super) fn streams(
    services: &Services,
    caller: &Caller,
    request: &Request,
) -> serde_json::Value {
    // Clients add the address to the origin of their base URL, without its path.
    let prefix = request.extensions().get::<Forwarded>().map_or("", |it| &it.prefix);
    let token = caller.stream_token(StreamSecret::of(&**services.runtime.log()), now());
    let request_uri = format!("{prefix}{}?{TOKEN}={token}", api::FLAG_EVENTS.path);
    let stream = EventStream {
        kind: "sse".to_owned(),
        endpoint: EventStreamEndpoint { request_uri },
        inactivity_delay_s: INACTIVITY_S,
    };
    serde_json::to_value([stream]).unwrap_or_default()
}

/// Returns the token in an address. It is plain hexadecimal and needs no decoding.
pub(super) fn token_of(uri: &Uri) -> Option<&str> {
    let mut pairs = uri.query()?.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| *name == TOKEN).map(|(_, token)| token)
}

/// Reports changes of flags as server-sent events.
///
/// Each event is `event: message` with `data: {"type":"refetchEvaluation",...}`.
pub async fn get(
    State(services): SharedServices,
    request: Incoming<api::FlagEventParameters>,
) -> Handled {
    let caller = caller(&request)?;
    request.check_query()?;
    let slot = Arc::clone(&services.flag_streams).try_acquire_owned().map_err(|_| {
        let detail = format!("{FLAG_STREAMS_MAX} streams of flag events are open.");
        Problem::new(Code::Overloaded, detail)
    })?;
    let revisions = services.runtime.watch_revision();
    let tag = config_tag(&services, &caller);
    // A returning client names the last event it saw. A new client has fetched the flags a moment
    // ago. If they may have changed since, it is notified at once, which costs at most one
    // unnecessary request.
    let seen = request.headers().get("last-event-id");
    let seen = seen.map(|id| String::from_utf8_lossy(id.as_bytes()));
    let is_recent = now().0.saturating_sub(services.runtime.serving().at.0) < OPENING_DELAY_MS_MAX;
    let last_sent_tag = match seen {
        Some(seen) => seen.into_owned(),
        None if is_recent => String::new(),
        None => tag,
    };
    let listener = Listener { services, caller, last_sent_tag, revisions, _slot: slot };
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE_INTERVAL);
    let mut response = Sse::new(events(listener)).keep_alive(keep_alive).into_response();
    // The address grants access, so intermediaries must not cache it or the response.
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(Reply::unchecked(response))
}

fn config_tag(services: &Services, caller: &Caller) -> String {
    let state = services.runtime.serving();
    ofrep::config_tag(&state.flags, &scope(services, &state, caller))
}

/// Returns what the evaluation of flags depends on besides the context: the caller's role, the
/// node's region and the steps of rollouts.
pub(super) fn scope(services: &Services, state: &ServingState, caller: &Caller) -> String {
    let region = services.runtime.regions().region_in(state).unwrap_or_default();
    format!("{}@{region}{}", caller.role.as_str(), state.flag_splits())
}

/// A connected client.
struct Listener {
    services: Arc<Services>,
    caller: Caller,
    /// Entity tag of the flags that the client knows.
    last_sent_tag: String,
    revisions: watch::Receiver<u64>,
    _slot: OwnedSemaphorePermit,
}

impl Listener {
    /// Waits for a change of the flags and returns its entity tag and time. `None` ends the stream,
    /// because the node drains or the key is no longer accepted.
    async fn next(&mut self) -> Option<(String, i64)> {
        loop {
            self.revisions.borrow_and_update();
            if !self.services.keys.still_accepts(&self.caller) {
                return None;
            }
            let tag = config_tag(&self.services, &self.caller);
            if tag != self.last_sent_tag {
                self.last_sent_tag.clone_from(&tag);
                return Some((tag, self.services.runtime.serving().at.0.div_euclid(1_000)));
            }
            tokio::select! {
                () = self.services.draining.cancelled() => return None,
                changed = self.revisions.changed() => changed.ok()?,
            }
        }
    }
}

fn events(listener: Listener) -> impl Stream<Item = Result<Event, Infallible>> {
    futures::stream::unfold(listener, |mut listener| async move {
        let (tag, last_modified) = listener.next().await?;
        let kind = "refetchEvaluation".to_owned();
        let data = serde_json::to_string(&FlagEvent { kind, etag: tag.clone(), last_modified });
        let event = Event::default().id(tag).event("message").data(data.ok()?);
        Some((Ok(event), listener))
    })
}
