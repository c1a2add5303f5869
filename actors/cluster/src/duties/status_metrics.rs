//! Duty of every member: to update the cluster's metrics.

use std::time::Duration;

use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::metrics;

/// Updates the gauges of the log, the members and the outbox.
pub(super) struct RecordMetrics;

impl Duty for RecordMetrics {
    type Feature = crate::Cluster;
    const NAME: &'static str = "status_metrics";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        metrics::record(&agent.cluster);
        // Without this check, a long time without requests would count as an absence.
        let _ = agent.runtime.health().is_stale();
        Ok(Next::Period)
    }
}
