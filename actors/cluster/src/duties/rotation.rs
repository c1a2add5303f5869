//! Duty of the leader: to replace a certificate authority whose key a removed voter had.

use std::time::Duration;

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};
use crate::membership::rotation::SeenStep;

/// Takes the next step of a rotation that the removal of a voter began.
pub(super) struct AdvanceRotation {
    /// The last completed step.
    seen: SeenStep,
}

impl LeaderDuty for AdvanceRotation {
    type Feature = crate::Cluster;
    const NAME: &'static str = "rotation";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { seen: SeenStep::default() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        if leader.cluster.pending_rotation(&leader.catalogue).is_none() {
            return Ok(Next::Change);
        }

        leader.cluster.advance_rotation(&leader.catalogue, &mut self.seen).await?;
        Ok(Next::Period)
    }
}
