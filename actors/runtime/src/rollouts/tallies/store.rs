//! The files in `journal/evidence/`: plans, checkpoints, and the progress of copying outcomes.
//!
//! A fault of the disk here must not stop a rollback, so it fails only the periodic saves.

use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_disk::state_files::{LABEL_CURSORS, ROLLOUT_PLAN, ROLLOUT_TALLY};
use verdict_disk::{StateFile, parse_json};
use verdict_journal::{Journal, JournalError, files};

const FOLDER: &str = "evidence";
/// The number of plans that stay for recounts after their runs.
const PLANS_MAX: usize = 4_096;

pub(super) fn plan_name(id: u64) -> String {
    format!("{id:016x}.plan")
}

pub(super) fn checkpoint_name(id: u64) -> String {
    format!("{id:016x}.tally")
}

pub(super) fn logged<T>(result: Result<T, JournalError>) -> Option<T> {
    let log = |error: &JournalError| {
        tracing::warn!(code = %error.code(), %error, "a file with evidence of rollouts is unusable: check the disk");
    };
    result.inspect_err(log).ok()
}

/// Returns the row of a file in the table of state files.
fn state_file(name: &str) -> StateFile {
    match name.rsplit_once('.') {
        Some((_, "plan")) => ROLLOUT_PLAN,
        Some((_, "tally")) => ROLLOUT_TALLY,
        _ => LABEL_CURSORS,
    }
}

/// Reads a file; `None` if it is absent or corrupted.
pub(crate) fn read<T: DeserializeOwned>(journal: &Journal, name: &str) -> Option<T> {
    let path = journal.folder().join(FOLDER).join(name);
    state_file(name).read_at(&path, parse_json).intact()
}

/// Replaces a file durably.
pub(crate) fn write(
    journal: &Journal,
    name: &str,
    value: &impl Serialize,
) -> Result<(), JournalError> {
    let folder = journal.folder().join(FOLDER);
    let body = serde_json::to_vec(value).unwrap_or_default();

    files::make_folder(&folder)?;
    Ok(state_file(name).write_at(&folder.join(name), &body)?)
}

/// Deletes the checkpoints of plans that are not live, and the oldest of these plans.
pub(super) fn collect(journal: &Journal, live: &[u64]) {
    let folder = journal.folder().join(FOLDER);
    let live: Vec<String> =
        live.iter().flat_map(|id| [plan_name(*id), checkpoint_name(*id)]).collect();
    let mut names = files::names(&folder).unwrap_or_default();
    names.retain(|name| !live.contains(name));
    let paths = |ending| {
        names.iter().filter(move |name| name.ends_with(ending)).map(|name| folder.join(name))
    };
    let mut plans: Vec<_> = paths(".plan").collect();
    plans.sort_by_cached_key(|path| path.metadata().and_then(|file| file.modified()).ok());
    for path in plans.into_iter().rev().skip(PLANS_MAX).chain(paths(".tally")) {
        logged(std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error)));
    }
}
