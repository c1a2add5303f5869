//! Requests for change sets and for the steps of experiments.

use serde::{Deserialize, Serialize};
use verdict_api::{self as api, RouteCall};
use verdict_config::ObjectKind;
use verdict_config::accepted::add_to_reason;
use verdict_consensus::Op;
use verdict_consensus::experiments::{Intent, StateChange};

/// A step in the life cycle of an experiment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExperimentRequest {
    /// Key of the experiment.
    pub key: String,
    /// The step.
    pub verb: api::ExperimentVerb,
    /// The arguments, as over HTTP.
    pub body: api::ExperimentVerbRequest,
}

impl ExperimentRequest {
    /// Returns the request in the form from which nodes plan its change set.
    #[must_use]
    pub fn intent(&self) -> Intent {
        let api::ExperimentVerbRequest { request_id, why, arm, everyone, .. } = self.body.clone();
        let why = add_to_reason(&why, &self.body.accept);
        let key = self.key.clone();
        let state = self.verb.state();
        Intent::State(StateChange { request_id, why, key, state, arm, everyone })
    }

    /// Returns the call of the route.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        let parameters = api::ExperimentVerbParameters { key: self.key.clone() };
        api::CHANGE_EXPERIMENT.call(&parameters).verb(self.verb.as_str()).body(&self.body).into()
    }
}

/// A change set as a command builds it, with values that it can still edit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// Makes a retry harmless.
    pub request_id: String,
    /// Reason, for people.
    pub why: String,
    /// Only reports the effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The changes, applied whole or not at all.
    pub changes: Vec<ObjectChange>,
}

impl ChangeRequest {
    /// Returns the call of the route.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        RouteCall::from(api::CHANGE.call(&())).body(self)
    }
}

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectChange {
    /// Kind of the object.
    pub kind: ObjectKind,
    /// Name of the object.
    pub name: String,
    /// The operation.
    pub op: Op,
    /// Revision of the object's last change that the author knew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_revision: Option<u64>,
    /// Value of the object; only with `put`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<serde_json::Value>,
}
