//! The state of backups that the duties and the requests of one node share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use parking_lot::Mutex;
use verdict_api::BackupJob;
use verdict_cluster::ClusterError;
use verdict_cluster::drill::is_drill;
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault};

use super::newest::{Found, Listed};
use super::places::{NO_STORE, Places, Scratch, Step};
use super::region_messages::TaskResult;
use super::stored_notes::{NoteName, StoredNote};

/// The folder for unfinished work, below the state folder.
const SCRATCH: &str = "backup";
const IN_DRILL: &str = "this cluster is a drill, so it only reads its archive and has no backups: \
    ask the cluster that it was restored from";

/// The name of this node's last task for the leader, and its result once it has one.
pub(crate) type PartTask = (String, Option<Result<(), String>>);

/// The number of the last task in this node's store, and its result once it has one.
pub(crate) type LastStoreTask = (u64, Option<Result<TaskResult, String>>);

/// The notes that this node has applied to the backups of keys.
#[derive(Default)]
pub(crate) struct AppliedNotes {
    /// The notes that hold for one of this cluster's backups, by their objects.
    pub notes: BTreeMap<String, StoredNote>,
    /// The notes and the objects with keys that the store had.
    pub names: Vec<NoteName>,
    pub keys: BTreeSet<String>,
    /// The adopted clusters at that time.
    pub adopted: BTreeSet<String>,
    /// Whether a later run has found work, and has failed.
    pub is_behind: bool,
}

/// The backups, as one node takes part in them.
pub(crate) struct Backups {
    pub settings: Settings,
    /// `None` without a store, and in a drill.
    pub places: Option<Places>,
    is_drill: bool,
    /// The last job that this node has had as the leader.
    pub job: Mutex<Option<BackupJob>>,
    pub part: Mutex<Option<PartTask>>,
    /// The last task of a backup or a verification, and the last one of erasures.
    pub store_tasks: [Mutex<Option<LastStoreTask>>; 2],
    /// When this process first published the cluster's ownership.
    pub published_at: OnceLock<Instant>,
    pub found: Mutex<Found>,
    /// Held during a look at the store.
    pub listed: Mutex<Listed>,
    /// Held while backups of keys are rewritten or deleted.
    pub keys_turn: Mutex<AppliedNotes>,
    /// Whether the store may have keys that a note covers.
    pub must_erase: AtomicBool,
    /// Whether the store has failed to take an erasure, so that no response waits for it.
    pub notes_wait: AtomicBool,
}

impl Backups {
    /// Opens the stores, and removes what an earlier process has left unfinished. Blocking.
    pub fn open(settings: &Settings, cluster_id: &str) -> Result<Self, Fault> {
        let data_dir = Path::new(&settings.node.data_dir);
        let _ = std::fs::remove_dir_all(data_dir.join(SCRATCH));

        let is_drill = is_drill(cluster_id);
        Ok(Self {
            settings: settings.clone(),
            places: Places::open(settings, Some(data_dir))?.filter(|_| !is_drill),
            is_drill,
            job: Mutex::default(),
            part: Mutex::default(),
            store_tasks: Default::default(),
            published_at: OnceLock::new(),
            found: Mutex::default(),
            listed: Mutex::default(),
            keys_turn: Mutex::default(),
            must_erase: true.into(),
            notes_wait: false.into(),
        })
    }

    /// Refuses a request about backups if this node writes to no store.
    pub fn require_store(&self) -> Result<(), ClusterError> {
        if self.places.is_some() {
            return Ok(());
        }
        let detail = if self.is_drill { IN_DRILL } else { NO_STORE };
        Err(ClusterError::new(Code::RouteNotFound, detail, false))
    }

    pub fn places(&self) -> Step<&Places> {
        self.places.as_ref().ok_or_else(|| NO_STORE.into())
    }

    pub fn data_dir(&self) -> PathBuf {
        PathBuf::from(&self.settings.node.data_dir)
    }

    pub fn scratch(&self) -> Step<Scratch> {
        Scratch::new(self.data_dir().join(SCRATCH).join(ulid::Ulid::generate().to_string()))
    }

    /// Shows what the running job does.
    pub fn set_step(&self, step: &str) {
        self.job.lock().iter_mut().for_each(|job| step.clone_into(&mut job.step));
    }
}

/// Runs a step on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Step<T> + Send + 'static,
) -> Step<T> {
    verdict_supervision::spawn::blocking("backup", work).await?
}
