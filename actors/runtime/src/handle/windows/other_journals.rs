//! The runtime's side of backfills from replicas and inherited journals.

use std::sync::atomic::Ordering;

use verdict_journal::JournalId;

use super::filling::with_sources;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::windows::filling::replicas::{ReplicaGap, ReplicaPage, ReplicaQuery};
use crate::windows::peers::WindowPeer;

impl Windows<'_> {
    /// Returns whether a window has begun to count since a member's last batch.
    #[must_use]
    pub fn has_window_new_to(self, peer: &WindowPeer) -> bool {
        !self.core.filling.windows_new_to(&self.core.serving.state(), peer).is_empty()
    }

    /// Returns what the windows lack of a journal whose owner is away.
    #[must_use]
    pub fn replica_gaps(self, owner: &WindowPeer, journal: JournalId) -> Vec<ReplicaGap> {
        self.core.filling.replica_gaps(&self.core.serving.state(), owner, journal)
    }

    /// Reads one step of a replica for a node in `region`; `None` if it may not get the window yet.
    ///
    /// # Errors
    /// The node is shutting down, or cannot read the replica.
    pub async fn read_replica(
        self,
        query: ReplicaQuery,
        region: String,
    ) -> Result<Option<ReplicaPage>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let reading = self.handle.blocking("filling", move |core| {
            let journal = core.journals.find(query.journal)?;
            with_sources(core, |sources| {
                core.filling.read_replica(sources, journal, query, &region)
            })
        });
        reading.await
    }

    /// Counts a page, unless its member has returned or is removed. Returns whether it did.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn add_from_replica(
        self,
        gap: ReplicaGap,
        page: ReplicaPage,
    ) -> Result<bool, RuntimeError> {
        let adding = self
            .handle
            .blocking("filling", move |core| Ok(core.filling.add_from_replica(&gap, page)));
        adding.await
    }

    /// Returns whether an inherited journal waits for the batches that members have of removed ones.
    #[must_use]
    pub fn needs_batches(self) -> bool {
        self.core.filling.needs_batches.load(Ordering::Acquire)
    }

    /// Ends that wait, after all members have passed on their batches of the `fetched` ones.
    ///
    /// # Errors
    /// The node is shutting down, or the disk fails.
    pub async fn resume_inherited(self, fetched: Vec<u64>) -> Result<(), RuntimeError> {
        let _admitted = self.handle.admit()?;
        let resuming = self
            .handle
            .blocking("filling", move |core| Ok(core.filling.resume_inherited(fetched)?));
        resuming.await
    }
}
