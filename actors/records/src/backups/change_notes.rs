//! The form that the notes of revoked keys and of legal holds share in the store.

use std::collections::BTreeSet;

use verdict_store::Store;

use super::places::Step;

/// The note of one change.
pub(super) struct Note {
    /// `REVISION-HASH`.
    pub name: String,
    pub content: Vec<u8>,
}

/// Returns the author, the revision and the hash in the name of a note's object.
pub(super) fn parse_note<'a>(folder: &str, object: &'a str) -> Option<(&'a str, u64, &'a str)> {
    let (cluster_id, name) = object.strip_prefix(folder)?.split_once('/')?;
    let (revision, hash) = name.split_once('-')?;
    Some((cluster_id, revision.parse().ok()?, hash))
}

/// Returns the notes that a folder lacks, each with the name of its object.
pub(super) fn missing_notes(store: &Store, folder: &str, mut notes: Vec<Note>) -> Step<Vec<Note>> {
    if notes.is_empty() {
        return Ok(notes);
    }

    let stored = store.list(folder)?;
    let stored: BTreeSet<&str> = stored.iter().map(|object| object.name.as_str()).collect();
    for note in &mut notes {
        note.name.insert_str(0, folder);
    }
    notes.retain(|note| !stored.contains(note.name.as_str()));
    Ok(notes)
}
