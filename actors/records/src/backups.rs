//! Backups of the whole cluster in the store: state, models, journals, windows, rows and outboxes.
//!
//! The leader asks each member for its part, and writes the manifest last. Keys lie apart from the
//! data, so that an erasure can reach every backup. A cluster changes only the backups that it owns.

pub(crate) mod adoption;
mod change_notes;
pub(crate) mod choice;
mod holds;
pub mod jobs;
pub(crate) mod journal_part;
pub(crate) mod keys;
mod lanes;
pub(crate) mod limited_flows;
mod making;
pub(crate) mod newest;
pub(crate) mod notes;
pub mod others;
mod overdue;
pub(crate) mod owners;
pub(crate) mod ownership;
pub(crate) mod part;
pub mod places;
pub(crate) mod region_messages;
mod region_tasks;
mod regions;
pub mod restore;
pub(crate) mod revocations;
pub(crate) mod rotation;
pub(crate) mod shared;
pub(crate) mod stored_notes;
pub mod succession;
pub(crate) mod unpacking;
pub(crate) mod verified;
mod verifying;
pub mod wrapping;
mod writing;
