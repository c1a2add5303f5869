//! The place where the serving state is swapped, with the publisher's status.
//!
//! A request pins one [`ServingState`] and uses no other, so no decision mixes two revisions. The
//! publisher builds the next state next to it and swaps it in.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use serde::Serialize;
use tokio::sync::watch;
use verdict_compiler::{ObjectFault, ObjectFinding};

pub use verdict_compiler::{ServedFlow, ServingState};

/// Maximum findings in a status.
pub(crate) const FINDINGS_MAX: usize = 100;

/// Status of the publisher.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct PublisherStatus {
    /// The revision that is served.
    pub serving_revision: u64,
    /// The newest revision of the catalogue.
    pub catalogue_revision: u64,
    /// Faults that prevent the newest revision from being served; empty if it is served.
    pub faults: Vec<ObjectFault>,
    /// Models of the served revision that cannot be loaded, each with the reason.
    pub models_unavailable: BTreeMap<String, String>,
    /// Findings that block the next change of served objects, at most a hundred. An older program
    /// accepted these objects.
    pub findings: Arc<[ObjectFinding]>,
    /// Duration of the last compilation in microseconds.
    pub compile_us_last: u64,
    /// States that were swapped in since the start.
    pub swaps: u64,
}

/// The serving state with its watchers. Clones share it.
#[derive(Clone)]
pub struct Serving {
    shared: Arc<PublishedState>,
}

struct PublishedState {
    state: ArcSwap<ServingState>,
    status: ArcSwap<PublisherStatus>,
    revision: watch::Sender<u64>,
}

impl std::fmt::Debug for Serving {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Serving(revision {})", self.state().revision)
    }
}

impl Serving {
    /// Starts with a first state.
    #[must_use]
    pub fn new(state: Arc<ServingState>) -> Self {
        let revision = watch::Sender::new(state.revision);
        let status = PublisherStatus { serving_revision: state.revision, ..Default::default() };
        let (state, status) = (ArcSwap::new(state), ArcSwap::from_pointee(status));
        Self { shared: Arc::new(PublishedState { state, status, revision }) }
    }

    /// Returns the serving state. A request must keep it until its end.
    #[must_use]
    pub fn state(&self) -> Arc<ServingState> {
        self.shared.state.load_full()
    }

    /// Returns the publisher's status.
    #[must_use]
    pub fn status(&self) -> Arc<PublisherStatus> {
        self.shared.status.load_full()
    }

    /// Waits, at most `limit`, until `revision` or a later one is served. Returns the served
    /// revision, even if it is too low.
    pub async fn reached(&self, revision: u64, limit: Duration) -> u64 {
        let mut watched = self.shared.revision.subscribe();
        let waiting = watched.wait_for(|served| *served >= revision);
        let reached = tokio::time::timeout(limit, waiting).await;
        match reached {
            Ok(Ok(served)) => *served,
            Ok(Err(_)) | Err(_) => self.state().revision,
        }
    }

    /// Returns a watch channel of the served revision.
    #[must_use]
    pub fn watch_revision(&self) -> watch::Receiver<u64> {
        self.shared.revision.subscribe()
    }

    /// Swaps a state in.
    pub(crate) fn publish(&self, state: Arc<ServingState>) {
        let revision = state.revision;
        self.shared.state.store(state);
        self.shared.revision.send_replace(revision);
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!("verdict_serving_revision").set(revision as f64);
    }

    pub(crate) fn set_status(&self, status: PublisherStatus) {
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!("verdict_publisher_faults").set(status.faults.len() as f64);
        self.shared.status.store(Arc::new(status));
    }
}
