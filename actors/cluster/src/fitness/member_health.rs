//! The state and the recent traffic of every member, for people who look at the cluster.
//!
//! Raft measures only the leader's contact with the others. So the responding node asks each member
//! itself, which also works on a follower and without a leader.

use std::time::Duration;

use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use verdict_actors::Handle;
use verdict_actors::monitoring::counts::FlowCounts;
use verdict_api::{MemberHealth, MemberState, MemberTraffic};
use verdict_consensus::{Log, PeerChannel};

use super::{FitnessRequest, REPORT_TIMEOUT};
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The period of the traffic counts. It includes the current minute.
const TRAFFIC_PERIOD: Duration = Duration::from_secs(300);

/// A request about the traffic of a member.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum TrafficRequest {
    /// Asks for the counts of [`TRAFFIC_PERIOD`].
    Recent,
}

impl Topic for TrafficRequest {
    type Feature = Cluster;
    const NAME: &'static str = "traffic";
    const CHANNEL: PeerChannel = PeerChannel::Exact;
    type Response = MemberTraffic;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<MemberTraffic, ClusterError> {
        Ok(read_traffic(incoming.runtime))
    }
}

fn read_traffic(runtime: &Handle) -> MemberTraffic {
    sum_flows(runtime.health().counts(TRAFFIC_PERIOD).values())
}

fn sum_flows<'a>(flows: impl Iterator<Item = &'a FlowCounts>) -> MemberTraffic {
    let mut traffic = MemberTraffic::default();
    let mut took_us: u64 = 0;
    for flow in flows {
        traffic.decisions += flow.decisions;
        traffic.degraded += flow.degraded;
        traffic.errors += flow.errors;
        traffic.took_us_max = traffic.took_us_max.max(flow.took_us_max);
        took_us = took_us.saturating_add(flow.took_us_mean.saturating_mul(flow.decisions));
    }

    traffic.took_us_mean = took_us.checked_div(traffic.decisions).unwrap_or(0);
    traffic
}

impl Cluster {
    /// Asks all members at once for their state and their traffic.
    pub async fn member_health(&self, runtime: &Handle) -> Vec<MemberHealth> {
        let members = self.log().members().members;
        join_all(members.iter().map(|member| self.ask_health(runtime, member.node_id))).await
    }

    async fn ask_health(&self, runtime: &Handle, node_id: u64) -> MemberHealth {
        let report = self.request_fitness(runtime, node_id, FitnessRequest::Report);
        let (report, traffic) = join(report, self.ask_traffic(runtime, node_id)).await;

        let state = match report {
            Some(report) if report.is_ready => MemberState::Up,
            Some(_) => MemberState::NotReady,
            None => MemberState::Down,
        };
        MemberHealth { node_id, state, traffic }
    }

    async fn ask_traffic(&self, runtime: &Handle, node_id: u64) -> Option<MemberTraffic> {
        if node_id == self.node_id() {
            return Some(read_traffic(runtime));
        }

        timeout(REPORT_TIMEOUT, self.request(node_id, &TrafficRequest::Recent)).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_latency_weighs_each_flow_by_its_decisions() {
        let busy =
            FlowCounts { decisions: 9, took_us_mean: 100, took_us_max: 150, ..Default::default() };
        let slow = FlowCounts {
            decisions: 1,
            errors: 2,
            took_us_mean: 1_100,
            took_us_max: 1_100,
            ..Default::default()
        };

        let expected = MemberTraffic {
            decisions: 10,
            degraded: 0,
            errors: 2,
            took_us_mean: 200,
            took_us_max: 1_100,
        };
        assert_eq!(sum_flows([busy, slow].iter()), expected);
        assert_eq!(sum_flows(std::iter::empty()), MemberTraffic::default());
    }
}
