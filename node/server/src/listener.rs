//! Connections: accepting, TLS, limits of time and number, and the drain.
//!
//! ```text
//! accept (permit) -> TLS handshake (bounded) -> head timeout -> hyper (idle timeout) -> Gateway
//! stop: accept during the grace period -> accept the backlog -> close the listener
//!       -> every connection ends after its request -> bounded wait
//! ```
//!
//! During the grace period every response says `Connection: close`. Clients with a connection pool
//! then disconnect by themselves, and no request meets a closed socket.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::GracefulShutdown;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_config::Code;

use crate::http::{Gateway, PeerAddress};

use head_timeout::{HeadTimeout, RequestCounters};

mod head_timeout;
pub mod tls;

/// Options of the server.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The address to listen on; port 0 selects any free port.
    pub address: SocketAddr,
    /// Maximum number of open connections; more wait in the backlog.
    pub connections_max: usize,
    /// Timeout for a request's headers, and for the TLS handshake.
    pub header_read: Duration,
    /// Maximum idle time of an HTTP/1 connection between two requests.
    pub idle: Duration,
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

/// A bound listener that does not accept connections yet.
pub struct Server {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    options: ServerOptions,
}

impl Server {
    /// Listens on the address.
    ///
    /// # Errors
    /// [`ServerError::Bind`].
    pub async fn bind(
        options: ServerOptions,
        tls: Option<TlsAcceptor>,
    ) -> Result<Self, ServerError> {
        let address = options.address;
        let listener = TcpListener::bind(address).await.map_err(|source| ServerError::Bind {
            address,
            setting: "http.address",
            source,
        })?;
        Ok(Self { listener, tls, options })
    }

    /// Returns the bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap_or(self.options.address)
    }

    /// Serves until `stop` is cancelled, then drains. Returns whether every connection ended in
    /// time.
    pub async fn run(self, gateway: Arc<Gateway>, stop: CancellationToken) -> bool {
        let tasks = TaskTracker::new();
        let graceful = GracefulShutdown::new();
        let slots = Arc::new(Semaphore::new(self.options.connections_max));
        let connection = Connection {
            gateway: Arc::clone(&gateway),
            tls: self.tls.clone(),
            builder: connection_builder(self.options.idle),
            header_read: self.options.header_read,
        };
        let connection = Arc::new(connection);
        let end = wait_for_drain(&gateway, &stop, self.options.drain_grace);
        tokio::pin!(end);
        loop {
            let slot = tokio::select! {
                biased;
                () = &mut end => break,
                slot = Arc::clone(&slots).acquire_owned() => slot,
            };
            let Ok(slot) = slot else { break };
            tokio::select! {
                biased;
                accepted = self.listener.accept() => match accepted {
                    Ok(accepted) => connection.start(&tasks, &graceful, accepted, slot),
                    Err(error) => pause_after_error(&error).await,
                },
                () = &mut end => break,
            }
        }
        self.accept_backlog(&slots, |accepted, slot| {
            connection.start(&tasks, &graceful, accepted, slot);
        });
        drop(self.listener);
        tasks.close();
        let ended = async {
            graceful.shutdown().await;
            tasks.wait().await;
        };
        tokio::time::timeout(self.options.drain_wait, ended).await.is_ok()
    }

    /// Serves the clients in the backlog, because they regard themselves as connected.
    fn accept_backlog(
        &self,
        slots: &Arc<Semaphore>,
        mut start: impl FnMut((TcpStream, SocketAddr), OwnedSemaphorePermit),
    ) {
        use futures::FutureExt;
        while let Ok(slot) = Arc::clone(slots).try_acquire_owned() {
            match self.listener.accept().now_or_never() {
                Some(Ok(accepted)) => start(accepted, slot),
                Some(Err(_)) | None => break,
            }
        }
    }
}

/// Completes when the grace period after the stop has passed.
async fn wait_for_drain(gateway: &Gateway, stop: &CancellationToken, grace: Duration) {
    stop.cancelled().await;
    gateway.start_draining();
    tokio::time::sleep(grace).await;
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
        .max_headers(64)
        .max_buf_size(64 * 1024);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(128)
        .max_header_list_size(64 * 1024)
        .keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}

struct Connection {
    gateway: Arc<Gateway>,
    tls: Option<TlsAcceptor>,
    builder: Builder<TokioExecutor>,
    header_read: Duration,
}

impl Connection {
    fn start(
        self: &Arc<Self>,
        tasks: &TaskTracker,
        graceful: &GracefulShutdown,
        (stream, from): (TcpStream, SocketAddr),
        slot: OwnedSemaphorePermit,
    ) {
        let watcher = graceful.watcher();
        let this = Arc::clone(self);
        tasks.spawn(async move {
            // Small responses must not wait for the client's acknowledgement of the previous one.
            let _ = stream.set_nodelay(true);
            let from = PeerAddress(from.ip().to_canonical());
            match &this.tls {
                None => this.serve(stream, from, watcher).await,
                Some(tls) => match tokio::time::timeout(this.header_read, tls.accept(stream)).await
                {
                    Ok(Ok(stream)) => this.serve(stream, from, watcher).await,
                    Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
                    Err(_) => tracing::debug!("TLS handshake timed out"),
                },
            }
            drop(slot);
        });
    }

    async fn serve<S>(
        &self,
        stream: S,
        from: PeerAddress,
        watcher: hyper_util::server::graceful::Watcher,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let gateway = Arc::clone(&self.gateway);
        let requests = Arc::new(RequestCounters::default());
        let stream = HeadTimeout::new(stream, Arc::clone(&requests), self.header_read);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(from);
            let gateway = Arc::clone(&gateway);
            let running = requests.begin();
            async move {
                let _running = running;
                let response = gateway.handle(request.map(Body::new)).await;
                // A busy thread first handles the other requests that are ready, and then sends all
                // responses. Running the same code many times in a row is faster than alternating
                // with the kernel's network code.
                tokio::task::yield_now().await;
                Ok::<_, std::convert::Infallible>(response)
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

    use axum::http::{Response, StatusCode};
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
