//! The files in `journal/evidence/`: plans, checkpoints, and the progress of copying outcomes.
//!
//! A file is `[JSON][crc32]`. A fault of the disk here must not stop a rollback, so it is only logged.

use serde::Serialize;
use serde::de::DeserializeOwned;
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

fn logged<T>(result: Result<T, JournalError>) -> Option<T> {
    let log = |error: &JournalError| {
        tracing::warn!(code = %error.code(), %error, "a file with evidence of rollouts is unusable: check the disk");
    };
    result.inspect_err(log).ok()
}

/// Reads a file; `None` if it is absent or corrupted.
pub(crate) fn read<T: DeserializeOwned>(journal: &Journal, name: &str) -> Option<T> {
    let folder = journal.folder().join(FOLDER);
    let bytes = logged(files::read_if_present(&folder, name))??;
    let value = (bytes.split_last_chunk())
        .filter(|(json, checksum)| crc32fast::hash(json).to_le_bytes() == **checksum)
        .and_then(|(json, _)| serde_json::from_slice(json).ok());
    logged(value.ok_or_else(|| JournalError::corrupted(&folder.join(name), 0, "it cannot be read")))
}

/// Replaces a file durably.
pub(crate) fn write(journal: &Journal, name: &str, value: &impl Serialize) {
    let folder = journal.folder().join(FOLDER);
    let mut bytes = serde_json::to_vec(value).unwrap_or_default();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    logged(files::make_folder(&folder).and_then(|()| files::replace_file(&folder, name, &bytes)));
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
