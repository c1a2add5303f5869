//! The records of retraining triggers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_monitoring::report::Retraining;

use crate::{Area, Role, Route, Typed};

/// The retraining triggers of all models.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct TriggerList {
    /// The models that the leader has judged, by name.
    pub models: BTreeMap<String, Retraining>,
    /// Parts of `trigger` objects that have no effect, in sentences.
    pub notes: Vec<String>,
}

/// `GET /v1/triggers`.
pub const TRIGGERS: Typed<(), (), TriggerList> =
    Route::get("/v1/triggers", "triggers", "Lists the records of retraining triggers.")
        .area(Area::Operating)
        .whole_scope(Role::Viewer)
        .returns("The state of each model.");
