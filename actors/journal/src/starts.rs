//! The journal's end at each recent start, against which the cursors in Valkey are checked.
//!
//! Such a cursor has no room to name a row, and Valkey must get no entry twice. So it names the start
//! that wrote it, and is valid up to the lowest end of all later starts.

use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::WINDOWS_STARTS;

use super::Place;

/// The most starts in the list. Only those since the last contact with Valkey matter.
const STARTS_MAX: usize = 256;

/// One opening of a journal.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Start {
    pub at_ms: i64,
    pub end: Place,
}

/// Adds a start to the folder's list, and returns the list.
pub fn record(folder: &Path, start: Start) -> Vec<Start> {
    let mut starts: Vec<Start> =
        WINDOWS_STARTS.read(folder, parse_json).intact().unwrap_or_default();

    // A start with a clock that was ahead must not count as later than this one.
    starts.retain(|earlier| earlier.at_ms < start.at_ms && earlier.end < start.end);
    starts.push(start);
    if starts.len() > STARTS_MAX {
        starts.remove(0);
    }

    if let Err(error) = WINDOWS_STARTS.write_json(folder, &starts) {
        tracing::warn!(%error, "the list of starts cannot be written: check the disk");
    }
    starts
}
