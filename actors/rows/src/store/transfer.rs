//! Copies of shards between stores.

use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};
use verdict_experiments::event::{Event, EventKind, decode};
use verdict_experiments::table::{Applied, Change, ExportCursor, Room};

use super::RowStore;
use crate::error::RowsError;
use crate::folder::FORMAT;
use crate::frame;
use crate::record::Record;

/// An import may fill a node to this many times its limits. When a member is lost, a second copy of
/// its shards matters more than the limits.
const IMPORT_FACTOR: u64 = 2;

/// A part of a shard's export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The input of [`RowStore::import`].
    pub bytes: Vec<u8>,
    /// The cursor of the next piece; `None` in the last one.
    pub next: Option<ExportCursor>,
}

/// Returns the events of a piece and its remainder, if all of it is valid for the shard.
fn parse_piece(shard: u16, bytes: &[u8]) -> Option<(Vec<Event>, Option<Change>)> {
    let (payload, []) = frame::read(bytes)? else { return None };
    let (mut events, mut remainder) = (Vec::new(), None);
    for (number, record) in Record::read_all(payload.strip_prefix(&[FORMAT])?)? {
        match record {
            _ if number != shard => return None,
            Record::Table(Change::Events(bytes)) => events.extend(decode(&bytes).ok()?),
            Record::Table(change @ Change::Merged(_)) => remainder = Some(change),
            _ => return None,
        }
    }
    let belongs = |event: &Event| event.unit.shard() == shard && event.kind != EventKind::Erasure;
    events.iter().all(belongs).then_some((events, remainder))
}

impl RowStore {
    /// Returns a piece with about `bytes_max` bytes of events. The last one also has the tombstones
    /// and the sums of erased units. Together the pieces have all that the shard had at the first
    /// one and has not deleted since.
    ///
    /// # Errors
    /// [`RowsError::UnknownShard`], or [`RowsError::Io`] if the store has failed.
    pub fn export_shard(
        &self,
        shard: u16,
        cursor: Option<ExportCursor>,
        bytes_max: usize,
    ) -> Result<Piece, RowsError> {
        let (changes, next) =
            self.with_shard(shard, |shard| shard.table.export(cursor, bytes_max))?;
        let (mut payload, mut bytes) = (vec![FORMAT], Vec::new());
        changes.into_iter().for_each(|change| Record::Table(change).write(shard, &mut payload));
        frame::write(&payload, &mut bytes);
        Ok(Piece { bytes, next })
    }

    /// Unites a piece with the shard. Pieces may repeat, and come from several stores.
    ///
    /// Without `with_erasures` it takes the events only, for a sender that may not erase.
    ///
    /// # Errors
    /// [`RowsError::InvalidPiece`], [`RowsError::Full`] or [`RowsError::Io`].
    pub fn import(&self, shard: u16, bytes: &[u8], with_erasures: bool) -> Result<(), RowsError> {
        let (events, remainder) =
            parse_piece(shard, bytes).ok_or(RowsError::InvalidPiece(shard))?;
        let remainder = remainder.filter(|_| with_erasures);
        let (usage, settings) = (self.usage(), &self.settings);
        let is_full = usage.rows.saturating_sub(usage.unexposed_rows) / IMPORT_FACTOR
            > settings.rows_max
            || usage.memory_bytes / IMPORT_FACTOR > settings.rows_bytes_max;
        if is_full && !events.is_empty() {
            return Err(RowsError::Full(shard));
        }
        self.bound_log()?;
        self.with_shard(shard, |shard| {
            let (events, mut room) = (Vec::from_iter(&events), Room::UNLIMITED);
            let mut changes = shard.table.apply(&events, &mut room, &mut Applied::default());
            changes.extend(remainder.filter(|remainder| shard.table.replay(remainder).is_ok()));
            changes.into_iter().for_each(|change| shard.record(&Record::Table(change), &self.log));
        })?;
        self.log.commit()
    }

    /// Deletes everything of a shard, also its metadata.
    ///
    /// # Errors
    /// [`RowsError::UnknownShard`], or [`RowsError::Io`] if the disk refuses.
    pub fn drop_shard(&self, shard: u16) -> Result<(), RowsError> {
        self.with_shard(shard, |shard| {
            shard.clear(&self.settings);
            shard.record(&Record::Clear, &self.log);
        })?;
        self.needs_purge.store(true, Ordering::SeqCst);
        self.log.commit()
    }
}
