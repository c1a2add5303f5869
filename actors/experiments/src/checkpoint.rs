//! The checkpoint of one run of an experiment, as the log stores it.
//!
//! ```text
//!   experiment/RUN:  format u8 | stage u8 | revision u64 LE | JSON
//! ```
//!
//! Every node reads the stage of every run each second, so the stage comes before the JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_cluster::ClusterError;
use verdict_config::definition::{ExperimentDefinition, LabelDefinition, MetricDefinition};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Checkpoints;
use verdict_experiments::coverage::{Coverage, Loss, LossKind};
use verdict_experiments::design::Design;
use verdict_experiments::event::SHARDS;
use verdict_experiments::history::History;

/// The beginning of the names of these checkpoints.
pub(crate) const PREFIX: &str = "experiment/";
const FORMAT: u8 = 1;
const HEAD_BYTES: usize = 10;

/// The relation of a run to its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Stage {
    /// The result comes from the rows.
    #[default]
    Open,
    /// The experiment was archived. The checkpoint is its final result.
    Archived,
    /// The experiment had ended before a restore. The checkpoint is its final result.
    Restored,
    /// The catalogue lacked the run at this revision. A rollback may still bring it back.
    Removed(u64),
}

impl Stage {
    /// Reads the stage of an encoded checkpoint.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        match *bytes.first_chunk::<HEAD_BYTES>()? {
            [FORMAT, 0, ..] => Some(Self::Open),
            [FORMAT, 1, ..] => Some(Self::Archived),
            [FORMAT, 2, ..] => Some(Self::Restored),
            [FORMAT, 3, revision @ ..] => Some(Self::Removed(u64::from_le_bytes(revision))),
            _ => None,
        }
    }

    /// Returns whether the rows are gone, and nothing counts any more.
    pub(crate) const fn is_final(self) -> bool {
        matches!(self, Self::Archived | Self::Restored)
    }

    fn head(self) -> Vec<u8> {
        let (tag, revision) = match self {
            Self::Open => (0, 0),
            Self::Archived => (1, 0),
            Self::Restored => (2, 0),
            Self::Removed(revision) => (3, revision),
        };
        [FORMAT, tag].into_iter().chain(revision.to_le_bytes()).collect()
    }
}

/// The replicated part of a run's result. The default is that of a run without a checkpoint.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RunCheckpoint {
    /// Whether the run is open, or why it is not.
    pub stage: Stage,
    /// The design at the last checkpoint of an open run.
    pub(crate) design: Option<Design>,
    /// Time of the first checkpoint with the design's state and slices.
    pub(crate) allocated_at: TimestampMs,
    /// The shards that the last result covered.
    pub coverage: Coverage,
    /// The earlier looks at the result.
    pub history: History,
}

#[derive(Serialize, Deserialize)]
struct StoredV1 {
    design:
        Option<(ExperimentDefinition, Vec<MetricDefinition>, BTreeMap<String, LabelDefinition>)>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    class_metrics: BTreeSet<String>,
    allocated_at: TimestampMs,
    coverage: Coverage,
    history: String,
}

impl RunCheckpoint {
    /// Reads the checkpoint with a name.
    ///
    /// # Errors
    /// [`Code::StateVersion`] if this program cannot read it. It must then stay as it is.
    pub fn read(checkpoints: &Checkpoints, name: &str) -> Result<Self, ClusterError> {
        let Some(bytes) = checkpoints.get(name) else { return Ok(Self::default()) };
        Self::decode(bytes).ok_or_else(|| {
            let detail = format!("This program cannot read the checkpoint {name}: upgrade it.");
            ClusterError::new(Code::StateVersion, detail, false)
        })
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let stored: StoredV1 = serde_json::from_slice(bytes.get(HEAD_BYTES..)?).ok()?;
        Some(Self {
            stage: Stage::of(bytes)?,
            design: stored.design.map(|(experiment, metrics, labels)| Design {
                experiment,
                metrics,
                labels,
                class_metrics: stored.class_metrics,
            }),
            allocated_at: stored.allocated_at,
            coverage: stored.coverage,
            history: History::decode(&stored.history).ok()?,
        })
    }

    /// Returns the stored form.
    pub fn encode(self) -> Result<Vec<u8>, ClusterError> {
        let class_metrics = self.design.iter().flat_map(|design| design.class_metrics.clone());
        let stored = StoredV1 {
            class_metrics: class_metrics.collect(),
            design: self.design.map(|design| (design.experiment, design.metrics, design.labels)),
            allocated_at: self.allocated_at,
            coverage: self.coverage,
            history: self.history.encode(),
        };
        let mut bytes = self.stage.head();
        serde_json::to_writer(&mut bytes, &stored)
            .map_err(|error| ClusterError::new(Code::Internal, error.to_string(), false))?;
        // No leader replaces a checkpoint that it cannot read, so it would end the run's results.
        Self::decode(&bytes).map(|_| bytes).ok_or_else(|| {
            let detail =
                "A member reported a value that no checkpoint can store: check the result.";
            ClusterError::new(Code::Internal, detail, false)
        })
    }

    /// Returns the units that the shards had.
    pub fn units(&self) -> u64 {
        self.coverage.shard_units.iter().copied().fold(0, u64::saturating_add)
    }

    /// Records that all rows of the run are gone.
    pub fn lose_rows(&mut self, kind: LossKind, now: TimestampMs) {
        let (shards, units) = ((0..SHARDS).collect(), Some(self.units()));
        self.coverage.losses.push(Loss { shards, units, ..Loss::new(kind, now) });
        self.coverage.shard_units.clear();
    }
}

/// Returns the name of the checkpoint of an experiment's run.
pub fn name_of(experiment: &ExperimentDefinition) -> String {
    format!("{PREFIX}{:016x}", experiment.run_id())
}

/// Returns whether homes keep the rows of a run. The checkpoint decides and not the state, so that
/// an archived experiment has its final result first, and no rollback revives deleted rows.
pub fn keeps_rows(checkpoints: &Checkpoints, experiment: &ExperimentDefinition) -> bool {
    let stage = checkpoints.get(&name_of(experiment)).and_then(|bytes| Stage::of(bytes));
    !stage.is_some_and(Stage::is_final)
}

#[cfg(test)]
mod tests {
    use verdict_experiments::coverage::NodeCoverage;

    use super::*;

    #[test]
    fn no_reported_time_makes_a_checkpoint_unreadable() {
        for time in [i64::MIN, i64::MAX].map(TimestampMs) {
            let mut checkpoint = RunCheckpoint::default();
            let Coverage { nodes, losses, .. } = &mut checkpoint.coverage;
            nodes.push(NodeCoverage { as_of: Some(time), ..NodeCoverage::default() });
            losses.push(Loss { since: Some(time), ..Loss::new(LossKind::NodeRemoved, time) });
            assert!(checkpoint.clone().encode().is_err());
            checkpoint.coverage.clamp_times();
            let bytes = checkpoint.clone().encode().unwrap();
            assert_eq!(RunCheckpoint::decode(&bytes), Some(checkpoint));
        }
    }
}
