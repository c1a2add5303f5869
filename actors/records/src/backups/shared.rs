//! The state of backups that the duties and the requests of one node share.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use verdict_api::BackupJob;
use verdict_config::Fault;
use verdict_config::settings::Settings;

use super::newest::{Found, Listed};
use super::places::{NO_STORE, Places, Scratch, Step};

/// The folder for unfinished work, below the state folder.
const SCRATCH: &str = "backup";

/// The name of this node's last task for the leader, and its result once it has one.
pub(crate) type PartTask = (String, Option<Result<(), String>>);

/// The backups, as one node takes part in them.
pub(crate) struct Backups {
    pub settings: Settings,
    pub places: Option<Places>,
    /// The last job that this node has had as the leader.
    pub job: Mutex<Option<BackupJob>>,
    pub part: Mutex<Option<PartTask>>,
    pub found: Mutex<Found>,
    /// Held during a look at the store.
    pub listed: Mutex<Listed>,
    /// Held while backups of keys are rewritten or deleted.
    pub keys_turn: Mutex<()>,
    /// Whether the store may have keys that a note covers.
    pub must_erase: AtomicBool,
    /// Whether the store has failed to take an erasure, so that no response waits for it.
    pub notes_wait: AtomicBool,
}

impl Backups {
    /// Opens the stores, and removes what an earlier process has left unfinished. Blocking.
    pub fn open(settings: &Settings) -> Result<Self, Fault> {
        let data_dir = Path::new(&settings.node.data_dir);
        let _ = std::fs::remove_dir_all(data_dir.join(SCRATCH));
        let places = Places::open(settings, Some(data_dir))?;
        let (job, part, found, listed, keys_turn, notes_wait) = Default::default();
        let (settings, must_erase) = (settings.clone(), true.into());
        Ok(Self { settings, places, job, part, found, listed, keys_turn, must_erase, notes_wait })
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
