//! Retraining: training sets, their checks, the gates and the report.
//!
//! [`learn`] is the whole work of a job after its [`set::TrainingSet`] exists. It looks for suspect
//! labels, checks the set, splits it forward in time, trains a challenger and runs the gates. It
//! ends at the first of these steps that fails, and always returns a report.
//!
//! The crate is pure: the same task, champion and set give the same bytes on the same machine.
//!
//! The trade-off: the model that passes the gates is the model that serves. So it never learns the
//! newest rows, which test it. The next job does.

mod checks;
mod coverage;
mod error;
mod gates;
mod learning;
mod report;
mod rows;
pub mod set;
mod split;
mod suspicion;

pub use error::LearningError;
pub use learning::{Learned, Task, learn};
pub use report::REPORT_BYTES_MAX;
