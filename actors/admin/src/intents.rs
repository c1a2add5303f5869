//! Requests that change the catalogue, each with its route and the intent that it plans.
//!
//! The node that handles such a request and the leader that checks its signature must derive the
//! same intent, so both use these types.

mod changes;
mod learning;
mod rollouts;

pub use changes::{ChangeRequest, ExperimentRequest, ObjectChange};
pub use learning::LearningRequest;
pub use rollouts::{AnswerRequest, RolloutRequest};
