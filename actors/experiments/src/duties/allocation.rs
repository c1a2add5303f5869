//! Duty of the leader: to open slices of experiments by Thompson sampling.
//!
//! The duty appends one slice within the limits of the object's `automatic`, and changes nothing
//! else. It proposes in its own term, and expects the revision of the object that it judged. So it
//! never overrides a person's change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::definition::{ExperimentDefinition, ExperimentState, Slice};
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::command::WHY_BYTES_MAX;
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Change, ChangeSet, Log};
use verdict_experiments::design::Design;
use verdict_experiments::result::ExperimentResult;
use verdict_experiments::thompson::next_slice;
use verdict_supervision::clock;
use verdict_time::CalendarInstant;

use crate::checkpoint::{RunCheckpoint, Stage, name_of};
use crate::handle::{Agent, Leader};
use crate::results::GatheredRun;

/// The author of the changes in the history.
const AUTHOR: &str = "duty:allocation";

/// Opens the slices of experiments with an automatic allocation.
pub(crate) struct OpenSlices {
    runtime: Handle,
    /// The last attempt for each experiment.
    attempts: BTreeMap<String, CalendarInstant>,
}

impl LeaderDuty for OpenSlices {
    type Feature = crate::Experiments;
    const NAME: &'static str = "allocation";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self { runtime: agent.runtime.clone(), attempts: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        if is_frozen(&leader.catalogue) {
            return Ok(Next::Period);
        }
        let experiments = Arc::clone(&self.runtime.serving().experiments);
        self.attempts.retain(|key, _| experiments.designs.contains_key(key));
        let is_adaptive = |design: &Arc<Design>| update_interval(&design.experiment).is_some();
        if !experiments.designs.values().any(is_adaptive) {
            return Ok(Next::Change);
        }
        let mut result = Ok(Next::Period);
        for (key, design) in &experiments.designs {
            let Some(every) = update_interval(&design.experiment) else { continue };
            let pause = (every / 4).min(leader.cluster.checkpoint_interval);
            if self.attempts.get(key).is_some_and(|last| last.elapsed() < pause) {
                continue;
            }
            self.attempts.insert(key.clone(), CalendarInstant::now());
            if let Err(error) = self.update(leader, design, every).await {
                tracing::warn!(experiment = key, code = %error.code, %error, "a slice was not opened");
                result = Err(error);
            }
        }
        result
    }
}

impl OpenSlices {
    async fn update(
        &self,
        leader: &Leader,
        design: &Arc<Design>,
        every: Duration,
    ) -> Result<(), ClusterError> {
        let (log, experiment) = (leader.cluster.log(), &design.experiment);
        // The checkpoint has the time of the last slice, so a new leader keeps the pace.
        let checkpoint = RunCheckpoint::read(&log.checkpoints(), &name_of(experiment))?;
        let age_ms = clock::now().0.saturating_sub(checkpoint.allocated_at.0);
        let is_due = checkpoint.stage == Stage::Open
            && checkpoint.design.as_ref() == Some(design)
            && u64::try_from(age_ms).is_ok_and(|age| Duration::from_millis(age) >= every)
            && log.trusts_clock();
        let Some(revision) = revision_of(leader, experiment).filter(|_| is_due) else {
            return Ok(());
        };
        let plan = move |run: GatheredRun| plan_change(&run, revision);
        match leader.cluster.evaluate_run(&self.runtime, Arc::clone(design), plan).await? {
            Ok(set) => {
                let revision = leader.cluster.propose(set, Author::named(AUTHOR)).await?.revision;
                tracing::info!(experiment = experiment.experiment, revision, "a slice was opened");
            }
            Err(reason) => {
                tracing::debug!(experiment = experiment.experiment, reason, "no slice opens yet")
            }
        }
        Ok(())
    }
}

/// Returns the shortest time between two updates, if the experiment gets any. A person who lowers
/// the allocation below the open slices suspends the updates.
fn update_interval(experiment: &ExperimentDefinition) -> Option<Duration> {
    let (automatic, open) = (experiment.automatic.as_ref()?, experiment.slices.last()?.until);
    let every = Duration::from_millis(u64::try_from(automatic.every.0).ok()?);
    (experiment.state == ExperimentState::Running
        && experiment.allocation == open
        && open < automatic.until)
        .then_some(every)
}

/// Returns the revision of an experiment's object, if the object still has this value.
fn revision_of(leader: &Leader, experiment: &ExperimentDefinition) -> Option<u64> {
    let kind = ObjectKind::Experiment;
    let name = ObjectName::new(kind, experiment.experiment.as_str()).ok()?;
    let object = leader.catalogue.get(&ObjectId { kind, name })?;
    (object.parse::<ExperimentDefinition>().ok()? == *experiment).then_some(object.revision)
}

/// Returns the change that opens the next slice, or the reason to wait.
fn plan_change(run: &GatheredRun, revision: u64) -> Result<ChangeSet, String> {
    let slice =
        next_slice(&run.design, &run.summary, &run.coverage, &run.checkpoint.history, run.now)
            .map_err(|wait| wait.to_string())?;
    let why = evidence(&run.result(), &slice);
    let mut experiment = run.design.experiment.clone();
    experiment.open_slice(slice.until, slice.weights).map_err(|fault| fault.message)?;
    let request_id = format!("allocation-{:016x}-{revision}", experiment.run_id());
    let change = Change::put(
        ObjectKind::Experiment,
        &experiment.experiment,
        experiment.to_json().to_string(),
    );
    Ok(ChangeSet::new(request_id, why, vec![change.expecting(revision)]))
}

/// Describes the data behind a slice, for the history.
fn evidence(result: &ExperimentResult, slice: &Slice) -> String {
    let Some(primary) = result.metrics.first() else { return "Thompson sampling".to_owned() };
    let number =
        |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.4}"));
    let arms = primary.arms.iter().zip(&slice.weights).map(|(arm, weight)| {
        let (value, best) = (number(arm.value), number(arm.probability_best));
        format!("{} n={} value={value} best={best} weight={weight}", arm.arm, arm.sums.n)
    });
    let mut why =
        format!("Thompson sampling on {}: {}", primary.metric, arms.collect::<Vec<_>>().join("; "));
    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
    why
}
