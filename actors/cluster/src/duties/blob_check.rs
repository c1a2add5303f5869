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
    /// The turn among the unused model versions. The first check, and one after a failure, has none
    /// and reads all.
    turn: Option<usize>,
}

impl Duty for CheckBlobs {
    type Feature = crate::Cluster;
    const NAME: &'static str = "blob_check";
    const PERIOD: Duration = Duration::from_secs(3_600);

    fn new(_: &Agent) -> Self {
        Self { repair_pauses: BackOff::new(REPAIR_PAUSE_MIN, Self::PERIOD), turn: None }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let turn = self.turn.take();
        match agent.runtime.models().check_blobs(turn).await {
            Ok(0) => {
                self.turn = Some(turn.map_or(0, |turn| turn + 1));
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
