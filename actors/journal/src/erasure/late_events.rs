//! The labels and backfills that a node has written between the order of an erasure and its arrival.
//!
//! Valkey keeps all that was received after the order. These frames were, but their records are erased.

use verdict_windows::UnitTag;

use crate::head::{WindowEventsHead, read_head};
use crate::index::WINDOW_EVENTS_BODY;
use crate::segment_tree::{Extent, Order};
use crate::{Journal, JournalError, Place};

impl Journal {
    /// Takes a unit's events in such frames out of Valkey. Its records are erased until `until_ms`. Blocking.
    pub(super) fn take_out_late_events(
        &self,
        unit: UnitTag,
        ordered_ms: i64,
        until_ms: i64,
    ) -> Result<(), JournalError> {
        if self.valkey().start().is_none() {
            return Ok(());
        }

        let core = self.core();
        let end = self.places().end;
        let is_late = |extent: &Extent| extent.at_max > ordered_ms;
        let first = core.segments_where(0..end.segment(), Order::OldestFirst, is_late).next();
        let mut start = Place::new(first.map_or(end.segment(), |segment| segment.number), 0);

        while start < end {
            let page = self.outcome_rows(&(start..end))?;
            start = page.next;

            // The newest go first, so an older page costs one frame.
            let frames = page.rows.iter().rev().filter(|(_, row)| row.body == WINDOW_EVENTS_BODY);
            for (place, _) in frames {
                let Some((_, payload)) = self.frame_at(*place)? else { continue };
                let Ok((head, _)) = read_head::<WindowEventsHead>(&payload) else { continue };
                if head.received_ms <= ordered_ms {
                    break;
                }
                core.take_out_unit(head, unit, until_ms)?;
            }
        }
        Ok(())
    }
}
