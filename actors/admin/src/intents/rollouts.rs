//! Requests for the verbs of rollouts and for answers to their gates.

use verdict_api::{self as api, RouteCall};
use verdict_config::accepted::add_to_reason;
use verdict_config::definition::{GateAnswer, RolloutAction, Transition};
use verdict_consensus::experiments::Intent;
use verdict_consensus::rollouts::RolloutChange;

/// A verb of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutRequest {
    /// Key of the rollout.
    pub key: String,
    /// One of [`api::ROLLOUT_VERBS`].
    pub verb: RolloutAction,
    /// The arguments, as over HTTP.
    pub body: api::RolloutVerbRequest,
}

impl RolloutRequest {
    /// Returns the request of an author in the form from which nodes plan its change set.
    #[must_use]
    pub fn intent(&self, author: &str) -> Intent {
        let Self { key, verb, body } = self.clone();
        let transition = Transition {
            action: verb,
            reason: add_to_reason(&body.why, &body.accept),
            by: author.to_owned(),
            strategy: body.strategy,
            segment: body.segment,
            region: body.region,
            ..Transition::default()
        };
        let (request_id, expected_revision) = (body.request_id, body.expected_revision);
        Intent::Rollout(Box::new(RolloutChange { request_id, key, expected_revision, transition }))
    }

    /// Returns the call of the route.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        let parameters = api::RolloutVerbParameters { key: self.key.clone() };
        api::CHANGE_ROLLOUT.call(&parameters).verb(self.verb.as_str()).body(&self.body).into()
    }
}

/// An answer to a gate of a rollout.
#[derive(Debug, Clone, PartialEq)]
pub struct AnswerRequest {
    /// Key of the rollout.
    pub key: String,
    /// The arguments, as over HTTP.
    pub body: api::GateAnswerRequest,
}

impl AnswerRequest {
    /// Returns the request of an author in the form from which a cluster plans its change set.
    #[must_use]
    pub fn intent(&self, author: &str, cluster_id: &str) -> Intent {
        let Self { key, body } = self.clone();
        let mut answer = GateAnswer { gate: body.gate, value: body.value, ..GateAnswer::default() };
        if let Some(api::SignedAnswer { passed, at, signature }) = body.signed {
            let (cluster, signature) = (Some(cluster_id.to_owned()), Some(signature));
            answer = GateAnswer { passed, cluster, signature, at, ..answer };
        }
        let transition = Transition {
            action: RolloutAction::Answer,
            reason: body.why,
            by: author.to_owned(),
            answer: Some(answer),
            ..Transition::default()
        };
        let (request_id, expected_revision) = (body.request_id, None);
        Intent::Rollout(Box::new(RolloutChange { request_id, key, expected_revision, transition }))
    }

    /// Returns the call of the route.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        api::ANSWER_GATE
            .call(&api::GateAnswerParameters { key: self.key.clone() })
            .body(&self.body)
            .into()
    }
}
