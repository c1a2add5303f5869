//! Connections between nodes: mutual TLS, framed requests, one connection for each peer and
//! channel.
//!
//! ```text
//!  call(peer, channel, bytes) -> slot of (peer, channel): connected? backing off? -> connection
//!     -> TLS, hello (protocol, cluster, node ids of both ends) -> frames: [length][id][kind][bytes]
//!
//!  accept (bounded) -> TLS and hello within a limit (bounded) -> frames -> PeerService::handle
//! ```
//!
//! Channels have separate connections, because a snapshot or model transfer must not delay a
//! heartbeat. Each end proves its node id and its cluster by its certificate. The service that
//! handles a request checks membership. This module carries bytes up to a limit and does not
//! interpret them.
//!
//! A certificate is valid for one name, `node-ID.CLUSTER.verdict.internal`. The usual TLS check of
//! the name therefore also verifies the node. A connection without a certificate may only request
//! to join, or the renewal of a certificate that has expired.

mod certificate_authority;
mod client;
mod connection;
mod frame;
mod greeting;
mod handshake;
mod identity;
mod liveness;
mod messages;
mod protocol;
mod server;
mod strangers;
mod tls;
mod trust;

pub use certificate_authority::{CertificateAuthority, CredentialError, LONG_VALIDITY, NodeKey};
pub use client::{JoinError, PeerClients, PeerClientsOptions};
pub use connection::PeerConnectionCounts;
pub use frame::PEER_FRAME_BYTES_MAX;
pub use greeting::{GREETING_CLUSTER, GREETING_NODE, identity_of_secret, key_of_secret};
pub use identity::{NonSigningCa, StoredIdentity};
pub use messages::{
    Admitted, JoinRequest, JoinResponse, RenewalRequest, Secret, WIRE_JOIN_BYTES_MAX, WireError,
};
pub use protocol::{OtherProtocol, PROTOCOL, ProtocolRefusal, ProtocolRefusals};
pub use server::{
    JoiningNode, PeerListener, PeerServerOptions, PeerService, ServiceFuture, set_socket_options,
};
pub use tls::{
    JoiningTls, PeerIdentity, PeerIdentityError, SharedPeerIdentity, TlsClock,
    is_for as is_certificate_of_node, names_of_certificate, node_name as name_of_node,
    node_of_certificate,
};
pub use trust::{check_chain_of_node, is_endorsed, is_key_of, is_signed_by};

#[cfg(test)]
mod tests;
