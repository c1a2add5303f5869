//! The node's end of a client's connection: the greeting, then one call of the admin actor at a time.
//!
//! A certificate is enough to connect, so the guard limits the size, rate and time of all frames.

use std::net::IpAddr;
use std::time::Duration;

use ractor::ActorRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};

use crate::actor::AdminMessage;
use crate::envelope::REQUEST_BYTES_MAX;
use crate::frame::{FrameStream, GuardEnd};

/// Limits of one guarded connection.
#[derive(Debug, Clone)]
pub struct GuardLimits {
    /// Timeout of a new connection, until its first call begins.
    pub first_call_timeout: Duration,
    /// Timeout of a connection between two calls.
    pub idle_timeout: Duration,
    /// Timeout of one frame, in either direction.
    pub frame_timeout: Duration,
    /// Timeout of the admin actor's response.
    pub call_timeout: Duration,
    /// Maximum average number of calls a second, and the size of a burst.
    pub calls_per_second: u32,
}

impl Default for GuardLimits {
    fn default() -> Self {
        Self {
            first_call_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(60),
            frame_timeout: Duration::from_secs(10),
            call_timeout: Duration::from_secs(60),
            calls_per_second: 100,
        }
    }
}

/// A token bucket for the calls of one connection. Pure.
#[derive(Debug)]
struct RateLimit {
    per_second: f64,
    tokens: f64,
    refilled: Instant,
}

impl RateLimit {
    fn new(per_second: u32, now: Instant) -> Self {
        let per_second = f64::from(per_second);
        Self { per_second, tokens: per_second, refilled: now }
    }

    fn take(&mut self, now: Instant) -> Result<(), GuardEnd> {
        let earned = now.duration_since(self.refilled).as_secs_f64() * self.per_second;
        self.tokens = (self.tokens + earned).min(self.per_second);
        self.refilled = now;

        if self.tokens < 1.0 {
            return Err(GuardEnd::Refused("too many calls a second"));
        }
        self.tokens -= 1.0;
        Ok(())
    }
}

/// The guard of one connection.
pub struct Guard {
    pub limits: GuardLimits,
    pub actor: ActorRef<AdminMessage>,
    /// Id of the actor's present run.
    pub boot_id: u32,
    /// Address of the client.
    pub from: IpAddr,
}

impl Guard {
    /// Serves the client until the connection or the actor ends.
    ///
    /// # Errors
    /// The reason for the end, unless the actor has stopped between two calls.
    pub async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), GuardEnd> {
        let mut frames = FrameStream::new(stream, self.limits.frame_timeout);
        frames.send(self.boot_id.to_be_bytes().to_vec()).await?;

        let mut rate = RateLimit::new(self.limits.calls_per_second, Instant::now());
        let mut idle_timeout = self.limits.first_call_timeout;
        loop {
            let began = tokio::select! {
                _ = self.actor.wait(None) => return Ok(()),
                began = timeout(idle_timeout, frames.wait_for_frame()) => began,
            };
            began.map_err(|_| GuardEnd::Timeout("nothing was asked for too long"))??;

            let request = frames.receive(REQUEST_BYTES_MAX).await?;
            rate.take(Instant::now())?;

            let response = self.call_actor(request).await?;
            frames.send(response).await?;
            idle_timeout = self.limits.idle_timeout;
        }
    }

    async fn call_actor(&self, sealed: Vec<u8>) -> Result<Vec<u8>, GuardEnd> {
        let message = |reply| AdminMessage { sealed, reply, from: self.from };
        let called = self.actor.call(message, Some(self.limits.call_timeout)).await;
        called.map_err(|_| GuardEnd::Closed)?.success_or(GuardEnd::Closed)
    }
}

#[cfg(test)]
#[path = "guard_tests.rs"]
mod tests;
