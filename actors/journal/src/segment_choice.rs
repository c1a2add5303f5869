//! The choice of the segments that a read must ask, without a pass over all of them.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use super::bloom::hash_key;
use super::columns::{TermKind, import_key, term};
use super::core::JournalCore;
use super::id_file::IdFile;
use super::index::OutcomeRow;
use super::segment::Segment;
use super::segment_tree::{Extent, Order};
use super::sidecar::IdKind;
use super::{DecisionId, JournalError};

/// Segments that may have an id, newest first. Their own indexes have the last word.
pub type Candidates = SmallVec<[Arc<Segment>; 16]>;

pub fn sort_newest_first(candidates: &mut Candidates) {
    candidates.sort_by_key(|segment| Reverse(segment.number));
    candidates.dedup_by_key(|segment| segment.number);
}

impl JournalCore {
    /// Returns the segments among some numbers whose summaries a test accepts. It locks the list for
    /// each step only.
    pub fn segments_where(
        &self,
        mut numbers: Range<u64>,
        order: Order,
        test: impl Fn(&Extent) -> bool,
    ) -> impl Iterator<Item = Arc<Segment>> {
        std::iter::from_fn(move || {
            let segments = self.segments.read();
            let last = numbers.end.checked_sub(1)?;
            let number = segments.tree.find(numbers.start..=last, order, &test)?;
            match order {
                Order::OldestFirst => numbers.start = number + 1,
                Order::NewestFirst => numbers.end = number,
            }
            segments.by_number(number).cloned()
        })
    }

    /// Returns the segments up to a number, newest first.
    pub fn segments_until(&self, last: u64) -> impl Iterator<Item = Arc<Segment>> {
        self.segments_where(0..last.saturating_add(1), Order::NewestFirst, |_| true)
    }

    /// Returns the segments that are not compacted, newest first.
    pub fn plain_segments(&self) -> impl Iterator<Item = Arc<Segment>> {
        self.segments_where(0..u64::MAX, Order::NewestFirst, |extent| extent.has_plain)
    }

    /// Returns whether any segment may have records or imported events of a flow.
    pub fn may_have_flow(&self, flow: &str) -> bool {
        // In this order, a segment that is compacted meanwhile counts.
        self.plain_segments().any(|segment| segment.may_have_flow(flow))
            || self.segments.read().has_packed_flow(flow)
    }

    /// Returns the segments that may have a request from a time on.
    pub fn segments_with_request(&self, request: u128, since_ms: i64) -> Candidates {
        self.candidates(IdKind::Request, term(request, TermKind::Request).into(), since_ms)
    }

    /// Returns the segments that may have an id or a target in their index of outcomes.
    pub fn segments_with_outcome(&self, key: u128) -> Candidates {
        self.candidates(IdKind::Outcome, key, i64::MIN)
    }

    /// Returns the newest row with an id in the indexes of outcomes.
    pub fn find_outcome(
        &self,
        id: u128,
    ) -> Result<Option<(Arc<Segment>, OutcomeRow)>, JournalError> {
        for segment in self.segments_with_outcome(id) {
            if let Some(row) = segment.find_outcome(id)? {
                return Ok(Some((segment, row)));
            }
        }
        Ok(None)
    }

    /// Returns the segment and the offset of the newest record with an id.
    pub fn find_record(&self, id: DecisionId) -> Result<Option<(Arc<Segment>, u32)>, JournalError> {
        let has_time = |extent: &Extent| (extent.id_min..=extent.id_max).contains(&id.at().0);
        let mut candidates: Candidates =
            self.segments_where(0..u64::MAX, Order::NewestFirst, has_time).collect();

        // The id of an imported record may have any time, but the index of requests has it.
        let has_imports = self.segments.read().tree.total().has_imports;
        if has_imports {
            candidates.extend(self.segments_with_request(import_key(id.0), i64::MIN));
            sort_newest_first(&mut candidates);
        }

        for segment in candidates {
            if let Some(offset) = segment.find_id(id)? {
                return Ok(Some((segment, offset)));
            }
        }
        Ok(None)
    }

    fn candidates(&self, kind: IdKind, key: u128, since_ms: i64) -> Candidates {
        let hash = hash_key(key);
        let segments = self.segments.read();
        let index = segments.ids(kind);
        let is_recent = |extent: &Extent| extent.at_max >= since_ms;
        let first = match since_ms {
            i64::MIN => 0,
            _ => segments.tree.find(0..=u64::MAX, Order::OldestFirst, &is_recent).unwrap_or(0),
        };

        let unindexed = index.unindexed.range(first..).rev().map(|(_, segment)| segment);
        let mut found: Candidates = segments.last().into_iter().chain(unindexed).cloned().collect();
        let may_have =
            |file: &&Arc<IdFile>| file.newest_segment() >= first && file.may_contain(hash);
        let files: SmallVec<[_; 8]> = index.files.iter().filter(may_have).cloned().collect();
        drop(segments);

        for file in files {
            let numbers = file.find(hash).unwrap_or_else(|error| {
                self.discard_id_file(kind, &file, &error);
                file.covered().iter().map(|covered| covered.segment).collect()
            });
            found.extend(numbers.into_iter().filter_map(|number| self.find_segment(number)));
        }

        sort_newest_first(&mut found);
        found
    }
}
