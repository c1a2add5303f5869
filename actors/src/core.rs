//! Shared state of all request paths: the handles of the tree's members and the request options.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ractor::ActorRef;
use verdict_config::EvaluationVersion;
use verdict_consensus::{ContentHash, Log};
use verdict_decisions::CompiledFlow;
use verdict_rules::{RuleLimits, Scratch};

use crate::admission::Gate;
use crate::blobs::BlobStore;
use crate::catalogue::{Overlay, ServedRollout};
use crate::inference::{BreakerOptions, Inference};
use crate::monitor::Monitor;
use crate::monitoring::Monitoring;
use crate::observation::Subscribers;
use crate::pool::Pool;
use crate::readiness::{ReadyPeers, Staging};
use crate::recording::Recording;
use crate::rollouts::Fallback;
use crate::serving::{Serving, ServingState};
use crate::shadow_queue::ShadowQueue;
use crate::spawn::Spawner;
use crate::supervisor::{SupervisorMessage, TreeEntry};
use crate::tallies::Tallies;
use crate::window_ages::WindowAges;

/// Options that requests read.
#[derive(Debug, Clone)]
pub(crate) struct CoreOptions {
    pub node_id: u16,
    pub region: Option<String>,
    pub limits: RuleLimits,
    pub model_timeout: Duration,
    pub breaker: BreakerOptions,
    pub revision_wait: Duration,
    pub stale_after: Duration,
    pub batch_concurrency: usize,
    pub activation_wait: Duration,
    pub blob_replicas: usize,
}

/// Source of the objects from which a past flow is compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum FlowSource {
    /// A flow in the journal's store.
    Stored(ContentHash),
    /// A revision in the catalogue's history.
    Revision(u64),
}

/// Everything that a request needs.
pub(crate) struct RuntimeCore {
    pub options: CoreOptions,
    pub serving: Serving,
    pub shadow: Arc<ShadowQueue>,
    /// The number of trips of all challengers' breakers.
    pub trips: tokio::sync::watch::Sender<u64>,
    pub rules: Pool<Scratch>,
    pub inference: Inference,
    pub recording: Recording,
    pub tallies: Tallies,
    pub ages: Arc<WindowAges>,
    pub log: Arc<dyn Log>,
    pub blobs: BlobStore,
    pub staging: Staging,
    pub peers: Option<Arc<dyn ReadyPeers>>,
    pub gate: Gate,
    pub monitoring: Monitoring,
    pub monitor: Arc<Monitor>,
    pub subscribers: Subscribers,
    pub spawner: Spawner,
    /// Flows that were compiled again for replays.
    pub rebuilt: moka::sync::Cache<(FlowSource, EvaluationVersion), Arc<[Arc<CompiledFlow>]>>,
    pub tree: Arc<TreeEntry>,
    pub root: ActorRef<SupervisorMessage>,
    pub stale: StaleCheck,
}

impl RuntimeCore {
    /// Returns this node's region at a revision: from the catalogue, or else from the settings.
    pub(crate) fn region_in<'a>(&'a self, state: &'a ServingState) -> Option<&'a str> {
        let in_catalogue =
            state.regions.get(&u64::from(self.options.node_id)).map(|region| &**region);
        in_catalogue.or(self.options.region.as_deref())
    }

    /// Returns the overlay for the units of a canary. A node that could miss a rollback has none.
    pub(crate) async fn wait_for_overlay<'a>(
        &self,
        state: &ServingState,
        rollout: &'a ServedRollout,
        deadline: Instant,
    ) -> Result<&'a Arc<Overlay>, Fallback> {
        let is_withdrawn = {
            let applied = self.log.catalogue();
            applied.revision() > state.revision && rollout.is_withdrawn_in(&applied)
        };
        if is_withdrawn || self.is_stale() {
            return Err(Fallback::Stale);
        }
        rollout.overlay.wait(deadline).await.ok_or(Fallback::Unready)
    }

    /// Returns whether the node has been disconnected from its cluster for too long.
    pub(crate) fn is_stale(&self) -> bool {
        self.stale.get(|| self.log.time_since_contact() >= self.options.stale_after)
    }
}

/// How long the cached staleness check is reused. Checking on every request would be wasteful.
const STALE_CHECK_INTERVAL_MS: u64 = 20;

/// Cached staleness check, renewed every [`STALE_CHECK_INTERVAL_MS`].
pub(crate) struct StaleCheck {
    started: Instant,
    /// Milliseconds since the start, times two, plus one if stale.
    seen: AtomicU64,
}

impl StaleCheck {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), seen: AtomicU64::new(u64::MAX) }
    }

    fn get(&self, look: impl FnOnce() -> bool) -> bool {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX >> 1);
        let seen = self.seen.load(Ordering::Relaxed);
        if seen != u64::MAX && now_ms.saturating_sub(seen >> 1) < STALE_CHECK_INTERVAL_MS {
            return seen & 1 == 1;
        }
        let stale = look();
        self.seen.store((now_ms << 1) | u64::from(stale), Ordering::Relaxed);
        stale
    }
}
