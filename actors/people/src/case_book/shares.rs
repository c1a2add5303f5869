//! The memory of cases, and each queue's share of it. Pure.
//!
//! Equal shares would starve the one busy queue among a hundred flows. So a queue may take most of
//! what the others leave, and a flood always leaves room for the next queue.

use std::collections::BTreeMap;

use verdict_api::Case;

use super::{Book, Index, keys_of, name_of};

/// The memory of a stored case beside its JSON, and that of each of its index keys. With these, a
/// case of one payment counts the 2.2 kB by which it grows a node.
const CASE_OVERHEAD_BYTES: usize = 80;
const KEY_BYTES: usize = 240;
/// The largest budgets. The JSON of both together fits into the checkpoints of the log.
const OPEN_BYTES_MAX: u64 = 512 << 20;
const RESOLVED_BYTES_MAX: u64 = 320 << 20;

/// The memory for the cases of all queues.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    open_bytes: usize,
    resolved_bytes: usize,
}

impl Budget {
    pub fn of_memory(usable_bytes: u64) -> Self {
        Self {
            open_bytes: (usable_bytes / 4).min(OPEN_BYTES_MAX) as usize,
            resolved_bytes: (usable_bytes / 8).min(RESOLVED_BYTES_MAX) as usize,
        }
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::of_memory(u64::MAX)
    }
}

/// The parts of a queue, each of which has its own share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueuePart {
    /// Unresolved cases without a sanctions hit.
    Ordinary,
    /// Unresolved cases with one.
    Hits,
    Resolved,
}

impl QueuePart {
    const fn of(case: &Case) -> Self {
        match case.sequence {
            Some(_) => Self::Resolved,
            None if case.sanctions_hit => Self::Hits,
            None => Self::Ordinary,
        }
    }
}

/// The bytes that some cases take, and those that they may take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Share {
    pub used: usize,
    pub max: usize,
}

impl Share {
    pub fn percent(self) -> u64 {
        self.used as u64 * 100 / self.max.max(1) as u64
    }

    pub const fn is_full(self) -> bool {
        self.used >= self.max
    }

    pub const fn is_nearly_full(self) -> bool {
        self.used >= self.max / 8 * 7
    }
}

/// The bytes by which resolved cases exceed their budget, and the queue that has the most of them.
pub(crate) struct Excess<'a> {
    pub queue: &'a str,
    bytes: usize,
}

pub(super) const fn memory_of(json_bytes: usize, keys: usize) -> usize {
    CASE_OVERHEAD_BYTES + json_bytes + keys * KEY_BYTES
}

impl Book {
    /// Changes the bytes that count for the queue of a case.
    pub(super) fn count_usage(&mut self, case: &Case, change: impl FnOnce(usize) -> usize) {
        let key = (QueuePart::of(case), case.queue.clone());
        let bytes = change(self.usage.get(&key).copied().unwrap_or(0));
        if bytes == 0 {
            self.usage.remove(&key);
        } else {
            self.usage.insert(key, bytes);
        }
    }

    fn open_usage(&self) -> impl Iterator<Item = (QueuePart, &str, usize)> {
        let all = self.usage.iter().map(|((part, queue), bytes)| (*part, queue.as_str(), *bytes));
        all.filter(|(part, ..)| *part != QueuePart::Resolved)
    }

    /// Returns the share of some unresolved cases: three quarters of what all others leave.
    pub fn share(&self, part: QueuePart, queue: &str) -> Share {
        let mut used = 0;
        let mut of_others = 0;
        let mut shares = 1;
        for (other_part, other_queue, bytes) in self.open_usage() {
            if other_part == part && other_queue == queue {
                used = bytes;
            } else {
                of_others += bytes;
                shares += 1;
            }
        }

        // Resolved cases that wait for a receiver cannot be dropped yet.
        match self.resolved_excess() {
            Some(excess) if part == QueuePart::Ordinary && excess.queue == queue => {
                used += excess.bytes
            }
            Some(excess) => of_others += excess.bytes,
            None => {}
        }

        // Others can exceed the whole budget, if a node with more memory has opened their cases.
        let least = self.budget.open_bytes / 8 / shares;
        let left = self.budget.open_bytes.saturating_sub(of_others);
        Share { used, max: least.max(left / 4 * 3) }
    }

    /// Returns the fuller one of a queue's two shares.
    pub fn fuller_share(&self, queue: &str) -> Share {
        let [ordinary, hits] =
            [QueuePart::Ordinary, QueuePart::Hits].map(|part| self.share(part, queue));
        if hits.percent() > ordinary.percent() { hits } else { ordinary }
    }

    /// Returns the queues that have cases, each with its fuller share.
    pub fn shares(&self) -> BTreeMap<&str, Share> {
        let queues = self.usage.iter().map(|((_, queue), _)| queue.as_str());
        queues.map(|queue| (queue, self.fuller_share(queue))).collect()
    }

    pub fn resolved_excess(&self) -> Option<Excess<'_>> {
        let resolved = || self.usage.iter().filter(|((part, _), _)| *part == QueuePart::Resolved);
        let total: usize = resolved().map(|(_, bytes)| *bytes).sum();
        let ((_, queue), _) = resolved().max_by_key(|(_, bytes)| **bytes)?;

        let bytes = total.saturating_sub(self.budget.resolved_bytes);
        (bytes > 0).then_some(Excess { queue: queue.as_str(), bytes })
    }

    /// Returns the oldest resolved cases that make up an excess, by sequence and number. Only the
    /// queue with the most loses some, so every queue keeps at least an equal part of the budget.
    pub fn oldest_of(&self, excess: &Excess<'_>, count_max: usize) -> Vec<(i64, u64)> {
        let mut oldest = Vec::new();
        for (queue, _, lane) in self.lanes(Index::Resolved) {
            if queue == excess.queue {
                let first = self.ascending((Index::Resolved, lane), 0).take(count_max);
                oldest.extend(first.map(|(sequence, id, _)| (sequence, id)));
            }
        }
        oldest.sort_unstable();
        oldest.truncate(count_max);

        let mut freed = 0;
        let last = oldest.iter().position(|(_, id)| {
            freed += self.memory_of_case(*id).unwrap_or(0);
            freed >= excess.bytes
        });
        oldest.truncate(last.map_or(count_max, |last| last + 1));
        oldest
    }

    fn memory_of_case(&self, id: u64) -> Option<usize> {
        let json_bytes = self.stored.get(&name_of(id))?.len();
        Some(memory_of(json_bytes, keys_of(&self.case(id)?).len()))
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;

    const MEMORY_BYTES: u64 = 1 << 20;

    fn add(book: &mut Book, queue: &str, is_resolved: bool) {
        book.head.last_id += 1;
        let id = book.head.last_id;
        let sequence = is_resolved.then_some(id);
        book.put(&Case { id, queue: queue.to_owned(), sequence, ..Case::default() });
    }

    /// Opens cases until the queue is full, and returns their number.
    fn flood(book: &mut Book, queue: &str) -> usize {
        let mut count = 0;
        while !book.share(QueuePart::Ordinary, queue).is_full() {
            add(book, queue, false);
            count += 1;
        }
        count
    }

    #[test]
    fn floods_leave_room_for_other_queues_and_for_sanctions_hits() {
        let mut book = Book::new(Budget::of_memory(MEMORY_BYTES));
        let counts = ["a", "b", "c"].map(|queue| flood(&mut book, queue));
        assert!(counts[0] > counts[1] && counts[2] > 0, "{counts:?}");
        assert!(!book.share(QueuePart::Hits, "a").is_full());

        // A smaller node follows the same cases.
        let mut smaller = Book::new(Budget::of_memory(MEMORY_BYTES / 8));
        smaller.follow((&book.stored, 0));
        assert_eq!(smaller.usage, book.usage);
        assert!(smaller.fuller_share("a").is_full());
        assert!(flood(&mut smaller, "merchants") > 0);

        (1..=book.head.last_id).for_each(|id| book.remove(id));
        assert!(book.usage.is_empty());
    }

    #[test]
    fn the_queue_with_the_most_resolved_cases_loses_its_oldest() {
        let mut book = Book::new(Budget::of_memory(MEMORY_BYTES));
        add(&mut book, "merchants", true);
        (0..500).for_each(|_| add(&mut book, "payments", true));
        assert!(book.fuller_share("payments").is_full());
        assert!(!book.fuller_share("merchants").is_full());

        let oldest = book.oldest_of(&book.resolved_excess().unwrap(), 1_000);
        book.drop_resolved(&oldest, 0, TimestampMs(0));
        assert!(book.resolved_excess().is_none());
        assert_eq!([1, 2, 501].map(|id| book.case(id).is_some()), [true, false, true]);
    }
}
