//! The file of removed members. Without it, a restart would make their gaps look complete.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::WINDOWS_DEPARTURES;
use verdict_journal::JournalError;
use verdict_windows::lag::Departure;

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
        let stored = WINDOWS_DEPARTURES.read(folder, parse_json::<FileV1>).intact();
        let list = stored.map(|file| file.departures).unwrap_or_default();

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

        let file = FileV1 { version: WINDOWS_DEPARTURES.version, departures };
        Ok(WINDOWS_DEPARTURES.write_json(&self.folder, &file)?)
    }
}
