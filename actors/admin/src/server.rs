//! Listener for operators: mutual TLS, connection limits, and a guard for each connection.
//!
//! ```text
//! accept -> handshake slot (if none is free, the oldest handshake ends) -> TLS within a timeout
//!        -> connection limit of the operator's key -> guard -> admin actor
//! ```

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ractor::{Actor, ActorRef};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_config::Code;
use verdict_consensus::peers::{node_of_certificate, set_socket_options};

use crate::actor::{AdminActor, AdminActorOptions, AdminMessage, CurrentActor};
use crate::frame::{GuardEnd, PROTOCOL};
use crate::guard::{Guard, GuardLimits};
use crate::tls::{SharedAdminIdentity, key_of_certificate, wait_until_distrusted};

/// Pause after a failed accept, because the system lacks some resource.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Limits of the listener.
#[derive(Debug, Clone)]
pub struct AdminServerOptions {
    /// Maximum number of connections with a verified certificate.
    pub connections_max: usize,
    /// Maximum number of connections of one operator's key.
    pub connections_per_key_max: usize,
    /// Maximum number of handshakes in progress. One more ends the oldest.
    pub handshakes_max: usize,
    /// Timeout of a handshake.
    pub handshake_timeout: Duration,
    /// Limits of each connection.
    pub guard: GuardLimits,
}

impl Default for AdminServerOptions {
    fn default() -> Self {
        Self {
            connections_max: 256,
            connections_per_key_max: 32,
            handshakes_max: 256,
            handshake_timeout: Duration::from_secs(3),
            guard: GuardLimits::default(),
        }
    }
}

/// Counters since the start.
#[derive(Debug, Default)]
pub struct AdminCounts {
    /// Accepted connections.
    pub accepted: AtomicU64,
    /// Accepted connections whose handshake failed.
    pub handshakes_failed: AtomicU64,
    /// Connections that a guard ended because of a forbidden frame or a timeout.
    pub connections_rejected: AtomicU64,
}

/// An admin server: an actor and an accept loop, which a supervisor starts in this order and
/// restarts after failures. Waiting connections survive a restart. Clones share the server.
#[derive(Clone)]
pub struct AdminServer {
    /// Address that the server listens on.
    pub address: SocketAddr,
    /// Counters since the start.
    pub counts: Arc<AdminCounts>,
    state: Arc<ServerState>,
}

impl std::fmt::Debug for AdminServer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "AdminServer({})", self.address)
    }
}

/// Reason for which a server does not start.
#[derive(Debug, thiserror::Error)]
pub enum AdminServerError {
    /// The socket failed.
    #[error("the admin port cannot be listened on: {}", verdict_config::error_messages::plain_io_error(.0))]
    Listen(#[from] std::io::Error),
    /// An actor failed to start.
    #[error("an actor does not start: {0}")]
    Spawn(#[from] ractor::SpawnErr),
}

impl AdminServer {
    /// Creates a server for a listening socket, without starting its actor.
    ///
    /// # Errors
    /// The socket has no local address.
    pub fn new(
        listener: TcpListener,
        actor: AdminActorOptions,
        options: AdminServerOptions,
    ) -> Result<Self, AdminServerError> {
        let address = listener.local_addr()?;
        let identity = actor.identity.clone();
        let counts = Arc::new(AdminCounts::default());
        let state = Arc::new(ServerState {
            listener,
            actor,
            requests_in_progress: Arc::default(),
            current_actor: Arc::default(),
            connections: Arc::new(Semaphore::new(options.connections_max)),
            connections_by_key: Mutex::default(),
            handshakes: Mutex::default(),
            next_id: AtomicU64::new(1),
            counts: Arc::clone(&counts),
            identity,
            options,
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
        });
        Ok(Self { address, counts, state })
    }

    /// Returns the actor that handles requests.
    #[must_use]
    pub fn actor(&self) -> AdminActor {
        let ServerState { actor, requests_in_progress, current_actor, .. } = &*self.state;
        AdminActor {
            options: actor.clone(),
            requests_in_progress: Arc::clone(requests_in_progress),
            current: Arc::clone(current_actor),
        }
    }

    /// Accepts connections until `stop` is cancelled or the server stops. A supervisor may run this
    /// any number of times.
    pub async fn accept(self, stop: CancellationToken) {
        let server_stop = self.state.stop.clone();
        tokio::select! {
            () = accept_connections(self.state) => {}
            () = stop.cancelled() => {}
            () = server_stop.cancelled() => {}
        }
    }

    /// Returns the number of connections with a verified certificate, and its maximum.
    #[must_use]
    pub fn connections(&self) -> (u64, u64) {
        let max = self.state.options.connections_max;
        let free = self.state.connections.available_permits();
        (max.saturating_sub(free) as u64, max as u64)
    }

    /// Returns the number of requests in progress, and its maximum: one for each connection.
    #[must_use]
    pub fn requests(&self) -> (u64, u64) {
        let max = self.state.options.connections_max;
        (self.state.requests_in_progress.load(Ordering::Relaxed), max as u64)
    }

    /// Returns the number of handshakes in progress, and its maximum.
    #[must_use]
    pub fn handshakes(&self) -> (u64, u64) {
        let max = self.state.options.handshakes_max;
        (self.state.handshakes.lock().len() as u64, max as u64)
    }

    /// Starts the actor and the loop, for programs without a supervision tree. Returns the actor.
    ///
    /// # Errors
    /// The actor fails to start.
    pub async fn start_unsupervised(&self) -> Result<ActorRef<AdminMessage>, AdminServerError> {
        let (actor, _) = Actor::spawn(None, self.actor(), ()).await?;
        self.state.tasks.spawn(self.clone().accept(self.state.stop.clone()));
        Ok(actor)
    }

    /// Stops accepting connections and closes the open ones. The supervisor stops the actor.
    pub async fn stop(&self) {
        self.state.stop.cancel();
        self.state.tasks.close();
        self.state.tasks.wait().await;
    }
}

/// State that all connections share.
struct ServerState {
    listener: TcpListener,
    actor: AdminActorOptions,
    /// Number of requests in progress.
    requests_in_progress: Arc<AtomicU64>,
    /// The admin actor that started last.
    current_actor: CurrentActor,
    stop: CancellationToken,
    tasks: TaskTracker,
    identity: SharedAdminIdentity,
    options: AdminServerOptions,
    connections: Arc<Semaphore>,
    /// Number of connections by the operator's key.
    connections_by_key: Mutex<HashMap<Vec<u8>, usize>>,
    /// Handshakes in progress, oldest first.
    handshakes: Mutex<BTreeMap<u64, CancellationToken>>,
    next_id: AtomicU64,
    counts: Arc<AdminCounts>,
}

async fn accept_connections(state: Arc<ServerState>) {
    loop {
        let Ok((stream, from)) = state.listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        state.counts.accepted.fetch_add(1, Ordering::Relaxed);
        // A connection survives a restart of the accept loop.
        let (state, stop) = (Arc::clone(&state), state.stop.clone());
        let tasks = state.tasks.clone();
        tasks.spawn(async move {
            let id = state.next_id.fetch_add(1, Ordering::Relaxed);
            let served = tokio::select! {
                served = state.serve_connection(id, stream, from.ip().to_canonical()) => served,
                () = stop.cancelled() => Ok(()),
            };
            if let Err(end) = served {
                tracing::debug!(%from, %end, "an admin connection ended");
            }
        });
    }
}

impl ServerState {
    async fn serve_connection(
        &self,
        id: u64,
        stream: TcpStream,
        from: IpAddr,
    ) -> Result<(), GuardEnd> {
        set_socket_options(&stream)?;
        // The subscription begins before the handshake, so that it misses no replacement.
        let identities = self.identity.subscribe();
        let stream = self.accept_tls(id, stream).await.inspect_err(|_| {
            self.counts.handshakes_failed.fetch_add(1, Ordering::Relaxed);
        })?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let certificate =
            chain.first().ok_or(GuardEnd::Refused("a connection without a certificate"))?;
        let cluster_id = &self.actor.node.cluster_id;
        if node_of_certificate(certificate, cluster_id).is_some() {
            return Err(GuardEnd::Refused("a certificate of a node, not of an operator"));
        }
        if stream.get_ref().1.alpn_protocol() != Some(PROTOCOL) {
            let detail =
                "a command line of another admin protocol: use the same program as the node";
            self.actor.service.report_rejection(None, Code::EnvelopeInvalid, detail);
            return Err(GuardEnd::Refused(detail));
        }
        let _connection = self.reserve_connection(key_of_certificate(certificate))?;
        let (actor, boot_id) = self.current_actor.lock().clone().ok_or(GuardEnd::Closed)?;
        let guard = Guard { limits: self.options.guard.clone(), actor, boot_id, from };
        let end = tokio::select! {
            served = guard.serve(stream) => served.err().unwrap_or(GuardEnd::Closed),
            () = wait_until_distrusted(identities, chain) => {
                GuardEnd::Refused("a certificate of an authority that is gone")
            }
        };
        if matches!(end, GuardEnd::Refused(_) | GuardEnd::Timeout(_)) {
            self.counts.connections_rejected.fetch_add(1, Ordering::Relaxed);
        }
        Err(end)
    }

    /// Performs the TLS handshake within a timeout. If there are too many, the oldest ends, so that
    /// silent connections do not block others.
    async fn accept_tls(
        &self,
        id: u64,
        stream: TcpStream,
    ) -> Result<tokio_rustls::server::TlsStream<TcpStream>, GuardEnd> {
        let displaced = CancellationToken::new();
        let identity = self.identity.current();
        {
            let mut handshakes = self.handshakes.lock();
            if handshakes.len() >= self.options.handshakes_max
                && let Some((_, oldest)) = handshakes.pop_first()
            {
                oldest.cancel();
            }
            handshakes.insert(id, displaced.clone());
        }
        let accepted = tokio::select! {
            accepted = tokio::time::timeout(
                self.options.handshake_timeout,
                identity.acceptor.accept(stream),
            ) => accepted.map_err(|_| GuardEnd::Timeout("the handshake took too long"))
                .and_then(|accepted| accepted.map_err(GuardEnd::from)),
            () = displaced.cancelled() => Err(GuardEnd::Timeout("newer connections needed the place")),
        };
        self.handshakes.lock().remove(&id);
        accepted
    }

    /// Reserves a connection for the owner of a key, who may have several certificates for it.
    fn reserve_connection(&self, key: Vec<u8>) -> Result<ConnectionPermit<'_>, GuardEnd> {
        let permit = Arc::clone(&self.connections).try_acquire_owned();
        let permit = permit.map_err(|_| GuardEnd::Refused("there are too many connections"))?;
        let mut connections_by_key = self.connections_by_key.lock();
        let count = connections_by_key.entry(key.clone()).or_default();
        if *count >= self.options.connections_per_key_max {
            return Err(GuardEnd::Refused("too many connections with one key"));
        }
        *count += 1;
        Ok(ConnectionPermit { state: self, key, _permit: permit })
    }
}

/// A reserved connection, released when it ends.
struct ConnectionPermit<'a> {
    state: &'a ServerState,
    key: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for ConnectionPermit<'_> {
    fn drop(&mut self) {
        let mut connections_by_key = self.state.connections_by_key.lock();
        if let Some(count) = connections_by_key.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                connections_by_key.remove(&self.key);
            }
        }
    }
}
