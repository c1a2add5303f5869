//! Shared state of all request paths: the handles of the tree's members and the request options.

use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ractor::ActorRef;
use verdict_blobs::BlobStore;
use verdict_compiler::rollouts::health::Fallback;
use verdict_compiler::{Overlay, ServedRollout};
use verdict_config::EvaluationVersion;
use verdict_config::definition::allows_region;
use verdict_consensus::{ContentHash, Log};
use verdict_decisions::CompiledFlow;
use verdict_inference::{BreakerOptions, Inference};
use verdict_rules::{RuleLimits, Scratch};
use verdict_supervision::admission::Gate;
use verdict_supervision::pool::Pool;
use verdict_supervision::spawn::Spawner;
use verdict_supervision::supervisor::{SupervisorMessage, TreeEntry};
use verdict_time::BootInstant;
use verdict_window_counts::WindowCounts;

use crate::error::RuntimeError;
use crate::fitness::{Fitness, FitnessLimits};
use crate::journals::KeptJournals;
use crate::monitoring::counts::Monitoring;
use crate::monitoring::monitor::Monitor;
use crate::observation::Subscribers;
use crate::placement::Placement;
use crate::readiness::{ReadyPeers, Staging};
use crate::recording::Recording;
use crate::retries::FirstDecisions;
use crate::rollouts::shadow_queue::ShadowQueue;
use crate::rollouts::tallies::Tallies;
use crate::rollouts::wanted_reviews::WantedReviews;
use crate::serving::{ServedFlow, Serving, ServingState};
use crate::stale_check::StaleCheck;

/// The changed entries of the last screening, by the flow's hash and the earlier revision.
pub(crate) type ChangesCache = parking_lot::Mutex<
    Option<(([u8; 32], u64), Option<Arc<verdict_decisions::screening::ChangedEntries>>)>,
>;

/// Options that requests read.
#[derive(Debug, Clone)]
pub(crate) struct CoreOptions {
    pub node_id: u16,
    pub region: Option<String>,
    pub limits: RuleLimits,
    pub model_timeout: Duration,
    /// Whether calls of an overloaded model fail at once.
    pub refuse_overload: bool,
    pub breaker: BreakerOptions,
    pub revision_wait: Duration,
    pub stale_after: Duration,
    pub fitness: FitnessLimits,
    pub batch_concurrency: usize,
    pub activation_wait: Duration,
    pub blob_replicas: usize,
    pub store: Option<verdict_store::Store>,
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
    /// The journal that requests read: the node's own, or another one that it keeps.
    pub recording: Recording,
    pub shared: Arc<SharedCore>,
}

impl std::ops::Deref for RuntimeCore {
    type Target = SharedCore;

    fn deref(&self) -> &SharedCore {
        &self.shared
    }
}

/// What the cores of all journals on a node have in common.
pub(crate) struct SharedCore {
    pub journals: Arc<KeptJournals>,
    pub copying: crate::journals::Copying,
    /// Whether the cluster refuses the region in this node's settings.
    pub is_misplaced: AtomicBool,
    pub options: CoreOptions,
    pub serving: Serving,
    pub shadow: Arc<ShadowQueue>,
    /// The number of trips of all challengers' breakers.
    pub trips: tokio::sync::watch::Sender<u64>,
    pub rules: Pool<Scratch>,
    pub inference: Inference,
    pub windows: WindowCounts,
    pub first_decisions: OnceLock<Arc<dyn FirstDecisions>>,
    pub tallies: Tallies,
    pub wanted_reviews: WantedReviews,
    /// Whether the cluster is a drill, which runs without its Valkey on purpose.
    pub is_drill: bool,
    pub limits: crate::limits::Limits,
    pub log: Arc<dyn Log>,
    pub sources: crate::sources::Sources,
    pub changed_entries: ChangesCache,
    pub blobs: BlobStore,
    pub staging: Staging,
    pub peers: Option<Arc<dyn ReadyPeers>>,
    pub gate: Gate,
    pub fitness: Fitness,
    pub monitoring: Monitoring,
    pub monitor: Arc<Monitor>,
    pub subscribers: Subscribers,
    pub spawner: Spawner,
    /// Flows that were compiled again for replays.
    pub rebuilt: moka::sync::Cache<(FlowSource, EvaluationVersion), Arc<[Arc<CompiledFlow>]>>,
    pub tree: Arc<TreeEntry>,
    pub root: ActorRef<SupervisorMessage>,
    /// The states of jobs in higher crates, one of each type.
    pub job_states: parking_lot::Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
    pub stale: StaleCheck,
    /// The start of the times of `stale`.
    pub started: BootInstant,
}

impl RuntimeCore {
    /// Returns this node's region at a revision: from the catalogue, or else from the settings.
    pub(crate) fn region_in<'a>(&'a self, state: &'a ServingState) -> Option<&'a str> {
        let in_catalogue =
            state.regions.get(&u64::from(self.options.node_id)).map(|region| &**region);
        in_catalogue.or(self.options.region.as_deref())
    }

    /// Returns the placement of the members at the newest revision.
    pub(crate) fn placement(&self) -> Placement {
        Placement::new(&self.log.members().members, &self.log.catalogue())
    }

    /// Checks that this node is in one of a flow's regions.
    pub(crate) fn check_serves(
        &self,
        state: &ServingState,
        served: &ServedFlow,
    ) -> Result<(), RuntimeError> {
        let regions = &served.flow.definition().regions;
        if regions.is_empty() {
            return Ok(());
        }
        let node_id = self.options.node_id.into();
        let placement = self.is_misplaced.load(Ordering::Relaxed).then(|| self.placement());
        let published = placement.as_ref().and_then(|placement| placement.region_of(node_id));
        let region = published.or(self.region_in(state)).unwrap_or_default();
        if allows_region(regions, region) {
            return Ok(());
        }
        let subject = format!("the flow {}", served.flow.name());
        Err(self.wrong_region(&subject, regions, (node_id, region)))
    }

    /// Returns the error for a node outside some regions. It names members that are inside.
    pub(crate) fn wrong_region(
        &self,
        subject: &str,
        regions: &[String],
        (node_id, region): (u64, &str),
    ) -> RuntimeError {
        const NAMED_MAX: usize = 6;
        let (members, placement) = (self.log.members(), self.placement());
        let describe = |node_id| {
            let address = &members.get(node_id)?.attributes.http_address;
            Some(format!("node {node_id} in {} at {address}", placement.region_of(node_id)?))
        };
        let inside = placement.serving(regions).into_iter().filter_map(describe);
        let inside: Vec<String> = inside.take(NAMED_MAX).collect();
        let places = match inside.as_slice() {
            [] => "no member is in these regions yet".to_owned(),
            _ => format!("use {}", inside.join(", or ")),
        };
        RuntimeError::WrongRegion(format!(
            "{subject} is limited to the regions [{}], and node {node_id} is in {region}: {places}",
            regions.join(", ")
        ))
    }

    /// Returns the overlay for the units of a canary. A node that could miss a rollback has none.
    pub(crate) async fn wait_for_overlay<'a>(
        &self,
        state: &ServingState,
        rollout: &'a ServedRollout,
        deadline: Instant,
    ) -> Result<&'a Arc<Overlay>, Fallback> {
        // In this order: a node that has just become fresh has the rollback in its catalogue.
        let is_stale = self.is_stale_at(state.revision);
        let is_withdrawn = {
            let applied = self.log.catalogue();
            applied.revision() > state.revision && rollout.is_withdrawn_in(&applied)
        };
        if is_stale || is_withdrawn {
            return Err(Fallback::Stale);
        }
        rollout.overlay.wait(deadline).await.ok_or(Fallback::Unready)
    }

    /// Returns whether a response from a revision is stale: the node is out of touch with its
    /// cluster, or was so at that revision.
    pub(crate) fn is_stale_at(&self, revision: u64) -> bool {
        let look = || (self.log.time_since_contact(), self.log.catalogue().revision());
        self.stale.is_stale(self.started.elapsed(), revision, self.options.stale_after, look)
    }
}
