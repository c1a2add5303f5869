//! The rows of units across the cluster.
//!
//! ```text
//!  journal ── delivery ──> both holders of each shard ── gather ──> one summary
//!  outcome ── replication ─┘ before the response    └── moves ──> new holders
//! ```
//!
//! This module sends the messages. The pure module `ledger` makes the decisions.
//!
//! A run that started with regions has homes of its own. They work in the same way, with the members
//! of its regions as the only *hosts*. A handle of the cluster selects the homes that it works on.

mod backup;
mod delivery;
mod gather;
mod leaving;
mod moves;
mod regional;
mod replication;
mod requests;
mod upkeep;

use std::sync::Arc;

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_config::definition::ExperimentState;
use verdict_consensus::{Log, NodeId};
use verdict_experiments::design::Design;
use verdict_supervision::spawn;

pub use backup::import_rows;
pub(crate) use delivery::DeliverEvents;
pub(crate) use moves::MoveShards;
pub(crate) use regional::RegionalRequest;
pub use replication::DecisionUnits;
pub(crate) use requests::RowRequest;
pub(crate) use upkeep::{MaintainRows, SaveLedger};

use crate::Experiments;
use crate::home::Home;

/// The occasions on which designs are passed to the stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Update {
    /// After a new revision.
    IfChanged,
    /// Also without one, because the last checkpoint of a run ends its rows.
    Always,
}

impl Experiments {
    /// Returns why a store of rows accepts no writes until the node's next start, if so.
    #[must_use]
    pub fn storage_failure(&self) -> Option<String> {
        self.all_homes().iter().find_map(|handle| handle.home().store.failure())
    }

    fn home(&self) -> &Home {
        self.rows.as_ref().unwrap_or(&self.homes.shared)
    }

    /// Returns whether this node takes erasures of rows from a member. A voter could sign the order
    /// itself. A learner's erasure is never needed, because every voter performs the order too.
    fn takes_erasures_from(&self, node_id: NodeId) -> bool {
        node_id == self.node_id() || self.member(node_id).is_ok_and(|member| member.voter)
    }

    /// Works on this node's rows, with the current members and designs, on a blocking thread.
    async fn with_home<T: Send + 'static>(
        &self,
        runtime: &Handle,
        work: impl FnOnce(&Home) -> Result<T, ClusterError> + Send + 'static,
    ) -> Result<T, ClusterError> {
        let (cluster, runtime) = (self.clone(), runtime.clone());
        let working = spawn::blocking("homes", move || {
            cluster.home().follow(|| cluster.layout(&runtime))?;
            cluster.update_designs(&runtime, Update::IfChanged);
            work(cluster.home())
        });
        working.await.map_err(|error| ClusterError::new(Code::Internal, error.to_string(), true))?
    }

    /// Passes the served designs to the stores, and opens and closes the homes of runs.
    fn update_designs(&self, runtime: &Handle, update: Update) {
        let (homes, home) = (&self.homes, &self.homes.shared);
        let mut revision = homes.revision.lock();
        let state = runtime.serving();
        if revision.replace(state.revision) == Some(state.revision) && update == Update::IfChanged {
            return;
        }
        let is_draft = |design: &Arc<Design>| design.experiment.state == ExperimentState::Draft;
        let checkpoints = self.log().checkpoints();
        let (kept, closed): (Vec<_>, Vec<_>) =
            state.experiments.designs.values().cloned().partition(|design| {
                is_draft(design) || crate::checkpoint::keeps_rows(&checkpoints, &design.experiment)
            });
        let closed: Vec<u64> = closed.iter().map(|design| design.experiment.run_id()).collect();
        let (apart, shared): (Vec<_>, Vec<_>) =
            kept.iter().cloned().partition(|design| design.experiment.own_homes);
        home.store.set_designs(&shared, &closed);
        homes.set_runs(&apart);
        // A node that is behind may not know of a run yet.
        if update == Update::Always
            && state.revision >= self.log().catalogue().revision()
            && !runtime.health().is_stale()
        {
            homes.delete_other_runs(&apart);
        }
        // Covariates need outcomes from before a start, and erasures must reach the last rows.
        let active = !kept.iter().all(is_draft)
            || !state.experiments.outcome_names.is_empty()
            || home.store.usage().rows > 0;
        home.active.send_if_modified(|known| std::mem::replace(known, active) != active);
    }
}
