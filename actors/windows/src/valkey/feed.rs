//! The journals that a node sends: its own, inherited ones, and the replicas of members that are away.

use std::sync::Arc;

use verdict_journal::{Journal, JournalId, Place as Offset};
use verdict_supervision::spawn;
use verdict_windows::valkey::LANES;

use super::Valkey;
use super::cursor::Cursor;

/// This node's replica of another member's journal.
#[derive(Debug, Clone, Copy)]
pub struct Replica {
    /// The journal.
    pub id: JournalId,
    /// The member that writes it.
    pub owner: u64,
    /// The offset after its newest frame.
    pub end: Offset,
    /// Whether it has every older frame.
    pub is_complete: bool,
    /// Whether no member writes the journal any more.
    pub is_orphan: bool,
}

/// The replicas on this node, from which it resends the events of members that are away.
pub trait Replicas: Send + Sync {
    /// Returns the replicas.
    fn list_replicas(&self) -> Vec<Replica>;

    /// Opens a replica; `None` if that fails. Blocking.
    fn open_replica(&self, id: JournalId) -> Option<Journal>;
}

pub(super) struct Feed {
    pub journal: Journal,
    /// The name of this sender in cursors.
    pub run: i64,
    /// The end of the frames that a replica has from its owner; `None` if this node is the owner.
    pub replica_end: Option<Offset>,
}

/// Returns the offset from which the owner of a journal must send. A copy or an old disk ends before
/// the cursor of an earlier process, and writes other frames from there.
pub(super) fn next_offset(journal: &Journal, cursor: &Cursor) -> u64 {
    let outbox = journal.valkey();
    let is_from_own_replica = cursor.run <= -outbox.opened_at.0;
    if cursor.run == outbox.opened_at.0 || is_from_own_replica {
        return cursor.offset;
    }

    let unchanged = outbox.unchanged_until(cursor.run.saturating_abs());
    cursor.offset.min(unchanged.0).max(journal.valkey_from().0)
}

impl Feed {
    pub fn owned(journal: Journal) -> Self {
        Self { run: journal.valkey().opened_at.0, journal, replica_end: None }
    }

    pub fn end(&self) -> Offset {
        self.replica_end.unwrap_or_else(|| self.journal.places().end)
    }

    /// Returns the offset before which only the files have the entries of a lane.
    pub fn floor(&self, lane: usize) -> u64 {
        self.replica_end.map_or_else(|| self.journal.valkey().waiting.floor(lane), |end| end.0)
    }
}

impl Valkey {
    /// Returns the own journal, and the inherited ones whose series have the same names.
    pub(super) fn journals(&self) -> Vec<Journal> {
        let mut journals = self.backfill.inherited.lock().clone();
        journals.retain(|journal| journal.window_key() == self.journal.window_key());
        journals.insert(0, self.journal.clone());
        journals
    }

    /// Returns the cursor from which a feed continues in a lane; `None` if it may not.
    pub(super) fn resume(&self, feed: &Feed, lane: usize) -> Option<Cursor> {
        let mut cursor = self.lanes[lane].view.load().cursor(feed.journal.id());
        cursor.entries_end.get_or_insert(cursor.offset);

        let offset = match feed.replica_end {
            None => next_offset(&feed.journal, &cursor),
            // A later process of the owner may have other frames at the replica's offsets.
            Some(_) if cursor.run.saturating_abs() > -feed.run => return None,
            Some(end) if cursor.gap.is_some_and(|gap| gap.end > end.0) => return None,
            Some(_) => cursor.offset.max(feed.journal.valkey_from().0),
        };
        cursor.resume_at(offset);
        Some(cursor)
    }

    /// Opens the replicas that have frames which a lane lacks, and whose owner is away.
    pub(super) async fn replica_feeds(&self) -> Vec<Feed> {
        let mut feeds = Vec::new();
        for replica in self.replicas.list_replicas() {
            if !self.needs_replica(&replica) {
                continue;
            }

            let replicas = Arc::clone(&self.replicas);
            let id = replica.id;
            let Ok(Some(journal)) =
                spawn::blocking("valkey", move || replicas.open_replica(id)).await
            else {
                tracing::debug!(%id, "a replica cannot be opened for Valkey");
                continue;
            };
            if journal.window_key() == self.journal.window_key() {
                let run = -journal.last_frame_ms(replica.end).unwrap_or(1);
                feeds.push(Feed { journal, run, replica_end: Some(replica.end) });
            }
        }

        // A push between the listing and the opening may have changed a replica.
        let listed = self.replicas.list_replicas();
        feeds.retain(|feed| {
            let replica = listed.iter().find(|replica| replica.id == feed.journal.id());
            replica.is_some_and(|replica| replica.is_complete && replica.end == feed.end())
        });
        feeds
    }

    fn needs_replica(&self, replica: &Replica) -> bool {
        let owner = replica.owner;
        let lacks_frames = |lane: usize| {
            let view = self.lanes[lane].view.load();
            let cursor = view.cursor(replica.id);
            self.is_up(lane)
                && self.is_silence(view.age_of(owner))
                && (cursor.offset < replica.end.0 || cursor.gap.is_some())
        };

        replica.is_complete
            && !replica.is_orphan
            && self.is_away(owner)
            && (0..LANES).any(lacks_frames)
            && !self.backfill.valkey_windows().counting_ms.is_empty()
    }
}
