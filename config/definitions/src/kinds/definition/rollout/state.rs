//! The progress of a rollout, and the way back from its promotion.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::{GateAnswer, ObjectValue, Transition};
use crate::TimestampMs;
use crate::flags::Percent;
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;

/// The progress of the rollout of the same name. The object's history is the timeline.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutState {
    /// The id of this run, below 2^53. It salts the assignment.
    pub run: u64,
    /// SHA-256 of the rollout's meaning. The state applies to no other one.
    pub definition_hash: String,
    /// SHA-256 of the challenger's objects, with models by their content.
    #[serde(default)]
    pub challenger_hash: String,
    /// Whether the flow had a label at the start, and the run does not end its shadow mode.
    /// The default guardrails depend on it.
    #[serde(default)]
    pub has_label: bool,
    /// Whether the challenger selects another model, for example by a flag.
    #[serde(default)]
    pub swaps_model: bool,
    /// Whether default steps follow the traffic, and the watch judges labels beside later rollouts.
    /// Runs that began before cluster version 13 keep the defaults of that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paced: bool,
    /// Whether listed guardrails add to the defaults. In runs that began before cluster version 14,
    /// they replace the defaults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adds_guardrails: bool,
    /// The releaser who put this value.
    pub author: String,
    /// SHA-256 that each object of the challenger, and each model that it needs, must have in the
    /// catalogue, by `kind/name`; null if it must not exist. `levels/FLOW` stands for a flow's thresholds.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub bases: IndexMap<String, Option<String>>,
    /// The phase.
    pub phase: RolloutPhase,
    /// What the controller may do.
    #[serde(default)]
    pub mode: RolloutMode,
    /// The position in the rollout's steps.
    pub step: u32,
    /// The number of changes of the traffic so far. Evidence is counted by epoch.
    pub epoch: u32,
    /// The first epoch whose evidence counts.
    #[serde(default)]
    pub evidence_from: u32,
    /// The start of the run.
    pub started_at: TimestampMs,
    /// The start of the epoch.
    pub since: TimestampMs,
    /// The split of the traffic. Without it, the catalogue's own objects serve alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// The approval of the next step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// The answers to the gates of this step.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub answers: IndexMap<String, GateAnswer>,
    /// The change that led to this state.
    pub last: Transition,
}

impl Kind for RolloutState {
    const PROPERTIES: Properties = Properties {
        title: "Rollout states",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        changed_only_by: Some("the controller and POST /v1/rollouts/{key}:VERB change this object"),
        restoration: Restoration::Never("records the progress of rollouts: use `abort`"),
        example: (
            "risk-2",
            r#"{"run":1,"definition_hash":"","author":"ann","phase":"registered","step":0,"epoch":0,"started_at":"2026-01-01T00:00:00Z","since":"2026-01-01T00:00:00Z","last":{"action":"start","reason":"ready","by":"ann","at":"2026-01-01T00:00:00Z"}}"#,
        ),
        ..Properties::PLAIN
    };
}

/// The phase of a rollout.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RolloutPhase {
    /// The rollout has begun.
    #[default]
    Registered,
    /// A quorum has the challenger ready.
    Distributed,
    /// The challenger has passed its tests.
    Validated,
    /// The challenger runs beside the champion.
    Shadow,
    /// The challenger decides for a share of the units.
    Canary,
    /// The challenger is promoted. The previous champion runs in shadow.
    Champion,
    /// The canary shrinks step by step.
    RollingBack,
    /// Terminal: the challenger stays, and the previous champion is retired.
    Completed,
    /// Terminal: the challenger is withdrawn.
    RolledBack,
    /// Terminal: the rollout could not go on.
    Failed,
}

/// What the controller may do.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum RolloutMode {
    /// Everything.
    #[default]
    Running,
    /// It takes no further step, but rolls back.
    Paused,
    /// Nothing.
    Frozen,
}

/// The split of the traffic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Traffic {
    /// The canary has the lowest positions up to this share, and the control as many of the
    /// highest.
    pub share: Percent,
    /// Whether the units of the share get both, and the catalogue's own objects decide.
    #[serde(default)]
    pub shadow: bool,
    /// The regions that split; all if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    /// Regions that have returned to the champion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_regions: Vec<String>,
    /// Segments that have returned to the champion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_segments: Vec<String>,
}

impl Traffic {
    /// Creates a split in all regions and segments.
    #[must_use]
    pub const fn new(share: Percent, shadow: bool) -> Self {
        Self {
            share,
            shadow,
            regions: Vec::new(),
            excluded_regions: Vec::new(),
            excluded_segments: Vec::new(),
        }
    }
}

/// An approval of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// The position of the step.
    pub step: u32,
    /// The releaser.
    pub by: String,
    /// The time.
    pub at: TimestampMs,
}

/// The objects that the promotion of the rollout of the same name replaced.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutUndo {
    /// Their values before the promotion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<ObjectValue>,
}

impl Kind for RolloutUndo {
    const PROPERTIES: Properties = Properties {
        title: "Objects replaced by rollouts",
        example: ("risk-2", "{}"),
        ..RolloutState::PROPERTIES
    };
}
