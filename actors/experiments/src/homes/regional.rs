//! The homes of runs that keep their rows in their regions, and the topic `regional_rows`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::NodeId;

use super::requests::{RowRequest, RowResponse};
use crate::Experiments;
use crate::handle::{Agent, Incoming};

/// Time that a member waits for the revision of a sender.
const REVISION_TIMEOUT: Duration = Duration::from_millis(300);

/// A request of the topic `rows` for the homes of one run.
#[derive(Serialize, Deserialize)]
pub(crate) struct RegionalRequest {
    pub(super) run: u64,
    /// The revision that the sender serves.
    pub(super) revision: u64,
    pub(super) request: RowRequest,
}

impl Topic for RegionalRequest {
    type Feature = Experiments;
    const NAME: &'static str = "regional_rows";
    type Response = RowResponse;

    fn senders(&self) -> Senders {
        self.request.senders()
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<RowResponse, ClusterError> {
        let Incoming { cluster, runtime, .. } = incoming;
        // A node that stays behind goes on with the hosts that it knows, which the ledger allows.
        let _ = runtime.wait_for_revision(self.revision, REVISION_TIMEOUT).await;
        let cluster = &cluster.home_of_run(runtime, self.run).await.ok_or_else(unknown_run)?;
        self.request.handle(Incoming { cluster, ..incoming }).await
    }
}

fn unknown_run() -> ClusterError {
    ClusterError::new(Code::PeerUnreachable, "the node has no rows of this run open", true)
}

impl Experiments {
    /// Returns a handle for each home of this node, the shared one first.
    pub(super) fn all_homes(&self) -> Vec<Self> {
        let (shared, of_runs) = (&self.homes.shared, self.homes.of_runs.borrow());
        std::iter::once(shared).chain(of_runs.values()).map(|home| self.in_home(home)).collect()
    }

    /// Returns the handle for a run with homes of its own, unless its rows are closed.
    pub(super) async fn home_of_run(&self, runtime: &Handle, run: u64) -> Option<Self> {
        let find = || self.homes.of_runs.borrow().get(&run).map(|home| self.in_home(home));
        if find().is_none() {
            // The run may have started a moment ago.
            self.with_home(runtime, |_| Ok(())).await.ok()?;
        }
        find()
    }

    /// Returns the members, and for a run the hosts among them. Returns `None` if the run is gone.
    pub(super) fn layout(&self, runtime: &Handle) -> Option<(Vec<NodeId>, Option<Vec<NodeId>>)> {
        let Some(run) = &self.home().run else { return Some((self.member_ids(), None)) };
        let (state, placement) = (runtime.serving(), self.placement());
        let experiment = &state.experiments.designs.get(&run.key)?.experiment;
        let hosts = placement.serving(&state.regions_of_experiment(experiment));
        (experiment.run_id() == run.id).then(|| (placement.serving(&[]), Some(hosts)))
    }

    /// Returns the members that may hold rows of this handle's home, ascending.
    pub(super) fn hosts(&self, runtime: &Handle) -> Vec<NodeId> {
        self.layout(runtime).map(|(members, hosts)| hosts.unwrap_or(members)).unwrap_or_default()
    }
}

/// Returns an agent for each home of this node, the shared one first.
pub(super) fn for_each_home(agent: &Agent) -> Vec<Agent> {
    agent.cluster.all_homes().into_iter().map(|home| agent.with(home)).collect()
}
