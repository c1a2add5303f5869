//! The liveness of a connection: the time since the last received byte while requests are pending.
//!
//! A connection can stay open and carry nothing: a network device drops its packets, or a changed
//! length makes the other end wait for a TLS record that never ends. TCP does not report that.
//!
//! The client end therefore measures silence. At half of the limit it sends an empty request. The
//! server responds to it at once, so that a slow response never looks like a dead
//! connection. At the limit the connection is closed, and the next request opens another.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The frame id of a probe. No request uses it, so the response to a probe is dropped.
pub const PROBE_ID: u64 = u64::MAX;
/// The rate of the slowest usable link in bytes a second. The time to send a request at this rate
/// extends the limit.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// The silence monitor of one connection.
#[derive(Debug)]
pub struct Liveness {
    limit: Duration,
    state: Mutex<State>,
    began: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The start of the current silence, while a response is pending.
    silent_since: Option<Instant>,
    /// Bytes of requests sent since then.
    bytes: u64,
    probed: bool,
}

impl Liveness {
    pub fn new(limit: Duration) -> Self {
        Self { limit, state: Mutex::default(), began: Notify::new() }
    }

    /// Records a request with its length in bytes.
    pub fn record_request(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.bytes = state.bytes.saturating_add(bytes as u64);
        if state.silent_since.is_none() {
            state.silent_since = Some(Instant::now());
            self.began.notify_one();
        }
    }

    /// Records that bytes arrived.
    pub fn record_received(&self) {
        let mut state = self.state.lock();
        if state.silent_since.is_some() {
            *state = State { silent_since: Some(Instant::now()), ..State::default() };
        }
    }

    /// Records that no request is pending.
    pub fn record_idle(&self) {
        *self.state.lock() = State::default();
    }

    /// Returns when the silence exceeds the limit. `probe` sends an empty request.
    pub async fn wait_until_silent(&self, probe: impl Fn()) {
        loop {
            let (since, bytes, probed) = {
                let state = self.state.lock();
                (state.silent_since, state.bytes, state.probed)
            };
            let Some(since) = since else {
                self.began.notified().await;
                continue;
            };
            let sending = Duration::from_millis(bytes.saturating_mul(1_000) / BYTES_PER_SECOND_MIN);
            let (probe_at, end) = (since + self.limit / 2, since + self.limit + sending);
            let now = Instant::now();
            if now >= end {
                return;
            }
            if !probed && now >= probe_at {
                self.state.lock().probed = true;
                probe();
            }
            tokio::time::sleep_until(if now < probe_at { probe_at } else { end }).await;
        }
    }
}

/// A stream that records received bytes in the silence monitor.
pub struct ObservedStream<'a, S> {
    pub stream: S,
    pub liveness: &'a Liveness,
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<'_, S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.liveness.record_received();
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    const LIMIT: Duration = Duration::from_millis(1_000);

    /// Returns the time until the connection counts as lost. `probes` counts the probes.
    async fn lost_after(liveness: &Liveness, probes: &AtomicU32) -> Duration {
        let begun = Instant::now();
        let probe = || {
            probes.fetch_add(1, Ordering::Relaxed);
        };
        liveness.wait_until_silent(probe).await;
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn silence_after_a_request_closes_the_connection() {
        let (liveness, probes) = (Liveness::new(LIMIT), AtomicU32::new(0));
        liveness.record_request(100);
        let took = lost_after(&liveness, &probes).await;
        assert!(took >= LIMIT && took < LIMIT + Duration::from_millis(50), "{took:?}");
        assert_eq!(probes.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn received_bytes_and_long_requests_extend_the_limit() {
        let (liveness, probes) = (Liveness::new(LIMIT), AtomicU32::new(0));
        liveness.record_request(100);
        let arriving = async {
            for _ in 0..10 {
                tokio::time::sleep(Duration::from_millis(900)).await;
                liveness.record_received();
            }
        };
        let (took, ()) = tokio::join!(lost_after(&liveness, &probes), arriving);
        assert!(took >= Duration::from_secs(10), "{took:?}");
        assert!(probes.load(Ordering::Relaxed) >= 10);
        let liveness = Liveness::new(LIMIT);
        liveness.record_request(1 << 20);
        let took = lost_after(&liveness, &probes).await;
        assert!(took >= Duration::from_secs(5) && took < Duration::from_secs(6), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_without_requests_may_be_silent() {
        let (liveness, probes) = (Liveness::new(LIMIT), AtomicU32::new(0));
        liveness.record_request(100);
        liveness.record_idle();
        let waiting = lost_after(&liveness, &probes);
        let ended = tokio::time::timeout(LIMIT * 100, waiting).await;
        assert!(ended.is_err(), "{ended:?}");
        assert_eq!(probes.load(Ordering::Relaxed), 0);
    }
}
