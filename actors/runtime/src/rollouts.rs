//! This node's evidence for rollouts, and its queue of shadow runs.

pub(crate) mod copy_progress;
pub(crate) mod shadow_queue;
pub mod tallies;
pub(crate) mod wanted_reviews;
