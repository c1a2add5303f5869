//! The duties that keep records safe, apart from those of copies and backups.

pub(crate) mod archive;
pub(crate) mod compaction;
pub(crate) mod doubles;
pub(crate) mod outbox;
pub(crate) mod records;
pub(crate) mod replacements;
