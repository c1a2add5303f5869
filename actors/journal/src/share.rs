//! The bound in bytes that the journals of a node share.
//!
//! A node plans its disk for one journal and one copy. So an inherited journal gets no bound of its
//! own, and the oldest segments of all journals leave first.

use std::sync::atomic::Ordering;

use super::Journal;
use super::core::JournalCore;
use super::pack::Pack;
use super::segment::Segment;

impl JournalCore {
    /// Returns the bytes that leave the disk with a closed segment.
    fn freed_bytes(&self, segment: &Segment) -> u64 {
        if self.shelf.archive.is_some() {
            // The index stays.
            let blocks = |pack: &Pack| if pack.is_local() { pack.summary.bytes } else { 0 };
            return segment.with_pack(blocks).unwrap_or(segment.length());
        }
        let is_held = segment.with_pack(|pack| pack.summary.flows.iter().all(|it| it.is_held));
        if is_held == Some(true) { 0 } else { segment.disk_bytes() }
    }

    /// Returns whether a segment must leave the disk for the sake of the node's other journals.
    pub fn is_displaced(&self, segment: &Segment) -> bool {
        segment.number <= self.displaced.load(Ordering::Acquire)
    }

    /// Returns the bytes that must leave the disk.
    pub fn excess_bytes(&self) -> u64 {
        let displaced = self.local_segments().take_while(|segment| self.is_displaced(segment));
        let shared: u64 = displaced.map(|segment| self.freed_bytes(&segment)).sum();
        shared.max(self.disk_bytes().saturating_sub(self.options.bytes_max))
    }
}

impl Journal {
    /// Returns the bytes by which it exceeds its bound, or its share of the node's.
    #[must_use]
    pub fn excess_bytes(&self) -> u64 {
        self.core().excess_bytes()
    }

    /// Keeps some journals together within the bound of the first. The caller repeats it as they grow.
    pub fn share_bound(journals: &[Self]) {
        let Some(first) = journals.first() else { return };
        let measure_excess = || {
            let total: u64 = journals.iter().map(|journal| journal.core().disk_bytes()).sum();
            total.saturating_sub(first.core().options.bytes_max)
        };

        let wanted = measure_excess();
        let mut leaving = Vec::new();
        for (position, core) in journals.iter().map(Self::core).enumerate() {
            let mut at_ms = i64::MIN;
            let mut freed = 0;
            for segment in core.local_segments() {
                if freed >= wanted {
                    break;
                }
                let bytes = core.freed_bytes(&segment);
                at_ms = at_ms.max(segment.span().at_max);
                freed += bytes;
                leaving.push((at_ms, position, segment.number, bytes));
            }
        }
        leaving.sort_unstable();

        // With the second measurement, a segment that has left meanwhile makes no other one leave.
        let mut excess = wanted.min(measure_excess());
        let mut displaced = vec![0; journals.len()];
        for (_, position, number, bytes) in leaving {
            if excess == 0 {
                break;
            }
            displaced[position] = number;
            excess = excess.saturating_sub(bytes);
        }
        for (core, number) in journals.iter().map(Self::core).zip(displaced) {
            if core.displaced.swap(number, Ordering::AcqRel) < number {
                core.note_change();
                core.maintenance.wake();
            }
        }
    }
}
