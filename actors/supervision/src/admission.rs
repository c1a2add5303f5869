//! Admission gate for requests. A drain closes it: running requests finish, and new ones are
//! rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// Admission gate that counts running requests. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Gate {
    shared: Arc<GateState>,
}

#[derive(Debug, Default)]
struct GateState {
    closed: AtomicBool,
    running: AtomicUsize,
    request_ended: Notify,
}

/// An admitted request, until it is dropped.
#[derive(Debug)]
pub struct AdmittedRequest {
    shared: Arc<GateState>,
}

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        if self.shared.running.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.shared.request_ended.notify_waiters();
        }
    }
}

impl Gate {
    /// Admits a request unless the gate is closed. It is counted before the check, so that
    /// [`Gate::close`] waits for every request that saw an open gate.
    pub fn admit(&self) -> Option<AdmittedRequest> {
        self.shared.running.fetch_add(1, Ordering::SeqCst);
        let running = AdmittedRequest { shared: Arc::clone(&self.shared) };
        if self.shared.closed.load(Ordering::SeqCst) { None } else { Some(running) }
    }

    /// Returns the number of running requests.
    pub fn running(&self) -> usize {
        self.shared.running.load(Ordering::SeqCst)
    }

    /// Returns whether the gate is closed.
    pub fn is_closed(&self) -> bool {
        self.shared.closed.load(Ordering::SeqCst)
    }

    /// Closes the gate and waits, at most `limit`, for running requests. Returns whether all have
    /// ended.
    pub async fn close(&self, limit: Duration) -> bool {
        self.shared.closed.store(true, Ordering::SeqCst);
        let empty = async {
            loop {
                let left = self.shared.request_ended.notified();
                if self.running() == 0 {
                    return;
                }
                left.await;
            }
        };
        tokio::time::timeout(limit, empty).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_gate_waits_for_running_requests_and_admits_no_others() {
        let gate = Gate::default();
        let running = gate.admit();
        assert!(running.is_some());
        assert!(!gate.close(Duration::from_millis(1)).await);
        assert!(gate.admit().is_none() && gate.is_closed());
        let waiting = gate.close(Duration::from_secs(20));
        drop(running);
        assert!(waiting.await);
        assert_eq!(gate.running(), 0);
    }
}
