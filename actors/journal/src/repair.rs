//! The way of a journal's corrupted or missing parts, from their detection until their repair.
//!
//! A part on the list of repairs is not pushed, and no copy loses its files of that part.

mod detection;
mod recount;
mod restoration;

use std::sync::Arc;
use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_disk::state_files::REPAIRS;

use super::checks::segment_of;
use super::core::JournalCore;
use super::head::push_head;
use super::repair_list::{JournalPart, Repairs};
use super::segment::Segment;
use super::{Journal, JournalError, JournalRole, Place};
pub use restoration::RepairSource;

/// The time after a start for which followers wait for a repair.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(60);

impl JournalCore {
    pub fn repairs(&self) -> Arc<Repairs> {
        self.repairs.current.load_full()
    }

    /// Changes the list, also if the disk then refuses it.
    pub fn update_repairs(&self, change: impl FnOnce(&mut Repairs)) {
        let _writing = self.repairs.writing.lock();
        let before = self.repairs();
        let mut next = Repairs::clone(&before);
        change(&mut next);
        if next == *before || self.role == JournalRole::Copy {
            return;
        }
        let mut bytes = Vec::new();
        let encoded = push_head(&mut bytes, &next).map_err(JournalError::Failed);
        self.repairs.current.store(Arc::new(next));
        self.note_change();
        if let Err(error) = encoded.and_then(|()| Ok(REPAIRS.write(&self.folder, &bytes)?)) {
            tracing::warn!(%error, "the list of corrupted files cannot be written: check the disk");
        }
    }

    pub fn is_pending(&self, part: &JournalPart) -> bool {
        self.repairs().pending.contains_key(part)
    }

    /// Puts a part on the list. `length` is the least length of a segment, or 0.
    pub fn note_corrupted(&self, part: JournalPart, length: u64) {
        if !self.is_pending(&part) {
            let folder = self.folder.display();
            tracing::warn!(%folder, %part, "a part of a journal is corrupted or gone: check the disk");
            metrics::counter!("verdict_journal_corrupted_total", "in" => "journal").increment(1);
        }
        self.update_repairs(|repairs| {
            let wanted = repairs.pending.entry(part).or_default();
            *wanted = length.max(*wanted);
        });
    }

    /// Puts a file of a flow on the list without a warning, because its absence proves no damage.
    pub fn request_flow_file(&self, name: String) {
        let part = JournalPart::File(name);
        if self.is_pending(&part)
            || self.repairs().lost.contains_key(&part)
            || !self.folder.exists()
        {
            return;
        }

        tracing::info!(%part, "fetching a file of a flow that only a copy has");
        self.update_repairs(|repairs| repairs.pending.extend([(part, 0)]));
    }

    pub fn find_segment(&self, number: u64) -> Option<Arc<Segment>> {
        self.segments.read().by_number(number).cloned()
    }
}

impl Journal {
    /// Returns the parts that wait for a repair.
    #[must_use]
    pub fn corrupted_parts(&self) -> Vec<JournalPart> {
        self.core().repairs().pending.keys().cloned().collect()
    }

    /// Puts the segment of a file that a restore could not get on the list of repairs.
    pub fn note_lacking(&self, name: &str) {
        // An index is built again from its blocks.
        if let Some(number) = segment_of(name).filter(|_| !name.ends_with(".vi")) {
            self.core().note_corrupted(JournalPart::Segment(number), u64::MAX);
        }
    }

    /// Returns whether no segment waits for a repair.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.core().repairs().pending_segments().next().is_none()
    }

    /// Returns the start of the first segment, from that of a place on, whose repair may add rows to
    /// its index. A start finds these, and a repair that takes long must not hold up later rows.
    pub(crate) fn first_lacking(&self, from: Place) -> Option<Place> {
        if self.core().repairs.opened_at.elapsed() > FOLLOWERS_WAIT_MAX {
            return None;
        }
        let repairs = self.core().repairs();
        let mut later = repairs.pending.range(JournalPart::Segment(from.segment())..);
        later.find_map(|(part, length)| match part {
            JournalPart::Segment(number) if *length > 0 => Some(Place::new(*number, 0)),
            _ => None,
        })
    }

    /// Returns the first and the last time of a part's records, as far as the indexes show them.
    #[must_use]
    pub fn period_of(&self, part: &JournalPart) -> (Option<TimestampMs>, Option<TimestampMs>) {
        let JournalPart::Segment(number) = part else { return (None, None) };
        let segments = self.core().newest_first();
        let with_frames = || segments.iter().filter(|it| it.span().at_min <= it.span().at_max);
        // The index of the segment itself may lack the lost records.
        let older = with_frames().find(|segment| segment.number < *number);
        let since = older.map(|segment| TimestampMs(segment.span().at_min));
        let newer = with_frames().rfind(|segment| segment.number > *number);
        let until = newer.map_or(self.core().now(), |segment| TimestampMs(segment.span().at_max));
        (since, Some(until))
    }
}
