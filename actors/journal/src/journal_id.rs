//! The identity of a journal, by which copies, archives and backups name it.

use serde::{Deserialize, Serialize};

/// The identity of a journal: 48 bits of its master key's hash, and the node that wrote it. Node ids
/// alone repeat in a restored cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JournalId(pub u64);

impl JournalId {
    /// Returns the node in the ids of the journal's decisions.
    #[must_use]
    pub const fn node(self) -> u16 {
        self.0 as u16
    }

    /// Reads the text of an id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self).filter(|id| id.to_string() == text)
    }
}

impl std::fmt::Display for JournalId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}
