//! The activation of a node's first exact window.
//!
//! Members do not renew their claims while no flow has an exact window. So the publisher asks for
//! claims before it serves such a flow, and waits until the homes have confirmed them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ExactWindows;

/// The longest wait for the homes. With a silent member, no wait makes the region exact.
const WAIT_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time for which a request keeps claims going. After it, the served flow does.
const REQUEST_LIFETIME: Duration = Duration::from_secs(10);

/// The state that the publisher shares with the duty that sends claims.
#[derive(Default)]
pub(super) struct Activation {
    are_claims_paused: AtomicBool,
    requested_at: Mutex<Option<Instant>>,
    requested: Notify,
}

impl ExactWindows {
    /// Records whether this node has stopped renewing its claims.
    pub fn set_claims_paused(&self, are_paused: bool) {
        self.activation.are_claims_paused.store(are_paused, Ordering::Release);
    }

    /// Returns whether this node has stopped renewing its claims.
    pub fn are_claims_paused(&self) -> bool {
        self.activation.are_claims_paused.load(Ordering::Acquire)
    }

    /// Returns whether this node is about to serve an exact window.
    pub fn is_activating(&self) -> bool {
        self.activation.requested_at.lock().is_some_and(|at| at.elapsed() < REQUEST_LIFETIME)
    }

    /// Makes the next round of claims due now.
    pub fn request_round(&self) {
        self.activation.requested.notify_one();
    }

    /// Waits until a round of claims is due before its time.
    pub async fn wait_for_round(&self) {
        self.activation.requested.notified().await;
    }

    /// Resumes paused claims, and waits briefly for their confirmation or until `is_urgent`. Blocking.
    pub fn activate(&self, is_urgent: impl Fn() -> bool) {
        if !self.has_peers() {
            return;
        }

        let started = Instant::now();
        let was_paused = self.are_claims_paused();
        *self.activation.requested_at.lock() = Some(started);
        self.request_round();

        while was_paused && !self.has_confirmed_homes() {
            if started.elapsed() >= WAIT_MAX || is_urgent() {
                tracing::debug!("an exact window is served before its homes are confirmed");
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn has_confirmed_homes(&self) -> bool {
        !self.are_claims_paused() && self.is_steady() && self.is_exact()
    }
}
