//! The handle for stored decisions.

pub mod events;
pub(crate) mod export;
pub mod links;
pub(crate) mod recorded_flow;
pub(crate) mod replay;
pub mod reviews;
pub mod samples;
pub mod screening;
pub mod search;
mod spellings;
pub mod unit_files;
pub(crate) mod units;
