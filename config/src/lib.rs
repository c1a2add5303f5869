//! Configuration by operators: node settings and the replicated catalogue, as pure types.
//!
//! The crate reads no clock, file, socket or random number. Text and time are arguments; typed
//! values, faults and evaluations are results. Every other crate of the workspace may depend on
//! this one, and it depends on none of them.

pub mod catalogue;
mod change_rejection;
pub mod code;
pub mod csv;
mod date;
mod encoding;
pub mod error_messages;
pub mod evaluation;
pub mod fault;
pub mod flags;
mod invisible;
pub mod kinds;
pub mod model;
pub mod name;
pub mod name_suggestions;
pub mod number;
pub mod ordered;
pub mod schema;
pub mod settings;
pub mod time;
pub mod value;

pub use change_rejection::ChangeRejection;
pub use code::Code;
pub use date::Date;
pub use evaluation::EvaluationVersion;
pub use fault::{Fault, Faults, summary, write_summary};
pub use invisible::is_invisible;
pub use kinds::{ObjectId, ObjectKind, ObjectName, ObjectType, definition};
pub use ordered::OrderedMap;
pub use schema::{Facts, Field, Presence, Schema};
pub use time::TimestampMs;
pub use value::{FieldType, Value};
