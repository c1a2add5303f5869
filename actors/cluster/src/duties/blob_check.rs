//! Duty of every member: to check its blobs.

use std::time::Duration;

use verdict_backoff::BackOff;

use crate::duty::{Agent, Duty, DutyResult, Next};

/// First pause after corrupted blobs could not be repaired. It doubles each time.
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Checks the blob store at the start and every hour, and sooner if corrupted blobs could not be
/// repaired.
pub(super) struct CheckBlobs {
    repair_pauses: BackOff,
}

impl Duty for CheckBlobs {
    type Feature = crate::Cluster;
    const NAME: &'static str = "blob_check";
    const PERIOD: Duration = Duration::from_secs(3_600);

    fn new(_: &Agent) -> Self {
        Self { repair_pauses: BackOff::new(REPAIR_PAUSE_MIN, Self::PERIOD) }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        match agent.runtime.models().check_blobs().await {
            Ok(0) => {
                self.repair_pauses.reset();
                return Ok(Next::Period);
            }
            Ok(damaged) => {
                tracing::warn!(damaged, "blobs are corrupted: they are fetched from other nodes");
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the blobs cannot be checked: check the folder blobs of the state folder"
                );
            }
        }
        Ok(Next::After(self.repair_pauses.next_pause()))
    }
}
