//! Duty of the leader: to raise an alert for each member that reports a cause against itself.

use std::time::Duration;

use futures::future::join_all;
use verdict_actors::{Cause, Handle, Unfit};
use verdict_alerts::Alert;
use verdict_alerts::AlertSeverity::Critical;
use verdict_consensus::{Log, NAMED_LOSSES_SINCE};

use super::FitnessRequest;
use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};

/// Asks every member for its causes.
pub(crate) struct RaiseAlerts(Handle);

impl LeaderDuty for RaiseAlerts {
    type Feature = crate::Cluster;
    const NAME: &'static str = "fitness_alerts";
    const PERIOD: Duration = Duration::from_secs(3);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, runtime) = (&leader.cluster, &self.0);
        if cluster.log().command_version() < NAMED_LOSSES_SINCE {
            return Ok(Next::Period);
        }
        let known = &cluster.firing_alerts(Self::NAME);
        let of_member = |node_id: u64| async move {
            match cluster.request_fitness(runtime, node_id, FitnessRequest::Report).await {
                Some(report) => alerts_of(node_id, &report.causes),
                None => known.iter().filter(|it| it.subject == subject(node_id)).cloned().collect(),
            }
        };
        let firing = join_all(cluster.member_ids().into_iter().map(of_member)).await.concat();
        if !(firing.is_empty() && known.is_empty()) {
            cluster.set_alerts(Self::NAME, firing).await?;
        }
        Ok(Next::Period)
    }
}

fn subject(node_id: u64) -> String {
    format!("node/{node_id}")
}

/// Returns the alerts for the causes of a node.
#[must_use]
pub fn alerts_of(node_id: u64, causes: &[Unfit]) -> Vec<Alert> {
    let mut alerts: Vec<Alert> = Vec::new();
    for Unfit { cause, detail, has_left, .. } in causes {
        let (name, severity, effect) = match cause {
            Cause::Retiring => continue,
            _ if *has_left => ("node_out_of_service", Critical, "the node refuses decisions"),
            Cause::Cloned => ("node_cloned", Critical, "the node has a clone"),
            Cause::OtherCluster => {
                ("cluster_split", Critical, "the node's peers are not one cluster")
            }
            _ => ("node_marks_decisions", Critical, "the node marks its decisions"),
        };
        if alerts.iter().all(|alert| alert.name != name) {
            let summary = format!("{effect}: {detail}");
            alerts.push(Alert::new(name, subject(node_id), severity, summary));
        }
    }
    alerts
}
