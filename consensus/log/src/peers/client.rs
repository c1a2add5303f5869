//! The client side of peer connections. It opens connections on demand and reuses them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_rustls::rustls;
use tokio_util::task::TaskTracker;

use super::connection::{Connection, ConnectionOptions, PeerConnectionCounts};
use super::handshake::{self, Hello, Purpose};
use super::protocol::{OtherProtocol, ProtocolRefusals};
use super::tls::{self, JoiningTls, PeerIdentity, SharedPeerIdentity};
use super::{PeerIdentityError, server};
use crate::transport::{Peer, PeerChannel, PeerError, PeerFuture, PeerTransport};

/// Limits of the client side.
#[derive(Debug, Clone)]
pub struct PeerClientsOptions {
    /// The timeout for connecting, TLS and the hello together.
    pub connect_timeout: Duration,
    /// The delay after the first failed attempt to connect. It doubles up to `pause_max`.
    pub pause_min: Duration,
    /// The longest delay between attempts.
    pub pause_max: Duration,
    /// The longest time without a received byte while a response is pending. Then the connection is
    /// closed, and its requests fail. It must exceed a round trip.
    pub silence_max: Duration,
    /// Addresses of nodes that are not reachable at their advertised address.
    pub routes: BTreeMap<u64, String>,
}

/// The number of heartbeat intervals without a received byte after which a connection is closed.
const SILENT_HEARTBEATS: u32 = 3;
/// The lower limit of that time, because a busy machine may respond late.
const SILENCE_MIN: Duration = Duration::from_millis(1_050);

impl PeerClientsOptions {
    /// Returns the silence limit for a cluster with this heartbeat interval.
    #[must_use]
    pub fn silence_limit(heartbeat: Duration) -> Duration {
        (heartbeat * SILENT_HEARTBEATS).max(SILENCE_MIN)
    }
}

impl Default for PeerClientsOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(2),
            pause_min: Duration::from_millis(50),
            pause_max: Duration::from_secs(1),
            silence_max: SILENCE_MIN,
            routes: BTreeMap::new(),
        }
    }
}

/// The reason why a request on the port for joining has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The node runs, but with another protocol.
    #[error(transparent)]
    Protocol(#[from] OtherProtocol),
    /// Any other reason.
    #[error(transparent)]
    Peer(#[from] PeerError),
}

/// The connection to one peer for one channel.
#[derive(Default)]
struct Slot {
    state: tokio::sync::Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    connection: Option<Arc<Connection>>,
    /// The identity that the connection was opened with.
    identity: Option<Arc<PeerIdentity>>,
    address: String,
    /// The time of the next permitted attempt.
    paused_until: Option<Instant>,
    failures: u32,
    last_error: Option<PeerError>,
}

/// A pool of connections to all peers, opened on demand. Implements [`PeerTransport`].
pub struct PeerClients {
    identity: SharedPeerIdentity,
    options: PeerClientsOptions,
    slots: Mutex<BTreeMap<(u64, PeerChannel), Arc<Slot>>>,
    /// The members that have moved: the address that the log has, and the new one.
    moved: Mutex<BTreeMap<u64, (String, String)>>,
    refusals: ProtocolRefusals,
    tasks: TaskTracker,
    counts: Arc<PeerConnectionCounts>,
}

impl std::fmt::Debug for PeerClients {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "PeerClients({:?})", self.identity)
    }
}

impl PeerClients {
    /// Creates a pool without connections.
    #[must_use]
    pub fn new(identity: impl Into<SharedPeerIdentity>, options: PeerClientsOptions) -> Self {
        Self {
            identity: identity.into(),
            options,
            slots: Mutex::default(),
            moved: Mutex::default(),
            refusals: ProtocolRefusals::default(),
            tasks: TaskTracker::new(),
            counts: Arc::default(),
        }
    }

    /// Returns the connection metrics since the start.
    #[must_use]
    pub fn counts(&self) -> &PeerConnectionCounts {
        &self.counts
    }

    /// Returns the record of members with another protocol.
    #[must_use]
    pub const fn protocol_refusals(&self) -> &ProtocolRefusals {
        &self.refusals
    }

    /// Closes the connections to nodes that are no longer members. Connections with an older
    /// certificate are released; they close when their pending requests end.
    pub fn retain_members(&self, member: impl Fn(u64) -> bool) {
        let identity = self.identity.current();
        self.moved.lock().retain(|node_id, _| member(*node_id));
        self.refusals.retain_members(&member);
        self.slots.lock().retain(|(node_id, _), slot| {
            let keep = member(*node_id);
            if keep
                && let Ok(mut state) = slot.state.try_lock()
                && state.identity.as_ref().is_some_and(|made| !Arc::ptr_eq(made, &identity))
            {
                (state.connection, state.identity) = (None, None);
            }
            if !keep
                && let Ok(state) = slot.state.try_lock()
                && let Some(connection) = &state.connection
            {
                connection.close();
            }
            keep
        });
    }

    /// Sends a join request to a node and returns the response.
    ///
    /// # Errors
    /// The node is unreachable or has another protocol, its certificate is not signed by the CA, or
    /// the timeout passed.
    pub async fn request_to_join(
        address: &str,
        cluster_id: &str,
        member: u64,
        JoiningTls(connector): &JoiningTls,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, JoinError> {
        let work = async {
            let name = tls::server_name(cluster_id, member).map_err(unusable)?;
            let hello = Hello {
                purpose: Purpose::Join,
                from: 0,
                to: member,
                cluster_id: cluster_id.to_owned(),
            };
            let stream = connect(address).await?;
            let connect_error = |error: std::io::Error| match handshake::other_protocol(&error) {
                Some(protocol) => JoinError::Protocol(protocol),
                None if is_untrusted_ca(&error) => PeerError::Distrusted(member).into(),
                None => unreachable(error).into(),
            };
            let mut stream = connector.connect(name, stream).await.map_err(connect_error)?;
            handshake::send_hello(&mut stream, &hello).await.map_err(connect_error)?;
            let (tasks, counts) = (TaskTracker::new(), Arc::default());
            let connection = Connection::start(
                stream,
                &ConnectionOptions {
                    channel: PeerChannel::Forward,
                    // The request as a whole already has this timeout, and there are no retries.
                    silence_max: timeout,
                    tasks: &tasks,
                    counts: &counts,
                },
            );
            let response = connection.call(request).await;
            connection.close();
            response.map_err(JoinError::Peer)
        };
        let timed_out = || PeerError::NoAnswer(format!("within {timeout:?}"));
        tokio::time::timeout(timeout, work).await.map_err(|_| timed_out())?
    }

    async fn connection(
        &self,
        peer: &Peer,
        channel: PeerChannel,
    ) -> Result<Arc<Connection>, PeerError> {
        let slot = Arc::clone(self.slots.lock().entry((peer.node_id, channel)).or_default());
        // Concurrent callers wait for the same connection.
        let mut state = slot.state.lock().await;
        let (address, identity) = (self.address(peer), self.identity.current());
        let address = address.as_str();
        if let Some(connection) = &state.connection
            && connection.takes_requests()
            && state.address == address
            && state.identity.as_ref().is_some_and(|made| Arc::ptr_eq(made, &identity))
        {
            return Ok(Arc::clone(connection));
        }
        if state.address != address {
            *state = SlotState { address: address.to_owned(), ..SlotState::default() };
        }
        if state.paused_until.is_some_and(|until| Instant::now() < until) {
            let not_reached = || PeerError::Unreachable(String::new());
            return Err(state.last_error.clone().unwrap_or_else(not_reached));
        }
        let opening = self.open_connection(peer, channel, &identity);
        let opened = tokio::time::timeout(self.options.connect_timeout, opening);
        let timed_out = || PeerError::Unreachable(format!("{address} does not answer"));
        match opened.await.unwrap_or_else(|_| Err(timed_out())) {
            Ok(connection) => {
                (state.failures, state.paused_until) = (0, None);
                state.connection = Some(Arc::clone(&connection));
                state.identity = Some(identity);
                self.counts.opened.fetch_add(1, Ordering::Relaxed);
                Ok(connection)
            }
            Err(error) => {
                let pause = self.options.pause_min * 2u32.saturating_pow(state.failures.min(16));
                state.paused_until = Some(Instant::now() + pause.min(self.options.pause_max));
                state.failures = state.failures.saturating_add(1);
                state.last_error = Some(error.clone());
                self.counts.refused.fetch_add(1, Ordering::Relaxed);
                Err(error)
            }
        }
    }

    /// Returns the address at which this node reaches a peer.
    #[must_use]
    pub fn address(&self, peer: &Peer) -> String {
        let (moved, published) = (self.moved.lock(), &peer.attributes.peer_address);
        let moved = moved.get(&peer.node_id).filter(|(from, _)| from == published);
        let route = self.options.routes.get(&peer.node_id);
        route.or(moved.map(|(_, to)| to)).unwrap_or(published).clone()
    }

    /// Calls a member at another address for as long as the log has the address `from`. Without
    /// that, members that have all moved could elect no leader to change the log.
    pub fn note_move(&self, node_id: u64, from: &str, to: &str) {
        self.moved.lock().insert(node_id, (from.to_owned(), to.to_owned()));
    }

    async fn open_connection(
        &self,
        peer: &Peer,
        channel: PeerChannel,
        identity: &PeerIdentity,
    ) -> Result<Arc<Connection>, PeerError> {
        let name = tls::server_name(&identity.cluster_id, peer.node_id).map_err(unusable)?;
        let stream = connect(&self.address(peer)).await?;
        let connect_error = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::PermissionDenied => PeerError::Removed(peer.node_id),
            _ if is_untrusted_ca(&error) => PeerError::Distrusted(peer.node_id),
            _ => unreachable(error),
        };
        let mut stream = identity.connector.connect(name, stream).await.map_err(connect_error)?;
        let hello = Hello {
            purpose: Purpose::Channel(channel),
            from: identity.node_id,
            to: peer.node_id,
            cluster_id: identity.cluster_id.to_string(),
        };
        let welcome = handshake::send_hello(&mut stream, &hello).await;
        if let Some(protocol) = welcome.as_ref().err().and_then(handshake::other_protocol) {
            self.refusals.record(peer.node_id, Err(protocol));
            return Err(PeerError::Unreachable(protocol.to_string()));
        }
        welcome.map_err(connect_error)?;
        self.refusals.record(peer.node_id, Ok(()));

        let options = ConnectionOptions {
            channel,
            silence_max: self.options.silence_max,
            tasks: &self.tasks,
            counts: &self.counts,
        };
        Ok(Connection::start(stream, &options))
    }

    async fn call_with_timeout(
        &self,
        peer: Peer,
        channel: PeerChannel,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, PeerError> {
        let begun = Instant::now();
        let mut connection = None;
        let work = async {
            let opened = self.connection(&peer, channel).await?;
            connection = Some(Arc::clone(&opened));
            opened.call(request).await
        };
        if let Ok(response) = tokio::time::timeout(timeout, work).await {
            return response;
        }
        let Some(connection) = connection else {
            return Err(PeerError::Unreachable(format!("no connection within {timeout:?}")));
        };
        // A forwarded request may wait for the leader, so there only the silence limit applies.
        if channel != PeerChannel::Forward {
            connection.record_timeout(begun);
        }
        Err(PeerError::NoAnswer(format!("within {timeout:?}")))
    }
}

impl PeerTransport for PeerClients {
    fn call(
        &self,
        peer: Peer,
        channel: PeerChannel,
        request: Vec<u8>,
        timeout: Duration,
    ) -> PeerFuture<'_> {
        Box::pin(self.call_with_timeout(peer, channel, request, timeout))
    }
}

async fn connect(address: &str) -> Result<TcpStream, PeerError> {
    let stream = TcpStream::connect(address).await.map_err(unreachable)?;
    server::set_socket_options(&stream).map_err(unreachable)?;
    Ok(stream)
}

/// Returns whether one end does not trust the CA of the other end's certificate.
fn is_untrusted_ca(error: &std::io::Error) -> bool {
    let tls = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    matches!(
        tls,
        Some(
            // All CAs of a cluster have the same name. TLS then reports a bad signature instead of
            // an unknown issuer.
            rustls::Error::InvalidCertificate(
                rustls::CertificateError::UnknownIssuer | rustls::CertificateError::BadSignature
            ) | rustls::Error::AlertReceived(
                rustls::AlertDescription::UnknownCA | rustls::AlertDescription::DecryptError
            )
        )
    )
}

fn unreachable(error: std::io::Error) -> PeerError {
    PeerError::Unreachable(verdict_config::error_messages::plain_io_error(&error))
}

fn unusable(error: PeerIdentityError) -> PeerError {
    PeerError::Unreachable(error.to_string())
}
