//! The file of removed members. Without it, a restart would make their gaps look complete.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_journal::{JournalError, files};
use verdict_windows::lag::Departure;

const FILE_NAME: &str = "windows.departures";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct FileV1 {
    version: u32,
    departures: Vec<Departure>,
}

/// The removed members, in memory and on the disk. Node ids bound their number.
pub(super) struct DepartureFile {
    folder: PathBuf,
    pub(super) list: ArcSwap<Vec<Departure>>,
    writing: Mutex<()>,
}

impl DepartureFile {
    /// Reads the file. If it is lost, the journal's windows and the other members still name the
    /// removed members, and these then count as incomplete.
    pub(super) fn open(folder: &Path) -> Self {
        let list = read(folder).unwrap_or_else(|detail| {
            tracing::warn!(
                file = FILE_NAME,
                detail,
                "the list of removed members is lost: decisions say windows_partial while a \
                 window may hold their events"
            );
            Vec::new()
        });
        Self {
            folder: folder.to_owned(),
            list: ArcSwap::from_pointee(list),
            writing: Mutex::new(()),
        }
    }

    pub(super) fn merge(&self, departure: Departure) -> Result<(), JournalError> {
        let _writing = self.writing.lock();
        let mut departures = Vec::clone(&self.list.load());
        match departures.iter_mut().find(|known| known.node_id == departure.node_id) {
            Some(known) => known.merge(departure),
            None => departures.push(departure),
        }
        if departures == **self.list.load() {
            return Ok(());
        }
        self.list.store(Arc::new(departures.clone()));
        let text = serde_json::to_vec(&FileV1 { version: VERSION, departures }).unwrap_or_default();
        files::replace_file(&self.folder, FILE_NAME, &text)
    }
}

fn read(folder: &Path) -> Result<Vec<Departure>, String> {
    let bytes = match std::fs::read(folder.join(FILE_NAME)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(verdict_config::error_messages::plain_io_error(&error)),
    };
    let file: FileV1 = serde_json::from_slice(&bytes)
        .map_err(|error| verdict_config::error_messages::plain_json_error_at(&error))?;
    if file.version != VERSION {
        return Err(format!("version {} is not known to this program", file.version));
    }
    Ok(file.departures)
}
