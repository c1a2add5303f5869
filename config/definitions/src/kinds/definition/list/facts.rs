//! The maintainers of lists, and the parts of a list that no change of configuration may alter.
//!
//! A publisher's edition and a reviewer's block are facts. A file or an earlier revision has only an
//! old copy of them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{ListDefinition, ListEntry};
use crate::time::DurationMs;

/// The writer of a list's entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Maintainer {
    /// The catalogue folder. The entries are configuration.
    Folder,
    /// A publisher, whose editions arrive by imports.
    Publisher,
    /// People who add and remove single entries.
    Reviewers,
}

/// Returns each name of an imported entry with the entry's id. Entries that people have added have no id.
fn list_names(entry: &ListEntry) -> Vec<(String, String)> {
    let Some(id) = entry.qualifiers.get("id") else { return Vec::new() };
    let cells = ["aliases", "weak_aliases"].map(|column| entry.qualifiers.get(column));
    let aliases = cells.into_iter().flatten().flat_map(|cell| cell.split(';'));

    let names = aliases.chain([entry.value.as_str()]).map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    names.map(|name| (id.trim().to_owned(), name.to_owned())).collect()
}

impl ListDefinition {
    /// Returns the maintainer if that is a publisher or reviewers.
    #[must_use]
    pub fn outside_maintainer(&self) -> Option<Maintainer> {
        self.managed_by.filter(|maintainer| *maintainer != Maintainer::Folder)
    }

    /// Returns whether a deletion would lose entries of a publisher or of reviewers.
    #[must_use]
    pub fn has_facts(&self) -> bool {
        self.outside_maintainer().is_some() && !self.entries.is_empty()
    }

    /// Returns whether the list has what every import writes: a date, and ids.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        let has_id = |entry: ListEntry| entry.qualifiers.contains_key("id");
        self.published.is_some() && self.entries.get(0).is_some_and(has_id)
    }

    /// Returns whether the entries come from a publisher, whether the list declares that or not.
    #[must_use]
    pub fn is_published(&self) -> bool {
        self.managed_by.map_or_else(|| self.is_imported(), |by| by == Maintainer::Publisher)
    }

    /// Computes the value of `checksum`. Files and clusters store it, so the rule is fixed.
    #[must_use]
    pub fn compute_checksum(&self) -> String {
        let mut hasher = Sha256::new();
        hasher.update(self.published.map(|date| date.to_string()).unwrap_or_default());
        hasher.update(self.published_at.map(|at| at.to_string()).unwrap_or_default());

        // A merge keeps the entries that people have added. These have no id.
        for entry in self.entries.iter().filter(|entry| entry.qualifiers.contains_key("id")) {
            // A CSV file has its own order of columns, no empty qualifiers and no spaces around a cell.
            let cells = entry.qualifiers.iter().map(|(name, cell)| (name, cell.trim()));
            let cells: BTreeMap<_, _> = cells.filter(|(_, cell)| !cell.is_empty()).collect();
            let row = (entry.value.trim(), entry.expires, cells);
            hasher.update(serde_json::to_vec(&row).unwrap_or_default());
        }
        format!("sha256-{}", hex::encode(hasher.finalize()))
    }

    /// Orders two editions by their days, and then by their times. `Equal` means that nothing orders them.
    /// An earlier time also wins over a later day, because a person can give old files any day.
    #[must_use]
    pub fn compare_edition(&self, present: &Self) -> Ordering {
        let end_of_day = present.reaches_age(DurationMs(0));
        let by_time = match (self.published_at, present.published_at) {
            (Some(own), Some(last)) => own.cmp(&last),
            // A list from several files has the day of the oldest file.
            (Some(own), None) if end_of_day.is_some_and(|end| own >= end) => Ordering::Greater,
            _ => Ordering::Equal,
        };
        if by_time.is_lt() {
            return Ordering::Less;
        }
        self.published.cmp(&present.published).then(by_time)
    }

    /// Describes a name that this import would delist although it may be the older edition.
    /// With `shrinks_to`, a person has accepted such a loss.
    #[must_use]
    pub fn find_unordered_loss(&self, present: &Self) -> Option<String> {
        let is_other_import = self.checksum.is_some() && self.checksum != present.checksum;
        let is_unordered = self.compare_edition(present).is_eq();
        if !is_other_import || !is_unordered || self.shrinks_to.is_some() {
            return None;
        }

        let kept: BTreeSet<_> = self.entries.iter().flat_map(|entry| list_names(&entry)).collect();
        let mut listed = present.entries.iter().flat_map(|entry| list_names(&entry));
        let (id, name) = listed.find(|named| !kept.contains(named))?;
        Some(format!("lose {name:?} (id {id}) to files of the same day that state no later time"))
    }

    /// Returns whether this value would take an edition back. People may correct a date that they typed.
    #[must_use]
    pub fn is_older_than(&self, present: &Self) -> bool {
        self.compare_edition(present).is_lt()
            && (present.managed_by == Some(Maintainer::Publisher)
                || present.is_imported()
                || (self.published.is_some() && self.entries != present.entries))
    }

    /// Returns this declaration with the edition of another list.
    #[must_use]
    pub fn with_edition_of(&self, present: &Self) -> Self {
        Self {
            entries: present.entries.clone(),
            published: present.published,
            published_at: present.published_at,
            checksum: present.checksum.clone(),
            shrinks_to: present.shrinks_to,
            // An import can set the age too, and its loss would end the alert `list_stale`.
            max_age: self.max_age.or(present.max_age),
            ..self.clone()
        }
    }

    /// Returns what a change of configuration to this value makes of the present list. `None` means
    /// that the entries are configuration too.
    #[must_use]
    pub fn keep_facts(&self, present: &Self) -> Option<Self> {
        // A file that names no maintainer may be older than the declaration.
        let managed_by = self.managed_by.or(present.outside_maintainer());
        let wanted = Self { managed_by, ..self.clone() };

        match managed_by {
            Some(Maintainer::Folder) => None,
            Some(Maintainer::Publisher) => Some(wanted.with_edition_of(present)),
            Some(Maintainer::Reviewers) => {
                Some(Self { entries: present.entries.clone(), ..wanted })
            }
            None => self.is_older_than(present).then(|| wanted.with_edition_of(present)),
        }
    }

    /// Returns " of " with the edition's day and time, or nothing for a list without a date.
    #[must_use]
    pub fn describe_date(&self) -> String {
        let day = self.published.map(|date| format!(" of {date}")).unwrap_or_default();
        let time = self.published_at.map(|at| format!(" ({at})")).unwrap_or_default();
        day + &time
    }

    /// Names the entries that [`Self::keep_facts`] has kept, for a sentence with "keeps".
    #[must_use]
    pub fn describe_facts(&self) -> String {
        let date = self.describe_date();
        match self.managed_by {
            Some(Maintainer::Reviewers) => "the entries of its reviewers".to_owned(),
            Some(Maintainer::Publisher) => format!("its publisher's edition{date}"),
            _ => format!("its newer edition{date}"),
        }
    }

    /// Describes how people change these entries.
    #[must_use]
    pub const fn describe_maintenance(&self) -> &'static str {
        match self.managed_by {
            Some(Maintainer::Reviewers) => "change them with `verdict admin list add` and `remove`",
            _ => "load another with `verdict import sanctions --list`",
        }
    }
}
