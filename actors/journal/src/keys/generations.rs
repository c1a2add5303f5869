//! The last use of each slot of the key file, in one byte.
//!
//! A generation is a run of segments, at most a sixteenth of the journal. A slot has the stamp of the
//! newest generation that refers to it, and is freed when all segments of that one are gone.

use std::collections::VecDeque;
use std::ops::Range;

/// The stamp of a free slot.
const FREE: u8 = 0;
const GENERATIONS_OF_A_JOURNAL: u64 = 16;

#[derive(Clone, Copy)]
struct Generation {
    stamp: u8,
    first_segment: u64,
    last_segment: u64,
}

pub struct Generations {
    stamps: Vec<u8>,
    /// Oldest first.
    closed: VecDeque<Generation>,
    current: Generation,
    oldest_segment: u64,
    /// No slot before this one is free.
    free_from: usize,
}

impl Generations {
    /// Starts with all slots in use by a segment.
    pub fn new(slots: u32, segment: u64) -> Self {
        let current = Generation { stamp: 1, first_segment: segment, last_segment: segment };
        let stamps = vec![current.stamp; slots as usize];
        Self { stamps, closed: VecDeque::new(), current, oldest_segment: segment, free_from: 0 }
    }

    pub const fn slots(&self) -> u32 {
        self.stamps.len() as u32
    }

    /// Returns the first free slot, or else the one after the last.
    pub fn next_free(&mut self) -> u32 {
        let rest = &self.stamps[self.free_from..];
        self.free_from += memchr::memchr(FREE, rest).unwrap_or(rest.len());
        self.free_from as u32
    }

    pub fn free(&mut self, slot: u32) {
        self.stamps[slot as usize] = FREE;
        self.free_from = self.free_from.min(slot as usize);
    }

    /// Notes that a segment refers to a slot, which may be the one after the last.
    pub fn mark_used(&mut self, slot: u32, segment: u64) {
        let length = segment.saturating_sub(self.oldest_segment) / GENERATIONS_OF_A_JOURNAL;
        if segment > self.current.last_segment.max(self.current.first_segment + length) {
            self.begin(segment);
        }
        self.current.last_segment = self.current.last_segment.max(segment);
        match self.stamps.get_mut(slot as usize) {
            Some(stamp) => *stamp = self.current.stamp,
            None => self.stamps.push(self.current.stamp),
        }
    }

    /// Begins a generation, unless all stamps are in use.
    fn begin(&mut self, segment: u64) {
        let stamp = self.current.stamp % u8::MAX + 1;
        if self.closed.front().is_none_or(|oldest| oldest.stamp != stamp) {
            self.closed.push_back(self.current);
            self.current = Generation { stamp, first_segment: segment, last_segment: segment };
        }
    }

    /// Returns whether the oldest generation has no segment from `oldest_segment` on.
    pub fn has_ended(&mut self, oldest_segment: u64) -> bool {
        self.oldest_segment = oldest_segment;
        if self.current.last_segment < oldest_segment {
            self.begin(oldest_segment);
        }
        self.closed.front().is_some_and(|oldest| oldest.last_segment < oldest_segment)
    }

    /// Returns the first slot of the oldest closed generation in a range.
    pub fn find_oldest(&self, slots: Range<u32>) -> Option<u32> {
        let stamps = self.stamps.get(slots.start as usize..slots.end as usize)?;
        Some(slots.start + memchr::memchr(self.closed.front()?.stamp, stamps)? as u32)
    }

    /// Drops the oldest generation, whose slots must be free.
    pub fn drop_oldest(&mut self) {
        self.closed.pop_front();
    }
}
