//! The audit: every change and every reported access, in a chain of hashes.
//!
//! The state machine extends the chain, so it is equal on all members. The state holds only the newest
//! entries. It drops them when the leader reports that most voters have them in files.

mod entry;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::{ObjectKind, OrderedMap, TimestampMs};

pub use entry::{ACCESS_KIND, Entry, links};

use super::{Catalogue, HistoryEntry, Limits};
use crate::digest::ContentHash;

/// An access to data, as the node that served it reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedAccess {
    /// Identifies the access in a repeated report.
    pub id: String,
    /// The time by that node's clock.
    pub at: TimestampMs,
    /// The name of the key.
    pub author: String,
    /// The address of the request.
    pub address: Option<String>,
    /// The kind of access.
    pub op: String,
    /// What was accessed, without a unit or a sensitive value.
    pub subject: String,
}

/// A command of the leader. The first one begins the chain with the history that exists then. New
/// variants go at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditCommand {
    /// Sets the limits of the catalogue. The history follows them with the next change.
    Limits(Limits),
    /// Appends the oldest waiting accesses of a node.
    Accesses(u64, Vec<ReportedAccess>),
    /// Drops the entries before a position from the state.
    Stored(u64),
    /// Lets the entries before a position expire.
    Expired(u64),
}

/// The end of the chain.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Chain {
    /// The position of the oldest entry that has not expired.
    pub first: u64,
    /// The number of entries that were ever appended.
    pub end: u64,
    /// The hash of the newest entry.
    pub head: ContentHash,
    lines: OrderedMap<u64, Arc<str>>,
    /// The id of each node's newest access.
    reported: Arc<BTreeMap<u64, String>>,
}

/// The chain in a snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct ChainV1 {
    first: u64,
    end: u64,
    head: ContentHash,
    lines: Vec<(u64, String)>,
    reported: BTreeMap<u64, String>,
}

impl From<&Chain> for ChainV1 {
    fn from(chain: &Chain) -> Self {
        let lines = chain.lines.iter().map(|(at, line)| (*at, line.to_string())).collect();
        let reported = BTreeMap::clone(&chain.reported);
        Self { first: chain.first, end: chain.end, head: chain.head, lines, reported }
    }
}

impl From<ChainV1> for Chain {
    fn from(stored: ChainV1) -> Self {
        let mut lines = OrderedMap::default();
        stored.lines.into_iter().for_each(|(position, line)| lines.insert(position, line.into()));
        let reported = Arc::new(stored.reported);
        Self { first: stored.first, end: stored.end, head: stored.head, lines, reported }
    }
}

impl Chain {
    /// Returns the position of the oldest entry in the state. Older ones are only in files.
    #[must_use]
    pub fn stored(&self) -> u64 {
        self.lines.first().map_or(self.end, |(position, _)| *position)
    }

    /// Returns the lines that the state has in a range of positions.
    #[must_use]
    pub fn lines(&self, positions: std::ops::Range<u64>) -> String {
        positions.filter_map(|position| self.lines.get(&position)).map(|line| &**line).collect()
    }

    /// Returns the head that the chain had with `end` entries, if the state still shows it.
    #[must_use]
    pub fn head_at(&self, end: u64) -> Option<ContentHash> {
        if end == self.end {
            return Some(self.head);
        }
        Some(links(self.lines.get(&end)?.as_bytes())?.0)
    }

    pub(crate) fn push_change(&mut self, part: u32, change: &HistoryEntry) {
        self.push(Entry::of_change(part, change));
    }

    fn push(&mut self, entry: Entry) {
        let (line, hash) = Entry { previous: self.head, position: self.end, ..entry }.into_line();
        self.lines.insert(self.end, line.into());
        self.head = hash;
        self.end += 1;
    }
}

impl Catalogue {
    /// Returns the audit, once it has begun.
    #[must_use]
    pub const fn audit(&self) -> Option<&Chain> {
        self.audit.as_ref()
    }

    /// Returns the retention limits.
    #[must_use]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns an entry of the history by its revision and its position in the change set.
    #[must_use]
    pub fn history_entry(&self, key: (u64, u32)) -> Option<&Arc<HistoryEntry>> {
        self.history.entries.get(&key)
    }

    /// Returns the revision and position from which the history has every change of a kind, or of all.
    #[must_use]
    pub fn history_start(&self, kind: Option<ObjectKind>) -> Option<(u64, u32)> {
        let (&oldest, _) = self.history.entries.first()?;
        let dropped = self.history.dropped_patches_until;
        let has_gaps = dropped > 0 && kind.is_none_or(|kind| kind == ObjectKind::List);
        Some(if has_gaps { oldest.max((dropped + 1, 0)) } else { oldest })
    }

    /// Applies a command. It makes no revision, and leaves objects and history unchanged.
    pub(crate) fn apply_audit(&mut self, command: AuditCommand, log_index: u64) {
        let chain = self.audit.get_or_insert_with(|| {
            let mut chain = Chain::default();
            self.history.entries.iter().for_each(|(key, change)| chain.push_change(key.1, change));
            chain
        });
        match command {
            AuditCommand::Limits(limits) => self.limits = limits,
            AuditCommand::Accesses(node, accesses) => {
                // A node repeats its report if it got no response.
                let newest = chain.reported.get(&node);
                let known = accesses.iter().position(|access| Some(&access.id) == newest);
                for access in accesses.into_iter().skip(known.map_or(0, |last| last + 1)) {
                    Arc::make_mut(&mut chain.reported).insert(node, access.id.clone());
                    chain.push(Entry {
                        revision: self.revision,
                        log_index,
                        request_id: access.id,
                        at: access.at.to_string(),
                        author: access.author,
                        address: access.address,
                        why: format!("reported by node {node}"),
                        kind: ACCESS_KIND.to_owned(),
                        name: access.subject,
                        op: access.op,
                        ..Entry::default()
                    });
                }
            }
            AuditCommand::Stored(end) => {
                for position in chain.stored()..end.min(chain.end) {
                    chain.lines.remove(&position);
                }
            }
            AuditCommand::Expired(end) => chain.first = end.min(chain.stored()).max(chain.first),
        }
    }
}
