//! Duty of every member: to follow the cluster's certificate authorities.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verdict_consensus::{Catalogue, Log};

use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::membership::certificate_authority::AppliedAuthorities;

/// Applies changes of the cluster's certificate authorities on this node.
pub(super) struct FollowAuthorities {
    changes: watch::Receiver<Arc<Catalogue>>,
    applied: AppliedAuthorities,
}

impl Duty for FollowAuthorities {
    type Feature = crate::Cluster;
    const NAME: &'static str = "trusted_authorities";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self { changes: agent.cluster.log().watch(), applied: None }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        agent.cluster.follow_authority(&mut self.applied).await?;
        Ok(Next::Change)
    }

    async fn woken(&mut self, _: &Agent) {
        if self.changes.changed().await.is_err() {
            // The log has ended, and the node stops.
            std::future::pending::<()>().await;
        }
    }
}
