//! The messages of the topic `backup_stores`.

use serde::{Deserialize, Serialize};
use verdict_api::BackupCheck;

use super::places::StoreSummary;

/// The request for a task. The leader repeats it until the response has the result.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoreRequest {
    /// A random number that distinguishes a repetition from a new task.
    pub number: u64,
    pub task: StoreTask,
}

/// The work that the leader does in its own store, and that one member does in each other store.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum StoreTask {
    /// Writes a state with at least this entry of the log, unless the store has the backup's state.
    Begin {
        id: String,
        log_index: u64,
    },
    /// Describes the parts that the members have written.
    Summarise {
        id: String,
    },
    /// Writes the manifest, and deletes the oldest backups.
    Finish {
        id: String,
        elsewhere: Vec<StoreSummary>,
    },
    Verify {
        id: String,
    },
    /// Destroys the keys of erased units.
    Erase,
}

/// The result of a task.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum TaskResult {
    Done,
    /// The member shares its store with one that has begun the backup.
    SharedStore,
    Summary(StoreSummary),
    Checks(Vec<BackupCheck>),
    /// The reason why backups still have the keys of erased units.
    Unerased(String),
}
