//! The queue of shadow runs, bounded by their number and by the size of their inputs.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};
use verdict_compiler::{Overlay, ServedRollout};
use verdict_decisions::Session;
use verdict_journal::RolloutSample;
use verdict_supervision::supervisor::Gauge;

const PLACES: usize = 1_024;
const SHORT_PLACES: usize = 16;
/// The bytes of input that one place holds. A larger input takes several.
const PLACE_BYTES: usize = 16 << 10;

/// A request that the overlay has yet to decide.
pub(crate) struct ShadowRun {
    pub rollout: Arc<ServedRollout>,
    pub overlay: Arc<Overlay>,
    /// The overlay's session with its window values; `None` if the overlay rejects the input.
    pub session: Option<Session>,
    /// The sample, with the result that the client received.
    pub sample: RolloutSample,
    /// Whether that result is the champion's, and the run compares the classes of both sides.
    pub compares_class: bool,
    /// Whether that result has a class without an abstention.
    pub is_confident: bool,
}

pub(crate) struct ShadowQueue {
    sender: mpsc::Sender<(ShadowRun, OwnedSemaphorePermit)>,
    receiver: Mutex<mpsc::Receiver<(ShadowRun, OwnedSemaphorePermit)>>,
    places: Arc<Semaphore>,
}

impl Default for ShadowQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(PLACES);
        Self { sender, receiver: Mutex::new(receiver), places: Arc::new(Semaphore::new(PLACES)) }
    }
}

impl ShadowQueue {
    pub fn is_full(&self) -> bool {
        self.places.available_permits() == 0
    }

    /// Returns whether so few runs wait that a further one ends soon.
    pub fn is_short(&self) -> bool {
        PLACES - self.places.available_permits() < SHORT_PLACES
    }

    /// Adds a run, or counts it as dropped.
    pub fn push(&self, run: ShadowRun) {
        let places = run.session.as_ref().map_or(0, Session::input_bytes) / PLACE_BYTES + 1;
        let places = u32::try_from(places).unwrap_or(u32::MAX);
        match (Arc::clone(&self.places).try_acquire_many_owned(places), self.sender.try_reserve()) {
            (Ok(places), Ok(slot)) => slot.send((run, places)),
            _ => run.rollout.health.count_dropped_shadow(),
        }
    }

    pub async fn next(&self) -> Option<ShadowRun> {
        self.receiver.lock().await.recv().await.map(|(run, _)| run)
    }
}

impl Gauge for ShadowQueue {
    fn depth_and_limit(&self) -> (u64, u64) {
        ((PLACES - self.places.available_permits()) as u64, PLACES as u64)
    }
}
