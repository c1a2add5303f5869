//! Searches: the rows of each segment that match a query, in one order for all journals.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use verdict_experiments::event::UnitId;

use super::columns::{Columns, Row, Tag, TermKind, is_same_term, outcome_number, term};
use super::core::JournalCore;
use super::index::Index;
use super::matched::{Match, UnitsByOffset};
use super::pack::outline::Chunk;
use super::policy::Marks;
use super::policy::Retention;
use super::query::{FLAG_PREFIX, IMPORT_PREFIX, Page, Rank, SearchQuery};
use super::segment::{Segment, SegmentIndex};
use super::segment_choice::{self, sort_newest_first};
use super::segment_tree::{Extent, Order};
use super::{JournalError, Place, request_hash};

const PAGE_DEFAULT: usize = 50;
const PAGE_MAX: usize = 1_000;
/// Without an outline, up to this many records of a segment cost less to read than its columns.
const SINGLE_READS_MAX: usize = 4;
/// The cost of reading a record for its facts, in rows of columns.
const RECORD_COST: usize = 20;
/// Up to this many units cost less to look up in a compacted segment than all its terms.
const UNIT_LOOKUPS_MAX: usize = 32;

/// A receiver of matching rows, newest first within a segment. It runs under a lock that decisions wait
/// for, so it must not call the journal.
pub type Visitor<'a> = &'a mut dyn FnMut(&Columns, &Row);

/// A query, prepared for the segments of one journal.
pub struct Filter<'a> {
    core: &'a JournalCore,
    pub query: &'a SearchQuery,
    pub retention: Arc<Retention>,
    /// The terms of the unit and of fields. A row must have one of each group.
    terms: Vec<Vec<u64>>,
    /// The units whose rows the caller must recognise, by their terms.
    units: HashMap<u64, UnitId>,
    /// Whether the rows must have their facts.
    pub needs_facts: bool,
}

impl<'a> Filter<'a> {
    pub fn new(
        core: &'a JournalCore,
        query: &'a SearchQuery,
        units: &[UnitId],
    ) -> Result<Self, JournalError> {
        let retention = core.retention();
        let mut terms: Vec<Vec<u64>> = Vec::new();
        for (position, (field, text)) in query.values.iter().enumerate() {
            let texts = query.spellings.get(position).into_iter().flatten().chain([text]);
            terms.push(texts.map(|text| core.value_term(field, text, TermKind::Open)).collect());
        }
        if let Some(unit) = &query.unit {
            let key = retention.policy.unit_key.ok_or(JournalError::NoUnitKey)?;
            terms.push(vec![core.unit_term(UnitId::new(&key, unit))]);
        }
        let units: HashMap<_, _> = units.iter().map(|it| (core.unit_term(*it), *it)).collect();
        let needs_facts = !terms.is_empty()
            || !units.is_empty()
            || query.reads_traits
            || query.rule.is_some()
            || query.model.is_some()
            || query.revision.is_some()
            || query.amounts.is_some()
            || query.score_min.or(query.score_max).is_some();
        Ok(Self { core, query, retention, terms, units, needs_facts })
    }

    /// Returns the rows of a segment that have one of the units.
    pub fn units_in(&self, segment: &Segment) -> Result<UnitsByOffset, JournalError> {
        if self.units.is_empty() {
            return Ok(UnitsByOffset::new());
        }
        let (core, policy) = (self.core, &self.retention.policy);
        let select = |terms: &[(u64, u32)]| -> UnitsByOffset {
            let of_units = terms.iter().filter(|(term, _)| TermKind::Unit.is_of(*term));
            of_units.filter_map(|(term, at)| Some((*at, *self.units.get(term)?))).collect()
        };
        if let SegmentIndex::Packed(pack) = &*segment.index.read()
            && !pack.is_stale(policy)
        {
            if self.units.len() > UNIT_LOOKUPS_MAX {
                return Ok(select(&pack.terms()?));
            }
            let mut found = UnitsByOffset::new();
            for (term, unit) in &self.units {
                found.extend(pack.offsets_of(*term)?.into_iter().map(|at| (at, *unit)));
            }
            return Ok(found);
        }
        let _turn = core.describing.lock();
        core.describe_live(segment, policy)?;
        if let SegmentIndex::Live(index) = &*segment.index.read() {
            return Ok(select(&index.columns.terms));
        }
        Ok(select(&core.describe_closed(segment, policy)?.terms))
    }

    /// Returns the segments that may have rows of the period, the one with the newest row first.
    pub fn segments(&self) -> Vec<Arc<Segment>> {
        let mut segments = match &self.query.request_id {
            Some(id) => self.segments_with_request(id),
            None => self.segments_since(),
        };
        segments.retain(|segment| {
            let span = segment.span().of_records();
            span.at_min <= span.at_max
                && self.query.since.is_none_or(|since| span.at_max >= since.0)
                && self.query.until.is_none_or(|until| span.at_min < until.0)
        });
        segments
            .sort_by_cached_key(|segment| std::cmp::Reverse(segment.span().of_records().at_max));
        segments
    }

    /// Returns the segments from the first one on that may have rows of the period, newest first.
    fn segments_since(&self) -> Vec<Arc<Segment>> {
        let since_ms = self.query.since.map_or(i64::MIN, |since| since.0);
        let may_have = |extent: &Extent| extent.at_max >= since_ms || extent.has_imports;

        let segments = self.core.segments.read();
        let first = segments.tree.find(0..=u64::MAX, Order::OldestFirst, &may_have).unwrap_or(0);
        segments.iter().rev().take_while(|segment| segment.number >= first).cloned().collect()
    }

    /// Returns the segments that may have a request id in any wanted flow, newest first.
    fn segments_with_request(&self, id: &str) -> Vec<Arc<Segment>> {
        // Only compacted segments list their flows. In this order, one that is compacted meanwhile counts.
        let mut found: segment_choice::Candidates = self.core.plain_segments().collect();
        let flows = self.core.segments.read().packed_flows();
        for flow in flows.iter().filter(|flow| self.wants_flow(flow)) {
            found.extend(self.core.segments_with_request(request_hash(flow, id), i64::MIN));
        }

        sort_newest_first(&mut found);
        found.into_vec()
    }

    /// Visits the matching rows of a segment. Returns the work that it took, in rows.
    pub fn scan(&self, segment: &Segment, visit: Visitor<'_>) -> Result<usize, JournalError> {
        let (core, policy) = (self.core, &self.retention.policy);
        let is_indexed = segment.with_pack(|pack| !pack.is_stale(policy)) == Some(true);
        let _turn = (self.needs_facts && !is_indexed).then(|| core.describing.lock());
        let described = if self.needs_facts { core.describe_live(segment, policy)? } else { None };
        let index = segment.index.read();
        let pack = match &*index {
            SegmentIndex::Live(index) => {
                let cost = self.scan_whole(&index.columns, visit)?;
                return Ok(cost + described.unwrap_or(0) * RECORD_COST);
            }
            SegmentIndex::Packed(pack) if !self.needs_facts || is_indexed => pack,
            SegmentIndex::Sealed(_) | SegmentIndex::Packed(_) => {
                drop(index);
                if !self.needs_facts {
                    return core
                        .with_columns(segment, |columns| self.scan_whole(columns, visit))?;
                }
                let columns = core.describe_closed(segment, policy)?;
                return Ok(self.scan_whole(&columns, visit)? + columns.rows.len() * RECORD_COST);
            }
        };
        let flows = || pack.summary.flows.iter().map(|flow| flow.name.as_str());
        if !flows().any(|flow| self.wants_flow(flow)) {
            return Ok(0);
        }
        let candidates = self.candidates(flows(), &|term| pack.offsets_of(term))?;
        if candidates.as_ref().is_some_and(|it| it.offsets.is_empty()) {
            return Ok(0);
        }
        if self.selects_single_rows()
            && let Some(outline) = pack.outline()?
        {
            let may_have = |chunk: &Chunk| self.may_match(chunk, candidates.as_ref());
            let columns = pack.select(outline, &may_have, &|_| true)?;
            return Ok(self.scan_rows(&columns, candidates.as_ref(), visit));
        }
        match &candidates {
            Some(few) if few.offsets.len() <= SINGLE_READS_MAX && pack.is_local() => {
                let mut index = Index::default();
                let mut marks = Marks::new(policy);
                for &offset in &few.offsets {
                    let (kind, payload) = pack.frame(offset)?;
                    core.index_frame(&mut index, (kind, &payload), offset..offset, &mut marks)?;
                }
                self.scan_rows(&index.columns, candidates.as_ref(), visit);
                Ok(few.offsets.len() * RECORD_COST)
            }
            None if self.names_needed(&pack.names()?).is_none() => Ok(0),
            _ => core.with_columns(segment, |it| self.scan_rows(it, candidates.as_ref(), visit)),
        }
    }

    /// Returns whether the query names a term, a score or an amount, which the rows of a group do not share.
    pub fn selects_single_rows(&self) -> bool {
        let query = self.query;
        !self.terms.is_empty()
            || query.request_id.is_some()
            || query.amounts.is_some()
            || query.score_min.or(query.score_max).is_some()
    }

    fn may_match(&self, chunk: &Chunk, only: Option<&Candidates>) -> bool {
        let scores = chunk.scores.as_ref();
        only.is_none_or(|only| only.offsets.range(chunk.offsets.clone()).next().is_some())
            && self.query.score_min.is_none_or(|min| scores.is_some_and(|it| *it.end() >= min))
            && self.query.score_max.is_none_or(|max| scores.is_some_and(|it| *it.start() <= max))
    }

    /// Scans columns that have their terms in memory.
    pub fn scan_whole(&self, columns: &Columns, visit: Visitor<'_>) -> Result<usize, JournalError> {
        let offsets_of = |wanted| {
            let found = columns.terms.iter().filter(|(term, _)| is_same_term(*term, wanted));
            Ok(found.map(|(_, offset)| *offset).collect())
        };
        let flows = columns.names.iter().map(String::as_str).filter(|name| !Tag::is_tag(name));
        // A unit's view also asks for exposures, which most segments lack.
        if !flows.clone().any(|flow| self.wants_flow(flow)) {
            return Ok(columns.rows.len());
        }
        Ok(self.scan_rows(columns, self.candidates(flows, &offsets_of)?.as_ref(), visit))
    }

    /// Returns the offsets of the rows that have all terms, each with the time until which it is
    /// erased. Returns `None` if the query has no term.
    fn candidates<'f>(
        &self,
        flows: impl Iterator<Item = &'f str>,
        offsets_of: &dyn Fn(u64) -> Result<Vec<u32>, JournalError>,
    ) -> Result<Option<Candidates>, JournalError> {
        let mut found: Option<BTreeSet<u32>> = None;
        if let Some(id) = &self.query.request_id {
            let found = found.insert(BTreeSet::new());
            for flow in flows.filter(|flow| self.wants_flow(flow)) {
                found.extend(offsets_of(term(request_hash(flow, id), TermKind::Request))?);
            }
        }
        for group in &self.terms {
            let mut offsets = Vec::new();
            for &term in group {
                offsets.extend(offsets_of(term)?);
            }
            if let Some(found) = &found {
                offsets.retain(|offset| found.contains(offset));
            }
            // A busy unit has most rows of a segment, and a set is built much faster at once.
            found = Some(BTreeSet::from_iter(offsets));
        }
        let Some(offsets) = found else { return Ok(None) };
        let mut erased = BTreeMap::new();
        if !self.terms.is_empty() && !offsets.is_empty() {
            for (unit, until_ms) in &self.retention.unscrubbed {
                let of_unit = offsets_of(self.core.unit_term(*unit))?;
                erased.extend(of_unit.into_iter().map(|offset| (offset, *until_ms)));
            }
        }
        Ok(Some(Candidates { offsets, erased }))
    }

    fn wants_flow(&self, flow: &str) -> bool {
        self.query.has_flow(flow)
            && flow.starts_with(FLAG_PREFIX) == self.query.exposures
            && !flow.starts_with(IMPORT_PREFIX)
            && !flow.is_empty()
    }

    /// Returns for each wanted reason and tag the names that satisfy it; `None` if one has none.
    fn names_needed(&self, names: &[String]) -> Option<Vec<Vec<bool>>> {
        let query = self.query;
        let wanted = [
            query.reason.clone(),
            query.rule.as_ref().map(|rule| Tag::Rule.name(rule)),
            query.model.as_ref().map(|model| Tag::Model.name(model)),
            query.revision.map(|revision| Tag::Revision.name(&revision.to_string())),
        ];
        let fitting = |wanted: String| {
            let rule = Tag::Rule.value(&wanted);
            // A model's name stands for all its versions, and a rule's id for that id in every set.
            let fits = |name: &String| {
                let in_set = Tag::Rule.value(name).and_then(|it| it.split_once('/'));
                if in_set.is_some_and(|(_, id)| Some(id) == rule) {
                    return true;
                }
                let rest = name.strip_prefix(&wanted);
                rest.is_some_and(|rest| {
                    rest.is_empty() || (Tag::is_tag(name) && rest.starts_with('@'))
                })
            };
            Some(names.iter().map(fits).collect::<Vec<_>>()).filter(|fits| fits.contains(&true))
        };
        wanted.into_iter().flatten().map(fitting).collect()
    }

    fn scan_rows(&self, columns: &Columns, only: Option<&Candidates>, visit: Visitor<'_>) -> usize {
        let query = self.query;
        let Some(needed) = self.names_needed(&columns.names) else { return 0 };
        let flows: Vec<bool> = columns.names.iter().map(|name| self.wants_flow(name)).collect();
        let is_set = |set: &[bool], number: u16| set.get(usize::from(number)) == Some(&true);
        let outcome = query.outcome.map(outcome_number);
        let fits = |row: &&Row| {
            is_set(&flows, row.flow)
                // A row that still lacks its facts is newer than the search.
                && (row.mark != 0 || !self.needs_facts)
                && outcome.is_none_or(|outcome| row.outcome == outcome)
                && query.since.is_none_or(|since| row.at_ms >= since.0)
                && query.until.is_none_or(|until| row.at_ms < until.0)
                && (query.include_test || !row.test)
                && query.score_min.is_none_or(|min| row.score.is_some_and(|score| score >= min))
                && query.score_max.is_none_or(|max| row.score.is_some_and(|score| score <= max))
                && query.amounts.is_none_or(|[min, max]| (min..=max).contains(&row.amount))
                && needed.iter().all(|set| columns.names_of(row).iter().any(|it| is_set(set, *it)))
        };
        match only {
            None => columns.rows.iter().rev().filter(fits).for_each(|row| visit(columns, row)),
            Some(Candidates { offsets, erased }) => {
                let rows = offsets.iter().rev().filter_map(|offset| columns.row_at(*offset));
                let is_kept = |row: &&Row| erased.get(&row.offset).is_none_or(|at| row.at_ms > *at);
                rows.filter(fits).filter(is_kept).for_each(|row| visit(columns, row));
            }
        }
        columns.rows.len()
    }
}

/// The rows that the terms of a query select.
struct Candidates {
    offsets: BTreeSet<u32>,
    /// Rows of units that the index still has, with the last time that is erased.
    erased: BTreeMap<u32, i64>,
}

impl JournalCore {
    pub fn search(&self, query: &SearchQuery) -> Result<Page, JournalError> {
        self.search_where(query, &[], &|_| true)
    }

    pub fn search_where(
        &self,
        query: &SearchQuery,
        units: &[UnitId],
        keeps: &dyn Fn(&Match<'_>) -> bool,
    ) -> Result<Page, JournalError> {
        let wanted = if query.limit == 0 { PAGE_DEFAULT } else { query.limit.min(PAGE_MAX) };
        let before: Option<Rank> = query.cursor.as_deref().map(str::parse).transpose()?;
        let is_before = |rank: Rank| before.is_none_or(|before| rank < before);
        let filter = Filter::new(self, query, units)?;
        // One hit more than wanted shows that there is a next page.
        let (mut hits, mut next, mut work) = (BTreeMap::<Rank, _>::new(), None, 0);
        for segment in filter.segments() {
            let span = segment.span().of_records();
            if !is_before(Rank::first_at(span.at_min)) {
                continue;
            }
            // All rows from this rank on have been seen.
            let seen = Rank::first_at(span.at_max.saturating_add(1));
            let is_full = hits.range(seen..).count() >= wanted;
            if is_full || (work >= self.options.search_rows_max && is_before(seen)) {
                next = Some(seen);
                break;
            }
            let units = filter.units_in(&segment)?;
            work += filter.scan(&segment, &mut |columns, row| {
                let place = Place::new(segment.number, row.offset);
                let rank = Rank { at_ms: row.at_ms, node: self.node, place };
                let lowest = hits.first_key_value().filter(|_| hits.len() > wanted);
                if is_before(rank)
                    && lowest.is_none_or(|(lowest, _)| rank > *lowest)
                    && keeps(&Match::of(columns, row, &units))
                {
                    hits.insert(rank, columns.hit(row, rank));
                    if hits.len() > wanted + 1 {
                        hits.pop_first();
                    }
                }
            })?;
        }
        Ok(Page::of(hits.into_values().collect(), next, wanted))
    }
}
