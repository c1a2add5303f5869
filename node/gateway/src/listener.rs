//! Connections: accepting, TLS, limits of time and number, and the drain.
//!
//! ```text
//! accept (place) -> TLS handshake (bounded) -> head timeout -> hyper (idle timeout) -> Gateway
//! SIGTERM: fail the readiness -> serve during the delay -> stop
//! stop: accept during the grace period -> accept the backlog -> close the listener
//!       -> every connection ends after its request -> bounded wait
//! ```
//!
//! During the grace period every response says `Connection: close`. Clients with a connection pool
//! then disconnect by themselves, and no request meets a closed socket.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, Request, Response, StatusCode, Version, header};
use axum::response::{IntoResponse, Json};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::GracefulShutdown;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_cluster::membership::forming::Obstacle;
use verdict_config::Code;

use crate::http::keys::LastKey;
use crate::http::problem::Problem;
use crate::http::{Gateway, Peer};

use activity::{Activity, Work};
use head_timeout::HeadTimeout;
use places::{Place, Places, RESERVED_MAX};
use tls::HttpCertificate;

mod activity;
mod head_timeout;
mod places;
mod refusal;
pub mod tls;

/// Maximum size of a request's head.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of headers of an HTTP/1 request.
const HEADERS_MAX: usize = 64;
/// Maximum number of HTTP/2 streams that a client resets before the node has taken them.
const EARLY_RESETS_MAX: usize = 20;
/// Time after which a request is refused if the node waits for others, which may take hours.
const START_WAIT: Duration = Duration::from_secs(5);

/// Options of the server.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The address to listen on; port 0 selects any free port.
    pub address: SocketAddr,
    /// Maximum number of open connections, without the few that are reserved.
    pub connections_max: usize,
    /// Timeout for a request's headers, and for the TLS handshake.
    pub header_read: Duration,
    /// Maximum idle time of an HTTP/1 connection between two requests.
    pub idle: Duration,
    /// Time for which the server goes on serving after the notice of a stop.
    pub drain_delay: Duration,
    /// Time for which the server still accepts connections after a stop.
    pub drain_grace: Duration,
    /// Maximum time for accepted requests after that.
    pub drain_wait: Duration,
}

/// Reason that the server does not start.
#[derive(Debug, Error)]
pub enum ServerError {
    /// The server cannot listen on the address.
    #[error("{}", crate::listen_error::listen(*.address, .setting, .source))]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The setting with the address.
        setting: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("TLS: {0}")]
    Tls(String),
    /// The admin port cannot start.
    #[error("{0}")]
    Admin(String),
}

impl ServerError {
    /// The stable code.
    #[must_use]
    pub const fn code(&self) -> Code {
        Code::SettingsInvalid
    }
}

/// The notice that a server stops soon, by which load balancers can take it out before its drain.
#[derive(Debug, Clone)]
pub struct StopNotice {
    given: CancellationToken,
    delay: Duration,
}

impl StopNotice {
    /// Fails the readiness, and completes when the drain may begin.
    pub async fn give(&self) {
        self.given.cancel();
        if !self.delay.is_zero() {
            tracing::info!(delay = ?self.delay, "not ready: the node serves until its drain");
            tokio::time::sleep(self.delay).await;
        }
    }
}

/// A bound listener with its connections.
pub struct Server {
    listener: TcpListener,
    options: ServerOptions,
    connection: Arc<Connection>,
    slots: Arc<Semaphore>,
    notice: StopNotice,
    tasks: TaskTracker,
    graceful: GracefulShutdown,
}

impl Server {
    /// Listens on the address.
    ///
    /// # Errors
    /// [`ServerError::Bind`].
    pub async fn bind(
        options: ServerOptions,
        tls: Option<Arc<HttpCertificate>>,
    ) -> Result<Self, ServerError> {
        let address = options.address;
        let listener = TcpListener::bind(address).await.map_err(|source| ServerError::Bind {
            address,
            setting: "http.address",
            source,
        })?;
        let connection = Arc::new(Connection {
            gateway: SetOnce::new(),
            obstacle: Obstacle::default(),
            places: Arc::new(Places::new(options.connections_max)),
            tls,
            builder: connection_builder(options.idle),
            header_read: options.header_read,
        });
        let slots = Arc::new(Semaphore::new(options.connections_max + RESERVED_MAX));
        let notice = StopNotice { given: CancellationToken::new(), delay: options.drain_delay };
        refusal::register_metrics();
        let (tasks, graceful) = (TaskTracker::new(), GracefulShutdown::new());
        Ok(Self { listener, options, connection, slots, notice, tasks, graceful })
    }

    /// Returns the handle for the notice of a stop.
    #[must_use]
    pub fn stop_notice(&self) -> StopNotice {
        self.notice.clone()
    }

    /// Returns the cause that `/readyz` gives while the node starts.
    #[must_use]
    pub fn obstacle(&self) -> &Obstacle {
        &self.connection.obstacle
    }

    /// Returns the bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap_or(self.options.address)
    }

    /// Accepts connections until `work` is done. Before [`Self::run`], only `/healthz` and
    /// `/readyz` get a response, and other requests wait while nothing holds the start up.
    pub async fn accept_during<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            let slot = tokio::select! {
                biased;
                done = &mut work => return done,
                slot = Arc::clone(&self.slots).acquire_owned() => slot,
            };
            let Ok(slot) = slot else { return work.await };
            tokio::select! {
                biased;
                accepted = self.listener.accept() => match accepted {
                    Ok(accepted) => self.connection.start(&self.tasks, &self.graceful, accepted, slot),
                    Err(error) => pause_after_error(&error).await,
                },
                done = &mut work => return done,
            }
        }
    }

    /// Serves until `stop` is cancelled, then drains. Returns whether every connection ended in
    /// time.
    pub async fn run(self, gateway: Arc<Gateway>, stop: CancellationToken) -> bool {
        // This method takes the server, so the gateway is not set yet.
        let _ = self.connection.gateway.set(Arc::clone(&gateway));
        self.accept_during(self.wait_for_drain(&gateway, &stop)).await;
        self.accept_backlog();
        let Self { listener, options, tasks, graceful, .. } = self;
        drop(listener);
        tasks.close();
        let ended = async {
            graceful.shutdown().await;
            tasks.wait().await;
        };
        tokio::time::timeout(options.drain_wait, ended).await.is_ok()
    }

    /// Completes when the grace period after the stop has passed.
    async fn wait_for_drain(&self, gateway: &Gateway, stop: &CancellationToken) {
        if stop.run_until_cancelled(self.notice.given.cancelled()).await.is_some() {
            gateway.announce_stop();
        }
        stop.cancelled().await;
        gateway.start_draining();
        tokio::time::sleep(self.options.drain_grace).await;
    }

    /// Serves the clients in the backlog, because they regard themselves as connected.
    fn accept_backlog(&self) {
        use futures::FutureExt;
        while let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            let Some(Ok(accepted)) = self.listener.accept().now_or_never() else { break };
            self.connection.start(&self.tasks, &self.graceful, accepted, slot);
        }
    }
}

/// Returns the response to a probe while the node starts: it is alive, but not ready.
fn respond_to_probe(path: &str, obstacle: &Obstacle) -> Option<Response<Body>> {
    let (code, status) = match path {
        "/healthz" => (StatusCode::OK, "ok"),
        "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
        _ => return None,
    };
    let details = obstacle.borrow().iter().filter(|_| path == "/readyz").cloned().collect();
    let health = verdict_api::Health { status: status.to_owned(), details };
    Some((code, Json(health)).into_response())
}

/// Waits after a failed accept. If file descriptors have run out, accepting again at once would
/// spin.
async fn pause_after_error(error: &std::io::Error) {
    tracing::warn!(
        %error,
        "a connection cannot be accepted: raise the limit of open files where it is reached"
    );
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// Returns the options of hyper. `pipeline_flush` must stay off: it holds a response back while
/// unread bytes wait, and loses the response to a request whose body nobody read.
fn connection_builder(idle: Duration) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(idle)
        .half_close(true)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(128)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        // This size also bounds the number of continuation frames.
        .max_header_list_size(64 * 1024)
        .keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}

/// Keeps a connection busy while the body of a response is being made.
fn track_stream(mut response: Response<Body>, activity: &Arc<Activity>) -> Response<Body> {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let media_type = response.headers().get(header::CONTENT_TYPE);
    let has_events = media_type.is_some_and(|value| value == "text/event-stream");
    if has_events {
        // nginx otherwise holds events back until its buffer is full.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
    let running = activity.begin(if has_events { Work::Events } else { Work::Download });
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _running = &running;
            frame
        }))
    })
}

struct Connection {
    /// Empty while the node starts.
    gateway: SetOnce<Arc<Gateway>>,
    obstacle: Obstacle,
    places: Arc<Places>,
    tls: Option<Arc<HttpCertificate>>,
    builder: Builder<TokioExecutor>,
    header_read: Duration,
}

impl Connection {
    async fn wait_for_gateway(&self) -> Result<&Arc<Gateway>, Problem> {
        loop {
            if let Ok(gateway) = tokio::time::timeout(START_WAIT, self.gateway.wait()).await {
                return Ok(gateway);
            }
            if let Some(cause) = &*self.obstacle.borrow() {
                let cause = cause.trim_start_matches(Code::ClusterForming.as_str()).trim_start();
                return Err(Problem::new(Code::ClusterForming, format!("It waits: {cause}")));
            }
        }
    }

    fn start(
        self: &Arc<Self>,
        tasks: &TaskTracker,
        graceful: &GracefulShutdown,
        (stream, from): (TcpStream, SocketAddr),
        slot: OwnedSemaphorePermit,
    ) {
        let watcher = graceful.watcher();
        let this = Arc::clone(self);
        let place = self.places.take(slot);
        tasks.spawn(async move {
            // Small responses must not wait for the client's acknowledgement of the previous one.
            let _ = stream.set_nodelay(true);
            let from = from.ip().to_canonical();
            let serving = async {
                let Some(tls) = this.tls.as_deref().map(HttpCertificate::acceptor) else {
                    return this.serve(stream, from, &place, watcher).await;
                };
                match tokio::time::timeout(this.header_read, tls.accept(stream)).await {
                    Ok(Ok(stream)) => this.serve(stream, from, &place, watcher).await,
                    Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
                    Err(_) => tracing::debug!("TLS handshake timed out"),
                }
            };
            tokio::select! {
                biased;
                () = serving => {}
                () = place.lost() => {}
            }
        });
    }

    async fn serve<S>(
        self: &Arc<Self>,
        stream: S,
        from: IpAddr,
        place: &Place,
        watcher: hyper_util::server::graceful::Watcher,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let this = Arc::clone(self);
        let (activity, is_reserved) = (Arc::clone(&place.activity), place.is_reserved());
        let stream = HeadTimeout::new(stream, Arc::clone(&activity), self.header_read);
        let peer = Peer { address: Some(from), last_key: LastKey::default(), is_reserved };
        let service = service_fn(move |request: Request<Incoming>| {
            let peer = peer.clone();
            let is_last = is_reserved && request.version() < Version::HTTP_2;
            let (this, activity) = (Arc::clone(&this), Arc::clone(&activity));
            let running = activity.begin(Work::Request);
            async move {
                let _running = running;
                let gateway = match this.gateway.get() {
                    Some(gateway) => gateway,
                    None => match respond_to_probe(request.uri().path(), &this.obstacle) {
                        Some(response) => return Ok(response),
                        None => match this.wait_for_gateway().await {
                            Ok(gateway) => gateway,
                            Err(problem) => return Ok(problem.into_response()),
                        },
                    },
                };
                let mut response = gateway.handle_from(peer, request.map(Body::new)).await;
                if is_last {
                    let close = HeaderValue::from_static("close");
                    response.headers_mut().insert(header::CONNECTION, close);
                }
                // A busy thread first handles the other requests that are ready, and then sends all
                // responses. Running the same code many times in a row is faster than alternating
                // with the kernel's network code.
                tokio::task::yield_now().await;
                Ok::<_, std::convert::Infallible>(track_stream(response, &activity))
            }
        });
        let connection = self.builder.serve_connection(TokioIo::new(stream), service);
        if let Err(error) = watcher.watch(connection.into_owned()).await {
            tracing::debug!(%error, "a connection ended early");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_request_with_an_unread_chunked_body_gets_its_response() {
        let (mut client, server) = duplex(4096);
        let request = b"POST / HTTP/1.1\r\nhost: node\r\ntransfer-encoding: chunked\r\n\r\n\
            1\r\n{\r\n1\r\n}\r\n0\r\n\r\n";
        client.write_all(request).await.unwrap();
        let reject = service_fn(|_: Request<Incoming>| async {
            let mut response = Response::new(Body::from("no key"));
            *response.status_mut() = StatusCode::UNAUTHORIZED;
            Ok::<_, Infallible>(response)
        });
        let builder = connection_builder(Duration::from_secs(60));
        let connection = builder.serve_connection(TokioIo::new(server), reject);
        let mut response = String::new();
        let (_, read) = tokio::join!(connection, client.read_to_string(&mut response));
        read.unwrap();
        assert!(response.starts_with("HTTP/1.1 401 "), "{response:?}");
        assert!(response.ends_with("no key"), "{response:?}");
    }
}
