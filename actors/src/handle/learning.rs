//! The handle for learning jobs.

pub(crate) mod checks;
pub mod sets;
