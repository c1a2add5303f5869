//! The alert about voters that do not respond to the leader.

use std::time::Duration;

use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;

use crate::handle::Leader;

const SCOPE: &str = "voters";

/// Fires an alert for each voter that has been silent for `alerts.voter_down_ms`.
pub(super) async fn report_silent_voters(leader: &Leader) -> Result<(), ClusterError> {
    let Leader { cluster, status, since, .. } = leader;
    let (known, after) = (cluster.firing_alerts(SCOPE), cluster.alerts().voter_down);
    let mut firing = Vec::new();
    for peer in &status.peers {
        let node_id = peer.member.node_id;
        let is_heard = peer.heard_ms.is_some_and(|ms| Duration::from_millis(ms) < after);
        if is_heard || !peer.member.voter || node_id == status.node_id {
            continue;
        }
        let summary = "the voter does not respond to the leader: start it, or replace it";
        let subject = format!("node/{node_id}");
        let alert = Alert::new("voter_down", subject, AlertSeverity::Warning, summary);
        // A node contacts the others only while it leads. A new leader keeps the alerts that fire.
        if *since >= after || known.contains(&alert) {
            firing.push(alert);
        }
    }
    if firing != known {
        cluster.set_alerts(SCOPE, firing).await?;
    }
    Ok(())
}
