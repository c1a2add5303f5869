//! The server side of peer connections, with limits on connections, handshakes and pending
//! requests.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::{self, PeerConnectionCounts};
use super::frame::{self, Frame, FrameKind, PEER_FRAME_BYTES_MAX};
use super::greeting::{GREETING_CLUSTER, GREETING_NODE};
use super::handshake::{self, HandshakeContext, Hello, Purpose};
use super::messages::WIRE_JOIN_BYTES_MAX;
use super::protocol::OtherProtocol;
use super::strangers::Strangers;
use super::tls::{PeerIdentity, SharedPeerIdentity, node_name};
use crate::transport::PeerChannel;

/// The timeout for the rest of a frame after its first byte.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest life of a connection that is no member's.
const STRANGER_TIMEOUT: Duration = Duration::from_secs(25);

/// Limits of the server side.
#[derive(Debug, Clone)]
pub struct PeerServerOptions {
    /// The most open connections of members.
    pub connections_max: usize,
    /// The most other connections: handshakes, and requests to join.
    pub strangers_max: usize,
    /// The timeout for TLS and the hello together, and for a request to join.
    pub handshake_timeout: Duration,
    /// The time without a request after which a connection is closed.
    pub idle_timeout: Duration,
}

impl Default for PeerServerOptions {
    fn default() -> Self {
        Self {
            connections_max: 512,
            strangers_max: 128,
            handshake_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(300),
        }
    }
}

/// The future of a response.
pub type ServiceFuture<'a> = Pin<Box<dyn Future<Output = Vec<u8>> + Send + 'a>>;

/// The service that handles requests of peers.
pub trait PeerService: Send + Sync + 'static {
    /// Handles a request of the node `from`, which the certificate proves.
    fn handle(&self, from: u64, channel: PeerChannel, request: Vec<u8>) -> ServiceFuture<'_>;

    /// Returns the threads that serve a channel's connections, if not those of the listener.
    fn threads_of(&self, _channel: PeerChannel) -> Option<Handle> {
        None
    }

    /// Returns whether a node was removed from the cluster. Removed nodes get no response.
    fn is_removed(&self, _node: u64) -> bool {
        false
    }

    /// Returns a watch that changes whenever [`Self::is_removed`] may change. The server then
    /// closes the connections of removed nodes.
    fn removals(&self) -> Option<watch::Receiver<u64>> {
        None
    }

    /// Takes the result of comparing protocols with a calling node, which the certificate proves.
    fn record_protocol(&self, _node: u64, _result: Result<(), OtherProtocol>) {}

    /// Handles a join request.
    fn join(&self, caller: JoiningNode, request: Vec<u8>) -> ServiceFuture<'_>;

    /// Handles a request of a node that has the secret of [`PeerListener::with_greeting`].
    fn greet(&self, _request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async { Vec::new() })
    }
}

/// A node that requests to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoiningNode {
    /// Its certificate, DER, if it presented one. A trusted CA signed it.
    pub certificate: Option<Vec<u8>>,
}

/// A bound listener for peers.
pub struct PeerListener {
    listener: TcpListener,
    identity: SharedPeerIdentity,
    greeting: Option<Arc<PeerIdentity>>,
    options: PeerServerOptions,
    counts: Arc<PeerConnectionCounts>,
}

impl std::fmt::Debug for PeerListener {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "PeerListener({:?})", self.identity)
    }
}

/// Sets socket options that detect a dead peer, so that no stream waits for ever.
///
/// # Errors
/// The system rejects an option.
pub fn set_socket_options(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(10))
        .with_interval(Duration::from_secs(5))
        .with_retries(3);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(any(target_os = "linux", target_os = "android"))]
    socket.set_tcp_user_timeout(Some(Duration::from_secs(20)))?;
    Ok(())
}

/// Lets the current runtime wait for a socket, in place of the runtime that accepted it.
fn register_here(socket: &mut TcpStream) -> std::io::Result<()> {
    let duplicate = SockRef::from(&*socket).try_clone()?;
    duplicate.set_nonblocking(true)?;
    *socket = TcpStream::from_std(duplicate.into())?;
    Ok(())
}

impl PeerListener {
    /// Binds a listener to an address.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn bind(
        address: SocketAddr,
        identity: impl Into<SharedPeerIdentity>,
        options: PeerServerOptions,
    ) -> std::io::Result<Self> {
        Ok(Self::new(TcpListener::bind(address).await?, identity, options))
    }

    /// Creates a listener from a bound socket.
    #[must_use]
    pub fn new(
        listener: TcpListener,
        identity: impl Into<SharedPeerIdentity>,
        options: PeerServerOptions,
    ) -> Self {
        Self {
            listener,
            identity: identity.into(),
            greeting: None,
            options,
            counts: Arc::default(),
        }
    }

    /// Also serves the nodes that ask for the identity of a shared secret.
    #[must_use]
    pub fn with_greeting(self, greeting: Option<Arc<PeerIdentity>>) -> Self {
        Self { greeting, ..self }
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// The error of the operating system.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Returns the connection metrics since the start.
    #[must_use]
    pub fn counts(&self) -> Arc<PeerConnectionCounts> {
        Arc::clone(&self.counts)
    }

    /// Serves until `stop` is cancelled. Open connections then end at once.
    pub async fn serve(self, service: Arc<dyn PeerService>, stop: CancellationToken) {
        let tasks = TaskTracker::new();
        let mut strangers = Strangers::default();
        let server = Arc::new(ServerState {
            service,
            identity: self.identity,
            greeting: self.greeting,
            members: Semaphore::new(self.options.connections_max),
            options: self.options,
            counts: self.counts,
            tasks: tasks.clone(),
            stop: stop.clone(),
        });
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = self.listener.accept() => accepted,
            };
            let Ok((stream, _)) = accepted else {
                // The process is out of file descriptors. An immediate retry would spin.
                tokio::time::sleep(Duration::from_millis(20)).await;
                continue;
            };
            let place = strangers.add(server.options.strangers_max);
            let (server, stop) = (Arc::clone(&server), stop.clone());
            tasks.spawn(async move {
                let _free = place.clone().drop_guard();
                stop.run_until_cancelled(server.connection(stream, &place)).await;
            });
        }
        tasks.close();
        tasks.wait().await;
    }
}

/// The next event of a connection.
enum ReadEvent {
    Request(Frame),
    /// No request arrived within the idle timeout.
    Idle,
    /// The connection ended, or the frame is not a request.
    Ended,
}

/// The client after TLS and the hello.
struct Caller {
    hello: Hello,
    /// The client's certificate with the intermediate certificates.
    chain: Vec<CertificateDer<'static>>,
    /// Whether the certificate proves the shared secret, and not a node.
    is_greeting: bool,
}

/// Waits until a replaced identity no longer trusts the client's certificate.
async fn wait_until_distrusted(
    mut identities: watch::Receiver<Arc<PeerIdentity>>,
    chain: Vec<CertificateDer<'static>>,
) {
    loop {
        if chain.is_empty() || identities.changed().await.is_err() {
            return std::future::pending().await;
        }
        let identity = Arc::clone(&identities.borrow_and_update());
        if !identity.trusts(&chain) {
            return;
        }
    }
}

/// Waits until a node is removed from the cluster.
async fn wait_until_removed(service: &dyn PeerService, node: u64) {
    let Some(mut removals) = service.removals() else { return std::future::pending().await };
    loop {
        removals.borrow_and_update();
        if service.is_removed(node) {
            return;
        }
        if removals.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

struct ServerState {
    service: Arc<dyn PeerService>,
    identity: SharedPeerIdentity,
    greeting: Option<Arc<PeerIdentity>>,
    /// The places of members' connections.
    members: Semaphore,
    options: PeerServerOptions,
    counts: Arc<PeerConnectionCounts>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl ServerState {
    async fn connection(self: &Arc<Self>, stream: TcpStream, place: &CancellationToken) {
        // Subscribes before the handshake, so that no replacement is missed.
        let mut identities = self.identity.subscribe();
        let identity = Arc::clone(&identities.borrow_and_update());
        let handshake = self.accept_handshake(stream, &identity);
        let handshake = tokio::time::timeout(self.options.handshake_timeout, handshake);
        let (stream, caller) = match place.run_until_cancelled(handshake).await {
            Some(Ok(Ok(accepted))) => accepted,
            Some(Ok(Err(error))) => return self.refuse(&error),
            Some(Err(_)) | None => return self.refuse(&"its handshake took too long"),
        };
        if caller.hello.purpose == Purpose::Join {
            self.counts.opened.fetch_add(1, Ordering::Relaxed);
            let serving = tokio::time::timeout(STRANGER_TIMEOUT, self.serve(stream, caller));
            place.run_until_cancelled(serving).await;
            return;
        }
        place.cancel();
        // A connection beyond the limit is closed instead of queued. The client tries again.
        let Ok(_member) = self.members.try_acquire() else {
            return self.refuse(&"all places of members are taken");
        };
        self.counts.opened.fetch_add(1, Ordering::Relaxed);
        let (from, chain) = (caller.hello.from, caller.chain.clone());
        tokio::select! {
            () = self.serve_member(stream, caller) => {}
            () = wait_until_distrusted(identities, chain) => {
                tracing::info!(
                    from,
                    "connection closed: the CA of its certificate is no longer trusted"
                );
            }
            () = wait_until_removed(&*self.service, from) => {
                tracing::info!(from, "connection closed: the node was removed from the cluster");
            }
        }
    }

    /// Serves a member on the threads of its channel, until this future is dropped.
    async fn serve_member(self: &Arc<Self>, mut stream: TlsStream<TcpStream>, caller: Caller) {
        let threads = match caller.hello.purpose {
            Purpose::Channel(channel) => self.service.threads_of(channel),
            Purpose::Join => None,
        };
        let Some(threads) = threads else { return self.serve(stream, caller).await };

        let server = Arc::clone(self);
        let closed = CancellationToken::new();
        let _close = closed.clone().drop_guard();
        let serving = async move {
            let (socket, _) = stream.get_mut();
            if let Err(error) = register_here(socket) {
                return server.refuse(&error);
            }
            closed.run_until_cancelled(server.serve(stream, caller)).await;
        };
        drop(self.tasks.spawn_on(serving, &threads).await);
    }

    fn refuse(&self, error: &dyn std::fmt::Display) {
        self.counts.refused.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(%error, "a peer's connection was not taken");
    }

    async fn accept_handshake(
        &self,
        stream: TcpStream,
        own: &PeerIdentity,
    ) -> std::io::Result<(TlsStream<TcpStream>, Caller)> {
        set_socket_options(&stream)?;
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let greeting_name = node_name(GREETING_CLUSTER, GREETING_NODE);
        let greeting = self.greeting.as_deref();
        let greeting =
            greeting.filter(|_| start.client_hello().server_name() == Some(&greeting_name));
        if greeting.is_none() && &*own.cluster_id == GREETING_CLUSTER {
            // A member would take an unknown CA as a sign of its own removal.
            return Err(std::io::Error::other("this node is in no cluster yet"));
        }
        let (identity, is_greeting) = (greeting.unwrap_or(own), greeting.is_some());
        let mut stream = start.into_stream(Arc::clone(identity.acceptor.config())).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let context = HandshakeContext {
            node_id: identity.node_id,
            cluster_id: &identity.cluster_id,
            certificate: chain.first().map(|certificate| certificate.as_ref()),
            is_removed: &|node| !is_greeting && self.service.is_removed(node),
            record_protocol: &|node, result| {
                if !is_greeting {
                    self.service.record_protocol(node, result);
                }
            },
        };
        let hello = handshake::receive_hello(&mut stream, &context).await?;
        if is_greeting && (chain.is_empty() || hello.purpose != Purpose::Join) {
            return Err(std::io::Error::other("a greeting needs the secret, and opens no channel"));
        }
        Ok((stream, Caller { hello, chain, is_greeting }))
    }

    async fn serve<S>(self: &Arc<Self>, stream: S, caller: Caller)
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let in_flight = match caller.hello.purpose {
            Purpose::Channel(channel) => connection::in_flight_max(channel),
            Purpose::Join => 1,
        };
        let (reading, writing) = tokio::io::split(stream);
        let (responses, queue) = mpsc::channel(in_flight);
        let closed = self.stop.child_token();
        let (token, counts) = (closed.clone(), Arc::clone(&self.counts));
        self.tasks.spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                _ = connection::write_frames(writing, queue, counts) => token.cancel(),
            }
        });
        let _close = closed.clone().drop_guard();
        let slots = Arc::new(Semaphore::new(in_flight));
        let mut reading = BufReader::with_capacity(64 << 10, reading);
        loop {
            let frame = tokio::select! {
                () = closed.cancelled() => return,
                frame = self.next_request(&mut reading, caller.hello.purpose) => match frame {
                    ReadEvent::Request(frame) => frame,
                    // A response may still be pending on a connection without new requests.
                    ReadEvent::Idle if slots.available_permits() < in_flight => continue,
                    ReadEvent::Idle | ReadEvent::Ended => return,
                },
            };
            self.counts.bytes_received.fetch_add(frame.bytes.len() as u64, Ordering::Relaxed);
            match Arc::clone(&slots).try_acquire_owned() {
                Ok(slot) => self.start_request(&caller, frame, slot, responses.clone()),
                Err(_) => {
                    let busy = Frame { id: frame.id, kind: FrameKind::Busy, bytes: Vec::new() };
                    if responses.send(busy).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    async fn next_request(
        &self,
        reading: &mut (impl AsyncBufRead + Unpin),
        purpose: Purpose,
    ) -> ReadEvent {
        let short = self.options.handshake_timeout;
        let (idle, rest, bytes_max) = match purpose {
            Purpose::Channel(_) => (self.options.idle_timeout, FRAME_TIMEOUT, PEER_FRAME_BYTES_MAX),
            Purpose::Join => (short, short, WIRE_JOIN_BYTES_MAX),
        };
        // The wait for the first byte can be cancelled without losing part of a frame.
        match tokio::time::timeout(idle, reading.fill_buf()).await {
            Err(_) => return ReadEvent::Idle,
            Ok(Ok([])) | Ok(Err(_)) => return ReadEvent::Ended,
            Ok(Ok(_)) => {}
        }
        match tokio::time::timeout(rest, frame::read(reading, bytes_max)).await {
            Ok(Ok(Some(frame))) if frame.kind == FrameKind::Request => ReadEvent::Request(frame),
            _ => ReadEvent::Ended,
        }
    }

    fn start_request(
        self: &Arc<Self>,
        caller: &Caller,
        Frame { id, bytes, .. }: Frame,
        slot: OwnedSemaphorePermit,
        responses: mpsc::Sender<Frame>,
    ) {
        let Hello { from, purpose, .. } = caller.hello;
        let (server, is_greeting) = (Arc::clone(self), caller.is_greeting);
        if server.service.is_removed(from) {
            // The connection is about to be closed.
            return;
        }
        let certificate = caller.chain.first().map(|certificate| certificate.to_vec());
        let joining = JoiningNode { certificate };
        self.tasks.spawn(async move {
            let handling = match purpose {
                Purpose::Channel(channel) => server.service.handle(from, channel, bytes),
                Purpose::Join if is_greeting => server.service.greet(bytes),
                Purpose::Join => server.service.join(joining, bytes),
            };
            let response = tokio::select! {
                () = server.stop.cancelled() => return,
                response = handling => response,
            };
            let frame = Frame { id, kind: FrameKind::Response, bytes: response };
            // The client may be gone.
            let Ok(place) = responses.reserve().await else { return };

            // The client sends its next request as soon as it has the response.
            drop(slot);
            place.send(frame);
        });
    }
}
