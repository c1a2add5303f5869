//! Duty of the leader: to correct the membership audit.

use std::time::Duration;

use crate::duty::{Agent, DutyResult, Leader, LeaderDuty, Next};
use crate::membership::audit::{AuditMismatches, DISAGREEMENT_TIME_MAX};

/// Corrects entries of the audit that have differed from the members for too long.
pub(super) struct CorrectAudit {
    /// The term in which the mismatches were seen.
    term: u64,
    mismatches: AuditMismatches,
}

impl LeaderDuty for CorrectAudit {
    type Feature = crate::Cluster;
    const NAME: &'static str = "membership_audit";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { term: 0, mismatches: AuditMismatches::default() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        if self.term != leader.term {
            *self = Self { term: leader.term, mismatches: AuditMismatches::default() };
        }
        leader.cluster.correct_audit(&mut self.mismatches, DISAGREEMENT_TIME_MAX).await?;
        Ok(if self.mismatches.is_empty() { Next::Change } else { Next::Period })
    }
}
