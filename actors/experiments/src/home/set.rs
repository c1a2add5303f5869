//! All homes of this node: the shared one, and one for each run that keeps its rows apart.
//!
//! Every member has a ledger for such a run, because any member may record an outcome for it. Only
//! members of the run's regions get rows. Methods block.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_config::settings::ExperimentsSettings;
use verdict_consensus::NodeId;
use verdict_experiments::design::Design;

use super::{FOLDER, Home, Run};

/// The folder with one folder for each run, in the state folder.
pub(super) const RUNS_FOLDER: &str = "regional-rows";
/// The most closed runs that a node remembers.
const FORMER_RUNS_MAX: usize = 64;

/// The homes of this node.
pub(crate) struct HomeSet {
    pub(crate) shared: Arc<Home>,
    /// The homes of runs, by their ids.
    pub(crate) of_runs: watch::Sender<BTreeMap<u64, Arc<Home>>>,
    /// The revision of the designs. Its lock is held while homes open, close or are deleted.
    pub(crate) revision: Mutex<Option<u64>>,
    /// Runs whose homes were closed, the newest last. Their last exposures must not become shared.
    former_runs: Mutex<Vec<u64>>,
    folder: PathBuf,
    node_id: NodeId,
    settings: ExperimentsSettings,
}

impl HomeSet {
    /// Opens the shared rows of a state folder. Those of runs follow with their designs.
    pub(crate) fn open(
        data_dir: &Path,
        node_id: NodeId,
        settings: &ExperimentsSettings,
    ) -> Result<Self, ClusterError> {
        let shared = Home::open(data_dir.join(FOLDER), None, node_id, settings, Arc::default())?;
        Ok(Self {
            shared: Arc::new(shared),
            of_runs: watch::Sender::default(),
            revision: Mutex::new(None),
            former_runs: Mutex::default(),
            folder: data_dir.join(RUNS_FOLDER),
            node_id,
            settings: settings.clone(),
        })
    }

    /// Returns the runs that have or had homes here. A newer revision may already lack them.
    pub(crate) fn known_runs(&self) -> BTreeSet<u64> {
        let former = self.former_runs.lock();
        former.iter().chain(self.of_runs.borrow().keys()).copied().collect()
    }

    /// Opens the homes of these runs, and closes all others. A home that fails is tried again with
    /// the next call; results name this node as silent meanwhile.
    pub(crate) fn set_runs(&self, designs: &[Arc<Design>]) {
        let before = self.of_runs.borrow().clone();
        let mut homes = BTreeMap::new();
        for design in designs {
            let (id, key) = (design.experiment.run_id(), &design.experiment.experiment);
            let known = before.get(&id).cloned();
            match known.map_or_else(|| self.open_run(Run { id, key: key.clone() }), Ok) {
                Ok(home) => {
                    home.store.set_designs(std::slice::from_ref(design), &[]);
                    homes.insert(id, home);
                }
                Err(error) => tracing::error!(experiment = key, %error, "rows cannot be opened"),
            }
        }
        if homes.keys().eq(before.keys()) {
            return;
        }
        let mut former = self.former_runs.lock();
        former.extend(before.keys().filter(|id| !homes.contains_key(*id)));
        let excess = former.len().saturating_sub(FORMER_RUNS_MAX);
        former.drain(..excess);
        self.of_runs.send_replace(homes);
    }

    fn open_run(&self, run: Run) -> Result<Arc<Home>, ClusterError> {
        let (folder, moves_due) = (self.folder_of(run.id), Arc::clone(&self.shared.moves_due));
        let home = Home::open(folder, Some(run), self.node_id, &self.settings, moves_due)?;
        // The store has synced its own name, but not that of the folder around it.
        File::open(self.folder.join("..")).and_then(|parent| parent.sync_all()).map_err(
            |error| ClusterError::new(Code::StorageFailed, format!("{RUNS_FOLDER}: {error}"), true),
        )?;
        // The journal counts dropped events since its creation. Earlier ones are no loss of this run.
        let dropped = self.shared.read_ledger(|ledger| ledger.dropped);
        home.update(|ledger| ledger.dropped = ledger.dropped.or(dropped))?;
        home.active.send_replace(true);
        Ok(Arc::new(home))
    }

    fn folder_of(&self, run: u64) -> PathBuf {
        self.folder.join(format!("{run:016x}"))
    }

    /// Deletes the rows of all runs but these.
    pub(crate) fn delete_other_runs(&self, designs: &[Arc<Design>]) {
        let kept: Vec<PathBuf> =
            designs.iter().map(|design| self.folder_of(design.experiment.run_id())).collect();
        let entries = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()).filter(|path| !kept.contains(path)) {
            if let Err(error) = std::fs::remove_dir_all(&path) {
                tracing::warn!(path = %path.display(), %error, "old rows cannot be deleted");
            }
        }
    }
}
