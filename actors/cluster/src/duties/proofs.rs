//! Duty of every member: to report that forwarded requests need no proof yet.

use std::time::Duration;

use verdict_consensus::{Log, PROOF_FROM_VERSION};

use crate::duty::{Agent, Duty, DutyResult, Next};

/// Logs once that forwarded requests are accepted without proof, and once when this ends.
pub(super) struct ReportMissingProofs {
    /// Whether requests needed a proof at the last check, if there was one.
    needed: Option<bool>,
}

impl Duty for ReportMissingProofs {
    type Feature = crate::Cluster;
    const NAME: &'static str = "proofs";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { needed: None }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let log = agent.cluster.log();
        if log.command_version() == 0 {
            // A node that has just joined does not know the version yet.
            return Ok(Next::Change);
        }
        let needed = log.needs_proof();
        match (self.needed.replace(needed), needed) {
            (None, false) => {
                let version = log.command_version();
                tracing::warn!(
                    version,
                    needed = PROOF_FROM_VERSION,
                    "a member's program is older: until the cluster's version rises, nodes believe \
                     what other nodes say of a caller"
                );
            }
            (Some(false), true) => {
                tracing::info!("every forwarded request needs a person's proof from now on");
            }
            _ => {}
        }
        Ok(Next::Change)
    }
}
