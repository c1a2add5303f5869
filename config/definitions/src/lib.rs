//! Configuration by operators: node settings and the replicated catalogue, as pure types.
//!
//! The crate reads no clock, file, socket or random number. Text and time are arguments; typed
//! values, faults and evaluations are results. Every other crate of the workspace may depend on
//! this one, and it depends only on `verdict-values`, whose items it exports.

pub mod accepted;
pub mod catalogue;
mod change_rejection;
pub mod flat;
pub mod kinds;
pub mod settings;
mod time_zones;

pub use change_rejection::ChangeRejection;
pub use kinds::{FromText, ObjectId, ObjectKind, ObjectName, ObjectType, definition};
pub use time_zones::time_zone;
pub use verdict_values::*;
