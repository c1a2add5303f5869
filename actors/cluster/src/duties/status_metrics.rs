//! Duty of every member: to update the cluster's metrics.

use std::time::Duration;

use verdict_config::ObjectKind;
use verdict_consensus::Log;
use verdict_consensus::rollouts::Stamp;

use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::metrics;

/// Updates the gauges of the log, the members and the outbox.
pub(super) struct RecordMetrics {
    /// The states of rollouts that the gauges show. Finished ones pile up, so each is read once.
    rollouts: Option<Stamp>,
}

impl Duty for RecordMetrics {
    type Feature = crate::Cluster;
    const NAME: &'static str = "status_metrics";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { rollouts: None }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        metrics::record(&agent.cluster);

        let catalogue = agent.cluster.log().catalogue();
        let stamp = Stamp::of(&catalogue, &[ObjectKind::RolloutState]);
        if self.rollouts.replace(stamp) != Some(stamp) {
            metrics::record_rollouts(&catalogue);
        }

        // Without this check, a long time without requests would count as an absence.
        let _ = agent.runtime.health().is_stale();
        Ok(Next::Period)
    }
}
