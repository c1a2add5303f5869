//! The journal as the outbox of events, for their delivery to the homes of units.

use std::collections::BTreeSet;

use verdict_experiments::event::UnitId;
use verdict_journal::{EventBatch, EventCursor};

use crate::error::RuntimeError;
use crate::handle::parts::Experiments;
use crate::handle::regions::Router;

impl Experiments<'_> {
    /// Returns the keyed hash of a unit; `None` until the node has the cluster's key.
    #[must_use]
    pub fn unit_id(self, unit: &str) -> Option<UnitId> {
        self.core.log.unit_key().map(|key| UnitId::new(&key, unit))
    }

    /// Returns about `max` events after `cursor` that some homes may have: those of a run, or the
    /// shared ones. They are durable, so the next cursor stays valid after a power loss. Each call
    /// that finds new events may cost a sync.
    ///
    /// # Errors
    /// The run has no homes of its own, or an error of the journal.
    pub async fn events_after(
        self,
        homes: Option<u64>,
        known_runs: BTreeSet<u64>,
        cursor: EventCursor,
        max: usize,
    ) -> Result<EventBatch, RuntimeError> {
        let reading = self.handle.blocking("events", move |core| {
            let journal = &core.recording.journal;
            // A frame may be of a run that starts during the read, so each gets the newest limits.
            let mut router = Router::new(core, known_runs);
            let since_ms = router.first_relevant_ms(homes)?;
            let mut failure = None;
            let read = journal.read_selected(cursor, max, since_ms, &mut |frame| {
                router.route_frame(homes, frame).unwrap_or_else(|error| {
                    failure = Some(error);
                    Vec::new()
                })
            })?;
            failure.map_or(Ok(read), Err)
        });
        let (batch, written) = reading.await?;
        self.core.recording.journal.synced(written).await?;
        Ok(batch)
    }

    /// Returns the position after the last event. A cursor that is not less has read everything.
    #[must_use]
    pub fn events_end(self) -> EventCursor {
        self.core.recording.journal.events_end()
    }

    /// Returns the bytes of the journal that a reader at `cursor` still has to read.
    #[must_use]
    pub fn event_bytes_after(self, cursor: EventCursor) -> u64 {
        self.core.recording.journal.event_bytes_after(cursor)
    }

    /// Waits until there are events after `cursor`.
    pub async fn wait_for_events(self, cursor: EventCursor) {
        self.core.recording.journal.wait_for_events(cursor).await;
    }

    /// Declares the events before `cursor` as delivered. Retention keeps later ones beyond their
    /// age, and counts those that it drops for lack of space.
    pub fn release_events(self, cursor: EventCursor) {
        self.core.recording.journal.release_events(cursor);
    }
}
