//! A connection after its handshake. Requests have ids, and responses may arrive in any order.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::frame::{self, Frame, FrameKind};
use super::liveness::{Liveness, ObservedStream, PROBE_ID};
use crate::transport::{PeerChannel, PeerError};

/// The most frames queued for writing.
const WRITES_MAX: usize = 8;
/// The timeout of a single write. It closes the connection.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the most pending requests of a channel on one connection.
pub const fn in_flight_max(channel: PeerChannel) -> usize {
    match channel {
        PeerChannel::Raft => 16,
        PeerChannel::Snapshot => 2,
        PeerChannel::Forward => 64,
        PeerChannel::Blob => 4,
        PeerChannel::Windows => 32,
        PeerChannel::Exact => 1_024,
    }
}

/// Connection metrics of the process since its start.
#[derive(Debug, Default)]
pub struct PeerConnectionCounts {
    /// Connections that were opened or accepted.
    pub opened: AtomicU64,
    /// Connections that failed, because the peer was unreachable or had the wrong identity.
    pub refused: AtomicU64,
    /// Bytes of sent requests and responses.
    pub bytes_sent: AtomicU64,
    /// Bytes of received requests and responses.
    pub bytes_received: AtomicU64,
}

/// Writes frames until the queue or the connection ends.
pub(super) async fn write_frames(
    stream: impl AsyncWrite + Unpin,
    mut frames: mpsc::Receiver<Frame>,
    counts: Arc<PeerConnectionCounts>,
) -> std::io::Result<()> {
    let mut stream = BufWriter::with_capacity(64 << 10, stream);
    while let Some(first) = frames.recv().await {
        let mut next = Some(first);
        while let Some(frame) = next {
            counts.bytes_sent.fetch_add(frame.bytes.len() as u64, Ordering::Relaxed);
            with_write_timeout(frame::write(&mut stream, &frame)).await?;
            // All queued frames share one flush.
            next = frames.try_recv().ok();
        }
        with_write_timeout(stream.flush()).await?;
    }
    stream.shutdown().await
}

async fn with_write_timeout<T>(
    work: impl Future<Output = std::io::Result<T>>,
) -> std::io::Result<T> {
    match tokio::time::timeout(WRITE_TIMEOUT, work).await {
        Ok(done) => done,
        Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
    }
}

type PendingRequests = Mutex<HashMap<u64, oneshot::Sender<Result<Vec<u8>, PeerError>>>>;

/// The client end of a connection.
pub(super) struct Connection {
    frames: mpsc::Sender<Frame>,
    waiting: Arc<PendingRequests>,
    next_id: AtomicU64,
    slots: Semaphore,
    closed: CancellationToken,
    opened: Instant,
    is_retired: AtomicBool,
    liveness: Arc<Liveness>,
}

pub(super) struct ConnectionOptions<'a> {
    /// The channel, which limits the pending requests.
    pub channel: PeerChannel,
    /// The longest time without a received byte while a response is pending.
    pub silence_max: Duration,
    pub tasks: &'a TaskTracker,
    pub counts: &'a Arc<PeerConnectionCounts>,
}

impl Connection {
    /// Starts the tasks of a connection: a writer, a reader and a silence monitor.
    pub fn start<S>(stream: S, options: &ConnectionOptions<'_>) -> Arc<Self>
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let ConnectionOptions { channel, silence_max, tasks, counts } = *options;
        let (reading, writing) = tokio::io::split(stream);
        let (frames, queue) = mpsc::channel(WRITES_MAX);
        let closed = CancellationToken::new();
        let connection = Arc::new(Self {
            frames,
            waiting: Arc::default(),
            next_id: AtomicU64::new(0),
            slots: Semaphore::new(in_flight_max(channel)),
            closed: closed.clone(),
            opened: Instant::now(),
            is_retired: AtomicBool::new(false),
            liveness: Arc::new(Liveness::new(silence_max)),
        });
        let (token, liveness) = (closed.clone(), Arc::clone(&connection.liveness));
        let probes = connection.frames.downgrade();
        tasks.spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                () = liveness.wait_until_silent(|| send_probe(&probes)) => {
                    tracing::info!(
                        channel = channel.name(),
                        "connection to a node closed: nothing came over it in time"
                    );
                    token.cancel();
                }
            }
        });
        let (token, sent) = (closed.clone(), Arc::clone(counts));
        tasks.spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                _ = write_frames(writing, queue, sent) => token.cancel(),
            }
        });
        let (waiting, received) = (Arc::clone(&connection.waiting), Arc::clone(counts));
        let liveness = Arc::clone(&connection.liveness);
        tasks.spawn(async move {
            let reading = ObservedStream { stream: reading, liveness: &liveness };
            tokio::select! {
                () = closed.cancelled() => {}
                () = read_responses(reading, &waiting, &received) => closed.cancel(),
            }
            // Dropping the senders notifies the callers that no response will arrive.
            waiting.lock().clear();
        });
        connection
    }

    fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Returns whether new requests may use this connection.
    pub fn takes_requests(&self) -> bool {
        !self.is_closed() && !self.is_retired.load(Ordering::Relaxed)
    }

    /// Records the timeout of a request that began at `begun`.
    ///
    /// The link may be cut in one direction, so later requests open another connection. Pending ones
    /// continue, because the probes that lengthen a short timeout are among them. A request that spent
    /// part of its time on the handshake shows nothing about the connection.
    pub fn record_timeout(&self, begun: Instant) {
        self.is_retired.fetch_or(self.opened <= begun, Ordering::Relaxed);
    }

    pub fn close(&self) {
        self.closed.cancel();
    }

    /// Sends a request and waits for the response.
    pub async fn call(&self, request: Vec<u8>) -> Result<Vec<u8>, PeerError> {
        let unsent = || PeerError::Unreachable("the connection closed".to_owned());
        let _slot = self.slots.acquire().await.map_err(|_| unsent())?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        let _guard = PendingRequestGuard { waiting: &self.waiting, id };
        if self.is_closed() {
            return Err(unsent());
        }
        self.liveness.record_request(request.len());
        let frame = Frame { id, kind: FrameKind::Request, bytes: request };
        tokio::select! {
            () = self.closed.cancelled() => return Err(unsent()),
            sent = self.frames.send(frame) => sent.map_err(|_| unsent())?,
        }
        match response.await {
            Ok(response) => response,
            Err(_) => Err(PeerError::NoAnswer("the connection broke".to_owned())),
        }
    }
}

/// A guard that removes a pending request when its caller leaves.
struct PendingRequestGuard<'a> {
    waiting: &'a PendingRequests,
    id: u64,
}

impl Drop for PendingRequestGuard<'_> {
    fn drop(&mut self) {
        self.waiting.lock().remove(&self.id);
    }
}

/// Sends an empty request. If the queue is full, the queued frames serve as the probe.
fn send_probe(frames: &mpsc::WeakSender<Frame>) {
    if let Some(frames) = frames.upgrade() {
        let probe = Frame { id: PROBE_ID, kind: FrameKind::Request, bytes: Vec::new() };
        drop(frames.try_send(probe));
    }
}

async fn read_responses(
    stream: ObservedStream<'_, impl AsyncRead + Unpin>,
    waiting: &PendingRequests,
    counts: &PeerConnectionCounts,
) {
    let liveness = stream.liveness;
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    while let Ok(Some(frame)) = frame::read(&mut stream, frame::PEER_FRAME_BYTES_MAX).await {
        counts.bytes_received.fetch_add(frame.bytes.len() as u64, Ordering::Relaxed);
        let result = match frame.kind {
            FrameKind::Response => Ok(frame.bytes),
            FrameKind::Busy => Err(PeerError::Unreachable("the node is busy".to_owned())),
            // Servers send no requests.
            FrameKind::Request => return,
        };
        let mut waiting = waiting.lock();
        // The caller may be gone.
        if let Some(sender) = waiting.remove(&frame.id) {
            drop(sender.send(result));
        }
        // `waiting` stays locked, so that no new request is missed.
        if waiting.is_empty() {
            liveness.record_idle();
        }
    }
}
