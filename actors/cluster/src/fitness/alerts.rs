//! Duty of the leader: to raise an alert for each member that reports a cause against itself, or that
//! has another protocol.

use std::time::Duration;

use futures::future::join_all;
use verdict_actors::{Cause, Handle, Unfit};
use verdict_alerts::Alert;
use verdict_alerts::AlertSeverity::{Critical, Warning};
use verdict_config::TimestampMs;
use verdict_supervision::clock;

use super::FitnessRequest;
use crate::Cluster;
use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};

const PROTOCOL_ALERT: &str = "protocol_differs";

/// Asks every member for its causes.
pub(crate) struct RaiseAlerts(Handle);

impl LeaderDuty for RaiseAlerts {
    type Feature = Cluster;
    const NAME: &'static str = "fitness_alerts";
    const PERIOD: Duration = Duration::from_secs(3);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, runtime) = (&leader.cluster, &self.0);
        let known = &cluster.firing_alerts(Self::NAME);
        let of_member = |node_id: u64| async move {
            match cluster.request_fitness(runtime, node_id, FitnessRequest::Report).await {
                Some(report) => alerts_of(node_id, &report.causes),
                None => {
                    let stays = |alert: &&Alert| {
                        alert.subject == subject(node_id) && alert.name != PROTOCOL_ALERT
                    };
                    known.iter().filter(stays).cloned().collect()
                }
            }
        };
        let mut firing = join_all(cluster.member_ids().into_iter().map(of_member)).await.concat();
        firing.extend(protocol_alerts(cluster).into_iter().map(|(alert, _)| alert));

        if !(firing.is_empty() && known.is_empty()) {
            cluster.set_alerts(Self::NAME, firing).await?;
        }
        Ok(Next::Period)
    }
}

fn subject(node_id: u64) -> String {
    format!("node/{node_id}")
}

/// Returns an alert for each member with another protocol, and its beginning. It needs no leader.
#[must_use]
pub fn protocol_alerts(cluster: &Cluster) -> Vec<(Alert, TimestampMs)> {
    let mut alerts = Vec::new();
    for (node_id, refusal) in cluster.clients().protocol_refusals().current() {
        let summary =
            format!("node {} cannot reach the member: {}", cluster.node_id(), refusal.protocol);
        let alert = Alert::new(PROTOCOL_ALERT, subject(node_id), Warning, summary);

        let age_ms = i64::try_from(refusal.age().as_millis()).unwrap_or(i64::MAX);
        alerts.push((alert, TimestampMs(clock::now().0.saturating_sub(age_ms))));
    }
    alerts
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

#[cfg(test)]
mod tests {
    use verdict_consensus::peers::OtherProtocol;

    use super::*;
    use crate::test_node::start_node;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_alert_fires_until_the_member_has_this_protocol() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, _runtime) = start_node(folder.path()).await.unwrap();
        let refusals = cluster.clients().protocol_refusals();

        refusals.record(2, Err(OtherProtocol(Some(13))));
        let [(alert, _)] = protocol_alerts(&cluster).try_into().unwrap();
        assert_eq!(alert.subject, "node/2");
        assert!(alert.summary.contains("it has protocol 13"), "{}", alert.summary);

        refusals.record(2, Ok(()));
        assert!(protocol_alerts(&cluster).is_empty());
    }
}
