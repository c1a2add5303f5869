//! The object `setting/experiments`: limits and holdouts for all experiments of a cluster.
//!
//! They are in the catalogue and not in a node's settings, so that every leader applies the same.

use serde::{Deserialize, Serialize};

use super::check::check_holdouts;
use super::{ARMS_MAX, Holdout, METRICS_MAX, SEGMENTS_MAX};
use crate::Faults;
use crate::kinds::definition::requirements::Requirements;
use crate::kinds::{FileFormat, FileSpelling, Kind, OwnershipPlace, Properties};
use crate::settings::Role;

/// The name of the setting.
pub const EXPERIMENT_POLICY_NAME: &str = "experiments";

/// Limits and global holdouts. A change affects no experiment that runs already.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ExperimentPolicy {
    /// The most running experiments, up to 1,000.
    pub running_max: usize,
    /// The most running experiments of one flow and its flags, up to 100.
    pub running_per_flow_max: usize,
    /// The most arms of an experiment, up to 32.
    pub arms_max: usize,
    /// The most metrics of an experiment, with those of its guardrails, up to 64.
    pub metrics_max: usize,
    /// The most segments of an experiment, up to 64.
    pub segments_max: usize,
    /// Holdouts that each experiment gets at its start.
    pub holdouts: Vec<Holdout>,
}

impl Default for ExperimentPolicy {
    fn default() -> Self {
        Self {
            running_max: 200,
            running_per_flow_max: 20,
            arms_max: ARMS_MAX,
            metrics_max: 20,
            segments_max: 50,
            holdouts: Vec::new(),
        }
    }
}

impl Kind for ExperimentPolicy {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        file: Some(FileSpelling { folder: "settings", format: FileFormat::Json }),
        ownership: OwnershipPlace::Nowhere,
        example: (EXPERIMENT_POLICY_NAME, r#"{"holdouts":[{"name":"year","share":2}]}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let mut check = Requirements::default();
        for (key, limit, most) in [
            ("running_max", self.running_max, 1_000),
            ("running_per_flow_max", self.running_per_flow_max, 100),
            ("arms_max", self.arms_max, ARMS_MAX),
            ("metrics_max", self.metrics_max, METRICS_MAX),
            ("segments_max", self.segments_max, SEGMENTS_MAX),
        ] {
            check.require(limit <= most, key, &format!("write at most {most}"));
        }
        check_holdouts(&self.holdouts, &mut check);
        check.finish()
    }
}
