//! The rows of experiments after a restore or a recovery.
//!
//! A backup in a file has checkpoints and no rows. A survivor has the rows of its own shards.

use serde::Serialize;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::experiments::read_experiment;
use verdict_consensus::{Catalogue, Checkpoints};
use verdict_experiment_runs::checkpoint::{RunCheckpoint, Stage, keeps_rows, name_of};
use verdict_experiments::coverage::LossKind;
use verdict_experiments::event::SHARDS;
use verdict_experiments::history::History;

/// The rows that a new cluster has of the old one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct RowsReport {
    /// The number of shards whose rows remain.
    pub shards_kept: usize,
    /// The number of shards whose rows are lost.
    pub shards_lost: usize,
    /// The experiments that had rows, by key.
    pub experiments: Vec<ExperimentRows>,
}

/// The rows of one experiment. Units are those of its last checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExperimentRows {
    /// Key of the experiment.
    pub experiment: String,
    /// Units whose rows remain.
    pub units_kept: u64,
    /// Units whose rows are lost.
    pub units_lost: u64,
    /// Whether the last checkpoint becomes the final result.
    pub is_final: bool,
}

impl RowsReport {
    /// Reports the rows of a survivor that holds these shards. It detects the losses when it runs.
    pub(super) fn of_survivor(
        catalogue: &Catalogue,
        checkpoints: &Checkpoints,
        held: &[u16],
    ) -> Self {
        let runs = open_runs(catalogue, checkpoints);
        let experiments =
            runs.iter().map(|(experiment, last)| count(experiment, last, held)).collect();
        let shards_lost = usize::from(SHARDS).saturating_sub(held.len());
        Self { shards_kept: held.len(), shards_lost, experiments }
    }

    /// Records in the checkpoints of a backup without rows that all are lost, and reports it.
    pub(super) fn record_restore(
        catalogue: &Catalogue,
        checkpoints: &mut Checkpoints,
        has_rows: bool,
        now: TimestampMs,
    ) -> Self {
        if has_rows {
            return Self::of_survivor(catalogue, checkpoints, &Vec::from_iter(0..SHARDS));
        }
        let mut experiments = Vec::new();
        for (experiment, mut last) in open_runs(catalogue, checkpoints) {
            // An experiment that has ended gets no new units, so empty rows must not replace its result.
            let is_final = !experiment.state.is_active() && last.history.units() > 0;
            experiments.push(ExperimentRows { is_final, ..count(&experiment, &last, &[]) });
            if is_final {
                last.stage = Stage::Restored;
            } else {
                // Later looks would not include the units of earlier ones, as their bounds assume.
                last.history = History::default();
                last.lose_rows(LossKind::Restored, now);
            }
            let bytes = last.encode().map_err(|error| error.detail);
            if let Err(error) =
                bytes.and_then(|bytes| checkpoints.set(&name_of(&experiment), Some(bytes.into())))
            {
                tracing::warn!(
                    experiment = experiment.experiment,
                    error,
                    "a result will not list the restore"
                );
            }
        }
        Self { shards_kept: 0, shards_lost: SHARDS.into(), experiments }
    }
}

/// Returns the experiments that had rows, with their checkpoints. It leaves out a checkpoint that
/// this program cannot read, because the result of that experiment is an error anyway.
fn open_runs(
    catalogue: &Catalogue,
    checkpoints: &Checkpoints,
) -> Vec<(ExperimentDefinition, RunCheckpoint)> {
    let runs = catalogue.of_kind(ObjectKind::Experiment).filter_map(|object| {
        let experiment = read_experiment(object);
        if experiment.state == ExperimentState::Draft || !keeps_rows(checkpoints, &experiment) {
            return None;
        }
        let last = RunCheckpoint::read(checkpoints, &name_of(&experiment)).ok()?;
        Some((experiment, last))
    });
    runs.collect()
}

fn count(experiment: &ExperimentDefinition, last: &RunCheckpoint, held: &[u16]) -> ExperimentRows {
    let kept = held.iter().filter_map(|shard| last.coverage.shard_units.get(usize::from(*shard)));
    let units_kept = kept.copied().fold(0, u64::saturating_add);
    ExperimentRows {
        experiment: experiment.experiment.clone(),
        units_kept,
        units_lost: last.units().saturating_sub(units_kept),
        is_final: false,
    }
}

impl std::fmt::Display for RowsReport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.experiments.is_empty() {
            return write!(formatter, "No experiment had rows.");
        }
        write!(
            formatter,
            "The rows of {} of {SHARDS} shards remain. Units at the last checkpoint:",
            self.shards_kept
        )?;
        for ExperimentRows { experiment, units_kept, units_lost, is_final } in &self.experiments {
            let consequence = match (is_final, self.shards_lost) {
                (true, _) => "; that checkpoint is its final result",
                (false, 0) => "",
                (false, _) => "; its result lacks them and lists the loss",
            };
            write!(
                formatter,
                "\n  {experiment}: {units_kept} kept, {units_lost} lost{consequence}"
            )?;
        }
        Ok(())
    }
}
