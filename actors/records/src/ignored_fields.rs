//! The alert about requests with a field that their flow no longer has, and the topic `ignored_fields`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::topic::{Senders, Topic};

use crate::Records;
use crate::handle::{Agent, Incoming, Leader};

/// The request for the fields that a member has ignored lately. The response has each flow and field.
#[derive(Serialize, Deserialize)]
pub(crate) enum IgnoredFieldsRequest {
    Recent,
}

impl Topic for IgnoredFieldsRequest {
    type Feature = Records;
    const NAME: &'static str = "ignored_fields";
    type Response = Vec<(String, String)>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        Ok(incoming.runtime.health().ignored_fields())
    }
}

/// Duty of the leader: to raise an alert for each flow whose requests have a former field.
pub(crate) struct WatchIgnoredFields(Handle);

impl LeaderDuty for WatchIgnoredFields {
    type Feature = Records;
    const NAME: &'static str = "ignored_fields";
    const PERIOD: Duration = Duration::from_secs(5);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, state) = (&leader.cluster, self.0.serving());
        let is_firing = !cluster.firing_alerts(Self::NAME).is_empty();
        if !is_firing && !state.flows.keys().any(|flow| state.former_fields.has_flow(flow)) {
            return Ok(Next::Change);
        }
        let mut asking = Vec::new();
        for member in cluster.member_ids().into_iter().filter(|id| *id != cluster.node_id()) {
            asking.push(cluster.request(member, &IgnoredFieldsRequest::Recent));
        }
        let of_others = join_all(asking).await.into_iter().flatten().flatten();
        let mut by_flow: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (flow, field) in of_others.chain(self.0.health().ignored_fields()) {
            // Only declared names pass, so no text of a client reaches a webhook.
            if state.is_unexpected_field(&flow, &field) {
                by_flow.entry(flow).or_default().insert(field);
            }
        }
        if is_firing || !by_flow.is_empty() {
            let firing: Vec<Alert> = by_flow.into_iter().map(alert_of).collect();
            cluster.set_alerts(Self::NAME, firing).await?;
        }
        Ok(Next::Period)
    }
}

fn alert_of((flow, fields): (String, BTreeSet<String>)) -> Alert {
    let summary = format!(
        "the flow {flow} decides without fields that requests still have: {}",
        Vec::from_iter(fields).join(", ")
    );
    Alert::new("fields_ignored", format!("flow/{flow}"), AlertSeverity::Warning, summary)
        .in_flow(Some(flow))
}
