//! Duty of the leader: to run the test suites of models, one at a time, and to store their results.
//!
//! The rollout controller only reads these results, so a long suite never delays a rollback.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_actors::suites::{SuiteRun, wanted_runs};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::spawn;

use crate::handle::{Agent, Leader};

/// The author of results in the history.
const AUTHOR: &str = "duty:suites";
/// The pause after a run without a stored result. Other runs go first meanwhile.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The number of results that stay although no rollout and no suite needs them.
const OLD_RESULTS_MAX: usize = 256;
/// The most results that one change set deletes.
const DELETES_MAX: usize = 16;

/// Runs the suites whose results are missing.
pub(crate) struct RunSuites {
    runtime: Handle,
    /// The last revision at which no run was due.
    idle_at: u64,
    /// The time of each recent error, by the name of the result.
    errors: BTreeMap<String, Instant>,
}

impl LeaderDuty for RunSuites {
    type Feature = crate::Automation;
    const NAME: &'static str = "suites";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        // An alert on an increase needs the series before its first event.
        for result in ["passed", "failed", "error"] {
            runs_counter(result).increment(0);
        }
        Self { runtime: agent.runtime.clone(), idle_at: 0, errors: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let catalogue = Arc::clone(&leader.catalogue);
        if catalogue.revision() == self.idle_at
            || catalogue.of_kind(ObjectKind::Suite).next().is_none()
            || is_frozen(&catalogue)
        {
            return Ok(Next::Change);
        }
        let wanted = spawn::blocking("suites", move || wanted_runs(&catalogue));
        let wanted = wanted.await.map_err(internal)?;
        self.errors.retain(|_, at| at.elapsed() < RETRY_PAUSE);
        let mut due = wanted.iter().filter(|(_, is_due)| *is_due).map(|(run, _)| run);
        let Some(run) = due.find(|run| !self.errors.contains_key(&run.result_name())) else {
            self.idle_at = if self.errors.is_empty() { leader.catalogue.revision() } else { 0 };
            return Ok(Next::Period);
        };
        let deletes = delete_old_results(&leader.catalogue, &wanted);
        if let Err(error) = self.test(leader, run, deletes).await {
            tracing::warn!(model = run.model.name, code = %error.code, %error, "a suite did not run");
            runs_counter("error").increment(1);
            self.errors.insert(run.result_name(), Instant::now());
            return Err(error);
        }
        Ok(Next::Period)
    }
}

impl RunSuites {
    async fn test(
        &self,
        leader: &Leader,
        run: &SuiteRun,
        mut changes: Vec<Change>,
    ) -> Result<(), ClusterError> {
        let result = self.runtime.models().run_suite(run.clone()).await?;
        // The author of a newer suite would take this result for the one that they requested.
        if leader.cluster.log().catalogue().get(&run.suite.id) != Some(&run.suite) {
            return Ok(());
        }
        let value = serde_json::to_string(&result).map_err(internal)?;
        changes.push(Change::put(ObjectKind::TestResult, run.result_name(), value));
        let why = verdict_suites::summary(&result);
        let set = ChangeSet::new(ulid::Ulid::generate().to_string(), why, changes);
        leader.cluster.propose(set, Author::named(AUTHOR)).await?;
        runs_counter(if result.passed { "passed" } else { "failed" }).increment(1);
        tracing::info!(
            model = result.model,
            suite = result.suite,
            passed = result.passed,
            "a suite ran"
        );
        Ok(())
    }
}

fn runs_counter(result: &'static str) -> metrics::Counter {
    metrics::counter!("verdict_suite_runs_total", "result" => result)
}

fn internal(error: impl ToString) -> ClusterError {
    ClusterError::new(Code::Internal, error.to_string(), false)
}

fn delete_old_results(catalogue: &Catalogue, wanted: &[(SuiteRun, bool)]) -> Vec<Change> {
    let kind = ObjectKind::TestResult;
    let wanted: BTreeSet<String> = wanted.iter().map(|(run, _)| run.result_name()).collect();
    let all = catalogue.of_kind(kind).map(|object| (object.revision, object.id.name.as_str()));
    let old: BTreeSet<(u64, &str)> = all.filter(|(_, name)| !wanted.contains(*name)).collect();
    let excess = old.len().saturating_sub(OLD_RESULTS_MAX).min(DELETES_MAX);
    old.into_iter().take(excess).map(|(_, name)| Change::delete(kind, name)).collect()
}
