//! The gateway: all processing of a request before and after its handler.
//!
//! ```text
//! request  -> request id -> proxy's headers -> small body -> preflight? -> key -> its rate
//!          -> minimum revision -> permit -> memory of a batch -> timeout -> handler
//! response <- count <- CORS <- X-Verdict-Revision <- X-Request-Id <- problem or body
//! ```
//!
//! It is one function rather than a stack of middleware: each step is a few instructions on a path
//! with response times of microseconds, and the order is easy to see.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Version, header};
use axum::response::IntoResponse;
use futures::FutureExt;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;
use verdict_actors::Handle;
use verdict_api::{Deadline, ErrorFormat, Route};
use verdict_cluster::Cluster;
use verdict_cluster::keys::StreamSecret;
use verdict_config::Code;
use verdict_config::settings::HttpSettings;
use verdict_consensus::Catalogue;
use verdict_supervision::clock::now;

use crate::features::Features;
use crate::metrics::{HttpMetrics, Registry};
use crate::rejections::RecentRejections;
use crate::telemetry::Telemetry;
use crate::transfers::Transfers;

pub mod body;
pub mod consistency;
pub mod console;
pub mod cors;
pub mod flag_events;
pub mod forwarding;
pub mod health;
pub mod incoming;
pub mod inline;
pub mod keys;
pub mod majority;
pub mod ofrep;
pub mod open_inference;
pub mod openai;
pub mod problem;
pub mod query;
mod redelivery;
pub mod route_table;
pub mod runtime_errors;
pub mod sessions;
pub mod status;

mod access;
mod batches;
mod broken_text;
mod decision_trace;
mod decisions;
mod idempotency;
mod infer;
mod limits;
mod metrics_key;
mod origin;
mod outcomes;
mod responses;
mod services;

pub use access::{caller, check_access};
pub use incoming::Incoming;
pub use responses::{Handled, REVISION_HEADER, Reply, json, json_with_revision, json_with_status};
pub use runtime_errors::problem_of;
pub use services::{Services, SharedServices, WATCHERS_MAX, records};

use access::RequestContext;
use batches::BatchBudget;
use body::await_within;
use keys::{Caller, CatalogueKeys, KeyRing, LastKey};
use limits::Limits;
use metrics_key::MetricsReaders;
use origin::Origins;
use problem::{HandlerResult, Problem};
use query::last_segment;
use responses::remove_body;
use route_table::{Resolution, RouteTable};
use services::{ANALYSES_MAX, FLAG_STREAMS_MAX, RESULT_REQUESTS_MAX};

/// The value of [`GatewayOptions::revision_wait`] in a node.
pub const REVISION_WAIT_MAX: Duration = Duration::from_millis(1_000);
/// Timeout for uploading a model folder.
const MODEL_UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// Header on every response of a node that has lost contact with its cluster.
const STALE_HEADER: &str = "x-verdict-stale";
const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-request-id");
/// The operations that a node out of service refuses beside decisions, because it could lose them.
const RECORDING: [&str; 3] = ["report_outcomes", "import_events", "import_history"];
/// The operations whose handlers run on the threads that decide. Any other handler may compute for
/// long, so its thread first hands the other connections over.
const INLINE: [&str; 10] = [
    verdict_api::DECIDE.route.operation,
    verdict_api::EVALUATE_FLAG.route.operation,
    verdict_api::EVALUATE_FLAGS.route.operation,
    verdict_api::INFER.route.operation,
    verdict_api::TENSOR_INFER.route.operation,
    verdict_api::OPENAI_EMBEDDINGS.route.operation,
    verdict_api::REPORT_OUTCOMES.route.operation,
    verdict_api::STAGE_MODEL.route.operation,
    verdict_api::HEALTH.route.operation,
    verdict_api::READINESS.route.operation,
];

/// Options of a gateway.
pub struct GatewayOptions {
    /// The routes with their handlers.
    pub routes: RouteTable,
    /// Handle of the node's runtime.
    pub runtime: Handle,
    /// Limits and allowed origins.
    pub http: HttpSettings,
    /// The memory of the node, of which batches get a share; 0 if it is unknown.
    pub memory_bytes: u64,
    /// The setting `flags.strict`.
    pub flags_strict: bool,
    /// The files of the client certificates, by name.
    pub client_certificates: BTreeMap<String, String>,
    /// Accepted API keys.
    pub keys: KeyRing,
    /// Renders `/metrics`.
    pub prometheus: Registry,
    /// The export of traces, if it is on.
    pub telemetry: Option<Arc<Telemetry>>,
    /// The node's cluster.
    pub cluster: Option<Cluster>,
    /// The features of the node's cluster.
    pub features: Option<Features>,
    /// The state folder.
    pub data_dir: std::path::PathBuf,
    /// Rejected admin requests.
    pub rejections: Arc<RecentRejections>,
    /// Token that stops the process, after a drain.
    pub stop: CancellationToken,
    /// Tasks that continue when the client disconnects.
    pub tasks: TaskTracker,
    /// Maximum time that a change waits until other nodes are ready for it.
    pub activation_wait: Duration,
    /// Maximum time that a request waits for its requested revision.
    pub revision_wait: Duration,
}

/// What the requests of one connection share.
#[derive(Clone, Default)]
pub(crate) struct Peer {
    pub address: Option<IpAddr>,
    pub last_key: LastKey,
    /// Whether the connection is beyond `http.connections_max`.
    pub is_reserved: bool,
}

/// Handler of all HTTP requests, shared by every connection.
pub struct Gateway {
    services: Arc<Services>,
    limits: Limits,
    batches: BatchBudget,
    metrics_readers: MetricsReaders,
    origins: Origins,
    routes: RouteTable,
}

impl Gateway {
    /// Creates the gateway with its routes.
    #[must_use]
    pub fn new(options: GatewayOptions) -> Self {
        let GatewayOptions { runtime, http, flags_strict, keys, prometheus, .. } = options;
        let GatewayOptions { cluster, data_dir, activation_wait, rejections, stop, tasks, .. } =
            options;
        let metrics_readers = MetricsReaders::new(&http);
        let origins = Origins::new(&http);
        let keys = keys.with_catalogue(CatalogueKeys::new(runtime.log().watch()));
        let transfers = Arc::new(Transfers::new(data_dir.join("transfers")));
        let routes = options.routes;
        let services = Arc::new(Services {
            runtime,
            http,
            flags_strict,
            client_certificates: options.client_certificates,
            prometheus,
            telemetry: options.telemetry,
            metrics: HttpMetrics::register(routes.labels()),
            cluster,
            features: options.features,
            data_dir,
            activation_wait,
            revision_wait: options.revision_wait,
            backups: Arc::new(Semaphore::new(1)),
            transfers,
            keys,
            watchers: Arc::new(Semaphore::new(WATCHERS_MAX)),
            flag_streams: Arc::new(Semaphore::new(FLAG_STREAMS_MAX)),
            staging: Semaphore::new(1),
            result_requests: Semaphore::new(RESULT_REQUESTS_MAX),
            analyses: Arc::new(Semaphore::new(ANALYSES_MAX)),
            draining: CancellationToken::new(),
            ready: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            console: OnceLock::new(),
            routes: routes.declarations().collect(),
            rejections,
            stop,
            tasks,
        });
        let limits = Limits::new(&services.http, services.metrics.shed.clone());
        let batches =
            BatchBudget::new(&services.http, options.memory_bytes, services.metrics.shed.clone());
        Self { services, limits, batches, metrics_readers, origins, routes }
    }

    /// Returns the served revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.services.runtime.serving().revision
    }

    /// Returns the newest committed catalogue known to this node.
    #[must_use]
    pub fn catalogue(&self) -> Arc<Catalogue> {
        self.services.runtime.log().catalogue()
    }

    /// Serves a console at `/ui`. A gateway keeps its first one.
    pub fn set_console(&self, console: console::Console) {
        self.services.console.get_or_init(|| console);
    }

    /// Marks the node as ready.
    pub fn set_ready(&self) {
        self.services.ready.store(true, Ordering::Release);
    }

    /// Marks the node as not ready for good. It goes on serving.
    pub fn announce_stop(&self) {
        self.services.is_stopping.store(true, Ordering::Release);
    }

    /// Marks the node as not ready, disconnects watchers, and makes responses close their
    /// connections.
    pub fn start_draining(&self) {
        self.services.draining.cancel();
    }

    /// Runs a request of an authenticated operator through the same handlers as HTTP.
    pub async fn perform(&self, caller: Caller, mut request: Request<Body>) -> Response<Body> {
        let started = Instant::now();
        let found = self.routes.resolve(request.method(), request.uri().path());
        let caller = caller.with_stated_scopes(&self.catalogue());
        let response = match self.run(found, Some(caller), &mut request).await {
            Ok(response) => response,
            Err(problem) => problem.into_response(),
        };
        self.services.metrics.count(found.label(), response.status().as_u16(), started.elapsed());
        response
    }

    /// Handles one request. It never fails and never panics.
    pub async fn handle(&self, request: Request<Body>) -> Response<Body> {
        self.handle_from(Peer::default(), request).await
    }

    /// Handles one request of a connection.
    pub(crate) async fn handle_from(
        &self,
        mut peer: Peer,
        mut request: Request<Body>,
    ) -> Response<Body> {
        let started = Instant::now();
        peer.address = peer
            .address
            .map(|address| forwarding::apply(&self.services.http, address, &mut request));
        let found = self.routes.resolve(request.method(), request.uri().path());
        let http2 = request.version() == Version::HTTP_2;
        let is_head = request.method() == Method::HEAD;
        let origin = request.headers().get(header::ORIGIN).cloned();
        let id = request_id(request.headers());
        let route = found.route().map_or("other", |route| route.metric);
        let span = tracing::debug_span!("request", id = ?id, method = %request.method(), route);
        let errors = found.error_format(request.uri().path());
        let evaluated = (errors == ErrorFormat::EvaluationFailure).then(|| request.uri().clone());

        let admitted = pin!(self.admit(found, &peer, &mut request)).instrument(span).await;
        let mut response = match (admitted, evaluated) {
            (Ok(response), _) => response,
            (Err(problem), Some(uri)) => ofrep::failure(&uri, &problem),
            (Err(problem), None) => match errors {
                ErrorFormat::Tensor => problem.respond_with(open_inference::error_body(&problem)),
                ErrorFormat::OpenAi => problem.respond_with(openai::error_body(&problem)),
                ErrorFormat::Problem | ErrorFormat::EvaluationFailure => problem.into_response(),
            },
        };

        if is_head {
            remove_body(&mut response);
        }
        let headers = response.headers_mut();
        headers
            .entry(REVISION_HEADER)
            .or_insert_with(|| self.services.runtime.serving().revision.into());
        headers.insert(REQUEST_ID_HEADER, id);
        if self.services.runtime.health().is_stale() {
            headers.insert(STALE_HEADER, HeaderValue::from_static("true"));
        }
        if let Some(origin) = origin {
            self.origins.cors().decorate(headers, &origin, found.is_public());
        }
        // Behind a load balancer, the client's next connection then reaches another node.
        let is_leaving = self.services.draining.is_cancelled()
            || self.services.runtime.health().check_in_service().is_err();
        if is_leaving && !http2 {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        self.services.metrics.count(found.label(), response.status().as_u16(), started.elapsed());
        response
    }

    /// Checks a request and runs it. Each step borrows the request, so that the future has it only once.
    async fn admit(
        &self,
        found: Resolution<'_>,
        peer: &Peer,
        request: &mut Request<Body>,
    ) -> HandlerResult<Response<Body>> {
        let wait = Duration::from_millis(self.services.http.request_timeout_ms);
        body::read_small_body(request, wait).await?;

        let is_public = found.is_public();
        self.origins.check(is_public, request)?;
        let cors = self.origins.cors();
        if request.method() == Method::OPTIONS && cors.is_preflight(request.headers()) {
            return Ok(cors.preflight(request.headers(), is_public));
        }
        let console = self.services.console.get().filter(|_| found.route().is_none());
        if let Some(file) = console.and_then(|console| console.respond(request)) {
            return Ok(file);
        }
        let route = found.route();
        // A stream stays open for hours and has its own limit.
        let is_stream = route.is_some_and(|route| route.is_stream);
        let caller = if found.is_guarded() {
            let caller = self.caller(route, peer, request)?.with_address(peer.address);
            if peer.is_reserved {
                self.limits.check_reserved(&caller, is_stream)?;
            }
            self.limits.check_rate(&caller)?;
            Some(caller)
        } else {
            if route.is_some_and(|route| route.operation == verdict_api::METRICS.operation) {
                self.metrics_readers.check(&self.services.keys, request.headers())?;
            }
            None
        };
        consistency::wait_for_min_revision(&self.services, request.headers()).await?;
        consistency::ensure_linearizable(&self.services, request).await?;
        let needs_permit = caller.is_some() && !is_stream;
        let is_batch = route.is_some_and(|route| batches::is_batch(route, request));
        let permit = needs_permit.then(|| self.limits.take_permit(route, is_batch)).transpose();
        if is_batch && permit.is_err() {
            let content = std::mem::take(request.body_mut());
            Box::pin(body::drain(content, self.services.http.body_bytes_max)).await;
        }
        let _permit = permit?;
        let _running = InFlight::enter(&self.services.metrics.in_flight);
        self.run(found, caller, request).await
    }

    /// Returns the time that the handler of a route may take.
    fn deadline(&self, route: &Route, headers: &HeaderMap) -> Duration {
        let of_request = Duration::from_millis(self.services.http.request_timeout_ms);
        match route.deadline {
            Deadline::Request => of_request,
            // All reachable nodes may have to load a model before the change is proposed.
            // A long list or table gets a second more for each MiB.
            Deadline::Activation => {
                let bytes = body::announced(headers).unwrap_or_default();
                let bytes = bytes.min(self.services.http.change_body_bytes_max as u64);
                of_request + self.services.activation_wait + Duration::from_secs(bytes >> 20)
            }
            Deadline::Upload => MODEL_UPLOAD_TIMEOUT,
        }
    }

    /// Checks the caller's access and runs the handler with a timeout. Every request passes here. A
    /// panic only fails this request, with status 500.
    async fn run(
        &self,
        found: Resolution<'_>,
        caller: Option<Caller>,
        request: &mut Request<Body>,
    ) -> HandlerResult<Response<Body>> {
        let endpoint = found.endpoint(request)?;
        check_access(endpoint.route, caller.as_ref(), request)?;
        if let Err(error) = self.services.runtime.health().check_in_service()
            && RECORDING.contains(&endpoint.route.operation)
        {
            return Err(problem_of(&error));
        }
        let mut reservation = None;
        if batches::has_items(endpoint.route, request) {
            // The box keeps the future of one decision small.
            reservation = Box::pin(self.batches.admit(endpoint.route, request)).await?;
        }
        let context = RequestContext { caller, reader: Arc::clone(&endpoint.reader) };
        request.extensions_mut().insert(context);
        let deadline = self.deadline(endpoint.route, request.headers());
        let is_inline = is_inline(endpoint.route, request.headers());
        let handling =
            broken_text::handle(endpoint, Arc::clone(&self.services), std::mem::take(request));
        let handling = match is_inline {
            true => handling,
            false => Box::pin(verdict_supervision::spawn::aside(handling)),
        };
        let handler = AssertUnwindSafe(handling).catch_unwind();
        match await_within(deadline, handler).await {
            Ok(Ok(response)) => {
                let mut response = response?;
                if let Some(reservation) = reservation {
                    batches::hold_until_sent(&mut response, reservation);
                }
                Ok(response)
            }
            Ok(Err(_)) => {
                self.services.metrics.panics.increment(1);
                tracing::error!("a request ended with a fault of the program: report these lines");
                Err(Problem::of(Code::Internal))
            }
            Err(_) => {
                let detail = format!("It took longer than {} ms.", deadline.as_millis());
                Err(Problem::new(Code::DeadlineExceeded, detail))
            }
        }
    }

    fn caller(
        &self,
        route: Option<&Route>,
        peer: &Peer,
        request: &Request<Body>,
    ) -> HandlerResult<Caller> {
        let keys = &self.services.keys;
        if route.is_some_and(|route| route.accepts_token)
            && let Some(token) = flag_events::token_of(request.uri())
        {
            let secret = StreamSecret::of(&**self.services.runtime.log());
            return keys.by_stream_token(secret, token, now()).ok_or_else(keys::unknown_key);
        }
        let of_session = sessions::authenticate(&self.services, request);
        of_session
            .unwrap_or_else(|| keys::authenticate_after(keys, &peer.last_key, request.headers()))
    }
}

/// Counts a request as running until it is dropped, even if the client disconnects.
struct InFlight(metrics::Gauge);

impl InFlight {
    fn enter(gauge: &metrics::Gauge) -> Self {
        gauge.increment(1.0);
        Self(gauge.clone())
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// Returns whether a handler stays on the threads that decide. An upload and a small change only wait
/// for blocking work. They wake often, and each further thread would keep memory of its own.
fn is_inline(route: &Route, headers: &HeaderMap) -> bool {
    INLINE.contains(&route.operation)
        || (route.operation == verdict_api::CHANGE.operation && body::is_small(headers))
}

/// Returns the client's request id if it is short and plain, else a new one.
fn request_id(headers: &HeaderMap) -> HeaderValue {
    if let Some(id) = headers.get(REQUEST_ID_HEADER) {
        let plain = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if (1..=64).contains(&id.len()) && id.as_bytes().iter().all(plain) {
            return id.clone();
        }
    }
    let mut text = [0u8; ulid::ULID_LEN];
    let text = ulid::Ulid::generate().array_to_str(&mut text);
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static("none"))
}
