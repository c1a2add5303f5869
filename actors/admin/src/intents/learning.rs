//! Requests for the verbs of learning jobs and for validations.

use verdict_api::{self as api, JobVerb, RouteCall};
use verdict_consensus::experiments::Intent;
use verdict_consensus::learning::{LearningChange, Verb};

/// A request that changes a job or a validation. Each `body` is as over HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LearningRequest {
    /// Starts a job.
    Start {
        /// The arguments.
        body: api::JobStartRequest,
    },
    /// Applies a verb to a job.
    Job {
        /// The job's id.
        id: String,
        /// The verb.
        verb: JobVerb,
        /// The arguments.
        body: api::JobVerbRequest,
    },
    /// Records a validation.
    Validate {
        /// The arguments.
        body: api::ValidationRequest,
    },
}

impl LearningRequest {
    /// Returns the request id, the reason, and whether the request is a dry run.
    fn head(&self) -> (&str, &str, bool) {
        match self {
            Self::Start { body } => (&body.request_id, &body.why, body.dry_run),
            Self::Job { body, .. } => (&body.request_id, &body.why, body.dry_run),
            Self::Validate { body } => (&body.request_id, &body.why, body.dry_run),
        }
    }

    /// Returns the reason.
    #[must_use]
    pub fn why(&self) -> &str {
        self.head().1
    }

    /// Returns whether the request only reports its effect.
    #[must_use]
    pub fn is_dry_run(&self) -> bool {
        self.head().2
    }

    /// Returns the request of an author in the form from which nodes plan its change set.
    #[must_use]
    pub fn intent(&self, author: &str) -> Intent {
        let verb = match self.clone() {
            Self::Start { body } if body.rebuild => Verb::Rebuild(body.model),
            Self::Start { body } => Verb::Start(body.model),
            Self::Job { id, verb: JobVerb::Cancel, .. } => Verb::Cancel(id),
            Self::Job { id, verb: JobVerb::Approve, .. } => Verb::Approve(id),
            Self::Job { id, verb: JobVerb::Release, .. } => Verb::Release(id),
            Self::Validate { body } => {
                Verb::Validate { version: body.model, until: body.until, findings: body.findings }
            }
        };
        let (request_id, why) = (self.head().0.to_owned(), self.why().to_owned());
        Intent::Learning(Box::new(LearningChange { request_id, why, by: author.to_owned(), verb }))
    }

    /// Returns the call of the route.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        match self {
            Self::Start { body } => api::START_JOB.call(&()).body(body).into(),
            Self::Job { id, verb, body } => api::CHANGE_JOB
                .call(&api::JobVerbParameters { key: id.clone() })
                .verb(verb.as_str())
                .body(body)
                .into(),
            Self::Validate { body } => api::VALIDATE_MODEL.call(&()).body(body).into(),
        }
    }
}
