//! The windows of a node as a whole, and the reads that cross their stores.

mod homes;
mod inspection;
mod read;
mod retries;
mod valkey;

use std::sync::Arc;

use verdict_config::Fault;
use verdict_journal::Journal;
use verdict_supervision::spawn::Spawner;

use crate::backfill::Backfill;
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
    /// The backfill of new windows, and the recovery of counts.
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
}
