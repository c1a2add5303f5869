//! Checkpoints of one training, tied to its data, its options and the program's version.
//!
//! Their folder is beside the model folder and not inside it, because everything inside goes to the
//! nodes.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_config::model::sha256_hex;
use verdict_engines::Dataset;
use verdict_training::TrainOptions;

use super::store::FileStore;
use crate::{Failure, data};

/// Key of the entry that identifies the training.
const IDENTITY: &str = "identity of the training";

/// Hashes of all that determines the result of a training.
#[derive(Serialize, Deserialize)]
pub(super) struct TrainingIdentity {
    program: String,
    data: Option<String>,
    columns: String,
    options: String,
}

impl TrainingIdentity {
    pub fn new(dataset: &Dataset, options: &TrainOptions) -> Self {
        let columns = format!("{:?}", (&dataset.columns, &dataset.labels, &dataset.times));
        Self {
            program: env!("CARGO_PKG_VERSION").to_owned(),
            data: dataset.sha256.clone(),
            columns: sha256_hex(columns.as_bytes()),
            options: options.fingerprint(),
        }
    }

    fn difference(&self, other: &Self) -> Option<&'static str> {
        let parts = [
            (self.program == other.program, "another version of this program"),
            (self.data == other.data, "other data"),
            (self.columns == other.columns, "other columns"),
            (self.options == other.options, "other options"),
        ];
        parts.into_iter().find(|(is_equal, _)| !is_equal).map(|(_, part)| part)
    }
}

pub(super) struct Checkpoints {
    store: FileStore,
    identity: TrainingIdentity,
    /// Whether the entries are those of this training. An earlier one's stay until the first save.
    is_claimed: bool,
    is_resumed: bool,
    /// Lock against a second training into the same folder. The system releases it after a kill.
    _lock: File,
}

impl Checkpoints {
    /// Creates and locks the checkpoint folder for the model folder `out`, in `parent` or beside it.
    pub fn open(
        out: &Path,
        parent: Option<&Path>,
        identity: TrainingIdentity,
    ) -> Result<Self, Failure> {
        let out = std::path::absolute(out).unwrap_or_else(|_| out.to_owned());
        let name = format!(".{}.checkpoint", out.file_name().unwrap_or_default().display());
        let folder = parent.or(out.parent()).unwrap_or(&out).join(name);
        let lock =
            fs::create_dir_all(&folder).and_then(|()| File::open(&folder)).map_err(|error| {
                let reason = data::unwritable(&folder, &error);
                Failure::new(format!(
                    "{reason}. --checkpoint-dir names another place for checkpoints"
                ))
            })?;
        // Other errors mean that the file system has no locks.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Failure::new(format!(
                "another training uses {}: wait for it, or name another --out",
                folder.display()
            )));
        }
        Ok(Self {
            store: FileStore { folder },
            identity,
            is_claimed: false,
            is_resumed: false,
            _lock: lock,
        })
    }

    pub fn folder(&self) -> &Path {
        &self.store.folder
    }

    fn stored_identity(&self) -> Option<TrainingIdentity> {
        serde_json::from_slice(&self.store.read(IDENTITY).ok()??).ok()
    }

    /// Returns whether the next save would replace the checkpoint of an earlier training.
    pub fn has_earlier(&self) -> bool {
        !self.is_claimed && self.stored_identity().is_some()
    }

    /// Continues the stored training. Returns whether there is one.
    pub fn resume(&mut self) -> Result<bool, Failure> {
        let Some(stored) = self.stored_identity() else { return Ok(false) };
        if let Some(part) = self.identity.difference(&stored) {
            return Err(Failure::new(format!(
                "the checkpoint in {} is from a training with {part}: repeat that command with \
                 --resume, or leave out --resume to start again",
                self.folder().display()
            )));
        }
        (self.is_claimed, self.is_resumed) = (true, true);
        Ok(true)
    }

    pub fn load(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        if self.is_resumed { self.store.read(key) } else { Ok(None) }
    }

    pub fn save(&mut self, key: &str, bytes: &[u8]) -> io::Result<()> {
        if !self.is_claimed {
            self.store.shrink(0)?;
            self.store.write(IDENTITY, &serde_json::to_vec(&self.identity)?)?;
            self.is_claimed = true;
        }
        self.store.write(key, bytes)
    }

    pub fn clear(&self) -> io::Result<()> {
        self.store.shrink(0)
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        // This fails, as intended, while the folder has entries.
        drop(fs::remove_dir(self.folder()));
    }
}
