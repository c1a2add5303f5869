//! The endpoints that compute on the threads that decide.
//!
//! Rust compiles an async function in the crate that boxes its future. These endpoints are created
//! here and not in the table of routes, so that their handlers get this crate's optimisation.

use verdict_api as api;

pub use super::decisions::{DecideCall, Replay};
use super::route_table::Endpoint;
use super::{decisions, infer, ofrep, open_inference, openai, outcomes};

/// Returns the endpoint for decisions. It passes replays on to `replay`.
pub fn decide(replay: Replay) -> Endpoint {
    Endpoint::new(&api::DECIDE, move |services, request| decisions::post(services, request, replay))
}

/// Returns the endpoint for one flag.
pub fn evaluate_flag() -> Endpoint {
    Endpoint::new(&api::EVALUATE_FLAG, ofrep::post_flag)
}

/// Returns the endpoint for all flags.
pub fn evaluate_flags() -> Endpoint {
    Endpoint::new(&api::EVALUATE_FLAGS, ofrep::post_flags)
}

/// Returns the endpoint for a model's outputs.
pub fn infer() -> Endpoint {
    Endpoint::new(&api::INFER, infer::post_model)
}

/// Returns the endpoint for inference by the Open Inference Protocol.
pub fn tensor_infer() -> Endpoint {
    Endpoint::new(&api::TENSOR_INFER, open_inference::infer)
}

/// Returns the endpoint for embeddings in OpenAI's format.
pub fn openai_embeddings() -> Endpoint {
    Endpoint::new(&api::OPENAI_EMBEDDINGS, openai::embeddings)
}

/// Returns the endpoint for reported outcomes.
pub fn report_outcomes() -> Endpoint {
    Endpoint::new(&api::REPORT_OUTCOMES, outcomes::post_outcomes)
}
