//! Retraining: training sets, their checks, the gates and the report.
//!
//! [`learn`] is the whole work of a job after its [`set::TrainingSet`] exists. It looks for suspect
//! labels, checks the set, splits it forward in time, trains a challenger and runs the gates. It
//! ends at the first of these steps that fails, and always returns a report.
//!
//! The crate is pure: the same task, champion and set give the same bytes on the same machine.
//!
//! The trade-off: the newest labels say most about a new fraud, and they are also the only fair
//! test. So the gates on labels judge the recipe without them, and the challenger then learns them.

mod answers;
mod bad_data;
mod checks;
mod coverage;
mod declines;
mod error;
mod fitting;
mod gates;
mod hidden_frauds;
mod learning;
mod origins;
mod pace;
mod policy;
mod report;
mod rows;
pub mod set;
mod split;
mod summary;
mod suspicion;
mod task;
mod traffic;

pub use checks::choose_limits;
pub use error::LearningError;
pub use learning::{Learned, REPLAY_SHARE, learn};
pub use policy::Policy;
pub use report::REPORT_BYTES_MAX;
pub use rows::RECENT_ROWS;
pub use summary::describe_full_reviews;
pub use task::{Task, default_definition};
