//! Backups of the whole cluster in the store: state, models, journals, windows, rows and outboxes.
//!
//! The leader asks each member for its part, and writes the manifest last. Keys lie apart from the
//! data, so that an erasure can reach every backup.

pub(crate) mod choice;
pub mod jobs;
pub(crate) mod journal_part;
pub(crate) mod keys;
mod lanes;
mod making;
pub(crate) mod newest;
pub(crate) mod notes;
pub(crate) mod part;
pub mod places;
pub mod restore;
pub(crate) mod rotation;
pub(crate) mod shared;
pub(crate) mod verified;
