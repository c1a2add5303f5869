//! A tree of summaries over the numbers of segments.
//!
//! Each node sums up its children. So totals need no pass over all segments, and a search skips
//! every subtree whose summary rules it out. Times need no order, because a clock may go back.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const LEVELS: usize = 5;
/// A node has 16 children.
const LEVEL_BITS: usize = 4;

/// The summary of one segment, or of several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Extent {
    pub disk_bytes: u64,
    /// The newest time at which the node received a frame.
    pub at_max: i64,
    /// The times in decision ids. A compacted segment leaves out its imported records.
    pub id_min: i64,
    pub id_max: i64,
    /// The time from which compaction may have work.
    pub due_ms: i64,
    pub has_imports: bool,
    pub has_outcomes: bool,
    pub has_events: bool,
    /// Whether frames are on the disk, and not only in the archive.
    pub has_local: bool,
    /// Whether frames are not compacted.
    pub has_plain: bool,
}

impl Extent {
    /// The summary of the active segment, which may get any frame.
    pub const ACTIVE: Self = Self {
        disk_bytes: 0,
        at_max: i64::MAX,
        id_min: i64::MIN,
        id_max: i64::MAX,
        due_ms: i64::MAX,
        has_imports: false,
        has_outcomes: true,
        has_events: true,
        has_local: true,
        has_plain: true,
    };

    fn merge(self, other: Self) -> Self {
        Self {
            disk_bytes: self.disk_bytes + other.disk_bytes,
            at_max: self.at_max.max(other.at_max),
            id_min: self.id_min.min(other.id_min),
            id_max: self.id_max.max(other.id_max),
            due_ms: self.due_ms.min(other.due_ms),
            has_imports: self.has_imports || other.has_imports,
            has_outcomes: self.has_outcomes || other.has_outcomes,
            has_events: self.has_events || other.has_events,
            has_local: self.has_local || other.has_local,
            has_plain: self.has_plain || other.has_plain,
        }
    }
}

/// The direction of a search.
#[derive(Debug, Clone, Copy)]
pub enum Order {
    OldestFirst,
    NewestFirst,
}

/// A test of a summary. If it accepts a segment, it must accept each group with that segment.
pub type Test<'a> = &'a dyn Fn(&Extent) -> bool;

/// The summaries of segments, and then of ever larger groups, by the high bits of their numbers.
#[derive(Default)]
pub struct SegmentTree([BTreeMap<u64, Extent>; LEVELS]);

/// Returns the numbers that begin with `prefix`, and have so many further bits.
const fn numbers_below(prefix: u64, bits: usize) -> RangeInclusive<u64> {
    (prefix << bits)..=((prefix << bits) | ((1 << bits) - 1))
}

impl SegmentTree {
    /// Sets or removes the summary of a segment.
    pub fn set(&mut self, mut number: u64, mut extent: Option<Extent>) {
        for level in &mut self.0 {
            match extent {
                Some(extent) => level.insert(number, extent),
                None => level.remove(&number),
            };

            number >>= LEVEL_BITS;
            let siblings = level.range(numbers_below(number, LEVEL_BITS));
            extent = siblings.map(|(_, extent)| *extent).reduce(Extent::merge);
        }
    }

    pub fn set_due(&mut self, number: u64, due_ms: i64) {
        let extent = self.0[0].get(&number).map(|extent| Extent { due_ms, ..*extent });
        self.set(number, extent);
    }

    pub fn make_all_due(&mut self) {
        for extent in self.0.iter_mut().flat_map(BTreeMap::values_mut) {
            extent.due_ms = i64::MIN;
        }
    }

    pub fn total(&self) -> Extent {
        self.0[LEVELS - 1].values().copied().reduce(Extent::merge).unwrap_or_default()
    }

    /// Returns the first segment among some numbers that a test accepts.
    pub fn find(&self, numbers: RangeInclusive<u64>, order: Order, test: Test<'_>) -> Option<u64> {
        if numbers.is_empty() { None } else { self.find_in(LEVELS - 1, numbers, order, test) }
    }

    fn find_in(
        &self,
        level: usize,
        numbers: RangeInclusive<u64>,
        order: Order,
        test: Test<'_>,
    ) -> Option<u64> {
        let bits = level * LEVEL_BITS;
        let (first, last) = numbers.into_inner();
        let descend = |(&prefix, _): (&u64, &Extent)| {
            let Some(lower) = level.checked_sub(1) else { return Some(prefix) };
            let (least, greatest) = numbers_below(prefix, bits).into_inner();
            self.find_in(lower, first.max(least)..=last.min(greatest), order, test)
        };

        let nodes = self.0[level].range((first >> bits)..=(last >> bits));
        let mut accepted = nodes.filter(|(_, extent)| test(extent));
        match order {
            Order::OldestFirst => accepted.find_map(descend),
            Order::NewestFirst => accepted.rev().find_map(descend),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_search_tests_few_summaries_even_after_a_wrong_clock() {
        let mut tree = SegmentTree::default();
        for number in 1..=15_000 {
            let id_min = number as i64;
            let id_max = if number == 70 { i64::MAX } else { id_min };
            tree.set(number, Some(Extent { id_min, id_max, disk_bytes: 2, ..Extent::default() }));
        }
        tree.set(5, None);
        assert_eq!(tree.total().disk_bytes, 2 * 14_999);

        let find = |id_ms: i64, numbers, order| {
            let tests = Cell::new(0);
            let found = tree.find(numbers, order, &|extent| {
                tests.set(tests.get() + 1);
                (extent.id_min..=extent.id_max).contains(&id_ms)
            });
            assert!(tests.get() < 150, "{tests:?}");
            found
        };
        assert_eq!(find(9_000, 0..=u64::MAX, Order::NewestFirst), Some(9_000));
        assert_eq!(find(9_000, 0..=8_999, Order::NewestFirst), Some(70));
        assert_eq!(find(9_000, 0..=u64::MAX, Order::OldestFirst), Some(70));
        assert_eq!(find(9_000, 71..=u64::MAX, Order::OldestFirst), Some(9_000));
        assert_eq!(find(5, 0..=u64::MAX, Order::NewestFirst), None);
    }
}
