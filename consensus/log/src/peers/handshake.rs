//! The handshake of a new connection. Both ends check the protocol, the cluster and the nodes.
//!
//! ```text
//!  client: VDPH [protocol u16][protocol u16][channel u8][from u64][to u64][length u8][cluster]
//!  server: VDPW [protocol u16][why u8]            why 0: accepted
//! ```
//!
//! This layout never changes, so that any two releases can refuse each other with a reason. Up to
//! protocol 13, a hello had a lowest and a highest number, and a refusal had the number 0.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::protocol::{OtherProtocol, PROTOCOL};
use super::tls;
use crate::transport::PeerChannel;

const HELLO: [u8; 4] = *b"VDPH";
const WELCOME: [u8; 4] = *b"VDPW";

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A channel between members.
    Channel(PeerChannel),
    /// A join request of a node without a certificate.
    Join,
}

impl Purpose {
    const fn byte(self) -> u8 {
        match self {
            Self::Channel(PeerChannel::Raft) => 1,
            Self::Channel(PeerChannel::Snapshot) => 2,
            Self::Channel(PeerChannel::Forward) => 3,
            Self::Channel(PeerChannel::Blob) => 4,
            Self::Channel(PeerChannel::Windows) => 5,
            Self::Channel(PeerChannel::Exact) => 6,
            Self::Join => 255,
        }
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Channel(PeerChannel::Raft)),
            2 => Some(Self::Channel(PeerChannel::Snapshot)),
            3 => Some(Self::Channel(PeerChannel::Forward)),
            4 => Some(Self::Channel(PeerChannel::Blob)),
            5 => Some(Self::Channel(PeerChannel::Windows)),
            6 => Some(Self::Channel(PeerChannel::Exact)),
            255 => Some(Self::Join),
            _ => None,
        }
    }
}

/// The first message of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub purpose: Purpose,
    /// The calling node, or 0 for a node that requests to join.
    pub from: u64,
    /// The called node, or 0 for any node.
    pub to: u64,
    pub cluster_id: String,
}

/// The reason for rejecting a hello.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("it has another protocol")]
    Protocol,
    #[error("it belongs to another cluster")]
    Cluster,
    #[error("it is another node")]
    Node,
    #[error("the certificate is not that of the node that calls")]
    Certificate,
    #[error("the node that calls was removed from the cluster")]
    Removed,
}

impl Refusal {
    const ALL: [Self; 5] =
        [Self::Protocol, Self::Cluster, Self::Node, Self::Certificate, Self::Removed];

    fn byte(self) -> u8 {
        Self::ALL.iter().zip(1u8..).find(|(other, _)| **other == self).map_or(0, |(_, byte)| byte)
    }

    fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.get(usize::from(byte).checked_sub(1)?).copied()
    }
}

fn invalid(detail: impl Into<String>) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, detail.into())
}

/// Returns the other end's protocol, if it is the reason that a hello failed.
pub fn other_protocol(error: &std::io::Error) -> Option<OtherProtocol> {
    error.get_ref()?.downcast_ref().copied()
}

/// Sends a hello and checks the response.
///
/// # Errors
/// The server rejected the hello, or the connection failed.
pub async fn send_hello(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hello: &Hello,
) -> std::io::Result<()> {
    let cluster = hello.cluster_id.as_bytes();
    let length = u8::try_from(cluster.len()).map_err(|_| invalid("the cluster id is too long"))?;
    let mut bytes = HELLO.to_vec();
    bytes.extend_from_slice(&PROTOCOL.to_be_bytes());
    bytes.extend_from_slice(&PROTOCOL.to_be_bytes());
    bytes.push(hello.purpose.byte());
    bytes.extend_from_slice(&hello.from.to_be_bytes());
    bytes.extend_from_slice(&hello.to.to_be_bytes());
    bytes.push(length);
    bytes.extend_from_slice(cluster);
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    let mut response = [0; 7];
    stream.read_exact(&mut response).await?;
    if response[..4] != WELCOME {
        return Err(invalid("the other end is no node of Verdict"));
    }
    match (u16::from_be_bytes([response[4], response[5]]), response[6]) {
        (PROTOCOL, 0) => Ok(()),
        (number, why) if why == 0 || why == Refusal::Protocol.byte() => {
            let protocol = OtherProtocol((number != 0).then_some(number));
            Err(std::io::Error::other(protocol))
        }
        (_, why) if Refusal::from_byte(why) == Some(Refusal::Removed) => {
            let kind = std::io::ErrorKind::PermissionDenied;
            Err(std::io::Error::new(kind, Refusal::Removed.to_string()))
        }
        (_, why) => Err(invalid(Refusal::from_byte(why).map_or_else(
            || "refused for a reason that this program does not know".to_owned(),
            |refusal| refusal.to_string(),
        ))),
    }
}

/// The identity of the server, and the client's certificate.
pub struct HandshakeContext<'a> {
    pub node_id: u64,
    pub cluster_id: &'a str,
    /// The client's certificate, DER, if it presented one.
    pub certificate: Option<&'a [u8]>,
    /// Whether a node was removed from the cluster.
    pub is_removed: &'a (dyn Fn(u64) -> bool + Sync),
    /// Takes the result of comparing protocols with a node that its certificate proves.
    pub record_protocol: &'a (dyn Fn(u64, Result<(), OtherProtocol>) + Sync),
}

/// Reads a hello and responds to it.
///
/// # Errors
/// The hello is invalid or rejected, or the connection failed.
pub async fn receive_hello(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    context: &HandshakeContext<'_>,
) -> std::io::Result<Hello> {
    let mut head = [0; 26];
    stream.read_exact(&mut head).await?;
    let [a, b, c, d, low @ .., length] = head;
    if [a, b, c, d] != HELLO {
        return Err(invalid("the other end is no node of Verdict"));
    }
    let number = |bytes: &[u8]| bytes.iter().fold(0u64, |sum, byte| sum << 8 | u64::from(*byte));
    let protocol = u16::from_be_bytes([low[2], low[3]]);
    let purpose = match Purpose::from_byte(low[4]) {
        Some(purpose) => purpose,
        // Another protocol may have more channels. Its hello is refused below.
        None if protocol != PROTOCOL => Purpose::Channel(PeerChannel::Raft),
        None => return Err(invalid("an unknown channel")),
    };
    let (from, to) = (number(&low[5..13]), number(&low[13..21]));
    let mut cluster = vec![0; usize::from(length)];
    stream.read_exact(&mut cluster).await?;
    let cluster_id = String::from_utf8(cluster).map_err(|_| invalid("no cluster id"))?;
    let hello = Hello { purpose, from, to, cluster_id };

    // The identity comes first, so that a removed node of any release leaves the service.
    let mut refusal = refusal(&hello, context);
    if refusal.is_none() {
        let compared =
            if protocol == PROTOCOL { Ok(()) } else { Err(OtherProtocol(Some(protocol))) };
        if purpose != Purpose::Join {
            (context.record_protocol)(from, compared);
        }
        refusal = compared.is_err().then_some(Refusal::Protocol);
    }

    let mut response = WELCOME.to_vec();
    response.extend_from_slice(&PROTOCOL.to_be_bytes());
    response.push(refusal.map_or(0, Refusal::byte));
    stream.write_all(&response).await?;
    stream.flush().await?;
    refusal.map_or(Ok(hello), |refusal| Err(invalid(refusal.to_string())))
}

fn refusal(hello: &Hello, context: &HandshakeContext<'_>) -> Option<Refusal> {
    if hello.cluster_id != context.cluster_id {
        return Some(Refusal::Cluster);
    }
    if hello.to != context.node_id && !(hello.to == 0 && hello.purpose == Purpose::Join) {
        return Some(Refusal::Node);
    }
    let proven = context
        .certificate
        .is_some_and(|certificate| tls::is_for(certificate, context.cluster_id, hello.from));
    if hello.purpose != Purpose::Join && !proven {
        return Some(Refusal::Certificate);
    }
    // Only the certificate, if present, identifies a node that requests to join.
    let caller = match (hello.purpose, context.certificate) {
        (Purpose::Join, Some(shown)) => tls::node_of_certificate(shown, context.cluster_id),
        (Purpose::Join, None) => None,
        _ => Some(hello.from),
    };
    caller.is_some_and(context.is_removed).then_some(Refusal::Removed)
}
