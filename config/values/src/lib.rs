//! The part of the configuration that a decision reads: values, schemas, times, flags and codes.
//!
//! `verdict-config` exports all of it. It is a crate of its own so that it can be optimised without
//! the parsers and schemas of the catalogue, which are several times larger and run only at a change.

pub mod broken_text;
pub mod cell;
pub mod code;
pub mod countries;
pub mod csv;
mod date;
pub mod encoding;
pub mod error_messages;
pub mod evaluation;
mod excerpt;
pub mod fault;
pub mod flags;
mod invisible;
pub mod matching;
pub mod model;
pub mod name;
pub mod name_suggestions;
mod normal_form;
pub mod number;
pub mod ordered;
pub mod party;
mod party_links;
pub mod personal;
pub mod schema;
pub mod time;
pub mod value;

pub use code::Code;
pub use date::Date;
pub use evaluation::EvaluationVersion;
pub use fault::{Fault, Faults, summary, write_summary};
pub use invisible::is_invisible;
pub use normal_form::{NormalForm, any_query_term, email_domain, without_query};
pub use ordered::OrderedMap;
pub use schema::{EmptyText, Facts, Field, Presence, Schema};
pub use time::TimestampMs;
pub use value::{FieldType, Value};
