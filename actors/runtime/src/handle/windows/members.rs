//! The runtime's side of orderly stops, removed members and accepted losses, as windows see them.

use verdict_config::TimestampMs;
use verdict_journal::JournalId;
use verdict_window_counts::backfill::{LostEvents, OpenHandover};
use verdict_windows::lag::Departure;

use crate::error::RuntimeError;
use crate::handle::parts::Windows;

impl Windows<'_> {
    /// Makes all further decisions fail, also those that have begun. Blocking.
    pub fn stop_deciding(self) {
        self.core.windows.members().stop_deciding();
    }

    /// Returns whether no event of this node waits for Valkey.
    #[must_use]
    pub fn has_sent_to_valkey(self) -> bool {
        let state = self.core.serving.state();
        let journal = self.window_journal();

        self.core.windows.valkey.is_none()
            || !state.flows.values().any(|served| served.flow.definition().uses_valkey())
            || journal.valkey().waiting.is_sent(journal.places().end.0)
    }

    /// Announces to the members that this node decides no more. Returns whether it did. Blocking.
    #[must_use]
    pub fn announce_stop(self) -> bool {
        self.core.windows.members().announce_stop()
    }

    /// Returns whether a member's last batch has announced its stop.
    #[must_use]
    pub fn has_announced_stop(self, node_id: u64) -> bool {
        self.core.windows.members().has_announced_stop(node_id)
    }

    /// Returns whether members may rely on this node to wait at its start.
    #[must_use]
    pub fn starts_quiet(self) -> bool {
        self.core.windows.members().starts_quiet()
    }

    /// Returns the other nodes that have ever sent this node a batch. Blocking.
    #[must_use]
    pub fn known_origins(self) -> Vec<u64> {
        self.core.windows.members().known_origins()
    }

    /// Marks the windows that a member had not filled when it was removed. Blocking.
    pub fn follow_removals(self) {
        self.core.windows.recovery().follow_removals();
    }

    /// Returns the removed members whose counts have no heir, or whose marks only this node can end.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn open_handovers(self) -> Result<Vec<OpenHandover>, RuntimeError> {
        self.handle.blocking("filling", |core| Ok(core.windows.recovery().open_handovers())).await
    }

    /// Makes this node the heir of a removed member's counts, with the journals that it has of that member.
    ///
    /// # Errors
    /// The node is shutting down, or the disk fails.
    pub async fn adopt(self, gone: Departure) -> Result<(), RuntimeError> {
        let _admitted = self.handle.admit()?;
        let adopting = self.handle.blocking("filling", move |core| {
            Ok(core.windows.recovery().adopt(&gone, core.journals.owned().split_off(1))?)
        });
        adopting.await
    }

    /// Ends the marks of an adopted member whose records all have an owner, or are an accepted loss.
    ///
    /// # Errors
    /// The node is shutting down, or the disk fails.
    pub async fn settle(self, node_id: u64) -> Result<(), RuntimeError> {
        self.handle
            .blocking("filling", move |core| Ok(core.windows.recovery().settle(node_id)?))
            .await
    }

    /// Ends the marks of each journal's unreadable records until its time. Then returns what the
    /// windows lack because of this node's state folder; `None` without a window key.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn review_losses(
        self,
        accepted: Vec<(JournalId, TimestampMs)>,
    ) -> Result<Option<LostEvents>, RuntimeError> {
        let reviewing = self
            .handle
            .blocking("filling", move |core| Ok(core.windows.recovery().review_losses(&accepted)));
        reviewing.await
    }

    /// Marks the windows that include events until a time.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn record_lost_events(self, until: TimestampMs) -> Result<(), RuntimeError> {
        let recording = self.handle.blocking("filling", move |core| {
            core.windows.recovery().record_lost_events(until);
            Ok(())
        });
        recording.await
    }

    /// Ends the mark of the events that this node's state folder has lost until a time.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn accept_lost_events(self, until_ms: i64) -> Result<(), RuntimeError> {
        let accepting = self.handle.blocking("filling", move |core| {
            core.windows.recovery().accept_lost_events(until_ms);
            Ok(())
        });
        accepting.await
    }
}
