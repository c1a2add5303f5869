//! The duty that keeps this node's tallies close to its journal, also while no leader asks.

use std::time::Duration;

use verdict_actors::rollouts::tallies::Activity;
use verdict_cluster::duty::{Duty, DutyResult, Next};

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
        Ok(match agent.runtime.rollouts().advance_tallies().await? {
            Activity::Behind => Next::After(BACKLOG_PAUSE),
            Activity::Counting => Next::Period,
            Activity::Idle => Next::Change,
        })
    }
}
