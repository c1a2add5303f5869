//! The stream below hyper: the timeout for the head of a request, and the ends of a connection.
//!
//! hyper has one timeout for heads and for idle connections, but they need different limits. A
//! client that sends byte by byte must be disconnected after seconds. A connection pool or a load
//! balancer must find its connections open after a quiet minute. So hyper's timeout bounds
//! idleness, and this stream, below hyper, bounds the time from the first byte of a head until its
//! request begins.
//!
//! The stream also replaces the responses to refused heads, and detects that the client of an event
//! stream has left.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::activity::{Activity, Work};
use super::refusal::Refusal;

/// The first bytes of an HTTP/2 connection. It gets no head timeout after its first request: other
/// frames arrive between requests, and pings detect dead clients.
const HTTP2_PREFACE: &[u8] = b"PRI ";

/// A stream that fails with a timeout if a request head does not arrive in time.
pub struct HeadTimeout<S> {
    stream: S,
    requests: Arc<Activity>,
    timeout: Duration,
    /// The head that is arriving.
    head: Option<ArrivingHead>,
    /// Whether nothing has been read yet.
    fresh: bool,
    http2: bool,
    refusal: Option<Refusal>,
}

/// A request head of which some bytes are missing.
struct ArrivingHead {
    /// Number of requests begun before it.
    begun_before: usize,
    since: Instant,
    /// The bytes of its first line so far, and whether that line is whole.
    line_bytes: usize,
    has_line: bool,
    /// Set once the connection waits for more bytes. Most heads arrive whole and need no timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl ArrivingHead {
    fn after(begun_before: usize) -> Self {
        Self { begun_before, since: Instant::now(), line_bytes: 0, has_line: false, timer: None }
    }
}

impl<S> HeadTimeout<S> {
    /// Wraps a stream whose first head must arrive within the given time.
    pub fn new(stream: S, requests: Arc<Activity>, timeout: Duration) -> Self {
        let head = Some(ArrivingHead::after(0));
        Self { stream, requests, timeout, head, fresh: true, http2: false, refusal: None }
    }

    /// Returns whether written bytes are the response to a refused head, and keeps its replacement.
    fn intercepts(&mut self, written: &[u8]) -> bool {
        if !self.http2 && !self.requests.is_busy() && self.refusal.is_none() {
            let line_bytes = self.head.as_ref().map_or(0, |head| head.line_bytes);
            self.refusal = Refusal::replace(written, line_bytes);
        }
        self.refusal.is_some()
    }

    /// Updates the arriving head after a read and returns whether it is late.
    fn is_late(&mut self, context: &mut Context<'_>, read: &[u8]) -> bool {
        let begun = self.requests.begun();
        if self.head.as_ref().is_some_and(|head| head.begun_before != begun) {
            self.head = None;
        }
        if !read.is_empty() {
            if std::mem::take(&mut self.fresh) {
                self.http2 = read.starts_with(HTTP2_PREFACE);
            }
            let between = !self.requests.runs(Work::Request);
            if between && self.head.is_none() && !self.http2 {
                self.head = Some(ArrivingHead::after(begun));
            }
        }
        let Some(head) = &mut self.head else { return false };
        if !head.has_line {
            let end = read.iter().position(|byte| *byte == b'\n');
            head.line_bytes += end.unwrap_or(read.len());
            head.has_line = end.is_some();
        }
        if !read.is_empty() && head.timer.is_none() {
            // If the head is not whole, hyper reads again at once.
            return false;
        }
        let deadline = head.since + self.timeout;
        let timer = head.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        timer.as_mut().poll(context).is_ready()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HeadTimeout<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.stream).poll_read(context, buffer);
        let read = buffer.filled().get(before..).unwrap_or_default();
        if this.is_late(context, read) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        polled
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for HeadTimeout<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.intercepts(buffer) {
            return Poll::Ready(Ok(buffer.len()));
        }
        Pin::new(&mut this.stream).poll_write(context, buffer)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(Pin::new(&mut this.stream).poll_flush(context))?;
        // hyper lets clients half-close, so it does not read during a response. An event stream
        // would then keep its place until a write fails. Its client has nothing more to send.
        if !this.http2 && this.requests.runs(Work::Events) {
            let read = Pin::new(&mut this.stream).poll_read(context, &mut ReadBuf::new(&mut [0]));
            if read.is_ready() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match &mut this.refusal {
            Some(refusal) => refusal.poll_finish(Pin::new(&mut this.stream), context),
            None => Pin::new(&mut this.stream).poll_shutdown(context),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if let [only] = buffers
            && this.intercepts(only)
        {
            return Poll::Ready(Ok(only.len()));
        }
        Pin::new(&mut this.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
    const MINUTE: Duration = Duration::from_secs(60);

    fn connection() -> (DuplexStream, HeadTimeout<DuplexStream>, Arc<Activity>) {
        let (client, server) = duplex(64);
        let requests = Arc::new(Activity::new());
        (client, HeadTimeout::new(server, Arc::clone(&requests), HEAD_TIMEOUT), requests)
    }

    /// Reads for at most a minute. Returns the bytes or the error, or `None` if the stream is still
    /// waiting.
    async fn read(
        stream: &mut HeadTimeout<DuplexStream>,
    ) -> Option<Result<Vec<u8>, io::ErrorKind>> {
        let mut bytes = [0; 64];
        let read = tokio::time::timeout(MINUTE, stream.read(&mut bytes)).await.ok()?;
        Some(read.map(|count| bytes[..count].to_vec()).map_err(|error| error.kind()))
    }

    #[tokio::test(start_paused = true)]
    async fn slow_request_heads_time_out_but_idle_connections_do_not() {
        let (_silent, mut stream, _) = connection();
        assert_eq!(read(&mut stream).await, Some(Err(io::ErrorKind::TimedOut)));

        let (mut client, mut stream, requests) = connection();
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        let running = requests.begin(Work::Request);
        assert_eq!(read(&mut stream).await, None, "while a request runs");
        client.write_all(b"its body").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        drop(running);
        assert_eq!(read(&mut stream).await, None, "between two requests");
        client.write_all(b"GET").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        client.write_all(b" /").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        assert_eq!(read(&mut stream).await, Some(Err(io::ErrorKind::TimedOut)), "a slow head");
    }

    #[tokio::test(start_paused = true)]
    async fn http2_connections_have_a_head_timeout_until_their_first_request() {
        let (mut client, mut stream, requests) = connection();
        client.write_all(b"PRI * HTTP/2.0\r\n").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        drop(requests.begin(Work::Request));
        client.write_all(b"a ping").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        assert_eq!(read(&mut stream).await, None);

        let (mut client, mut stream, _) = connection();
        client.write_all(b"PRI * HTTP/2.0\r\n").await.expect("sent");
        assert!(matches!(read(&mut stream).await, Some(Ok(_))));
        assert_eq!(read(&mut stream).await, Some(Err(io::ErrorKind::TimedOut)));
    }
}
