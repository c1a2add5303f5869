//! Rollouts as a member sees them: the facts for the controller, and the reports for people.
//!
//! The leader's duty and the reports of any node build their evidence with the same functions. So a
//! report shows what the leader would decide.

pub(crate) mod alerts;
pub mod evidence;
pub(crate) mod facts;
mod ramp;
pub mod report;
pub(crate) mod trips;
pub(crate) mod unit_outcomes;

use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_supervision::spawn;

pub use facts::catalogue_evidence;

/// Runs work on a blocking thread. A rollout can contain megabytes of lists.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ClusterError> {
    let done = spawn::blocking("rollout", work).await.ok();
    let detail = "The evaluation of a rollout failed: report the log of the node.";
    done.ok_or_else(|| ClusterError::new(Code::Internal, detail, false))
}
