//! The protocol of the admin port: frames with a length prefix, inside mutual TLS.
//!
//! ```text
//! client                         node
//!                  <──────────   greeting: the boot id
//! signed request   ──────────>
//!                  <──────────   signed response
//! ```
//!
//! Both ends name the protocol in the TLS handshake (ALPN), so no frame has a kind or a version.

use std::io::ErrorKind;
use std::time::Duration;

use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::time::timeout;
use tokio_util::bytes::Bytes;
use tokio_util::codec::{Framed, LengthDelimitedCodec, LengthDelimitedCodecError};

use crate::envelope::RESPONSE_BYTES_MAX;

/// Name of the protocol. Raise its number with every change of frames, envelopes or requests.
pub(crate) const PROTOCOL: &[u8] = b"verdict-admin/2";

/// Reason for the end of a connection.
#[derive(Debug, thiserror::Error)]
pub enum GuardEnd {
    /// The peer closed the connection, or the admin actor stopped.
    #[error("the connection was closed")]
    Closed,
    /// A timeout passed.
    #[error("{0}")]
    Timeout(&'static str),
    /// The peer did something that is not allowed.
    #[error("{0}")]
    Refused(&'static str),
    /// The stream failed.
    #[error("the connection failed: {}", verdict_config::error_messages::plain_io_error(.0))]
    Failed(std::io::Error),
}

impl From<std::io::Error> for GuardEnd {
    fn from(error: std::io::Error) -> Self {
        if error.get_ref().is_some_and(|cause| cause.is::<LengthDelimitedCodecError>()) {
            return Self::Refused("a frame that is too long");
        }
        // TLS reports a peer that closes without an alert as an error.
        if error.kind() == ErrorKind::UnexpectedEof { Self::Closed } else { Self::Failed(error) }
    }
}

/// A stream of frames, with a timeout for each frame.
#[derive(Debug)]
pub struct FrameStream<S> {
    frames: Framed<BufReader<S>, LengthDelimitedCodec>,
    frame_timeout: Duration,
}

impl<S: AsyncRead + AsyncWrite + Unpin> FrameStream<S> {
    pub fn new(stream: S, frame_timeout: Duration) -> Self {
        let frames = Framed::new(BufReader::new(stream), LengthDelimitedCodec::new());
        Self { frames, frame_timeout }
    }

    /// Waits until the next frame begins, or the stream ends. A cancelled call loses no bytes.
    pub async fn wait_for_frame(&mut self) -> Result<(), GuardEnd> {
        if self.frames.read_buffer().is_empty() {
            self.frames.get_mut().fill_buf().await?;
        }
        Ok(())
    }

    /// Receives a frame of at most `bytes_max`. The timeout begins with its first byte.
    pub async fn receive(&mut self, bytes_max: usize) -> Result<Vec<u8>, GuardEnd> {
        self.wait_for_frame().await?;

        self.frames.codec_mut().set_max_frame_length(bytes_max);
        let received = timeout(self.frame_timeout, self.frames.next()).await;
        let received = received.map_err(|_| GuardEnd::Timeout("a frame took too long"))?;
        Ok(received.ok_or(GuardEnd::Closed)??.to_vec())
    }

    /// Sends a frame. No frame is longer than the longest response.
    pub async fn send(&mut self, frame: Vec<u8>) -> Result<(), GuardEnd> {
        self.frames.codec_mut().set_max_frame_length(RESPONSE_BYTES_MAX);
        let sent = timeout(self.frame_timeout, self.frames.send(Bytes::from(frame))).await;
        Ok(sent.map_err(|_| GuardEnd::Timeout("the other end does not read"))??)
    }
}
