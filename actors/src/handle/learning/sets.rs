//! Training sets: labelled rows from the journals of all nodes.
//!
//! ```text
//! catalogue ── plan_query ──> query ──> pages of each journal, newest first ──> selection
//!                                                                                   │
//!   encrypted file <── store_set <── set <── tables of `data.files` <── backfill of windows and features
//! ```
//!
//! A set is a function of its query and the journals. Nothing that arrived after the query's time
//! counts, so the same query gives the same content hash until an erasure or retention removes rows.
//! A node that serves pages keeps no state between them, so every request can be repeated.

mod backfill;
mod cells;
mod columns;
mod extraction;
mod file;
mod gathering;
mod pages;
mod query;
mod selection;
mod tables;

use std::path::Path;
use std::sync::Arc;

use verdict_config::definition::SetQuery;
use verdict_config::{Code, TimestampMs};
use verdict_experiments::event::UnitId;
use verdict_journal::{Journal, JournalError};
use verdict_learning::set::{SetRow, TrainingSet};

pub use gathering::Journals;
pub use pages::{OlderPage, Page, PageRequest};
pub use query::plan_query;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Learning;

/// Reason why a set cannot be planned, built or stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct SetError {
    /// The stable code.
    pub code: Code,
    /// What happened, and what to do.
    pub detail: String,
    /// Whether a retry may succeed.
    pub retryable: bool,
    /// The member whose journal could not be read.
    pub node: Option<u16>,
}

impl SetError {
    fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), retryable: false, node: None }
    }

    fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::TrainingData, detail)
    }
}

impl From<RuntimeError> for SetError {
    fn from(error: RuntimeError) -> Self {
        Self { retryable: error.is_retryable(), ..Self::new(error.code(), error.to_string()) }
    }
}

impl From<JournalError> for SetError {
    fn from(error: JournalError) -> Self {
        RuntimeError::from(error).into()
    }
}

/// Reason why a decision has no row.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
enum LeftOut {
    Immature,
    BeforeWindow,
    BeyondRowsMax,
    Erased,
    Unreadable,
    Sensitive,
    Quarantined,
    DeclinedWithoutLabel,
    Unlabelled,
    WithoutClass,
    OlderOfUnit,
    ColdWindow,
}

impl LeftOut {
    /// Returns the key in a manifest's `left_out`.
    const fn as_str(self) -> &'static str {
        match self {
            Self::Immature => "immature",
            Self::BeforeWindow => "before_window",
            Self::BeyondRowsMax => "beyond_rows_max",
            Self::Erased => "erased",
            Self::Unreadable => "unreadable",
            Self::Sensitive => "sensitive",
            Self::Quarantined => "quarantined",
            Self::DeclinedWithoutLabel => "declined_without_label",
            Self::Unlabelled => "unlabelled",
            Self::WithoutClass => "without_class",
            Self::OlderOfUnit => "older_of_unit",
            Self::ColdWindow => "cold_window",
        }
    }
}

fn unit_id(row: &SetRow) -> Option<UnitId> {
    row.unit.map(|unit| UnitId(unit.to_le_bytes()))
}

/// Returns whether an erasure that this node has performed covers a row.
fn is_erased(journal: &Journal, row: &SetRow) -> bool {
    unit_id(row).is_some_and(|unit| journal.is_erased(unit, row.at))
}

impl Learning<'_> {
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
        let page = self.set_work(move |core| extraction::read_page(core, &query, request)).await?;
        // A power loss must not take back rows that a model has learnt from.
        self.core.recording.journal.sync_all_written().await?;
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
        self.set_work(move |core| file::store(&core.recording.journal, &folder, &set, bytes_max))
            .await
    }

    /// Reads the set of a folder. Returns `None` if there is none, if it is corrupted, or if one of
    /// its units was erased. In the last two cases it deletes the file.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn load_set(self, folder: &Path) -> Result<Option<TrainingSet>, SetError> {
        let folder = folder.to_owned();
        self.set_work(move |core| file::load(&core.recording.journal, &folder)).await
    }

    /// Returns the key for the checkpoints of a job on this node. It is the same after a restart.
    #[must_use]
    pub fn checkpoint_key(self, job_id: &str) -> [u8; 32] {
        self.core.recording.journal.derive_key("learning checkpoint", job_id)
    }

    /// Returns the hash of a unit as rows have it; `None` below version 7 of the cluster.
    #[must_use]
    pub fn unit_hash(self, unit: &str) -> Option<u128> {
        self.handle.experiments().unit_id(unit).map(|id| u128::from_le_bytes(id.0))
    }

    /// Returns the units whose erasure was ordered, or performed on this node, from `since` on. Each
    /// has the time of its last order. The node keeps them as long as the records of that time.
    #[must_use]
    pub fn erased_since(self, since: TimestampMs) -> Vec<(u128, TimestampMs)> {
        let erased = self.core.recording.journal.erased_since(since).into_iter();
        erased.map(|(unit, at)| (u128::from_le_bytes(unit.0), TimestampMs(at))).collect()
    }

    async fn set_work<T: Send + 'static>(
        self,
        work: impl FnOnce(&RuntimeCore) -> Result<T, SetError> + Send + 'static,
    ) -> Result<T, SetError> {
        let _admitted = self.handle.admit()?;
        self.handle.blocking("training set", move |core| Ok(work(core))).await?
    }
}
