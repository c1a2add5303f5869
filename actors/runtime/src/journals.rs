//! The journals that a node keeps: its own, those of members that are gone, and copies.

mod copies;
mod copying;

use std::collections::BTreeMap;
use std::path::PathBuf;

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use verdict_journal::{
    Journal, JournalError, JournalHost, JournalId, JournalOptions, JournalRole, JournalStatus,
    Place, files,
};
use verdict_window_counts::{Replica, Replicas};

pub use copies::{Copies, CopyInfo, CopyOwner};
pub use copying::{CopyState, CopyStates, Copying, Reach};

/// The folder below the state folder with one inherited journal for each id.
pub const INHERITED_FOLDER: &str = "inherited";

/// A journal that a node keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalInfo {
    /// The journal.
    pub id: JournalId,
    /// What it is to the node.
    pub role: JournalRole,
    /// The member that writes it: this node, unless it is a copy.
    pub owner: u64,
    /// The place after its newest frame.
    pub end: Place,
    /// Whether it has every older frame. A new copy gets the newest ones first, and a segment may wait for
    /// its repair.
    pub is_complete: bool,
}

/// The journals of this node.
pub(crate) struct KeptJournals {
    pub own: Journal,
    pub inherited: RwLock<BTreeMap<JournalId, Journal>>,
    pub copies: std::sync::Arc<Copies>,
    /// The conditions that endanger records, by the name of their alert.
    pub troubles: Mutex<BTreeMap<&'static str, String>>,
    pub data_dir: PathBuf,
    options: JournalOptions,
    host: JournalHost,
}

impl KeptJournals {
    /// Opens the inherited journals beside the node's own. Blocking.
    pub fn open(
        own: Journal,
        data_dir: PathBuf,
        (options, host): (JournalOptions, JournalHost),
    ) -> Result<Self, JournalError> {
        let folder = data_dir.join(INHERITED_FOLDER);
        let (inherited, troubles) = Default::default();
        let copies = Copies::open(&data_dir, &options).into();
        let kept = Self { own, inherited, copies, troubles, data_dir, options, host };
        let names = if folder.exists() { files::names(&folder)? } else { Vec::new() };
        for id in names.iter().filter_map(|name| JournalId::parse(name)) {
            kept.open_inherited(id)?;
        }
        Ok(kept)
    }

    /// Opens the journal of another writer in a folder below the state folder. Blocking.
    pub fn open_other(
        &self,
        folder: &str,
        id: JournalId,
        role: JournalRole,
    ) -> Result<Journal, JournalError> {
        let folder = self.data_dir.join(folder).join(id.to_string());
        let host = JournalHost { node: id.node(), role, ..self.host.clone() };
        let (journal, report) = Journal::open_for(&folder, self.options.clone(), host)?;
        for damage in report.damage.iter().filter(|_| role == JournalRole::Inherited) {
            let (file, detail) = (&damage.file, &damage.detail);
            tracing::error!(%id, file, detail, "records of a journal cannot be read: check the disk");
        }
        Ok(journal)
    }

    /// Opens an inherited journal, and keeps it from now on. Blocking.
    pub fn open_inherited(&self, id: JournalId) -> Result<(), JournalError> {
        let journal = self.open_other(INHERITED_FOLDER, id, JournalRole::Inherited)?;
        // No node delivers its events, so they must not keep its segments.
        let never = verdict_journal::EventCursor { segment: u64::MAX, offset: 0 };
        journal.release_events(never);
        self.inherited.write().insert(id, journal);
        Ok(())
    }

    /// Keeps the inherited journals and the node's own together within one bound.
    pub fn share_bound(&self) {
        let owned = self.owned();
        if owned.len() > 1 {
            Journal::share_bound(&owned);
        }
    }

    /// Returns a warning if the shared bound is about to drop inherited records, or does so.
    pub fn short_share(&self, own: &JournalStatus) -> Option<String> {
        let inherited = self.owned().into_iter().skip(1).map(|journal| journal.status());
        // One segment is the active one, which stays.
        let bytes: u64 = inherited.filter(|it| it.segments > 1).map(|it| it.bytes).sum();
        let is_near = own.bytes + bytes > own.bytes_max / 4 * 3;
        (bytes > 0 && is_near && self.host.archive.is_none()).then(|| {
            "the journal shares its bound with inherited ones, and the oldest records of all are \
             dropped at that bound: raise journal.retention_bytes, or add an archive"
                .to_owned()
        })
    }

    /// Returns the journals that this node writes, its own first.
    pub fn owned(&self) -> Vec<Journal> {
        std::iter::once(&self.own).chain(self.inherited.read().values()).cloned().collect()
    }
}

impl Replicas for KeptJournals {
    fn list_replicas(&self) -> Vec<Replica> {
        let replica = |copy: CopyInfo| Replica {
            id: copy.id,
            owner: copy.owner.node,
            end: copy.end,
            is_complete: copy.is_complete,
            is_orphan: copy.is_orphan,
        };
        self.copies.list().into_iter().map(replica).collect()
    }

    fn open_replica(&self, id: JournalId) -> Option<Journal> {
        self.find(id).ok()
    }
}
