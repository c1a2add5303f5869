//! The queue by which writers pass work to the maintenance thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use verdict_config::TimestampMs;

use super::JournalError;
use super::segment::Segment;

#[derive(Debug, Default)]
struct PendingWork {
    /// Full segments. Only as many wait as are written while one is sealed.
    full: VecDeque<Arc<Segment>>,
    closing: bool,
    is_woken: bool,
}

/// Work queue of the maintenance thread.
#[derive(Debug, Default)]
pub struct MaintenanceQueue {
    work: Mutex<PendingWork>,
    wake: Condvar,
    /// The time and the error of the last failed pass, until a recovery.
    pub error: Mutex<Option<(TimestampMs, JournalError)>>,
}

impl MaintenanceQueue {
    /// Queues a full segment for sealing.
    pub fn seal(&self, segment: Arc<Segment>) {
        self.work.lock().full.push_back(segment);
        self.wake.notify_one();
    }

    /// Lets the thread look for work now.
    pub fn wake(&self) {
        self.work.lock().is_woken = true;
        self.wake.notify_one();
    }

    /// Returns whether neither a full segment nor the journal's end waits for the thread.
    pub fn has_time(&self) -> bool {
        let work = self.work.lock();
        work.full.is_empty() && !work.closing
    }

    /// Returns whether the thread is to end.
    pub fn is_closing(&self) -> bool {
        self.work.lock().closing
    }

    /// Lets the thread end once its queue is empty.
    pub fn close(&self) {
        self.work.lock().closing = true;
        self.wake.notify_one();
    }

    /// Waits for the next full segment; `Some(None)` when only time has passed, `None` at the end.
    pub fn next(&self, interval: Duration) -> Option<Option<Arc<Segment>>> {
        let mut work = self.work.lock();
        if let Some(segment) = work.full.pop_front() {
            return Some(Some(segment));
        }
        if work.closing {
            return None;
        }
        if !work.is_woken {
            self.wake.wait_for(&mut work, interval);
        }
        work.is_woken = false;
        match work.full.pop_front() {
            Some(segment) => Some(Some(segment)),
            None if work.closing => None,
            None => Some(None),
        }
    }
}
