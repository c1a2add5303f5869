//! The notes of erasures in the store. Every function blocks.
//!
//! A restored cluster writes `erasures-CLUSTER/`, because an earlier release that runs beside it applies
//! every note in `erasures/` to its own backups.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_experiments::event::UnitId;
use verdict_journal::{ErasureNote, JournalId};

use super::ownership::Ownership;
use super::places::{Places, Step, time_of};

const FOLDER: &str = "erasures";

/// The content of a note's object.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredNote {
    pub unit: Option<UnitId>,
    pub ordered: TimestampMs,
    pub note: ErasureNote,
    /// The cluster that erased the unit. A note of an earlier release has none, and holds for all.
    pub cluster_id: Option<String>,
}

/// The name of a note's object, and its parts.
#[derive(PartialEq)]
pub(crate) struct NoteName {
    pub object: String,
    /// The author, if it is a restored cluster.
    pub cluster_id: Option<String>,
    pub journal: JournalId,
    pub written_at: Option<TimestampMs>,
}

impl NoteName {
    fn parse(object: &str) -> Option<Self> {
        let mut parts = object.strip_prefix(FOLDER)?.split('/');
        Some(Self {
            object: object.to_owned(),
            cluster_id: parts.next()?.strip_prefix('-').map(str::to_owned),
            journal: JournalId::parse(parts.next()?)?,
            written_at: time_of(parts.next()?),
        })
    }
}

/// The notes for one journal.
#[derive(Default)]
pub(crate) struct JournalNotes {
    pub notes: Vec<StoredNote>,
    /// The clusters whose notes do not apply.
    pub ignored: BTreeSet<String>,
    /// The error of a note that cannot be read. It must not hold up the other notes.
    failure: Option<String>,
}

impl JournalNotes {
    pub fn erasures(&self) -> Vec<ErasureNote> {
        self.notes.iter().map(|stored| stored.note.clone()).collect()
    }

    pub fn require_complete(&self) -> Step<()> {
        self.failure.as_deref().map_or(Ok(()), |failure| Err(failure.into()))
    }
}

pub(crate) fn note_object(own: &Ownership, journal: JournalId, id: &str) -> String {
    match own.origin.ancestors.is_empty() {
        true => format!("{FOLDER}/{journal}/{id}"),
        false => format!("{FOLDER}-{}/{journal}/{id}", own.cluster_id),
    }
}

impl Places {
    /// Lists the notes of all clusters.
    pub fn note_names(&self) -> Step<Vec<NoteName>> {
        let objects = self.data.list(FOLDER)?;
        Ok(objects.iter().filter_map(|object| NoteName::parse(&object.name)).collect())
    }

    /// Reads the notes for a journal. `applies` gets the id of each note's cluster.
    pub fn notes_for(
        &self,
        journal: JournalId,
        applies: &dyn Fn(&str) -> bool,
    ) -> Step<JournalNotes> {
        let mut found = JournalNotes::default();
        for name in self.note_names()?.into_iter().filter(|name| name.journal == journal) {
            if !name.cluster_id.as_deref().is_none_or(applies) {
                found.ignored.extend(name.cluster_id);
                continue;
            }

            match self.get_json::<StoredNote>(&name.object) {
                Ok(note) if note.cluster_id.as_deref().is_none_or(applies) => {
                    found.notes.push(note)
                }
                Ok(note) => found.ignored.extend(note.cluster_id),
                Err(error) => found.failure = Some(error.to_string()),
            }
        }
        Ok(found)
    }
}
