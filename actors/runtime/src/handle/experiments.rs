//! The handle for experiments.

pub(crate) mod events;
pub(crate) mod export;
pub(crate) mod exposures;
mod proven_harms;
