//! The duty behind the alert `tests_failing`, for tests that an edition of a list has outdated.

use std::collections::BTreeMap;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_consensus::HistoryEntry;

use crate::People;
use crate::handle::{Agent, Leader};

/// Runs the tests after the changes that they cannot stop, and after every change while one fails.
pub(crate) struct WatchTests {
    runtime: Handle,
    /// The revision for which the alerts are right.
    judged: u64,
}

impl LeaderDuty for WatchTests {
    type Feature = People;
    const NAME: &'static str = "failing_tests";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), judged: 0 }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let is_firing = !leader.cluster.firing_alerts(Self::NAME).is_empty();
        let matters =
            |entry: &HistoryEntry| is_firing || entry.is_edition() || entry.head.restores.is_some();
        let is_due = leader
            .catalogue
            .history_entries()
            .take_while(|entry| entry.head.revision > self.judged)
            .any(|entry| matters(entry));

        if is_due {
            let alerts = self.find_alerts().await?;
            if is_firing || !alerts.is_empty() {
                leader.cluster.set_alerts(Self::NAME, alerts).await?;
            }
        }
        self.judged = leader.catalogue.revision();
        Ok(Next::Change)
    }
}

impl WatchTests {
    async fn find_alerts(&self) -> Result<Vec<Alert>, ClusterError> {
        let mut first_paths = BTreeMap::new();
        for failure in self.runtime.changes().find_failing_tests().await? {
            first_paths.entry(failure.object.to_string()).or_insert(failure.fault.path);
        }

        let to_alert = |(object, path): (String, String)| {
            let summary = format!(
                "the test at {path} fails with the present lists: check whether its party is still \
                 listed, and update the test"
            );
            Alert::new("tests_failing", object, AlertSeverity::Warning, summary)
        };
        Ok(first_paths.into_iter().map(to_alert).collect())
    }
}
