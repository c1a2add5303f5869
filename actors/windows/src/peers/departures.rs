//! The file of removed members. Without it, a restart would make their gaps look complete.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::WINDOWS_DEPARTURES;
use verdict_journal::JournalError;
use verdict_windows::lag::{Departure, Holding};

#[derive(Default, Serialize, Deserialize)]
struct FileV1 {
    version: u32,
    departures: Vec<Departure>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    settled: BTreeSet<u64>,
}

/// The removed members, in memory and on the disk. Node ids bound their number.
pub(super) struct DepartureFile {
    folder: PathBuf,
    pub(super) list: ArcSwap<Vec<Departure>>,
    /// The members whose records all have an heir, or are an accepted loss.
    pub(super) settled: ArcSwap<BTreeSet<u64>>,
    writing: Mutex<()>,
}

impl DepartureFile {
    /// Reads the file. If it is lost, the journal's windows and the other members still name the
    /// removed members, and these then count as incomplete.
    pub(super) fn open(folder: &Path) -> Self {
        let stored = WINDOWS_DEPARTURES.read(folder, parse_json::<FileV1>).intact();
        let file = stored.unwrap_or_default();

        Self {
            folder: folder.to_owned(),
            list: ArcSwap::from_pointee(file.departures),
            settled: ArcSwap::from_pointee(file.settled),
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
        self.complete_settled(&mut departures);
        if departures == **self.list.load() {
            return Ok(());
        }
        self.list.store(Arc::new(departures));
        self.write()
    }

    /// Lets the members that are not among `origins` count as absent.
    pub(super) fn limit_to(&self, origins: &[u64]) {
        let _writing = self.writing.lock();
        let mut departures = Vec::clone(&self.list.load());
        for gone in departures.iter_mut().filter(|gone| !origins.contains(&gone.node_id)) {
            gone.flows.values_mut().for_each(|holding| *holding = Holding::Absent);
        }
        self.complete_settled(&mut departures);
        self.list.store(Arc::new(departures));
    }

    pub(super) fn settle(&self, node_id: u64) -> Result<(), JournalError> {
        let _writing = self.writing.lock();
        let mut settled = BTreeSet::clone(&self.settled.load());
        settled.insert(node_id);

        self.settled.store(Arc::new(settled));

        let mut departures = Vec::clone(&self.list.load());
        self.complete_settled(&mut departures);
        self.list.store(Arc::new(departures));
        self.write()
    }

    /// The heir's part has the counts of a settled member, so the lag behind the heir covers them.
    fn complete_settled(&self, departures: &mut [Departure]) {
        let settled = self.settled.load();
        for gone in departures.iter_mut().filter(|gone| settled.contains(&gone.node_id)) {
            gone.flows.values_mut().for_each(|holding| *holding = Holding::Complete);
        }
    }

    fn write(&self) -> Result<(), JournalError> {
        let file = FileV1 {
            version: WINDOWS_DEPARTURES.version,
            departures: Vec::clone(&self.list.load()),
            settled: BTreeSet::clone(&self.settled.load()),
        };
        Ok(WINDOWS_DEPARTURES.write_json(&self.folder, &file)?)
    }
}
