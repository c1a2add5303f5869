//! Frames of the admin port, and a stream that carries them.
//!
//! The format is the part of ractor_cluster 0.16's protocol that older releases use, so that their
//! clients and nodes work with this one. A frame is its length in eight big-endian bytes, then a
//! protobuf message inside two nested fields. The two field numbers select the kind of the frame.
//!
//! ```text
//! client                     node
//!   Name       ──────────>
//!              <──────────   Accepted, Challenge
//!   Proof      ──────────>
//!              <──────────   Confirmation, Announcement, Ready
//!   Ready      ──────────>
//!   Call       ──────────>
//!              <──────────   Reply
//! ```

use std::time::Duration;

use prost::Message;
use ring::digest::{SHA256, digest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use crate::envelope::RESPONSE_BYTES_MAX;

/// Reason for the end of a connection.
#[derive(Debug, thiserror::Error)]
pub enum GuardEnd {
    /// The peer closed the connection, or the admin actor stopped.
    #[error("the connection was closed")]
    Closed,
    /// A timeout passed.
    #[error("{0}")]
    Timeout(&'static str),
    /// The peer sent a frame that is not allowed.
    #[error("{0}")]
    Refused(&'static str),
    /// The stream failed.
    #[error("the connection failed: {}", verdict_config::error_messages::plain_io_error(.0))]
    Failed(#[from] std::io::Error),
}

/// Maximum length of a frame beyond the envelope in it: names, tags, metadata.
pub const FRAME_SLACK_BYTES: usize = 4 << 10;
/// Maximum length of a frame from a node.
pub const REPLY_BYTES_MAX: usize = RESPONSE_BYTES_MAX + FRAME_SLACK_BYTES;
/// Name of the only remote call.
pub const CALL: &str = "request";
/// Challenge that a client sends. It is constant, because the cookie is public anyway. Access
/// control relies on certificates and signatures. A node's challenge is its boot id.
pub const CHALLENGE: u32 = 1;
/// Name of the protocol, which both ends hash with the other's challenge.
const COOKIE: &[u8] = b"verdict-admin-1";
/// Maximum length of the timestamp in a ping, which the pong repeats.
const PING_BYTES_MAX: usize = 32;
/// Length of the number before each frame.
const HEADER_BYTES: usize = 8;
/// Protobuf's wire type of a field with a length.
const DELIMITED: u8 = 2;

/// A frame of either direction.
#[derive(Debug, Clone, PartialEq)]
pub enum Frame {
    Name(Name),
    Accepted,
    Challenge(Challenge),
    Proof(Proof),
    Confirmation(Confirmation),
    Call(Call),
    Reply(Reply),
    /// An older node's list of its actors. The announcement repeats it.
    Actors,
    Ping(Vec<u8>),
    Pong(Vec<u8>),
    Announcement(Announcement),
    Ready,
}

/// Name of a client. An older node closes the connection if it equals its own.
#[derive(Clone, PartialEq, Message)]
pub struct Name {
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Name and challenge of a node.
#[derive(Clone, PartialEq, Message)]
pub struct Challenge {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "3")]
    pub challenge: u32,
}

/// A client's own challenge, and its digest of the node's.
#[derive(Clone, PartialEq, Message)]
pub struct Proof {
    #[prost(uint32, tag = "1")]
    pub challenge: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub digest: Vec<u8>,
}

/// A node's digest of the client's challenge.
#[derive(Clone, PartialEq, Message)]
pub struct Confirmation {
    #[prost(bytes = "vec", tag = "1")]
    pub digest: Vec<u8>,
}

/// The admin actor, as a member of the process group in which older clients look for it.
#[derive(Clone, PartialEq, Message)]
pub struct Announcement {
    #[prost(string, tag = "1")]
    pub group: String,
    #[prost(message, required, tag = "2")]
    pub actor: AnnouncedActor,
    #[prost(string, tag = "3")]
    pub scope: String,
}

/// The id under which a client calls an actor.
#[derive(Clone, PartialEq, Message)]
pub struct AnnouncedActor {
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// A sealed request to an actor.
#[derive(Clone, PartialEq, Message)]
pub struct Call {
    #[prost(uint64, tag = "1")]
    pub actor: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub sealed: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub tag: u64,
    #[prost(uint64, optional, tag = "4")]
    pub timeout_ms: Option<u64>,
    #[prost(string, tag = "5")]
    pub name: String,
    #[prost(bytes = "vec", tag = "6")]
    pub metadata: Vec<u8>,
}

/// A sealed response to the call with the same actor and tag.
#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    #[prost(uint64, tag = "1")]
    pub actor: u64,
    #[prost(uint64, tag = "2")]
    pub tag: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub sealed: Vec<u8>,
}

impl Frame {
    /// Returns the bytes of the frame, without its length.
    pub fn encode(&self) -> Vec<u8> {
        let (outer, inner, body) = match self {
            Self::Name(name) => (1, 1, name.encode_to_vec()),
            Self::Accepted => (1, 2, Vec::new()),
            Self::Challenge(challenge) => (1, 4, challenge.encode_to_vec()),
            Self::Proof(proof) => (1, 5, proof.encode_to_vec()),
            Self::Confirmation(confirmation) => (1, 6, confirmation.encode_to_vec()),
            Self::Call(call) => (2, 2, call.encode_to_vec()),
            Self::Reply(reply) => (2, 3, reply.encode_to_vec()),
            Self::Actors => (3, 1, Vec::new()),
            Self::Ping(timestamp) => (3, 3, timestamp.clone()),
            Self::Pong(timestamp) => (3, 4, timestamp.clone()),
            Self::Announcement(announcement) => (3, 5, announcement.encode_to_vec()),
            Self::Ready => (3, 9, Vec::new()),
        };
        wrap_field(outer, &wrap_field(inner, &body))
    }

    /// Reads a frame. Returns `None` unless the bytes are exactly one frame of a known kind.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (outer, field) = unwrap_field(bytes)?;
        let (inner, body) = unwrap_field(field)?;
        Some(match (outer, inner) {
            (1, 1) => Self::Name(Message::decode(body).ok()?),
            (1, 2) if body.is_empty() => Self::Accepted,
            (1, 4) => Self::Challenge(Message::decode(body).ok()?),
            (1, 5) => Self::Proof(Message::decode(body).ok()?),
            (1, 6) => Self::Confirmation(Message::decode(body).ok()?),
            (2, 2) => Self::Call(Message::decode(body).ok()?),
            (2, 3) => Self::Reply(Message::decode(body).ok()?),
            (3, 1) => Self::Actors,
            (3, 3) if body.len() <= PING_BYTES_MAX => Self::Ping(body.to_vec()),
            (3, 4) if body.len() <= PING_BYTES_MAX => Self::Pong(body.to_vec()),
            (3, 5) => Self::Announcement(Message::decode(body).ok()?),
            (3, 9) => Self::Ready,
            _ => return None,
        })
    }
}

/// Encodes a protobuf field whose number is below 16.
fn wrap_field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | DELIMITED];
    // Writing fails only if the buffer is full, and a vector grows.
    let _ = prost::encode_length_delimiter(content.len(), &mut field);
    field.extend_from_slice(content);
    field
}

/// Returns the number and the content of a protobuf message's only field.
fn unwrap_field(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (key, mut content) = bytes.split_first()?;
    let length = prost::decode_length_delimiter(&mut content).ok()?;
    (key & 0b111 == DELIMITED && length == content.len()).then_some((key >> 3, content))
}

/// Returns the digest that the sender of a challenge expects.
pub fn digest_challenge(challenge: u32) -> Vec<u8> {
    let input = [&challenge.to_be_bytes(), COOKIE].concat();
    digest(&SHA256, &input).as_ref().to_vec()
}

/// A stream of frames, with a timeout for each frame.
#[derive(Debug)]
pub struct FrameStream<S> {
    stream: S,
    frame_timeout: Duration,
    /// The received part of the next frame, from its length on.
    received: Vec<u8>,
    /// Deadline of the next frame, once its length has arrived.
    frame_deadline: Option<Instant>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> FrameStream<S> {
    pub const fn new(stream: S, frame_timeout: Duration) -> Self {
        Self { stream, frame_timeout, received: Vec::new(), frame_deadline: None }
    }

    /// Waits for the length of the next frame. A cancelled call loses no bytes.
    pub async fn receive_length(&mut self) -> Result<u64, GuardEnd> {
        self.fill(HEADER_BYTES).await?;
        let header = self.received.first_chunk().ok_or(GuardEnd::Closed)?;
        Ok(u64::from_be_bytes(*header))
    }

    /// Receives a frame of at most `bytes_max`. A cancelled call loses no bytes.
    pub async fn receive(&mut self, bytes_max: usize) -> Result<Frame, GuardEnd> {
        let length = usize::try_from(self.receive_length().await?).unwrap_or(usize::MAX);
        if length > bytes_max {
            return Err(GuardEnd::Refused("a frame that is too long"));
        }
        let deadline = *self.frame_deadline.get_or_insert(Instant::now() + self.frame_timeout);
        let filled = timeout_at(deadline, self.fill(HEADER_BYTES + length)).await;
        filled.map_err(|_| GuardEnd::Timeout("a frame took too long"))??;
        self.frame_deadline = None;
        let bytes = std::mem::take(&mut self.received);
        let frame = bytes.get(HEADER_BYTES..).and_then(Frame::decode);
        frame.ok_or(GuardEnd::Refused("bytes that are no known frame"))
    }

    /// Reads until `length` bytes are there. The buffer grows with the received bytes, not with
    /// the announced length.
    async fn fill(&mut self, length: usize) -> Result<(), GuardEnd> {
        while self.received.len() < length {
            let missing = (length - self.received.len()) as u64;
            match (&mut self.stream).take(missing).read_buf(&mut self.received).await {
                Ok(1..) => {}
                // TLS reports a peer that closes without an alert as an error.
                Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => {
                    return Err(error.into());
                }
                Ok(0) | Err(_) => return Err(GuardEnd::Closed),
            }
        }
        Ok(())
    }

    /// Sends frames in one write.
    pub async fn send(&mut self, frames: &[Frame]) -> Result<(), GuardEnd> {
        let mut bytes = Vec::new();
        for frame in frames {
            let encoded = frame.encode();
            if encoded.len() > REPLY_BYTES_MAX {
                return Err(GuardEnd::Refused("a frame that is too long to send"));
            }
            bytes.extend((encoded.len() as u64).to_be_bytes());
            bytes.extend(encoded);
        }
        let write = async {
            self.stream.write_all(&bytes).await?;
            self.stream.flush().await
        };
        let written = timeout(self.frame_timeout, write).await;
        Ok(written.map_err(|_| GuardEnd::Timeout("the other end does not read"))??)
    }
}
