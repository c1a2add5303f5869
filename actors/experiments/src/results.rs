//! Results of experiments, from the homes' rows and the run's checkpoint.
//!
//! Any node computes them, also without a leader. Reading a result changes nothing: only the
//! leader's checkpoints take the looks of a planned test.

use std::sync::Arc;

use verdict_actors::{Handle, RuntimeError};
use verdict_cluster::ClusterError;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, Checkpoints, HistoryQuery, Log};
use verdict_experiments::analysis::analyse;
use verdict_experiments::coverage::Coverage;
use verdict_experiments::design::Design;
use verdict_experiments::result::{ExperimentResult, Recommendation, RecommendedAction};
use verdict_experiments::summary::Summary;
use verdict_supervision::clock;
use verdict_supervision::spawn;

use crate::Experiments;
use crate::checkpoint::{RunCheckpoint, Stage, keeps_rows, name_of};

/// The most entries of a metric's history in which its creation is searched.
const EDITS_MAX: usize = 100;

/// All that is known about a run at one time.
pub struct GatheredRun {
    pub(crate) design: Arc<Design>,
    pub(crate) summary: Summary,
    pub(crate) coverage: Coverage,
    pub(crate) checkpoint: RunCheckpoint,
    /// The checkpoints from which `checkpoint` was read.
    pub(crate) checkpoints: Checkpoints,
    pub(crate) now: TimestampMs,
}

impl Experiments {
    /// Lets a runtime read results, so that it refuses a change that ships proven harm.
    pub fn provide_results(&self, runtime: &Handle) {
        let experiments = self.clone();
        runtime.experiments().set_result_source(move |runtime, design| {
            let experiments = experiments.clone();
            Box::pin(async move {
                let evaluate = |run: GatheredRun| run.result();
                let result = experiments.evaluate_run(&runtime, design, evaluate).await;
                result.map_err(|error| RuntimeError::Internal(error.detail))
            })
        });
    }

    /// Gathers a run, and evaluates it on a blocking thread.
    ///
    /// # Errors
    /// The run's checkpoint cannot be read, or `evaluate` panicked.
    pub async fn evaluate_run<T: Send + 'static>(
        &self,
        runtime: &Handle,
        design: Arc<Design>,
        evaluate: impl FnOnce(GatheredRun) -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        let experiment = &design.experiment;
        let has_rows = experiment.state != ExperimentState::Draft
            && keeps_rows(&self.log().checkpoints(), experiment);
        let (summary, mut coverage) =
            if has_rows { self.gather(runtime, &design).await } else { Default::default() };
        // The final checkpoint may have arrived meanwhile, and homes may have deleted the rows.
        let (checkpoints, catalogue) = (self.log().checkpoints(), self.log().catalogue());
        let work = move || {
            let mut checkpoint = RunCheckpoint::read(&checkpoints, &name_of(&design.experiment))?;
            for name in design.metrics.iter().map(|metric| &metric.metric) {
                if is_created_late(&catalogue, name, &design, &summary) == Some(true) {
                    checkpoint.history.add_late_metric(design.experiment.run_id(), name);
                }
            }
            coverage.carry_over(&checkpoint.coverage);
            let now = clock::now();
            Ok(evaluate(GatheredRun { design, summary, coverage, checkpoint, checkpoints, now }))
        };
        let done = spawn::blocking("analysis", work).await.ok();
        done.unwrap_or_else(|| {
            let detail = "The analysis failed: report the log of the node.";
            Err(ClusterError::new(Code::Internal, detail, false))
        })
    }
}

/// Returns whether a metric was created after the first exposure; `None` if it was not, or the
/// history does not show it. A checkpoint misses such a metric if the run has had none before.
fn is_created_late(
    catalogue: &Catalogue,
    metric: &str,
    design: &Design,
    summary: &Summary,
) -> Option<bool> {
    let (kind, name) = (Some(ObjectKind::Metric), Some(metric.to_owned()));
    let page = catalogue.history(&HistoryQuery { kind, name, limit: EDITS_MAX, cursor: None });
    let entries = page.ok()?.entries;
    let created = &entries.iter().find(|entry| entry.before.is_none())?.head;
    summary.health.period.first_ms.filter(|first_ms| *first_ms < created.at.0)?;
    // Clocks of nodes differ, so the order of revisions must agree.
    let before = catalogue.at_revision(created.revision.checked_sub(1)?).ok()?;
    let mut experiments = before.of_kind(ObjectKind::Experiment);
    let earlier = experiments.find(|it| it.id.name.as_str() == design.experiment.experiment)?;
    Some(earlier.parse::<ExperimentDefinition>().ok()?.started_at == design.experiment.started_at)
}

impl GatheredRun {
    /// Returns the result.
    #[must_use]
    pub fn result(&self) -> ExperimentResult {
        let mut result =
            if self.checkpoint.stage.is_final() { self.final_result() } else { self.open_result() };
        result.state = self.design.experiment.state;
        result.shipped_arm.clone_from(&self.design.experiment.shipped_arm);
        result
    }

    /// Returns the design for an analysis of rows. Until its final checkpoint, an archived
    /// experiment has the state from which it was archived.
    pub(crate) fn open_design(&self) -> Design {
        let mut design = Design::clone(&self.design);
        if design.experiment.state == ExperimentState::Archived {
            design.experiment.state = match design.experiment.shipped_arm {
                Some(_) => ExperimentState::Shipped,
                None => ExperimentState::Stopped,
            };
        }
        design
    }

    fn open_result(&self) -> ExperimentResult {
        let (design, history) = (self.open_design(), &self.checkpoint.history);
        let mut result = analyse(&design, &self.summary, &self.coverage, history, self.now);
        if self.design.experiment.state == ExperimentState::Archived {
            let note = "The rows stay until every member has reported for the final checkpoint.";
            result.notes.push(note.to_owned());
        }
        result
    }

    fn final_result(&self) -> ExperimentResult {
        let RunCheckpoint { stage, coverage, history, .. } = &self.checkpoint;
        let mut design = Design::clone(&self.design);
        design.experiment.state = ExperimentState::Archived;
        let mut result = analyse(&design, &Summary::default(), coverage, history, self.now);
        let cause = match stage {
            Stage::Restored => "The cluster was restored from a backup, which has no rows",
            _ => "Archiving deleted the rows",
        };
        result.notes.push(format!("{cause}. Later outcomes do not count."));
        // Only a rollback leads here.
        if self.design.experiment.state.is_active() {
            let sentence = format!("{cause}, so new units do not count: start a new experiment.");
            result.recommendation =
                Recommendation { action: RecommendedAction::Blocked, arm: None, sentence };
        }
        result
    }
}
