//! The duty that keeps this node's tallies close to its journal, also while no leader asks.

use std::time::Duration;

use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_config::ObjectKind;
use verdict_consensus::Log;

use crate::handle::Agent;

/// The pause between two slices of a backlog. It leaves time for decisions on a small machine.
const BACKLOG_PAUSE: Duration = Duration::from_millis(5);

pub(crate) struct CountSamples;

impl Duty for CountSamples {
    type Feature = crate::Automation;
    const NAME: &'static str = "tallies";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let is_behind = agent.runtime.rollouts().advance_tallies().await?;
        if agent.cluster.log().catalogue().of_kind(ObjectKind::RolloutState).next().is_none() {
            return Ok(Next::Change);
        }
        Ok(if is_behind { Next::After(BACKLOG_PAUSE) } else { Next::Period })
    }
}
