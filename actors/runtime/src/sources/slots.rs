//! The limit of a source's calls at a time.
//!
//! In a long queue every call would start too late for its answer, so the surplus is refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout_at;

/// The longest wait of a live decision. Within it, a fast service works off a burst.
const BURST_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Slots {
    free: Arc<Semaphore>,
    /// The share of batches that have to wait. The other slots stay free for live decisions.
    batch_share: Arc<Semaphore>,
    batch_share_max: usize,
    times: Mutex<Option<CallTimes>>,
}

#[derive(Clone, Copy)]
struct CallTimes {
    /// A moving mean.
    usual: Duration,
    last: Duration,
    last_end: Instant,
}

/// The right to make one call.
pub(super) struct Slot {
    _own: OwnedSemaphorePermit,
    _of_batch: Option<OwnedSemaphorePermit>,
}

impl Slots {
    pub fn new(calls_max: usize) -> Self {
        let batch_share_max = calls_max - calls_max / 4;
        Self {
            free: Arc::new(Semaphore::new(calls_max)),
            batch_share: Arc::new(Semaphore::new(batch_share_max)),
            batch_share_max,
            times: Mutex::default(),
        }
    }

    pub fn note_time(&self, took: Duration, now: Instant) {
        let mut times = self.times.lock();
        let usual = times.map_or(took, |times| (times.usual * 7 + took) / 8);
        *times = Some(CallTimes { usual, last: took, last_end: now });
    }

    /// Returns whether an answer would miss the deadline. Only a call that has just ended shows
    /// that: otherwise a service that was once slow would never be called again.
    pub fn is_too_late(&self, deadline: Instant, now: Instant) -> bool {
        self.times.lock().is_some_and(|times| {
            let needed = times.usual.min(times.last);
            now < times.last_end + needed * 2 && deadline < now + needed
        })
    }

    /// Returns a slot, or `None` for the surplus. Nobody waits beyond the time that an answer needs.
    pub async fn take(&self, deadline: Instant, is_batch: bool) -> Option<Slot> {
        let joins_queue = is_batch && self.batch_share.available_permits() < self.batch_share_max;
        if !joins_queue && let Ok(own) = Arc::clone(&self.free).try_acquire_owned() {
            return Some(Slot { _own: own, _of_batch: None });
        }

        let usual_time = self.times.lock().map_or(Duration::ZERO, |times| times.usual);
        let mut latest = deadline.checked_sub(usual_time + usual_time / 4)?;
        let mut of_batch = None;
        if is_batch {
            of_batch = Some(acquire(&self.batch_share, latest).await?);
        } else if usual_time < BURST_WAIT {
            latest = latest.min(Instant::now() + BURST_WAIT);
        } else {
            return None;
        }

        Some(Slot { _own: acquire(&self.free, latest).await?, _of_batch: of_batch })
    }
}

async fn acquire(permits: &Arc<Semaphore>, latest: Instant) -> Option<OwnedSemaphorePermit> {
    timeout_at(latest.into(), Arc::clone(permits).acquire_owned()).await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_a_recent_call_shows_that_an_answer_would_be_late() {
        let now = Instant::now();
        let took = Duration::from_secs(1);
        let slots = Slots::new(1);
        slots.note_time(took, now);

        assert!(slots.is_too_late(now + took / 2, now));
        assert!(!slots.is_too_late(now + took, now));

        let later = now + took * 2;
        assert!(!slots.is_too_late(later + took / 2, later));
    }

    #[tokio::test]
    async fn the_surplus_is_refused_at_once_and_a_batch_waits() {
        let deadline = Instant::now() + Duration::from_secs(600);
        let slots = Slots::new(1);
        slots.note_time(Duration::from_millis(600), Instant::now());
        let taken = slots.take(deadline, false).await.unwrap();

        assert!(matches!(slots.take(deadline, false).now_or_never(), Some(None)));

        let mut of_batch = Box::pin(slots.take(deadline, true));
        assert!(of_batch.as_mut().now_or_never().is_none());
        drop(taken);
        assert!(of_batch.await.is_some());
    }
}
