//! Duty of every member: to publish its addresses to the others.

use std::time::Duration;

use verdict_consensus::regions::check_move;
use verdict_consensus::{Log, MemberCommand};

use crate::duty::{Agent, Duty, DutyResult, Next};

/// Time until published addresses are checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Publishes this node's attributes if the members have others.
pub(super) struct PublishAddresses {
    /// Whether the peers were greeted in this run.
    has_greeted: bool,
}

impl Duty for PublishAddresses {
    type Feature = crate::Cluster;
    const NAME: &'static str = "addresses";
    const PERIOD: Duration = Duration::from_millis(200);

    fn new(_: &Agent) -> Self {
        Self { has_greeted: false }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let cluster = &agent.cluster;
        let (node_id, mut attributes) = (cluster.node_id(), cluster.attributes().clone());
        // A node that is not a member (yet) cannot publish its addresses.
        let members = cluster.log().members();
        let Some(known) = members.get(node_id) else { return Ok(Next::Period) };
        let published = &known.attributes.region;
        let moved = check_move(&cluster.log().catalogue(), node_id, published, &attributes.region);
        agent.runtime.regions().set_misplaced(moved.is_err());
        if let Err(reason) = moved {
            tracing::error!(reason, "the node's setting has another region than the cluster knows");
            attributes.region.clone_from(published);
        }
        if !self.has_greeted || known.attributes.peer_address != attributes.peer_address {
            self.has_greeted = true;
            cluster.announce_address().await;
        }
        if known.attributes != attributes {
            cluster.change(MemberCommand::SetAttributes { node_id, attributes }, None).await?;
        }
        Ok(Next::After(RECHECK_INTERVAL))
    }
}
