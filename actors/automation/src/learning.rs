//! Learning between members: jobs, training sets, triggers and lineage.

pub(crate) mod job_board;
pub mod jobs;
pub mod lineage;
pub mod sets;
pub mod triggers;
