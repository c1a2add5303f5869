//! Duty of every member: to close its connections to removed nodes.

use std::time::Duration;

use verdict_consensus::Log;

use crate::duty::{Agent, Duty, DutyResult, Next};

/// Closes connections to nodes that are no longer members.
pub(super) struct CloseConnections;

impl Duty for CloseConnections {
    type Feature = crate::Cluster;
    const NAME: &'static str = "connections";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let members = agent.cluster.log().members();
        agent.cluster.clients().retain_members(|id| members.get(id).is_some());
        Ok(Next::Change)
    }
}
