//! The duties of the leader for experiments.

pub(crate) mod allocation;
pub(crate) mod checkpoints;
