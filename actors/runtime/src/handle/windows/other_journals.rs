//! The runtime's side of backfills from the replicas of members that are away.

use verdict_journal::JournalId;
use verdict_window_counts::backfill::{ReplicaGap, ReplicaPage, ReplicaQuery};
use verdict_window_counts::peers::WindowPeer;

use super::backfill::with_sources;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;

impl Windows<'_> {
    /// Returns whether a window has begun to count since a member's last batch.
    #[must_use]
    pub fn has_window_new_to(self, peer: &WindowPeer) -> bool {
        !self.core.windows.members().windows_new_to(&self.core.serving.state(), peer).is_empty()
    }

    /// Returns what the windows lack of a journal whose owner is away.
    #[must_use]
    pub fn replica_gaps(self, owner: &WindowPeer, journal: JournalId) -> Vec<ReplicaGap> {
        self.core.windows.members().replica_gaps(&self.core.serving.state(), owner, journal)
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
            let page = with_sources(core, |sources| {
                core.windows.members().read_replica(sources, journal, query, &region)
            });
            Ok(page?)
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
        let adding = self.handle.blocking("filling", move |core| {
            Ok(core.windows.members().add_from_replica(&gap, page))
        });
        adding.await
    }
}
