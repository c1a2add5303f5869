//! The activity of one connection: its requests, its streams, and the time since the last of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Time for the first request, before a new connection counts as idle.
const FIRST_REQUEST_TIME: Duration = Duration::from_secs(1);
/// Pause after a response, before a connection counts as idle. A busy client would otherwise send
/// its next request into a closed connection.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// What a connection is doing. Each kind of work has a counter.
#[derive(Debug)]
pub struct Activity {
    begun: AtomicUsize,
    running: [AtomicUsize; 3],
    idle_from: Mutex<Instant>,
    /// Notified when another connection takes this one's place.
    pub evicted: Notify,
}

/// A kind of work on a connection.
#[derive(Debug, Clone, Copy)]
pub enum Work {
    /// A request, from its head to the head of its response.
    Request,
    /// A response whose body is still being made.
    Download,
    /// A stream of events, which has no end of its own.
    Events,
}

/// Guard of running work.
pub struct Running(Arc<Activity>, Work);

impl Activity {
    pub fn new() -> Self {
        Self {
            begun: AtomicUsize::new(0),
            running: Default::default(),
            idle_from: Mutex::new(Instant::now() + FIRST_REQUEST_TIME),
            evicted: Notify::new(),
        }
    }

    /// Registers work until the guard is dropped.
    pub fn begin(self: &Arc<Self>, work: Work) -> Running {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.running[work as usize].fetch_add(1, Ordering::Relaxed);
        Running(Arc::clone(self), work)
    }

    /// Returns a number that changes whenever work begins.
    pub fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }

    pub fn runs(&self, work: Work) -> bool {
        self.running[work as usize].load(Ordering::Acquire) > 0
    }

    pub fn is_busy(&self) -> bool {
        self.runs(Work::Request) || self.runs(Work::Download) || self.runs(Work::Events)
    }

    /// Returns the time from which the connection has been idle, if it is.
    pub fn idle_since(&self, now: Instant) -> Option<Instant> {
        (!self.is_busy()).then(|| *self.idle_from.lock()).filter(|from| *from <= now)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        *self.0.idle_from.lock() = Instant::now() + PAUSE_MIN;
        self.0.running[self.1 as usize].fetch_sub(1, Ordering::Release);
    }
}
