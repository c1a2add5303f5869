//! Results of experiments, from the homes' rows and the run's checkpoint.
//!
//! Any node computes them, also without a leader. Reading a result changes nothing: only the
//! leader's checkpoints take the looks of a planned test.

use std::sync::Arc;

use verdict_actors::Handle;
use verdict_config::definition::ExperimentState;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Checkpoints;
use verdict_experiments::analysis::analyse;
use verdict_experiments::coverage::Coverage;
use verdict_experiments::design::Design;
use verdict_experiments::result::{ExperimentResult, Recommendation, RecommendedAction};
use verdict_experiments::summary::Summary;
use verdict_supervision::clock;
use verdict_supervision::spawn;

use crate::experiments::checkpoint::{RunCheckpoint, Stage, keeps_rows, name_of};
use crate::{Cluster, ClusterError};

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

impl Cluster {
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
        let checkpoints = self.log().checkpoints();
        let work = move || {
            let checkpoint = RunCheckpoint::read(&checkpoints, &name_of(&design.experiment))?;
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
