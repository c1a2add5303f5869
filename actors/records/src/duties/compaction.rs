//! The duty that reports errors of the journals' maintenance threads, which cannot raise an alert.

use std::time::Duration;

use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_journal::{Journal, JournalError};

use crate::handle::Agent;

/// Fails for as long as a journal cannot compact or remove old records.
pub(crate) struct WatchCompaction;

impl Duty for WatchCompaction {
    type Feature = crate::Records;
    const NAME: &'static str = "compaction";
    const PERIOD: Duration = Duration::from_secs(10);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let journals = agent.runtime.journals().owned();
        let mut errors = journals.iter().filter_map(Journal::maintenance_error);

        let Some((at, error)) = errors.find(|(_, error)| !has_own_alert(error)) else {
            return Ok(Next::Period);
        };

        let detail =
            format!("the attempt at {at} failed, and the next follows within ten minutes: {error}");
        Err(ClusterError::new(error.code(), detail, true))
    }
}

const fn has_own_alert(error: &JournalError) -> bool {
    matches!(error, JournalError::Corrupted { .. } | JournalError::Archive { .. })
}
