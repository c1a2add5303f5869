//! The notice to the leader that a circuit breaker has opened.
//!
//! It carries no evidence, and may be lost. It only makes the leader ask its sender at once.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::topic::{Senders, Topic};
use verdict_consensus::Log;

use crate::Automation;
use crate::handle::{Agent, Incoming};

/// The requests to the rollout controller.
#[derive(Serialize, Deserialize)]
pub(crate) enum ControllerRequest {
    /// A breaker of the sender has opened.
    Tripped,
}

impl Topic for ControllerRequest {
    type Feature = Automation;
    const NAME: &'static str = "controller";
    type Response = ();

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<(), ClusterError> {
        count_notice(incoming.cluster, incoming.from);
        Ok(())
    }
}

fn count_notice(cluster: &Automation, node_id: u64) {
    cluster.trip_notices.send_modify(|counts| *counts.entry(node_id).or_default() += 1);
}

/// Sends the notices of this node.
pub(crate) struct ReportTrips {
    trips: watch::Receiver<u64>,
    reported: u64,
}

impl Duty for ReportTrips {
    type Feature = Automation;
    const NAME: &'static str = "breaker_trips";
    const PERIOD: Duration = Duration::from_secs(5);

    fn new(agent: &Agent) -> Self {
        Self { trips: agent.runtime.rollouts().watch_trips(), reported: 0 }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (cluster, trips) = (&agent.cluster, *self.trips.borrow_and_update());
        let is_new = std::mem::replace(&mut self.reported, trips) != trips;
        match cluster.log().leader().filter(|_| is_new) {
            Some(leader) if leader == cluster.node_id() => count_notice(cluster, leader),
            Some(leader) => cluster.request(leader, &ControllerRequest::Tripped).await?,
            None => {}
        }
        Ok(Next::Change)
    }

    async fn woken(&mut self, _: &Agent) {
        if self.trips.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
