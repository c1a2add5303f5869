//! The window events of records that a start could not read, and that a repair has brought back.
//!
//! The state is only in memory. After another start, the windows stay marked and the node names a loss.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::core::JournalCore;
use crate::frame::{FILE_HEAD_BYTES, Frames, KIND_WINDOW_EVENTS, Step};
use crate::head::RecordHead;
use crate::index::Index;
use crate::windows::Position;
use crate::{Journal, JournalError, events, files, segment};

impl JournalCore {
    /// Counts the skipped frames of a segment that is whole again. Blocking.
    pub(super) fn recount(&self, number: u64) -> Result<(), JournalError> {
        let mut recount = self.windows.recount.lock();
        recount.repaired.insert(number);
        let skipped: Vec<_> =
            recount.skipped.extract_if(.., |range| range.start.0 == number).collect();
        if skipped.is_empty() {
            return Ok(());
        }

        // A second attempt would count events twice, so after an error the mark stays.
        let otherwise_lost_ms = recount.otherwise_lost_ms.take();
        let has_all = self.count_skipped(number, &skipped)?;
        self.checkpoint_windows()?;
        recount.otherwise_lost_ms = otherwise_lost_ms.filter(|_| has_all);
        Ok(())
    }

    /// Returns whether the windows now have all events of these positions.
    fn count_skipped(
        &self,
        number: u64,
        skipped: &[Range<Position>],
    ) -> Result<bool, JournalError> {
        let bytes = files::read_remains(&self.folder, &segment::name(number))?;
        if bytes.len() < FILE_HEAD_BYTES {
            // A compacted segment has no events.
            return Ok(false);
        }

        let mut index = Index::default();
        let mut has_all = true;
        for step in Frames::new(&bytes, FILE_HEAD_BYTES) {
            let Step::Frame { at, header, payload } = step else { return Ok(false) };
            let position = (number, at as u64);
            if !skipped.iter().any(|range| range.contains(&position)) {
                continue;
            }

            has_all &= match index.push_frame(header.kind, payload, at as u32..at as u32) {
                Ok(Some(head)) => self.count_late(&head, position)?,
                // The node may have written the frame of a label or a duplicate again meanwhile.
                Ok(None) => header.kind != KIND_WINDOW_EVENTS,
                Err(_) => false,
            };
        }
        Ok(has_all)
    }

    /// Counts a record after later frames. Returns `false` if that order may give another result.
    fn count_late(&self, head: &RecordHead<'_>, position: Position) -> Result<bool, JournalError> {
        let Some(events) = events::decode(&self.keys, head.id, &head.windows) else {
            return Ok(false);
        };

        let _turn = self.windows.frame_turn.lock();
        let is_taken_out = self.has_window_events(head.id, true)?;
        let has_old_names = self.keys.window_key().is_some_and(|key| position < key.since);
        let may_be_erased = self.tombstones.may_cover(head.at_ms)
            && events.iter().any(|event| event.span.is_long());
        if is_taken_out || has_old_names || may_be_erased {
            return Ok(false);
        }

        let _writer = self.writer.lock();
        self.windows.replay_record(&self.keys, head, position, self.now());

        // The sender to Valkey has passed this position.
        Ok(!events.iter().any(|event| event.in_valkey))
    }
}

impl Journal {
    /// Returns whether repairs have brought back all events that were lost after a time. Blocking.
    #[must_use]
    pub fn has_recounted_after(&self, at_ms: i64) -> bool {
        let recount = self.core().windows.recount.lock();
        recount.skipped.is_empty()
            && recount.otherwise_lost_ms.is_some_and(|lost_ms| lost_ms <= at_ms)
    }

    /// Returns the numbers of the segments that were repaired since the last call. Blocking.
    #[must_use]
    pub fn take_repaired(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.core().windows.recount.lock().repaired)
    }
}
