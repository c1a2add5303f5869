//! The end of an experiment's rows.

use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_consensus::Checkpoints;

/// Returns whether homes keep the rows of an experiment.
pub(crate) fn keeps_rows(_: &Checkpoints, experiment: &ExperimentDefinition) -> bool {
    experiment.state != ExperimentState::Archived
}
