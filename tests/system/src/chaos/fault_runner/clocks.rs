//! Faults of clocks: jumps.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;
use verdict_config::TimestampMs;
use verdict_config::time::HOUR_MS;
use verdict_supervision::clock::system_now;

use super::{CONVERGE_TIMEOUT, FaultRunner, Roles};
use crate::chaos::backups;
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::http::ApiRequest;
use crate::chaos::schedule::{Step, clock_ahead_ms};

/// Tolerance between a node's reported time and the time set, in milliseconds.
const TOLERANCE_MS: i64 = 1_500;
/// The difference from its peers' clocks above which a node leaves the service.
const DIFFERENCE_MS_MAX: i64 = 30_000;
/// The sizes of short jumps: beyond a window, a backup's interval, and a certificate's renewal.
const BLIPS_MS: [i64; 3] = [2 * HOUR_MS, 5 * 24 * HOUR_MS, 20 * 24 * HOUR_MS];

impl FaultRunner {
    /// Moves the clock of `one` forwards and back, or the other way round, under load. Then kills
    /// the leader, so that the next one has another clock, and restarts it. The repair sets the clock
    /// right.
    pub(super) async fn clock(&mut self, step: Step, one: u64, leader: u64) -> Result<()> {
        self.record_fault(step, &[]);
        // One jump in each direction, with different sizes.
        let back = step.choice / 12 * 2 + (step.choice + 1) % 2;
        for choice in [step.choice, back] {
            let ahead_ms = clock_ahead_ms(choice);
            self.cluster().set_clock(one, ahead_ms)?;
            if ahead_ms.abs() > DIFFERENCE_MS_MAX {
                self.record_leaving(step, one, &self.cluster().address(one)).await;
            } else {
                self.wait_for_time(one, ahead_ms).await?;
            }
            tokio::time::sleep(Duration::from_millis(step.hold_ms / 2)).await;
        }
        self.cluster().kill(leader);
        tokio::time::sleep(Duration::from_millis(step.hold_ms / 2)).await;
        self.cluster().spawn(leader)?;
        tokio::time::sleep(Duration::from_millis(step.hold_ms / 2)).await;
        Ok(())
    }

    /// Moves a clock far in both directions, perhaps too briefly for the node to leave the service. A
    /// backup meets each jump.
    pub(super) async fn clock_blip(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let one = if step.choice % 4 < 2 { roles.leader } else { roles.follower };
        let size_ms = BLIPS_MS[usize::try_from(step.choice)? % BLIPS_MS.len()];
        let first_ms = if step.choice.is_multiple_of(2) { size_ms } else { -size_ms };
        let half = Duration::from_millis(step.hold_ms / 2);
        for ahead_ms in [first_ms, -first_ms] {
            self.cluster().set_clock(one, ahead_ms)?;
            let backup = tokio::time::timeout(half, backups::make(&self.shared));
            let _ = tokio::join!(backup, tokio::time::sleep(half));
            self.cluster().set_clock(one, 0)?;
            tokio::time::sleep(half).await;
        }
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
}
