//! Duty of the leader: to write the checkpoints of experiments.
//!
//! ```text
//!   at once         a changed design, such as a new state
//!   within seconds  a look of a planned test; the final result of an archived experiment
//!   each interval   anything else, if it changed
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_config::TimestampMs;
use verdict_config::definition::ExperimentState;
use verdict_consensus::{Checkpoints, Log};
use verdict_experiments::coverage::{Coverage, LossKind};
use verdict_experiments::design::Design;
use verdict_supervision::clock;
use verdict_time::CalendarInstant;

use crate::checkpoint::{PREFIX, RunCheckpoint, Stage, keeps_rows, name_of};
use crate::handle::{Agent, Leader};
use crate::results::GatheredRun;

/// The longest interval between two checks whether a look or a final checkpoint is possible.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The most runs that the leader gathers at once.
const CONCURRENT_MAX: usize = 4;
/// The time for which a final checkpoint waits for outboxes. Under load they are never all empty.
const BACKLOG_TIMEOUT_MS: i64 = 60_000;

/// Writes the checkpoints of experiments, and deletes those of removed ones.
pub(crate) struct WriteCheckpoints {
    runtime: Handle,
    interval: Duration,
    /// The schedule of each run that has rows, by the name of its checkpoint.
    schedules: BTreeMap<String, Schedule>,
}

/// The times of one design of a run.
struct Schedule {
    design: Arc<Design>,
    /// Time at which this node first saw the design as the leader.
    seen_at: TimestampMs,
    /// The last attempt.
    probed: Option<CalendarInstant>,
    /// The last regular attempt that succeeded with the data of all members.
    completed: Option<CalendarInstant>,
}

impl LeaderDuty for WriteCheckpoints {
    type Feature = crate::Experiments;
    const NAME: &'static str = "checkpoints";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        let interval = agent.cluster.checkpoint_interval;
        Self { runtime: agent.runtime.clone(), interval, schedules: BTreeMap::new() }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        // A wrong clock would make units mature early, and a look cannot be taken back.
        if !leader.cluster.log().trusts_clock() {
            return Ok(Next::Period);
        }
        // An older state may lack runs for which an earlier leader wrote checkpoints.
        let state =
            self.runtime.wait_for_revision(leader.catalogue.revision(), PROBE_INTERVAL).await?;
        let runs: BTreeMap<_, _> = (state.experiments.designs.values())
            .filter(|design| design.experiment.state != ExperimentState::Draft)
            .map(|design| (name_of(&design.experiment), Arc::clone(design)))
            .collect();
        let checkpoints = leader.cluster.log().checkpoints();
        self.update_schedules(&runs, &checkpoints);
        let next = self.write_due(leader).await;
        for (name, _) in checkpoints.iter() {
            if name.starts_with(PREFIX) && !runs.contains_key(name) {
                remove(leader, &checkpoints, name, state.revision).await?;
            }
        }
        if runs.is_empty() { Ok(Next::Change) } else { next }
    }
}

impl WriteCheckpoints {
    fn update_schedules(
        &mut self,
        runs: &BTreeMap<String, Arc<Design>>,
        checkpoints: &Checkpoints,
    ) {
        let mut before = std::mem::take(&mut self.schedules);
        for (name, design) in runs {
            if keeps_rows(checkpoints, &design.experiment) {
                let known = before.remove(name).filter(|known| Arc::ptr_eq(&known.design, design));
                let schedule = known.unwrap_or_else(|| Schedule {
                    design: Arc::clone(design),
                    seen_at: clock::now(),
                    probed: None,
                    completed: None,
                });
                self.schedules.insert(name.clone(), schedule);
            }
        }
    }

    /// Handles changed designs first, then the runs that have waited longest.
    async fn write_due(&mut self, leader: &Leader) -> DutyResult {
        let (runtime, interval) = (&self.runtime, self.interval);
        let mut due: Vec<_> =
            self.schedules.values_mut().filter(|run| run.is_due(interval)).collect();
        due.sort_by_key(|schedule| schedule.probed);
        let next =
            if due.len() > CONCURRENT_MAX { Next::After(Duration::ZERO) } else { Next::Period };
        let mut attempts = Vec::new();
        for schedule in due.into_iter().take(CONCURRENT_MAX) {
            attempts.push(schedule.attempt(leader, runtime, interval));
        }
        join_all(attempts).await.into_iter().collect::<Result<(), _>>().map(|()| next)
    }
}

fn has_passed(since: Option<CalendarInstant>, time: Duration) -> bool {
    since.is_none_or(|since| since.elapsed() >= time)
}

impl Schedule {
    fn is_due(&self, interval: Duration) -> bool {
        let experiment = &self.design.experiment;
        let is_urgent =
            experiment.analysis.units.is_some() || experiment.state == ExperimentState::Archived;
        has_passed(self.probed, interval.min(PROBE_INTERVAL))
            && (is_urgent || has_passed(self.completed, interval))
    }

    async fn attempt(
        &mut self,
        leader: &Leader,
        runtime: &Handle,
        interval: Duration,
    ) -> Result<(), ClusterError> {
        let (is_regular, seen_at) = (has_passed(self.completed, interval), self.seen_at);
        let plan = move |run: GatheredRun| {
            let next = next_checkpoint(&run, is_regular, seen_at).map(RunCheckpoint::encode);
            (next, run.checkpoints, run.coverage.is_complete())
        };
        let writing = async {
            let (next, before, is_complete) =
                leader.cluster.evaluate_run(runtime, Arc::clone(&self.design), plan).await?;
            if let Some(next) = next {
                write(leader, &before, &name_of(&self.design.experiment), Some(next?)).await?;
            }
            Ok::<_, ClusterError>(is_complete)
        };
        let written = writing.await;
        self.probed = Some(CalendarInstant::now());
        match &written {
            Ok(true) if is_regular => self.completed = self.probed,
            Err(error) if !error.retryable => {
                let experiment = &self.design.experiment.experiment;
                tracing::warn!(experiment, code = %error.code, %error, "a checkpoint was not written");
            }
            _ => {}
        }
        written.map(drop)
    }
}

/// Returns the checkpoint to write now. Between two regular checkpoints only urgent changes count.
fn next_checkpoint(
    run: &GatheredRun,
    is_regular: bool,
    seen_at: TimestampMs,
) -> Option<RunCheckpoint> {
    let GatheredRun { design, summary, coverage, checkpoint: last, now, .. } = run;
    if last.stage.is_final() {
        return None;
    }
    let experiment = &design.experiment;
    if experiment.state == ExperimentState::Archived {
        return includes_all_until(coverage, seen_at).then(|| final_checkpoint(run));
    }
    if !is_regular && !last.history.is_look_due(design, summary) {
        return None;
    }
    let history = last.history.advance(design, summary, coverage, *now);
    let is_urgent = last.design.as_ref() != Some(design)
        || history.as_ref().is_some_and(|history| history.looks() > last.history.looks());
    let has_changed = history.is_some()
        || coverage.losses != last.coverage.losses
        || coverage.shard_units != last.coverage.shard_units;
    let is_allocated_alike = last.design.as_ref().is_some_and(|last| {
        last.experiment.state == experiment.state && last.experiment.slices == experiment.slices
    });
    (is_urgent || (is_regular && has_changed)).then(|| RunCheckpoint {
        stage: Stage::Open,
        design: Some(Design::clone(design)),
        allocated_at: if is_allocated_alike { last.allocated_at.min(*now) } else { *now },
        coverage: coverage.clone(),
        history: history.unwrap_or_else(|| last.history.clone()),
    })
}

/// Returns the checkpoint after which homes delete the rows.
fn final_checkpoint(run: &GatheredRun) -> RunCheckpoint {
    let GatheredRun { design, summary, coverage, checkpoint: last, now, .. } = run;
    // An archived experiment no longer freezes its metrics. If one has changed, the last statistics stay.
    let has_same_metrics = last.design.as_ref().is_none_or(|last| {
        last.metrics.iter().all(|metric| design.metrics.contains(metric))
            && last.labels.iter().all(|(name, label)| design.labels.get(name) == Some(label))
    });
    let mut history = last.history.clone();
    // A rollback has brought a deleted run back. Some homes may have deleted their rows, and some not.
    if !matches!(last.stage, Stage::Removed(_)) {
        if has_same_metrics {
            history =
                history.advance(&run.open_design(), summary, coverage, *now).unwrap_or(history);
        }
        history = history.advance(design, summary, coverage, *now).unwrap_or(history);
    }
    RunCheckpoint {
        stage: Stage::Archived,
        coverage: coverage.clone(),
        history,
        ..RunCheckpoint::default()
    }
}

/// Returns whether a summary has all that any member recorded until a time.
fn includes_all_until(coverage: &Coverage, time: TimestampMs) -> bool {
    let ignores_backlog = coverage.at.0.saturating_sub(time.0) >= BACKLOG_TIMEOUT_MS;
    coverage.is_complete()
        && coverage.nodes.iter().all(|node| {
            (!node.behind || node.as_of >= Some(time)) && (node.backlog == 0 || ignores_backlog)
        })
}

/// Deletes the checkpoint of a run that the catalogue lacks at `revision`. A record of the loss
/// stays for as long as a rollback can bring the run back.
async fn remove(
    leader: &Leader,
    checkpoints: &Checkpoints,
    name: &str,
    revision: u64,
) -> Result<(), ClusterError> {
    let next = match checkpoints.get(name).and_then(|bytes| Stage::of(bytes)) {
        Some(Stage::Removed(at)) if at > leader.catalogue.restorable_from() => return Ok(()),
        Some(Stage::Removed(_)) => None,
        _ => {
            let RunCheckpoint { stage, coverage, history, .. } =
                RunCheckpoint::read(checkpoints, name).unwrap_or_default();
            let mut rest = RunCheckpoint {
                stage: Stage::Removed(revision),
                coverage,
                ..RunCheckpoint::default()
            };
            // Rows may outlive a short absence, and a test must not take its looks at them twice.
            if stage == Stage::Open {
                rest.history = history;
            }
            rest.lose_rows(LossKind::ExperimentRemoved, clock::now());
            Some(rest.encode()?)
        }
    };
    write(leader, checkpoints, name, next).await
}

async fn write(
    leader: &Leader,
    before: &Checkpoints,
    name: &str,
    value: Option<Vec<u8>>,
) -> Result<(), ClusterError> {
    let before = before.get(name).map(|bytes| &bytes[..]);
    Ok(leader.cluster.log().write_checkpoint(leader.term, name.to_owned(), before, value).await?)
}
