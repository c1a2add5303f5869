//! Velocity windows between members.

pub mod exact;
pub mod exchange;
pub(crate) mod imports;
pub(crate) mod links;
pub(crate) mod reports;
