//! The duties of rollouts, learning and monitoring.

pub(crate) mod erased_rows;
pub(crate) mod jobs;
pub(crate) mod labels;
pub(crate) mod learning;
pub(crate) mod list_secrets;
pub(crate) mod model_health;
pub(crate) mod rollouts;
pub(crate) mod suites;
pub(crate) mod tallies;
