//! Counts, samples and metrics of decisions.

pub mod counts;
pub(crate) mod descriptions;
pub(crate) mod duties;
pub(crate) mod metrics_reporter;
pub mod monitor;
