//! The client's end of a connection to an admin actor: the greeting, then one call at a time.
//!
//! A session has no task. It reads only during a call, so it needs no running runtime in between.

use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::frame::{
    CALL, CHALLENGE, Call, Frame, FrameStream, Name, Proof, REPLY_BYTES_MAX, digest_challenge,
};
use crate::guard::GuardEnd;

/// Error for a frame that is out of order.
const UNEXPECTED: GuardEnd = GuardEnd::Refused("the node sent an unexpected frame");

/// A greeted connection to an admin actor. Drop it after a call that failed or was cancelled.
#[derive(Debug)]
pub struct Session<S> {
    frames: FrameStream<S>,
    /// Id of the admin actor.
    actor: u64,
    boot_id: u32,
    /// Tag of the last call.
    tag: u64,
    call_timeout: Duration,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    /// Greets a node. The node drops a call after `call_timeout`. The caller sets a timeout for
    /// the greeting and for each call.
    ///
    /// # Errors
    /// The connection ends, or the node has no admin actor.
    pub async fn open(stream: S, call_timeout: Duration) -> Result<Self, GuardEnd> {
        let frames = FrameStream::new(stream, call_timeout);
        let mut session = Self { frames, actor: 0, boot_id: 0, tag: 0, call_timeout };
        session.frames.send(&[Frame::Name(Name { name: "operator".to_owned() })]).await?;
        let Frame::Accepted = session.receive().await? else { return Err(UNEXPECTED) };
        let Frame::Challenge(node) = session.receive().await? else { return Err(UNEXPECTED) };
        session.boot_id = node.challenge;
        let proof = Proof { challenge: CHALLENGE, digest: digest_challenge(node.challenge) };
        session.frames.send(&[Frame::Proof(proof)]).await?;
        match session.receive().await? {
            Frame::Confirmation(node) if node.digest == digest_challenge(CHALLENGE) => {}
            _ => return Err(UNEXPECTED),
        }
        let Frame::Announcement(announcement) = session.receive().await? else {
            return Err(GuardEnd::Refused("the node takes no requests of operators"));
        };
        session.actor = announcement.actor.id;
        let Frame::Ready = session.receive().await? else { return Err(UNEXPECTED) };
        session.frames.send(&[Frame::Ready]).await?;
        Ok(session)
    }

    /// Returns the id of the node's present run. An older node sends a number that it never checks.
    pub const fn boot_id(&self) -> u32 {
        self.boot_id
    }

    /// Sends a sealed request and returns the sealed response.
    ///
    /// # Errors
    /// The connection ends. The node may have executed the request.
    pub async fn call(&mut self, sealed: Vec<u8>) -> Result<Vec<u8>, GuardEnd> {
        self.tag += 1;
        let call = Call {
            actor: self.actor,
            sealed,
            tag: self.tag,
            timeout_ms: u64::try_from(self.call_timeout.as_millis()).ok(),
            name: CALL.to_owned(),
            metadata: Vec::new(),
        };
        self.frames.send(&[Frame::Call(call)]).await?;
        match self.receive().await? {
            Frame::Reply(reply) if reply.tag == self.tag => Ok(reply.sealed),
            _ => Err(UNEXPECTED),
        }
    }

    /// Checks whether the node has closed the connection, or stopped its actor, since the last
    /// call. A request that was never sent is safe to repeat.
    pub(crate) async fn has_ended(&mut self) -> bool {
        // The runtime may not have polled the socket since the last call.
        tokio::task::yield_now().await;
        self.receive().now_or_never().is_some()
    }

    /// Receives the next frame that matters. Older nodes send pings, but do not wait for pongs.
    async fn receive(&mut self) -> Result<Frame, GuardEnd> {
        loop {
            match self.frames.receive(REPLY_BYTES_MAX).await? {
                Frame::Ping(_) | Frame::Actors => {}
                frame => return Ok(frame),
            }
        }
    }
}
