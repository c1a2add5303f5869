//! The windows of a node as a whole, and the reads that cross their stores.

mod homes;
mod inspection;
mod read;
mod retries;
mod valkey;

use std::sync::Arc;

use verdict_config::{Fault, TimestampMs};
use verdict_experiments::event::UnitId;
use verdict_journal::{Appended, Journal, JournalError, RecordReadError};
use verdict_supervision::spawn::Spawner;

use crate::backfill::{Backfill, Imports, Members, Recovery, Report};
use crate::exact::ExactWindows;
use crate::peers::WindowPeers;
use crate::running::RunningDecisions;
use crate::valkey::{Replicas, Valkey};
pub use inspection::WindowParts;
pub use read::{ReadRequest, ReadResult};

/// The velocity windows of one node.
pub struct WindowCounts {
    node_id: u64,
    journal: Journal,
    running: RunningDecisions,
    /// The backfill of new windows.
    pub backfill: Arc<Backfill>,
    /// The other members as sources of counts.
    pub peers: Arc<WindowPeers>,
    /// This node's part in exact windows.
    pub exact: Arc<ExactWindows>,
    /// `None` if the settings name no server.
    pub valkey: Option<Arc<Valkey>>,
}

impl WindowCounts {
    /// Adds the other parts to an opened backfill. It opens no connection.
    ///
    /// # Errors
    /// The settings of Valkey are invalid.
    pub fn new(
        node_id: u64,
        is_alone: bool,
        backfill: Arc<Backfill>,
        replicas: Arc<dyn Replicas>,
        spawner: Spawner,
    ) -> Result<Self, Fault> {
        let peers = Arc::clone(&backfill.peers);
        Ok(Self {
            node_id,
            journal: backfill.journal.clone(),
            running: RunningDecisions::default(),
            valkey: Valkey::new(replicas, Arc::clone(&backfill))?,
            exact: Arc::new(ExactWindows::new(node_id, is_alone, peers.settings(), spawner)),
            peers,
            backfill,
        })
    }

    /// Erases the series of a customer (`unit`) in memory and in Valkey, and hides the customer's events
    /// from later backfills. `ordered` is the time of the order; now if absent. Blocking.
    ///
    /// The erasure is durable once the journal has synced the result.
    ///
    /// # Errors
    /// The disk fails.
    pub fn erase(
        &self,
        unit: &str,
        id: UnitId,
        ordered: Option<TimestampMs>,
    ) -> Result<Appended, JournalError> {
        self.journal.erase_events(unit, id, ordered)
    }

    /// Removes the events of own decisions that another node made first. Returns how many of these
    /// decisions had events. Blocking.
    ///
    /// # Errors
    /// The disk fails. The next call tries again.
    pub fn remove_duplicates(&self) -> Result<u64, RecordReadError> {
        self.backfill.remove_duplicates()
    }

    /// Returns the warnings about incomplete windows.
    pub fn report(&self) -> Report<'_> {
        Report { backfill: &self.backfill }
    }

    /// Returns the calls for imports of history.
    pub fn imports(&self) -> Imports<'_> {
        Imports { backfill: &self.backfill }
    }

    /// Returns the calls for the exchange with other members.
    pub fn members(&self) -> Members<'_> {
        Members { backfill: &self.backfill }
    }

    /// Returns the calls for removed members and lost records.
    pub fn recovery(&self) -> Recovery<'_> {
        Recovery { backfill: &self.backfill }
    }
}
