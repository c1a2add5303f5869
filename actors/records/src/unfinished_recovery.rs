//! The notes of runs of `recover --journal` that have not finished. Every function blocks.
//!
//! A journal and its window counts reach the disk in two steps. A note that stays shows that the
//! second step may be missing.

use std::path::Path;

use verdict_config::TimestampMs;
use verdict_journal::{JournalId, files};

use crate::backups::places::Step;

/// The folder of the notes. Each is an empty file, with a journal and a time as its name.
const FOLDER: &str = "recovering";

/// Notes the start of a run, in place of earlier runs for that journal.
pub(crate) fn note(data_dir: &Path, journal: JournalId, at: TimestampMs) -> Step<()> {
    clear(data_dir, journal)?;

    let folder = data_dir.join(FOLDER);
    files::make_folder(&folder)?;
    files::replace_file(&folder, &name_of(journal, at), b"")?;
    Ok(files::sync_folder(data_dir)?)
}

/// Returns the journal and the start of each run.
pub(crate) fn list(data_dir: &Path) -> Step<Vec<(JournalId, TimestampMs)>> {
    let folder = data_dir.join(FOLDER);
    if !folder.exists() {
        return Ok(Vec::new());
    }
    Ok(files::names(&folder)?.iter().filter_map(|name| parse_name(name)).collect())
}

/// Removes the note of a journal.
pub(crate) fn clear(data_dir: &Path, journal: JournalId) -> Step<()> {
    let folder = data_dir.join(FOLDER);
    for (noted, at) in list(data_dir)? {
        if noted == journal {
            std::fs::remove_file(folder.join(name_of(journal, at)))?;
            files::sync_folder(&folder)?;
        }
    }
    Ok(())
}

fn name_of(journal: JournalId, at: TimestampMs) -> String {
    format!("{journal}-{}", at.0)
}

fn parse_name(name: &str) -> Option<(JournalId, TimestampMs)> {
    let (journal, at_ms) = name.split_once('-')?;
    Some((JournalId::parse(journal)?, TimestampMs(at_ms.parse().ok()?)))
}
