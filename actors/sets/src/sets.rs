//! The training sets of one node: planning, serving pages, and storing a set.

use std::path::Path;
use std::sync::Arc;

use verdict_actors::Handle;
use verdict_actors::job_access::JobAccess;
use verdict_config::TimestampMs;
use verdict_config::definition::{LearningDefinition, SetQuery};
use verdict_config::model::ModelManifest;
use verdict_consensus::Catalogue;
use verdict_learning::set::TrainingSet;

use crate::error::SetError;
use crate::pages::{Page, PageRequest};
use crate::{extraction, file};

/// Returns the query for a job that begins at `as_of`.
///
/// # Errors
/// `TrainingData`, with the error of [`verdict_actors::learning::plan_query`].
pub fn plan_query(
    catalogue: &Catalogue,
    definition: &LearningDefinition,
    champion: &ModelManifest,
    as_of: TimestampMs,
) -> Result<SetQuery, SetError> {
    Ok(verdict_actors::learning::plan_query(catalogue, definition, champion, as_of)?)
}

/// Returns whether a set was gathered for a query. It may also have the copies that a champion reads.
#[must_use]
pub fn is_set_of(set: &TrainingSet, query: &SetQuery) -> bool {
    let mut gathered = set.manifest.query.clone();
    gathered.columns.retain(|column| !column.name.ends_with(verdict_rules::MIXED_SUFFIX));
    gathered == *query
}

/// The training sets of a node.
#[derive(Clone, Copy)]
pub struct TrainingSets<'a> {
    pub(crate) handle: &'a Handle,
    pub(crate) access: JobAccess<'a>,
}

impl<'a> TrainingSets<'a> {
    /// Returns the sets of a handle's node. Pages come from the handle's journal.
    #[must_use]
    pub const fn new(handle: &'a Handle) -> Self {
        Self { handle, access: handle.job_access() }
    }

    /// Reads a page of this node's journal for a set. It takes one blocking thread for about a
    /// quarter of a second. The caller checks who asks.
    ///
    /// # Errors
    /// `TrainingData` if the flow that this node serves does not allow a column, or an error of the
    /// journal.
    pub async fn read_set_page(
        self,
        query: SetQuery,
        request: PageRequest,
    ) -> Result<Page, SetError> {
        let page =
            self.set_work(move |access| extraction::read_page(access, &query, request)).await?;
        // A power loss must not take back rows that a model has learnt from.
        self.access.journal().sync_all_written().await?;
        Ok(page)
    }

    /// Writes a set into a folder, encrypted, and replaces the one that is there.
    ///
    /// # Errors
    /// `JobLimit` beyond `bytes_max`; `UnitErased`, which is retryable with a new set, if a unit of
    /// the set was erased meanwhile; or the disk fails. The folder then has no set.
    pub async fn store_set(
        self,
        folder: &Path,
        set: Arc<TrainingSet>,
        bytes_max: u64,
    ) -> Result<(), SetError> {
        let folder = folder.to_owned();
        self.set_work(move |access| file::store(access.journal(), &folder, &set, bytes_max)).await
    }

    /// Reads the set of a folder. Returns `None` if there is none, if it is corrupted, or if one of
    /// its units was erased. In the last two cases it deletes the file.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn load_set(self, folder: &Path) -> Result<Option<TrainingSet>, SetError> {
        let folder = folder.to_owned();
        self.set_work(move |access| file::load(access.journal(), &folder)).await
    }

    /// Returns the key for the checkpoints of a job on this node. It is the same after a restart.
    #[must_use]
    pub fn checkpoint_key(self, job_id: &str) -> [u8; 32] {
        self.access.journal().derive_key("learning checkpoint", job_id)
    }

    /// Returns the hash of a unit as rows have it; `None` until the cluster has its key for units.
    #[must_use]
    pub fn unit_hash(self, unit: &str) -> Option<u128> {
        self.handle.experiments().unit_id(unit).map(|id| u128::from_le_bytes(id.0))
    }

    /// Returns the units whose erasure was ordered, or performed on this node, from `since` on. Each
    /// has the time of its last order. The node keeps them as long as the records of that time.
    #[must_use]
    pub fn erased_since(self, since: TimestampMs) -> Vec<(u128, TimestampMs)> {
        let erased = self.access.journal().erased_since(since).into_iter();
        erased.map(|(unit, at)| (u128::from_le_bytes(unit.0), TimestampMs(at))).collect()
    }

    pub(crate) async fn set_work<T: Send + 'static>(
        self,
        work: impl FnOnce(JobAccess<'_>) -> Result<T, SetError> + Send + 'static,
    ) -> Result<T, SetError> {
        let _admitted = self.access.admit()?;
        self.access.blocking("training set", move |access| Ok(work(access))).await?
    }
}
