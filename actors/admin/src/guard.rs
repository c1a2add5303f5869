//! The node's end of a client's connection: the greeting, then calls of the admin actor.
//!
//! A certificate is enough to connect, so the guard limits the size, rate and time of all frames.
//! A frame that an admin client does not need ends the connection.

use std::net::IpAddr;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use ractor::ActorRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout_at};

use crate::actor::AdminMessage;
use crate::envelope::REQUEST_BYTES_MAX;
pub use crate::frame::GuardEnd;
use crate::frame::{
    AnnouncedActor, Announcement, CALL, CHALLENGE, Call, Challenge, Confirmation,
    FRAME_SLACK_BYTES, Frame, FrameStream, Reply, digest_challenge,
};

/// Id under which clients call the admin actor. No other actor has one.
const ACTOR_ID: u64 = 1;
/// Maximum length of a frame before the first call.
const GREETING_BYTES_MAX: usize = 4 << 10;

/// Limits of one guarded connection.
#[derive(Debug, Clone)]
pub struct GuardLimits {
    /// Timeout of the greeting, until the peer reports that it is ready.
    pub greeting_timeout: Duration,
    /// Timeout of a connection without calls.
    pub idle_timeout: Duration,
    /// Timeout of one frame, in either direction.
    pub frame_timeout: Duration,
    /// Maximum number of calls without a response.
    pub calls_max: usize,
    /// Maximum average number of frames a second, and the size of a burst.
    pub frames_per_second: u32,
    /// Maximum timeout that a call may set.
    pub call_timeout_max: Duration,
}

impl Default for GuardLimits {
    fn default() -> Self {
        Self {
            greeting_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(60),
            frame_timeout: Duration::from_secs(10),
            calls_max: 8,
            frames_per_second: 100,
            call_timeout_max: Duration::from_secs(60),
        }
    }
}

/// The frame that a guard expects next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Name,
    Proof,
    Ready,
    Calls,
}

/// The work that an accepted frame causes.
#[derive(Debug, PartialEq)]
enum Action {
    /// Send these frames to the client.
    Send(Vec<Frame>),
    /// Call the admin actor with this timeout.
    Call(Call, Duration),
}

/// State of a guarded connection. Pure.
#[derive(Debug)]
pub struct Guard {
    limits: GuardLimits,
    node_name: String,
    boot_id: u32,
    stage: Stage,
    /// Time of the last call, or of the start before the first call.
    idle_from: Instant,
    allowance: f64,
    refilled: Instant,
}

impl Guard {
    pub fn new(limits: GuardLimits, node_name: String, now: Instant) -> Self {
        let allowance = f64::from(limits.frames_per_second);
        let (boot_id, stage) = (CHALLENGE, Stage::Name);
        Self { limits, node_name, boot_id, stage, idle_from: now, allowance, refilled: now }
    }

    /// Sets the boot id that the greeting sends to the client.
    pub fn with_boot_id(self, boot_id: u32) -> Self {
        Self { boot_id, ..self }
    }

    /// Takes one frame from the rate limit's allowance.
    fn take_allowance(&mut self, now: Instant) -> Result<(), GuardEnd> {
        let most = f64::from(self.limits.frames_per_second);
        let earned = now.duration_since(self.refilled).as_secs_f64() * most;
        self.allowance = (self.allowance + earned).min(most);
        self.refilled = now;
        if self.allowance < 1.0 {
            return Err(GuardEnd::Refused("too many frames a second"));
        }
        self.allowance -= 1.0;
        Ok(())
    }

    /// Checks a frame from the client, while `calls` of its calls have no response.
    fn check(&mut self, frame: Frame, calls: usize, now: Instant) -> Result<Action, GuardEnd> {
        self.take_allowance(now)?;
        let responses = match (self.stage, frame) {
            (Stage::Name, Frame::Name(_)) => {
                self.stage = Stage::Proof;
                let challenge = Challenge { name: self.node_name.clone(), challenge: self.boot_id };
                vec![Frame::Accepted, Frame::Challenge(challenge)]
            }
            (Stage::Proof, Frame::Proof(proof))
                if proof.digest == digest_challenge(self.boot_id) =>
            {
                self.stage = Stage::Ready;
                let confirmation = Confirmation { digest: digest_challenge(proof.challenge) };
                let announcement = Announcement {
                    group: "verdict-admin".to_owned(),
                    actor: AnnouncedActor { id: ACTOR_ID },
                    scope: ractor::pg::DEFAULT_SCOPE.to_owned(),
                };
                vec![
                    Frame::Confirmation(confirmation),
                    Frame::Announcement(announcement),
                    Frame::Ready,
                ]
            }
            (Stage::Ready, Frame::Ready) => {
                self.stage = Stage::Calls;
                Vec::new()
            }
            (Stage::Calls, Frame::Call(call)) if call.actor == ACTOR_ID => {
                // Only calls reset the idle timeout, pings do not.
                self.idle_from = now;
                return self.check_call(call, calls);
            }
            (_, Frame::Ping(timestamp)) => vec![Frame::Pong(timestamp)],
            (_, Frame::Pong(_)) => Vec::new(),
            _ => return Err(GuardEnd::Refused("a frame that has no business here")),
        };
        Ok(Action::Send(responses))
    }

    fn check_call(&self, call: Call, calls: usize) -> Result<Action, GuardEnd> {
        let timeout = call.timeout_ms.map(Duration::from_millis);
        let timeout = timeout.filter(|timeout| *timeout <= self.limits.call_timeout_max);
        let timeout = timeout.ok_or(GuardEnd::Refused("a call without a bounded time"))?;
        if call.metadata.len() > FRAME_SLACK_BYTES {
            return Err(GuardEnd::Refused("a call with oversized metadata"));
        }
        if calls >= self.limits.calls_max {
            return Err(GuardEnd::Refused("too many calls at once"));
        }
        Ok(Action::Call(call, timeout))
    }

    /// Serves the client at the address `from` until the connection or the actor ends.
    ///
    /// # Errors
    /// The reason for the end, unless the actor has stopped.
    pub async fn serve(
        mut self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        from: IpAddr,
        actor: &ActorRef<AdminMessage>,
    ) -> Result<(), GuardEnd> {
        let mut frames = FrameStream::new(stream, self.limits.frame_timeout);
        let mut calls = FuturesUnordered::new();
        loop {
            // Finished calls come first, so that they neither count nor lose their response.
            let frame = tokio::select! {
                biased;
                Some(reply) = calls.next() => {
                    frames.send(Option::as_slice(&reply)).await?;
                    continue;
                }
                _ = actor.wait(None) => return Ok(()),
                frame = self.receive(&mut frames) => frame?,
            };
            match self.check(frame, calls.len(), Instant::now())? {
                Action::Send(responses) => frames.send(&responses).await?,
                Action::Call(call, _) if call.name != CALL => {
                    // An actor that has stopped has nothing to report.
                    drop(actor.cast(AdminMessage::Unexpected));
                    return Err(GuardEnd::Refused("a call that is no request"));
                }
                Action::Call(call, timeout) => calls.push(call_actor(actor, call, from, timeout)),
            }
        }
    }

    /// Receives a frame within the limits of the present stage.
    async fn receive(
        &self,
        frames: &mut FrameStream<impl AsyncRead + AsyncWrite + Unpin>,
    ) -> Result<Frame, GuardEnd> {
        let GuardLimits { idle_timeout, greeting_timeout, .. } = self.limits;
        let (timeout, reason, bytes_max) = if self.stage == Stage::Calls {
            (idle_timeout, "nothing was asked for too long", REQUEST_BYTES_MAX + FRAME_SLACK_BYTES)
        } else {
            (greeting_timeout, "the greeting took too long", GREETING_BYTES_MAX)
        };
        let length = timeout_at(self.idle_from + timeout, frames.receive_length()).await;
        length.map_err(|_| GuardEnd::Timeout(reason))??;
        frames.receive(bytes_max).await
    }
}

/// Calls the admin actor. Returns its reply, or `None` if none comes in time.
async fn call_actor(
    actor: &ActorRef<AdminMessage>,
    call: Call,
    from: IpAddr,
    timeout: Duration,
) -> Option<Frame> {
    let request = |port| AdminMessage::Request(call.sealed, port, Some(from));
    let sealed = actor.call(request, Some(timeout)).await.ok()?.success_or(()).ok()?;
    Some(Frame::Reply(Reply { actor: call.actor, tag: call.tag, sealed }))
}

#[cfg(test)]
#[path = "guard_tests.rs"]
mod tests;
