//! Learning between members: jobs, training sets, triggers and lineage.

pub mod attempt;
pub(crate) mod job_board;
pub mod jobs;
pub mod lineage;
pub mod sets;
mod status;
pub mod triggers;
