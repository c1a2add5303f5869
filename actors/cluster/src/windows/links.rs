//! The state of the exchange of windows: this node's links with the other members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use verdict_actors::Handle;
use verdict_actors::serving::ServingState;
use verdict_config::Code;
use verdict_config::definition::allows_region;
use verdict_supervision::spawn::{self, TaskError};
use verdict_windows::Scope;

use crate::ClusterError;

/// The flows that a region serves at one revision.
#[derive(Debug, Default)]
pub(crate) struct RegionFlows {
    revision: u64,
    region: String,
    pub(crate) served: BTreeSet<Scope>,
    pub(crate) withheld: Vec<Scope>,
    pub(crate) has_windows: bool,
}

impl RegionFlows {
    /// Returns the flows of a region, which are `known` unless the revision or the region differs.
    pub(crate) fn renew(known: &Arc<Self>, state: &ServingState, region: &str) -> Arc<Self> {
        if known.revision == state.revision && known.region == region {
            return Arc::clone(known);
        }
        let mut flows =
            Self { revision: state.revision, region: region.to_owned(), ..Self::default() };
        for (name, served) in state.flows.iter() {
            if allows_region(&served.flow.definition().regions, region) {
                flows.served.insert(Scope::of_flow(name));
                flows.has_windows |= !served.flow.windows().is_empty();
            } else {
                flows.withheld.push(Scope::of_flow(name));
            }
        }
        Arc::new(flows)
    }
}

/// The state that the duties and handlers of the exchange share.
pub(crate) struct Exchange {
    /// The threads of requests. Handlers of other channels begin on those of the log, which must wait
    /// for no lock of the windows and no disk.
    pub(crate) threads: tokio::runtime::Handle,
    /// A key that this node has proposed, or is about to install.
    pub(crate) proposed_key: Mutex<Option<[u8; 32]>>,
    /// Whether the journal keeps track of its changes for other members.
    pub(crate) is_sharing: AtomicBool,
    /// Whether the journal had unannounced requests when this process began to share it.
    pub(crate) was_alone: AtomicBool,
    pub(crate) links: Mutex<BTreeMap<u64, Link>>,
    /// Ends the pause of this node's links after a failure, when a member is back.
    pub(crate) member_returned: tokio::sync::Notify,
    /// The number of requests that this node stop deciding for its removal.
    pub(crate) leave_requests: AtomicU64,
}

/// Both directions between this node and one member.
#[derive(Debug, Default, Clone)]
pub(crate) struct Link {
    pub(crate) pace: verdict_windows::link::Pace,
    /// Whether `pace` has the slow heartbeat of an idle origin.
    pub(crate) has_idle_pace: bool,
    /// The flows that the member may get.
    pub(crate) flows: Arc<RegionFlows>,
    /// Whether the member has got a complete batch since this node's start.
    pub(crate) is_served: bool,
    /// Whether this node's last request did not reach the member.
    pub(crate) is_unreachable: bool,
    /// Whether that request showed that the member does not listen at its address.
    pub(crate) is_absent: bool,
    /// The sequence number through which the member has confirmed this node's changes.
    pub(crate) confirmed: u64,
}

impl Exchange {
    /// Creates the state, on the threads that serve requests.
    pub(crate) fn new() -> Self {
        Self {
            threads: tokio::runtime::Handle::current(),
            proposed_key: Mutex::default(),
            is_sharing: AtomicBool::new(false),
            was_alone: AtomicBool::new(false),
            links: Mutex::default(),
            member_returned: tokio::sync::Notify::new(),
            leave_requests: AtomicU64::new(0),
        }
    }

    /// Reads or changes the link with a member.
    pub(crate) fn link<T>(&self, node_id: u64, access: impl FnOnce(&mut Link) -> T) -> T {
        access(self.links.lock().entry(node_id).or_default())
    }

    /// Makes the journal keep track of its changes. A node that was always alone saves that work.
    pub(crate) async fn start_sharing(&self, runtime: &Handle) -> Result<(), ClusterError> {
        if !self.is_sharing.load(Ordering::Acquire) {
            self.was_alone.fetch_or(runtime.windows().start_sharing().await?, Ordering::AcqRel);
            self.is_sharing.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Runs work that may wait for a lock or for the disk.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        spawn::blocking_on(&self.threads, "windows", work).await.map_err(task_error)
    }
}

/// Passes a panic on to the supervisor of the caller. Any other end of a task is a shutdown.
pub(crate) fn task_error(error: TaskError) -> ClusterError {
    match error {
        TaskError::Panicked => std::panic::resume_unwind(Box::new(error.to_string())),
        TaskError::Stopped => ClusterError::new(Code::Draining, "the node is shutting down", true),
    }
}
