//! The verbs of an experiment's life cycle.

pub(crate) mod exposures;
pub(crate) mod results;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::definition::ExperimentState;

use crate::{Area, ChangeResponse, Deadline, Role, Route, Typed, is_false};

/// A step in the life cycle of an experiment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExperimentVerb {
    /// Starts a draft, or resumes a paused experiment.
    Start,
    /// Assigns no unit until the next start.
    Pause,
    /// Ends the assignment for good.
    Stop,
    /// Gives one arm to all units.
    Ship,
    /// Deletes the rows of units.
    Archive,
}

impl ExperimentVerb {
    /// Every verb.
    pub const ALL: [Self; 5] = [Self::Start, Self::Pause, Self::Stop, Self::Ship, Self::Archive];

    /// Returns the verb as written in paths.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Pause => "pause",
            Self::Stop => "stop",
            Self::Ship => "ship",
            Self::Archive => "archive",
        }
    }

    /// Returns the state after the step.
    #[must_use]
    pub const fn state(self) -> ExperimentState {
        match self {
            Self::Start => ExperimentState::Running,
            Self::Pause => ExperimentState::Paused,
            Self::Stop => ExperimentState::Stopped,
            Self::Ship => ExperimentState::Shipped,
            Self::Archive => ExperimentState::Archived,
        }
    }
}

/// The experiment and the verb.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentVerbParameters {
    /// The experiment's key, and `:start`, `:pause`, `:stop`, `:ship` or `:archive`.
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]{0,63}:(start|pause|stop|ship|archive)$"))]
    pub key: String,
}

/// A request for a step in the life cycle of an experiment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExperimentVerbRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// The findings in spite of which the change goes ahead, such as `refuses_requests`. The history
    /// adds them to the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub accept: Vec<String>,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
    /// With `:ship`: the arm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arm: Option<String>,
    /// With `:ship`: confirms that the arm also applies outside the experiment's targeting and
    /// regions.
    #[serde(default, skip_serializing_if = "is_false")]
    pub everyone: bool,
}

/// A step in the life cycle of an experiment.
pub const CHANGE_EXPERIMENT: Typed<ExperimentVerbParameters, ExperimentVerbRequest, ChangeResponse> = Route::post(
    "/v1/experiments/{key}",
    "change_experiment",
    "Starts, pauses, stops, ships or archives an experiment.",
)
.describe(
    "Each verb is one change set. `:ship` also changes the flags, the alias or the flow that the arm \
     sets, and one rollback undoes all of it.",
)
.area(Area::Changing)
.role(Role::Releaser)
.deadline(Deadline::Activation)
.parameters()
.body()
.returns("The result; or, with `dry_run`, the effect.")
.refuses(&[404, 409, 422]);
