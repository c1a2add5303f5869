//! The author, the reason and the case of an entry that a reviewer adds.
//!
//! They are ordinary columns, so exports keep them, and they outlast the history. The state machine
//! writes them, so the resulting bytes must never change.

use super::{ListDefinition, ListDelta, ListEntry, Maintainer};
use crate::definition::is_cluster_author;

pub(super) const AUTHOR: &str = "author";
pub(super) const CASE: &str = "case";
/// The qualifier that names the unit whose value an entry is. So two units with one account have two entries.
pub const LISTED_UNIT: &str = "listed_unit";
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
    pub(super) fn reason(self) -> Option<String> {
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

    /// Returns the flow and the hash of the unit whose value this is.
    #[must_use]
    pub fn listed_unit(&self) -> Option<(&str, &str)> {
        self.qualifiers.get(LISTED_UNIT)?.split_once('/')
    }

    /// Marks the entry as a value of a unit, which its reinstatement removes.
    pub fn set_listed_unit(&mut self, flow: &str, unit_hash: &str) {
        self.qualifiers.insert(LISTED_UNIT.to_owned(), format!("{flow}/{unit_hash}"));
    }

    /// Names the reviewer and the case in an entry that the cluster adds.
    pub fn set_reviewer(&mut self, reviewer: &str, case: Option<u64>) {
        self.qualifiers.insert(AUTHOR.to_owned(), reviewer.to_owned());
        self.qualifiers.extend(case.map(|case| (CASE.to_owned(), case.to_string())));
    }

    /// Returns whether a resolved case or a termination has added the entry.
    #[must_use]
    pub fn is_of_review(&self) -> bool {
        self.case().is_some() || self.listed_unit().is_some()
    }

    /// Returns whether a person has added the entry in a cluster.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        self.qualifiers.contains_key(AUTHOR) || self.case().is_some()
    }

    /// Replaces the case of an updated entry by that of the update.
    pub(super) fn take_case_of(&mut self, update: &Self) {
        // A termination also names its reviewer.
        let columns: &[&str] =
            if update.listed_unit().is_some() { &SIGNATURE_COLUMNS } else { &[CASE] };
        for column in columns {
            if let Some(text) = update.qualifiers.get(*column) {
                self.qualifiers.insert((*column).to_owned(), text.clone());
            }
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
            } else if is_cluster_author(&author) && entry.qualifiers.contains_key(AUTHOR) {
                continue;
            }
            entry.qualifiers.insert(AUTHOR.to_owned(), author);
            if entry.comment.is_none() {
                entry.comment.clone_from(&reason);
            }
        }
    }
}
