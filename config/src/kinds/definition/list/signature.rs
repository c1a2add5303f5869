//! The author, the reason and the case of an entry that a reviewer adds.
//!
//! They are ordinary columns, so exports keep them, and they outlast the history. The state machine
//! writes them, so the resulting bytes must never change.

use super::{ListDefinition, ListDelta, ListEntry, Maintainer};
use crate::definition::is_cluster_author;

const AUTHOR: &str = "author";
const CASE: &str = "case";
/// The qualifiers that say where an entry came from, and not whom it means.
pub const SIGNATURE_COLUMNS: [&str; 2] = [AUTHOR, CASE];
/// The most characters of a change set's reason that each of its entries repeats.
const REASON_CHARS_MAX: usize = 200;

/// The origin of a patch.
#[derive(Debug, Clone, Copy, Default)]
pub struct Signature<'a> {
    /// The name of the key or person.
    pub author: &'a str,
    /// The reason of the change set.
    pub why: &'a str,
}

impl Signature<'_> {
    /// Returns the reason, unless it is the default of `admin list add`, which only repeats all values.
    fn reason(self) -> Option<String> {
        let is_default = self.why.starts_with("add ") && self.why.contains(" to list ");
        let reason: String = self.why.chars().take(REASON_CHARS_MAX).collect();
        (!is_default && !reason.trim().is_empty()).then(|| reason.trim().to_owned())
    }
}

impl ListEntry {
    /// Returns the comment of an entry that a resolved case adds.
    #[must_use]
    pub fn comment_of_case(case: u64, reviewer: &str, reason: &str) -> String {
        format!("case {case} by {reviewer}: {reason}")
    }

    /// Returns the number and the reviewer of the resolved case that added the entry.
    #[must_use]
    pub fn case(&self) -> Option<(u64, &str)> {
        let comment = self.comment.as_deref().filter(|_| self.expires.is_some())?;
        let (number, rest) = comment.strip_prefix("case ")?.split_once(" by ")?;
        Some((number.parse().ok()?, rest.split(':').next()?))
    }

    /// Returns whether a person has added the entry in a cluster.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        self.qualifiers.contains_key(AUTHOR) || self.case().is_some()
    }

    /// Replaces the case of an updated entry by that of the update.
    pub(super) fn take_case_of(&mut self, update: &Self) {
        if let Some(case) = update.qualifiers.get(CASE) {
            self.qualifiers.insert(CASE.to_owned(), case.clone());
        }
    }
}

impl ListDefinition {
    /// Writes their origin into the entries that a patch adds, if reviewers maintain the list.
    pub fn sign(&self, delta: &mut ListDelta, signature: Signature<'_>) {
        if self.managed_by != Some(Maintainer::Reviewers) {
            return;
        }

        let reason = signature.reason();
        for entry in delta.added.values_mut() {
            let mut author = signature.author.to_owned();
            // Only the cluster may sign for a reviewer.
            if let Some((case, reviewer)) = entry.case().filter(|_| is_cluster_author(&author)) {
                author = reviewer.to_owned();
                entry.qualifiers.insert(CASE.to_owned(), case.to_string());
            }
            entry.qualifiers.insert(AUTHOR.to_owned(), author);
            if entry.comment.is_none() {
                entry.comment.clone_from(&reason);
            }
        }
    }
}
