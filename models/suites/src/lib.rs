//! Test suites of models.
//!
//! [`run`] takes a suite, its tables and one or two [`Scorer`]s, and returns a list of checks. The
//! crate is pure and its seeds are fixed. So a laptop and a node get the same checks from the same
//! scores, apart from times.
//!
//! A test that lacks rows, a column or a score has the status `not_run`, and the suite does not pass.

mod behaviour;
mod champion;
mod check;
mod data;
mod folder;
mod groups;
pub mod paired;
mod quality;
mod result;
mod runner;
mod scorer;

pub use data::ROWS_MAX;
pub use result::{blocks, conclude, not_run, suite_hash, summary, table_hash};
pub use runner::{Champion, Tables, run};
pub use scorer::Scorer;
