//! The client's end of a connection to an admin actor: the greeting, then one call at a time.
//!
//! A session has no task. It reads only during a call, so it needs no running runtime in between.

use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::envelope::RESPONSE_BYTES_MAX;
use crate::frame::{FrameStream, GuardEnd};

/// A greeted connection to an admin actor. Drop it after a call that failed or was cancelled.
#[derive(Debug)]
pub struct Session<S> {
    frames: FrameStream<S>,
    boot_id: u32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Reads a node's greeting. The caller sets a timeout for the greeting and for each call.
    ///
    /// # Errors
    /// The connection ends.
    pub async fn open(stream: S, frame_timeout: Duration) -> Result<Self, GuardEnd> {
        let mut frames = FrameStream::new(stream, frame_timeout);
        let greeting = frames.receive(size_of::<u32>()).await?;
        let boot_id = greeting.try_into().map(u32::from_be_bytes);
        let boot_id = boot_id.map_err(|_| GuardEnd::Refused("the node sent no greeting"))?;
        Ok(Self { frames, boot_id })
    }

    /// Returns the id of the node's present run.
    pub const fn boot_id(&self) -> u32 {
        self.boot_id
    }

    /// Sends a sealed request and returns the sealed response.
    ///
    /// # Errors
    /// The connection ends. The node may have executed the request.
    pub async fn call(&mut self, sealed: Vec<u8>) -> Result<Vec<u8>, GuardEnd> {
        self.frames.send(sealed).await?;
        self.frames.receive(RESPONSE_BYTES_MAX).await
    }

    /// Checks whether the node has closed the connection, or stopped its actor, since the last
    /// call. A request that was never sent is safe to repeat.
    pub(crate) async fn has_ended(&mut self) -> bool {
        // The runtime may not have polled the socket since the last call.
        tokio::task::yield_now().await;
        self.frames.wait_for_frame().now_or_never().is_some()
    }
}
