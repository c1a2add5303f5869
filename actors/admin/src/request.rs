//! Requests of operators, and the HTTP route that handles each of them. Pure.
//!
//! Every request is also a route that automation calls with an API key. Both interfaces therefore
//! share permissions, audit and implementation. Path and role come from the route's declaration in
//! `verdict-api`. A route without a command of its own is called by [`Request::Call`].

use serde::{Deserialize, Serialize};
use verdict_api as api;
pub use verdict_api::RouteCall;
use verdict_config::ObjectKind;
use verdict_config::settings::Role;

use crate::transfer::Transfer;

mod learning;
mod payloads;
mod rollouts;

pub use learning::LearningRequest;
pub use payloads::{
    CallMethod, ChangeRequest, ExperimentRequest, GeneralCall, MemberRequest, ObjectChange,
    ObjectName, ResetTimeRequest, RollbackRequest, RotateRequest, RotationStep,
};
pub use rollouts::{AnswerRequest, RolloutRequest};

/// A request of an operator.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Returns the state of the node, its view of the cluster, and its served revision.
    Status {},
    /// Returns the members.
    Members {},
    /// Returns the history of changes, newest first.
    History {
        /// Limits the history to a kind.
        #[serde(default)]
        kind: Option<ObjectKind>,
        /// Limits the history to a name.
        #[serde(default)]
        name: Option<String>,
        /// Maximum number of entries of the page, 1 to 1,000.
        #[serde(default)]
        limit: Option<u32>,
        /// `next` of the previous page.
        #[serde(default)]
        cursor: Option<String>,
    },
    /// Returns the differences between two revisions.
    Diff {
        /// The older revision.
        from: u64,
        /// The newer revision; the present one, if absent.
        #[serde(default)]
        to: Option<u64>,
    },
    /// Returns the objects of a kind.
    Objects {
        /// The kind.
        kind: ObjectKind,
        /// Omits the values of the objects.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        names_only: bool,
    },
    /// Returns one object.
    Object {
        /// Kind of the object.
        kind: ObjectKind,
        /// Name of the object.
        name: String,
        /// The revision to read; the present one, if absent.
        #[serde(default)]
        revision: Option<u64>,
    },
    /// Applies a change set, or reports its effect.
    Change(ChangeRequest),
    /// Restores an older state, or reports the effect.
    Rollback(RollbackRequest),
    /// Takes a step in the life cycle of an experiment, or reports its effect.
    Experiment(ExperimentRequest),
    /// Applies a verb of a rollout, or reports its effect.
    Rollout(RolloutRequest),
    /// Answers a gate of a rollout.
    Answer(AnswerRequest),
    /// Applies a verb of a learning job or records a validation, or reports the effect.
    Learning(LearningRequest),
    /// Explains a decision.
    Explain {
        /// Id of the decision.
        id: String,
    },
    /// Returns the supervision tree.
    Actors {},
    /// Returns the nodes that store each model folder and large object.
    Blobs {},
    /// Returns the rejected admin requests of this node since its start, newest first.
    Refusals {},
    /// Sets the log level of a node for a limited time.
    LogLevel {
        /// Directives, for example `info,verdict_consensus=debug`; those of the settings, if
        /// absent.
        #[serde(default)]
        directives: Option<String>,
        /// Seconds until the directives of the settings apply again.
        #[serde(default)]
        for_s: Option<u64>,
        /// Only reports the effect.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        dry_run: bool,
    },
    /// Confirms the clock of the node that responds, if the node doubts it.
    ConfirmClock {
        /// Only reports the time of the clock.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        dry_run: bool,
    },
    /// Resets the time of the log after timestamps that were ahead of the true time.
    ResetTime(ResetTimeRequest),
    /// Creates a one-time token that lets a node join.
    Token {
        /// Validity in seconds.
        valid_s: u64,
        /// Whether the node becomes a voter.
        voter: bool,
        /// Reason, for people.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        why: Option<String>,
        /// Only reports the effect.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        dry_run: bool,
    },
    /// Makes a learner a voter.
    Promote(MemberRequest),
    /// Removes a member permanently.
    Remove(MemberRequest),
    /// Creates a token for a node that replaces a dead one. The replacement is one change, once the
    /// new node has caught up.
    Replace(MemberRequest),
    /// Removes a member permanently. A leader first transfers its leadership.
    Retire(MemberRequest),
    /// Drains the node that responds: it transfers leadership, finishes its work and stops.
    Drain {
        /// Only reports the effect.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        dry_run: bool,
    },
    /// Performs a step of a transfer of data that is too long for one call.
    Transfer(Transfer),
    /// Returns the nodes that have loaded a model's folder.
    Readiness {
        /// Content hash of the folder.
        content_hash: String,
    },
    /// Signs an operator's public key. The certificate lets its owner connect.
    Certify {
        /// Name of the key's object.
        name: String,
    },
    /// Signs the caller's public key with the current CA, and returns the trusted ones.
    Renew {},
    /// Returns the cluster's CAs, and each node's progress in a rotation.
    Authority {},
    /// Performs a step of a rotation of the CA, or reports its effect.
    Rotate(RotateRequest),
    /// Calls a route that has no command of its own. Request and response are JSON.
    Call(GeneralCall),
}

impl Request {
    /// Returns the command's name in logs and metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Status {} => "status",
            Self::Members {} => "members",
            Self::History { .. } => "history",
            Self::Diff { .. } => "diff",
            Self::Objects { .. } => "objects",
            Self::Object { .. } => "object",
            Self::Change(_) => "change",
            Self::Rollback(_) => "rollback",
            Self::Experiment(_) => "experiment",
            Self::Rollout(_) => "rollout",
            Self::Answer(_) => "answer",
            Self::Learning(_) => "learning",
            Self::Explain { .. } => "explain",
            Self::Actors {} => "actors",
            Self::Blobs {} => "blobs",
            Self::Refusals {} => "refusals",
            Self::LogLevel { .. } => "log_level",
            Self::ConfirmClock { .. } => "confirm_clock",
            Self::ResetTime(_) => "reset_time",
            Self::Token { .. } => "token",
            Self::Promote(_) => "promote",
            Self::Remove(_) => "remove",
            Self::Replace(_) => "replace",
            Self::Retire(_) => "retire",
            Self::Drain { .. } => "drain",
            Self::Certify { .. } => "certify",
            Self::Renew {} => "renew",
            Self::Authority {} => "authority",
            Self::Rotate(_) => "rotate",
            Self::Transfer(_) => "transfer",
            Self::Readiness { .. } => "readiness",
            Self::Call(_) => "call",
        }
    }

    /// Returns the declaration of the route that handles the request. Only the node knows the one of
    /// a general call.
    #[must_use]
    pub const fn declaration(&self) -> Option<&'static api::Route> {
        Some(match self {
            Self::Status {} => &api::STATUS.route,
            Self::Members {} => &api::MEMBERS.route,
            Self::History { .. } => &api::HISTORY.route,
            Self::Diff { .. } => &api::DIFFERENCES.route,
            Self::Objects { .. } => &api::LIST_OBJECTS.route,
            Self::Object { .. } => &api::GET_OBJECT.route,
            Self::Explain { .. } => &api::GET_DECISION.route,
            Self::Actors {} => &api::ACTORS.route,
            Self::Blobs {} => &api::BLOBS.route,
            Self::Refusals {} => &api::REFUSALS.route,
            Self::Readiness { .. } => &api::GET_MODEL.route,
            Self::Change(_) => &api::CHANGE.route,
            Self::Rollback(_) => &api::ROLLBACK.route,
            Self::Experiment(_) => &api::CHANGE_EXPERIMENT.route,
            Self::Rollout(_) => &api::CHANGE_ROLLOUT.route,
            Self::Answer(_) => &api::ANSWER_GATE.route,
            Self::Learning(request) => request.declaration(),
            Self::LogLevel { .. } => &api::SET_LOG_LEVEL.route,
            Self::ConfirmClock { .. } => &api::CONFIRM_CLOCK.route,
            Self::ResetTime(_) => &api::RESET_TIME.route,
            Self::Token { .. } => &api::MAKE_TOKEN.route,
            Self::Promote(_) | Self::Remove(_) | Self::Replace(_) | Self::Retire(_) => {
                &api::CHANGE_MEMBER.route
            }
            Self::Drain { .. } => &api::DRAIN.route,
            Self::Certify { .. } => &api::CERTIFY.route,
            // Every operator needs renewals to stay able to connect.
            Self::Renew {} => &api::RENEW_CERTIFICATE.route,
            Self::Authority {} => &api::AUTHORITY.route,
            Self::Rotate(_) => &api::ROTATE_AUTHORITY.route,
            Self::Transfer(step) => step.declaration(),
            Self::Call(_) => return None,
        })
    }

    /// Returns the weakest role that may send the request. The content of a change set may need a
    /// stronger one, and so may the route of a general call.
    #[must_use]
    pub fn required_role(&self) -> Role {
        match self {
            Self::Transfer(step) => step.required_role(),
            _ => self.declaration().and_then(|route| route.access.role()).unwrap_or(Role::Decider),
        }
    }

    /// Checks whether the request changes something, so that a repetition must be harmless.
    #[must_use]
    pub fn writes(&self) -> bool {
        if let Self::Call(call) = self {
            return !call.is_read();
        }
        matches!(
            self,
            Self::Change(_)
                | Self::Rollback(_)
                | Self::Experiment(_)
                | Self::Rollout(_)
                | Self::Answer(_)
                | Self::Learning(_)
                | Self::LogLevel { .. }
                | Self::ConfirmClock { .. }
                | Self::ResetTime(_)
                | Self::Token { .. }
                | Self::Promote(_)
                | Self::Remove(_)
                | Self::Replace(_)
                | Self::Retire(_)
                | Self::Drain { .. }
                | Self::Rotate(_)
                | Self::Transfer(_)
        )
    }

    /// Checks whether another node may receive the request while the first one's result is unknown.
    #[must_use]
    pub fn may_be_repeated(&self) -> bool {
        if let Self::Call(call) = self {
            return call.is_read() || call.has_request_id();
        }
        // Each node has a clock of its own.
        !matches!(
            self,
            Self::Token { .. } | Self::Replace(_) | Self::Drain { .. } | Self::ConfirmClock { .. }
        )
    }

    /// Checks whether only the node of the previous response can continue, because it holds the
    /// transfer.
    #[must_use]
    pub const fn continues_transfer(&self) -> bool {
        matches!(self, Self::Transfer(step) if !matches!(step, Transfer::Begin { .. }))
    }

    /// Returns the call of the HTTP route that handles the request.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        match self {
            Self::Status {} => api::STATUS.call(&Default::default()).into(),
            Self::Members {} => api::MEMBERS.call(&Default::default()).into(),
            Self::Actors {} => api::ACTORS.call(&()).into(),
            Self::Blobs {} => api::BLOBS.call(&()).into(),
            Self::Refusals {} => api::REFUSALS.call(&()).into(),
            Self::Authority {} => api::AUTHORITY.call(&()).into(),
            Self::History { kind, name, limit, cursor } => {
                let (name, cursor) = (name.clone(), cursor.clone());
                let limit = limit.map(u64::from);
                api::HISTORY
                    .call(&api::HistoryFilter { kind: *kind, name, limit, cursor, bodies: None })
                    .into()
            }
            Self::Diff { from, to } => {
                api::DIFFERENCES.call(&api::DifferenceParameters { from: *from, to: *to }).into()
            }
            Self::Objects { kind, names_only } => {
                let bodies = names_only.then_some(false);
                let parameters =
                    api::ObjectListParameters { kind: *kind, revision: None, bodies, export: None };
                api::LIST_OBJECTS.call(&parameters).into()
            }
            Self::Object { kind, name, revision } => {
                let (name, revision) = (name.clone(), *revision);
                api::GET_OBJECT.call(&api::ObjectParameters { kind: *kind, name, revision }).into()
            }
            // The signed form of a change set has a type of its own.
            Self::Change(change) => RouteCall::from(api::CHANGE.call(&())).body(change),
            Self::Rollback(rollback) => api::ROLLBACK.call(&()).body(rollback).into(),
            Self::Experiment(request) => request.route(),
            Self::Rollout(request) => request.route(),
            Self::Answer(request) => request.route(),
            Self::Learning(request) => request.route(),
            Self::Explain { id } => api::GET_DECISION
                .call(&api::DecisionParameters { key: id.clone(), detail: None })
                .into(),
            Self::LogLevel { directives, for_s, dry_run } => api::SET_LOG_LEVEL
                .call(&Default::default())
                .body(&api::LogLevelRequest {
                    directives: directives.clone(),
                    for_s: *for_s,
                    dry_run: *dry_run,
                })
                .into(),
            Self::ConfirmClock { dry_run } => {
                let dry_run = dry_run.then_some(true);
                api::CONFIRM_CLOCK.call(&api::DryRunParameters { dry_run }).body(&()).into()
            }
            Self::ResetTime(request) => {
                api::RESET_TIME.call(&Default::default()).body(request).into()
            }
            Self::Token { valid_s, voter, why, dry_run } => api::MAKE_TOKEN
                .call(&Default::default())
                .body(&api::TokenRequest {
                    valid_s: *valid_s,
                    voter: *voter,
                    why: why.clone(),
                    dry_run: *dry_run,
                })
                .into(),
            Self::Promote(request) => request.route(api::MemberAction::Promote),
            Self::Remove(request) => request.route(api::MemberAction::Remove),
            Self::Replace(request) => request.route(api::MemberAction::Replace),
            Self::Retire(request) => request.route(api::MemberAction::Drain),
            Self::Drain { dry_run } => api::DRAIN
                .call(&Default::default())
                .body(&api::DrainRequest { dry_run: *dry_run })
                .into(),
            Self::Transfer(step) => step.route(),
            Self::Readiness { content_hash } => {
                let name = content_hash.clone();
                api::GET_MODEL.call(&api::ModelParameters { name }).verb("readiness").into()
            }
            Self::Certify { name } => {
                api::CERTIFY.call(&()).body(&api::CertificateRequest { name: name.clone() }).into()
            }
            Self::Renew {} => {
                RouteCall::from(api::RENEW_CERTIFICATE.call(&())).body(&serde_json::Map::new())
            }
            Self::Rotate(RotateRequest { step, request_id, why, dry_run }) => {
                let parameters = api::RotationParameters { step: *step };
                api::ROTATE_AUTHORITY
                    .call(&parameters)
                    .body(&api::RotationRequest {
                        request_id: request_id.clone(),
                        why: why.clone(),
                        dry_run: *dry_run,
                    })
                    .into()
            }
            Self::Call(call) => call.route(),
        }
    }
}
