//! Faults of clocks: jumps.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;
use verdict_config::TimestampMs;
use verdict_supervision::clock::system_now;

use super::{CONVERGE_TIMEOUT, FaultRunner};
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::http::ApiRequest;
use crate::chaos::schedule::{Step, clock_ahead_ms};

/// Tolerance between a node's reported time and the time set, in milliseconds.
const TOLERANCE_MS: i64 = 1_500;

impl FaultRunner {
    /// Moves the clock of `one` forwards and back, or the other way round, under load. Then kills
    /// the leader, so that the next one has another clock. The clocks stay as they are until the
    /// cluster has converged.
    pub(super) async fn clock(&mut self, step: Step, one: u64, leader: u64) -> Result<()> {
        self.record_fault(step, &[]);
        // One jump in each direction, with different sizes.
        let back = step.choice / 12 * 2 + (step.choice + 1) % 2;
        for choice in [step.choice, back] {
            let ahead_ms = clock_ahead_ms(choice);
            self.cluster().set_clock(one, ahead_ms)?;
            self.wait_for_time(one, ahead_ms).await?;
            tokio::time::sleep(Duration::from_millis(step.hold_ms / 2)).await;
        }
        self.cluster().kill(leader);
        Ok(())
    }

    /// Waits until a node reports the time that was set, which proves that the fault took effect.
    async fn wait_for_time(&mut self, node: u64, ahead_ms: i64) -> Result<()> {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            self.probes += 1;
            let id = format!("clock-{}-{:x}", self.probes, self.seed);
            let body = json!({ "request_id": id, "input": { "amount": 1 } });
            let answer =
                self.cluster().ask(node, ApiRequest::post("/v1/decisions/pay", &body)).await;
            if let Ok(answer) = answer
                && answer.status == 200
            {
                let reported: TimestampMs = serde_json::from_value(answer.body["as_of"].clone())
                    .with_context(|| answer.body.to_string())?;
                let off_ms = reported.0 - system_now().0 - ahead_ms;
                if off_ms.abs() <= TOLERANCE_MS {
                    return Ok(());
                }
                ensure!(Instant::now() < until, "node {node}'s clock is off by {off_ms} ms");
            }
            ensure!(Instant::now() < until, "node {node} decides nothing");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Resets all clocks to the system's time. For a moved clock this is another jump.
    pub(super) fn set_clocks_right(&self) -> Result<()> {
        self.cluster().ids().into_iter().try_for_each(|id| self.cluster().set_clock(id, 0))
    }
}
