//! Retraining: training sets, their checks, the gates and the report.

pub mod set;
