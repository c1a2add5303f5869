//! The routes of rollouts.

pub(crate) mod recounts;
pub(crate) mod reports;
pub(crate) mod verbs;
