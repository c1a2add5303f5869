//! Reads by place, for readers that follow the journal through its indexes.
//!
//! Such a reader pays only for the frames that it wants, whatever else the node records.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::columns::{Columns, Row};
use super::frame::KIND_SAMPLE;
use super::head::sample_key;
use super::index::OutcomeRow;
use super::segment::{Segment, SegmentIndex};
use super::segment_tree::Order;
use super::{DecisionId, Journal, JournalError, JournalPart, Place, RolloutSample, StoredRecord};

/// The most rows of an index that one read returns.
pub const PAGE_ROWS_MAX: usize = 4_096;

/// Rows of an index in the order of the journal. A page may be empty before the end.
pub struct PlacePage<T> {
    pub rows: Vec<(Place, T)>,
    /// The start of the next page.
    pub next: Place,
}

impl<T: Copy> PlacePage<T> {
    /// Takes a page from the rows of a segment.
    pub(super) fn of(
        segment: u64,
        rows: &[T],
        offset: fn(&T) -> u32,
        range: &Range<Place>,
    ) -> Self {
        let place = |row: &T| Place::new(segment, offset(row));
        let first = rows.partition_point(|row| place(row) < range.start);
        let mut rest = rows.iter().skip(first).map(|row| (place(row), *row));
        let rows = rest.by_ref().take(PAGE_ROWS_MAX).take_while(|row| row.0 < range.end).collect();
        let next = rest.next().map_or(Place::new(segment + 1, 0), |row| row.0);
        Self { rows, next: next.min(range.end) }
    }

    pub(super) fn select<U>(self, select: impl Fn(T) -> Option<U>) -> PlacePage<U> {
        let rows = self.rows.into_iter().filter_map(|(place, row)| Some((place, select(row)?)));
        PlacePage { rows: rows.collect(), next: self.next }
    }
}

impl Journal {
    /// Returns the journal's folder.
    pub fn folder(&self) -> &Path {
        &self.core().folder
    }

    /// Returns the places that retention has left. All their frames are in the indexes.
    pub fn places(&self) -> Range<Place> {
        let oldest = self.core().segments.read().first().map_or(0, |segment| segment.number);
        let writer = self.core().writer.lock();
        let offset = u32::try_from(writer.offset).unwrap_or(u32::MAX);
        Place::new(oldest, 0)..Place::new(writer.segment.number, offset)
    }

    /// Returns a place before which all frames are older than a time.
    pub fn place_before(&self, at_ms: i64) -> Place {
        let segments = self.core().segments.read();
        let first =
            segments.tree.find(0..=u64::MAX, Order::OldestFirst, &|extent| extent.at_max >= at_ms);
        Place::new(first.unwrap_or(0), 0)
    }

    pub(super) fn first_segment(&self, range: &Range<Place>) -> Option<Arc<Segment>> {
        let segments = self.core().segments.read();
        let first = segments.partition_point(|segment| segment.number < range.start.segment());
        let is_inside = |segment: &&Arc<Segment>| segment.number <= range.end.segment();
        segments.get(first).filter(is_inside).filter(|_| !range.is_empty()).cloned()
    }

    /// Returns the kind and payload of a frame; `None` if it is dropped, or corrupted for good.
    pub(super) fn frame_at(&self, place: Place) -> Result<Option<(u8, Vec<u8>)>, JournalError> {
        let Some(segment) = self.first_segment(&(place..place.after())) else { return Ok(None) };
        match segment.frame(place.0 as u32) {
            Err(JournalError::Corrupted { .. }) => {
                self.core().await_repair(&JournalPart::Segment(segment.number)).map(|()| None)
            }
            frame => frame.map(Some),
        }
    }

    /// Returns the first page of a flow's decisions in a range, without tests.
    pub fn decisions_in(
        &self,
        flow: &str,
        range: &Range<Place>,
    ) -> Result<PlacePage<Row>, JournalError> {
        self.records_in(&[flow], range)
    }

    /// Returns the first page of the records of some flows in a range, without tests.
    pub fn records_in(
        &self,
        flows: &[&str],
        range: &Range<Place>,
    ) -> Result<PlacePage<Row>, JournalError> {
        let Some(segment) = self.first_segment(range) else {
            return Ok(PlacePage { rows: Vec::new(), next: range.end });
        };

        // Most segments have no record of a rare flow, which their summary shows without a read.
        let has_flow = segment.with_pack(|pack| {
            pack.summary.flows.iter().any(|flow| flows.contains(&flow.name.as_str()))
        });
        if has_flow == Some(false) {
            let next = Place::new(segment.number + 1, 0).min(range.end);
            return Ok(PlacePage { rows: Vec::new(), next });
        }

        let page = |columns: &Columns| {
            let flows: Vec<_> = flows.iter().filter_map(|flow| columns.number_of(flow)).collect();
            PlacePage::of(segment.number, &columns.rows, |row| row.offset, range)
                .select(|row| (flows.contains(&row.flow) && !row.test).then_some(row))
        };
        self.core().with_columns(&segment, page)
    }

    /// Returns the last page of a flow's decisions before a place, newest first and without tests.
    /// Its `next` is the end of the page before it. Returns `None` if nothing is older.
    pub fn decisions_before(
        &self,
        flow: &str,
        end: Place,
    ) -> Result<Option<PlacePage<Row>>, JournalError> {
        let mut segments = self.core().segments_until(end.segment());
        let Some(segment) = segments.find(|segment| Place::new(segment.number, 0) < end) else {
            return Ok(None);
        };
        let page = |columns: &Columns| {
            let flow = columns.number_of(flow);
            let place = |row: &Row| Place::new(segment.number, row.offset);
            let older = &columns.rows[..columns.rows.partition_point(|row| place(row) < end)];
            let (rest, rows) = older.split_at(older.len().saturating_sub(PAGE_ROWS_MAX));
            let next = rest.last().map_or(Place::new(segment.number, 0), |row| place(row).after());
            PlacePage { rows: rows.iter().rev().map(|row| (place(row), *row)).collect(), next }
                .select(|row| (Some(row.flow) == flow && !row.test).then_some(row))
        };
        self.core().with_columns(&segment, page).map(Some)
    }

    /// Returns the place of a decision's record.
    pub fn place_of(&self, id: DecisionId) -> Result<Option<Place>, JournalError> {
        let found = self.core().find_record(id)?;
        Ok(found.map(|(segment, offset)| Place::new(segment.number, offset)))
    }

    /// Returns the record at a place that a search has found; `None` if its segment is dropped.
    pub fn record_at(&self, place: Place) -> Result<Option<StoredRecord>, JournalError> {
        let segment = self.first_segment(&(place..place.after()));
        segment.map(|segment| self.core().record_at(&segment, place.offset())).transpose()
    }

    /// Returns the first page of the index of outcomes in a range.
    pub(super) fn outcome_rows(
        &self,
        range: &Range<Place>,
    ) -> Result<PlacePage<OutcomeRow>, JournalError> {
        let Some(segment) = self.first_segment(range) else {
            return Ok(PlacePage { rows: Vec::new(), next: range.end });
        };
        let page =
            |rows: &[OutcomeRow]| PlacePage::of(segment.number, rows, |row| row.offset, range);
        let from = range.start.max(Place::new(segment.number, 0)).0 as u32;
        Ok(match &*segment.index.read() {
            SegmentIndex::Live(index) => page(&index.outcomes),
            SegmentIndex::Sealed(sidecar) => page(&sidecar.outcomes_from(from, PAGE_ROWS_MAX + 1)?),
            SegmentIndex::Packed(pack) => page(&pack.index.outcomes_from(from, PAGE_ROWS_MAX + 1)?),
        })
    }

    /// Returns the first places of a target in the index of outcomes, from the segment of `from` on.
    pub(super) fn places_of(
        &self,
        target: u128,
        from: Place,
        limit: usize,
    ) -> Result<Vec<Place>, JournalError> {
        let segments = self.core().segments_with_outcome(target);
        let mut places = Vec::new();
        for segment in segments.iter().rev().filter(|segment| segment.number >= from.segment()) {
            let left = limit - places.len();
            if left == 0 {
                break;
            }
            let offsets = segment.outcomes_of(target, left)?.into_iter().take(left);
            places.extend(offsets.map(|offset| Place::new(segment.number, offset)));
        }
        Ok(places)
    }

    /// Returns the first page of a run's samples in a range.
    pub fn samples_in(
        &self,
        run: u64,
        range: &Range<Place>,
    ) -> Result<PlacePage<()>, JournalError> {
        Ok(self.outcome_rows(range)?.select(|row| (row.body == u128::from(run)).then_some(())))
    }

    /// Returns the places of a unit's samples in all runs, from the segment of `from` on.
    pub fn samples_of_unit(&self, unit: u128, from: Place) -> Result<Vec<Place>, JournalError> {
        self.places_of(sample_key(unit), from, usize::MAX)
    }

    /// Returns the place of a decision's sample.
    pub fn sample_place(&self, id: DecisionId) -> Result<Option<Place>, JournalError> {
        let found = self.core().find_outcome(sample_key(id.0))?;
        Ok(found.map(|(segment, row)| Place::new(segment.number, row.offset)))
    }

    /// Reads a sample; `None` if it is dropped or corrupted.
    pub fn sample_at(&self, place: Place) -> Result<Option<RolloutSample>, JournalError> {
        let frame = self.frame_at(place)?.filter(|(kind, _)| *kind == KIND_SAMPLE);
        Ok(frame.and_then(|(_, payload)| RolloutSample::decode(&payload).ok()))
    }
}
