//! The handle for velocity windows.

mod announcements;
pub(crate) mod backfill;
pub(crate) mod exact;
pub(crate) mod exchange;
pub(crate) mod imports;
mod members;
mod other_journals;
