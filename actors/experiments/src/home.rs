//! This node as a home of units: its rows, their ledger, and the progress of its deliveries.
//!
//! Rows become durable before the ledger names them, and the ledger forgets a copy before its rows
//! go. So after a crash the ledger may claim too little, but never too much. Methods block.

mod ledger_file;
mod set;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_config::settings::ExperimentsSettings;
use verdict_consensus::NodeId;
use verdict_experiments::event::{Event, SHARDS};
use verdict_journal::EventCursor;
use verdict_rows::{RowStore, RowsError};

pub(crate) use set::HomeSet;

use crate::ledger::{Ledger, Origin, Receipt, ShardSet, Span};

/// The folder of the rows, in the state folder.
const FOLDER: &str = "rows";
/// The metadata of a shard that the ledger describes. The store loses it when it loses rows.
const WITNESS: [u8; 1] = [1];

/// The progress of the delivery to one member.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    pub(crate) receipt: Option<Receipt>,
    /// Whether the member holds no shard, and so needs no event.
    pub(crate) is_idle: bool,
    /// Whether the last delivery failed.
    pub(crate) fails: bool,
    /// Whether the member has stored that this node has delivered everything.
    pub(crate) flushed: bool,
}

impl Progress {
    pub(crate) fn has_reached(&self, end: EventCursor) -> bool {
        self.receipt.is_some_and(|receipt| receipt.resume >= end)
    }
}

struct LedgerState {
    current: Ledger,
    saved: Ledger,
    /// Whether more than times changed since the last save.
    is_dirty: bool,
}

/// A run with homes of its own.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(crate) id: u64,
    /// Key of the experiment.
    pub(crate) key: String,
}

/// The rows of this node: those of one run, or those that all other runs share.
pub(crate) struct Home {
    pub(crate) run: Option<Run>,
    pub(crate) store: RowStore,
    folder: PathBuf,
    /// Shared by readers and writers of rows. Drops and changes of the members hold it alone.
    gate: RwLock<()>,
    ledger: Mutex<LedgerState>,
    /// Whether anything needs events. Otherwise this node sends no message about rows.
    pub(crate) active: watch::Sender<bool>,
    /// The delivery to each member.
    pub(crate) progress: watch::Sender<BTreeMap<NodeId, Progress>>,
    /// The end of the journal that this node delivered in order to leave, and when it did so.
    pub(crate) flushed: watch::Sender<Option<(EventCursor, Instant)>>,
    /// Held during a search for decisions.
    pub(crate) search: Arc<tokio::sync::Mutex<()>>,
    /// Makes the moves of shards due, in all homes of this node.
    pub(crate) moves_due: Arc<Notify>,
}

pub(crate) fn rows_error(error: RowsError) -> ClusterError {
    ClusterError::new(error.code(), error.to_string(), true)
}

/// Returns the shards of which a stopped node has a copy without gaps.
#[must_use]
pub fn held_shards(data_dir: &Path) -> Vec<u16> {
    let ledger = ledger_file::read(&data_dir.join(FOLDER)).unwrap_or_default();
    let copies = ledger.copies.iter();
    let whole = copies.filter(|(_, copy)| !copy.marks.is_empty() && ledger.gaps(copy).is_empty());
    whole.map(|(shard, _)| *shard).collect()
}

impl Home {
    /// Opens the rows in a folder.
    fn open(
        folder: PathBuf,
        run: Option<Run>,
        node_id: NodeId,
        settings: &ExperimentsSettings,
        moves_due: Arc<Notify>,
    ) -> Result<Self, ClusterError> {
        let mut ledger = ledger_file::read(&folder)?;
        let store = RowStore::open(&folder, settings).map_err(rows_error)?;
        let described = ledger.copies.keys().copied();
        let corrupted: Vec<u16> =
            described.filter(|shard| store.metadata(*shard) != WITNESS).collect();
        let with_rows = (0..SHARDS).zip(store.usage().shard_rows).filter(|(_, rows)| *rows > 0);
        ledger.reopen(node_id, rand::random(), with_rows.map(|(shard, _)| shard).collect());
        if !corrupted.is_empty() {
            tracing::error!(shards = ?corrupted, "shards lost rows: other copies will repair them");
            corrupted.iter().for_each(|shard| ledger.corrupt(*shard));
            ledger_file::write(&folder, &ledger)?;
        }
        let state = LedgerState { saved: ledger.clone(), current: ledger, is_dirty: false };
        Ok(Self {
            run,
            store,
            folder,
            gate: RwLock::new(()),
            ledger: Mutex::new(state),
            active: watch::Sender::new(false),
            progress: watch::Sender::default(),
            flushed: watch::Sender::new(None),
            search: Arc::default(),
            moves_due,
        })
    }

    /// Returns the path of its folder within the state folder.
    pub(crate) fn folder_name(&self) -> String {
        self.run_id().map_or(FOLDER.to_owned(), |run| format!("{}/{run:016x}", set::RUNS_FOLDER))
    }

    /// Returns the id of the run, or `None` for the shared rows.
    pub(crate) fn run_id(&self) -> Option<u64> {
        self.run.as_ref().map(|run| run.id)
    }

    pub(crate) fn read_ledger<T>(&self, read: impl FnOnce(&Ledger) -> T) -> T {
        read(&self.ledger.lock().current)
    }

    /// Changes the ledger and saves it. No other node sees the change before it is durable.
    pub(crate) fn update<T>(
        &self,
        change: impl FnOnce(&mut Ledger) -> T,
    ) -> Result<T, ClusterError> {
        let mut state = self.ledger.lock();
        let mut next = state.current.clone();
        let result = change(&mut next);
        if (state.is_dirty || next != state.current) && !self.is_unused(&next) {
            let new = next.copies.keys().filter(|shard| self.store.metadata(**shard) != WITNESS);
            let witnesses: Vec<_> = new.map(|shard| (*shard, WITNESS.to_vec())).collect();
            if !witnesses.is_empty() {
                self.store.set_metadata(&witnesses).map_err(rows_error)?;
            }
            ledger_file::write(&self.folder, &next)?;
            (state.saved, state.is_dirty) = (next.clone(), false);
        }
        state.current = next;
        Ok(result)
    }

    fn is_unused(&self, ledger: &Ledger) -> bool {
        ledger.origins.is_empty()
            && ledger.copies.values().all(|copy| copy.marks.is_empty())
            && self.store.usage().rows == 0
    }

    /// Makes the ledger follow the members and the hosts among them. A list without this node is from
    /// before it joined.
    pub(crate) fn follow(
        &self,
        layout: impl Fn() -> Option<(Vec<NodeId>, Option<Vec<NodeId>>)>,
    ) -> Result<(), ClusterError> {
        let changed = |ledger: &Ledger| {
            layout().filter(|(members, hosts)| {
                (members, hosts) != (&ledger.members, &ledger.hosts)
                    && members.contains(&ledger.node_id)
            })
        };
        if self.read_ledger(changed).is_none() {
            return Ok(());
        }
        let _alone = self.gate.write();
        self.moves_due.notify_one();
        self.update(|ledger| {
            let Some((members, hosts)) = changed(ledger) else { return };
            if self.is_unused(ledger) {
                ledger.copies.clear();
            }
            ledger.adopt(members, hosts, verdict_supervision::clock::now().0);
        })
    }

    /// Writes rows from a member. A write of a removed node would miss the stamp of its removal.
    fn write<T>(
        &self,
        from: NodeId,
        write: impl FnOnce() -> Result<T, ClusterError>,
    ) -> Result<T, ClusterError> {
        let _shared = self.gate.read();
        if !self.read_ledger(|ledger| ledger.members.contains(&from)) {
            return Err(ClusterError::refused(format!("node {from} is no member")));
        }
        write()
    }

    /// Returns the number of events that a limit dropped.
    fn apply(&self, events: &[Event]) -> Result<u64, ClusterError> {
        if events.is_empty() {
            return Ok(0);
        }
        let applied = self.store.apply(events).map_err(rows_error)?;
        self.ledger.lock().current.wrote(events.iter().map(|event| event.unit.shard()).collect());
        for (result, count) in [
            ("stored", applied.stored),
            ("repeated", applied.repeated),
            ("obsolete", applied.obsolete),
            ("dropped", applied.dropped),
            ("erased", applied.erased),
        ] {
            metrics::counter!("verdict_rows_events_total", "result" => result).increment(count);
        }
        Ok(applied.dropped)
    }

    /// Stores events ahead of their delivery. Returns the number that a limit dropped.
    pub(crate) fn store_events(&self, from: NodeId, events: &[Event]) -> Result<u64, ClusterError> {
        self.write(from, || self.apply(events))
    }

    /// Stores a delivery from a member's journal.
    pub(crate) fn receive(
        &self,
        from: NodeId,
        span: &Span,
        events: &[Event],
    ) -> Result<Receipt, ClusterError> {
        self.write(from, || {
            self.apply(events)?;
            let LedgerState { current, saved, is_dirty } = &mut *self.ledger.lock();
            let receipt = current.receive(from, span, saved);
            let lasting = |origin: &Origin| (origin.floor, origin.flushed);
            *is_dirty |= receipt.saved < Some(receipt.resume)
                || saved.origins.get(&from).map(lasting) != Some(lasting(&span.origin));
            Ok(receipt)
        })
    }

    /// Merges a piece of a member's copy.
    pub(crate) fn import(
        &self,
        from: NodeId,
        shard: u16,
        piece: &[u8],
        with_erasures: bool,
    ) -> Result<(), ClusterError> {
        self.write(from, || {
            self.store.import(shard, piece, with_erasures).map_err(rows_error)?;
            self.ledger.lock().current.wrote(ShardSet::from_iter([shard]));
            Ok(())
        })
    }

    /// Reads a copy, provided that it is still the one that the reader chose.
    pub(crate) fn read_copy<T>(
        &self,
        shard: u16,
        generation: u64,
        read: impl FnOnce(&RowStore) -> Result<T, RowsError>,
    ) -> Result<T, ClusterError> {
        let _shared = self.gate.read();
        let found = self.read_ledger(|ledger| Some(ledger.copies.get(&shard)?.generation));
        if found != Some(generation) {
            let detail = format!("the copy of shard {shard} has moved");
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        read(&self.store).map_err(rows_error)
    }

    /// Drops a copy that both holders have merged, unless it has changed since.
    pub(crate) fn drop_copy(&self, shard: u16, stamp: Option<u64>) -> Result<(), ClusterError> {
        let _alone = self.gate.write();
        if self.update(|ledger| ledger.forget(shard, stamp))? {
            self.store.drop_shard(shard).map_err(rows_error)?;
        }
        Ok(())
    }
}
