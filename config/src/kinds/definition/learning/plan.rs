//! What a releaser writes: when and how a model is retrained.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{DataPlan, LabelLimits, LearningGates, LearningMethod, MethodOptions};
use crate::kinds::{Kind, OwnershipPlace, Properties};
use crate::settings::Role;
use crate::time::DurationMs;

/// The retraining of one model; the file is `learning/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningDefinition {
    /// The model or alias that is retrained.
    pub learning: String,
    /// The flow whose decisions and labels train it.
    pub flow: String,
    /// The triggers that start a job; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub triggers: Option<Vec<String>>,
    /// The method.
    #[serde(default)]
    pub method: LearningMethod,
    /// The options of the method.
    #[serde(default)]
    pub options: MethodOptions,
    /// The rows of the set.
    #[serde(default)]
    pub data: DataPlan,
    /// The limits beyond which labels are suspect.
    #[serde(default)]
    pub labels: LabelLimits,
    /// The limits of jobs.
    #[serde(default)]
    pub budget: LearningBudget,
    /// What a challenger must pass before its rollout.
    #[serde(default)]
    pub gates: LearningGates,
    /// Keys of which one must approve a challenger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<String>,
    /// Keys of the challenger's rollout, such as `steps` and `guardrails`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub rollout: IndexMap<String, Json>,
}

impl Kind for LearningDefinition {
    const PROPERTIES: Properties = Properties {
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        ..Properties::PLAIN
    };
}

/// The limits of the jobs of one model.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningBudget {
    /// Jobs in a day of UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs_per_day: Option<u32>,
    /// Promotions in a day of UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotions_per_day: Option<u32>,
    /// Duration of a job's work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<DurationMs>,
    /// Memory of a job's process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_mib: Option<u64>,
    /// Size of a job's set and checkpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_mib: Option<u64>,
    /// Threads that compute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threads: Option<u32>,
}
