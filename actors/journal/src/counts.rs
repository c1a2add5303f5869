//! Scans for counts and labels. They read summaries, columns and outcomes, and no record.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use verdict_config::TimestampMs;
use verdict_experiments::event::{OutcomeEvent, UnitId};

use super::columns::{Columns, Row};
use super::event_part::Parts;
use super::matched::UnitsByOffset;
use super::pack::Pack;
use super::pack::outline::Chunk;
use super::search::Filter;
use super::{
    DecisionId, FLAG_PREFIX, IMPORT_PREFIX, Journal, JournalError, LabelTarget, Match, Page, Place,
    SearchQuery,
};

/// An outcome with its time; `None` if it cannot be read.
pub type TimedOutcome = Option<(i64, OutcomeEvent)>;

/// What the caller of a scan must tell apart. It may get other decisions in groups.
pub struct Distinctions<'a> {
    /// The units whose decisions it needs one by one.
    pub units: Vec<UnitId>,
    /// The ids of other such decisions.
    pub decisions: BTreeSet<u128>,
    /// Whether it reads the rules that matched.
    pub reads_rules: bool,
    /// Whether it treats a flow's decisions alike from one time to another of the same hour.
    pub is_same_time: &'a dyn Fn(&str, [i64; 2]) -> bool,
}

/// A segment as its single rows, and a row with a count for each group of the others.
struct Summarized {
    singles: Columns,
    groups: Columns,
    counts: Vec<u64>,
}

/// Reads a segment from its summary. Returns `None` if it has none, or if that is too coarse.
fn summarize(
    pack: &Pack,
    filter: &Filter<'_>,
    apart: &Distinctions<'_>,
    doubles: &BTreeSet<u128>,
    units: &UnitsByOffset,
) -> Result<Option<Summarized>, JournalError> {
    if filter.selects_single_rows() || pack.is_stale(&filter.retention.policy) {
        return Ok(None);
    }
    let Some(outline) = pack.outline()? else { return Ok(None) };
    let Some(groups) = pack.groups(&outline)? else { return Ok(None) };
    let query = filter.query;
    let needs_names = apart.reads_rules
        || query.revision.is_some()
        || [&query.reason, &query.rule, &query.model].iter().any(|name| name.is_some());
    let is_divided = groups.totals().any(|(flow, total)| {
        let flow = outline.names.get(usize::from(flow)).map_or("", String::as_str);
        let mut ends = query.since.iter().chain(&query.until);
        ends.any(|end| total.first_ms < end.0 && end.0 <= total.last_ms)
            || !(apart.is_same_time)(flow, [total.first_ms, total.last_ms])
    });
    if is_divided || (needs_names && !groups.has_names) {
        return Ok(None);
    }
    let sets = [&apart.decisions, doubles];
    let may_have = |chunk: &Chunk| {
        let first = DecisionId::new(TimestampMs(*chunk.id_times.start()), 0, 0);
        let mut next_ids = sets.iter().filter_map(|ids| ids.range(first.0..).next());
        next_ids.any(|id| chunk.id_times.contains(&DecisionId(*id).at().0))
            || units.range(chunk.offsets.clone()).next().is_some()
    };
    let is_single =
        |row: &Row| units.contains_key(&row.offset) || sets.iter().any(|ids| ids.contains(&row.id));
    let singles = pack.select(outline, &may_have, &is_single)?;
    let (groups, counts) = groups.without(&singles);
    Ok(Some(Summarized { singles, groups, counts }))
}

impl Journal {
    /// Searches the decisions that `keeps` accepts. It must not call the journal.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub fn search_where(
        &self,
        query: &SearchQuery,
        units: &[UnitId],
        keeps: &dyn Fn(&Match<'_>) -> bool,
    ) -> Result<Page, JournalError> {
        self.core().search_where(query, units, keeps)
    }

    /// Returns the time before which retention has dropped decisions, if a query reaches back so far.
    #[must_use]
    pub fn dropped_before(&self, query: &SearchQuery) -> Option<TimestampMs> {
        let is_flow = |name: &str| {
            query.has_flow(name)
                && !name.starts_with(FLAG_PREFIX)
                && !name.starts_with(IMPORT_PREFIX)
        };
        self.core().dropped_since(0, is_flow).filter(|time| query.since < Some(*time))
    }

    /// Visits the matches in the segments below `end`, at least one segment and then until a deadline.
    /// Returns the `end` of the next call, if segments are left. It leaves out doubles. `visit` must
    /// not call the journal. It gets the number of decisions in a match; a group has their money, and id 0.
    ///
    /// # Errors
    /// An unreadable index.
    pub fn scan(
        &self,
        query: &SearchQuery,
        apart: &Distinctions<'_>,
        (end, deadline): (u64, Instant),
        visit: &mut dyn FnMut(&Match<'_>, u64),
    ) -> Result<Option<u64>, JournalError> {
        let mut filter = Filter::new(self.core(), query, &apart.units)?;
        filter.needs_facts = true;
        let mut segments = filter.segments();
        segments.retain(|segment| segment.number < end);
        segments.sort_by_key(|segment| segment.number);
        let mut doubles: BTreeSet<u128> = self.windows().doubles(usize::MAX).into_iter().collect();
        let mut read_from = self.places().end;
        while let Some(segment) = segments.pop() {
            // The mark of a double follows its record, perhaps in a later segment.
            let start = Place::new(segment.number, 0);
            self.add_doubles(start..read_from, &mut doubles)?;
            read_from = start;
            let units = filter.units_in(&segment)?;
            let mut visit_row = |columns: &Columns, row: &Row| {
                if !doubles.contains(&row.id) {
                    visit(&Match::of(columns, row, &units), 1);
                }
            };
            let summary =
                segment.with_pack(|pack| summarize(pack, &filter, apart, &doubles, &units));
            if let Some(Summarized { singles, groups, counts }) = summary.transpose()?.flatten() {
                filter.scan_whole(&singles, &mut visit_row)?;
                filter.scan_whole(&groups, &mut |columns, row| {
                    visit(
                        &Match::of(columns, row, &UnitsByOffset::new()),
                        counts[row.offset as usize],
                    );
                })?;
            } else {
                filter.scan(&segment, &mut visit_row)?;
            }
            if !segments.is_empty() && Instant::now() >= deadline {
                return Ok(Some(segment.number));
            }
        }
        Ok(None)
    }

    /// Visits the first page of the outcomes in a range that label units, or decisions with a time in
    /// `decided`. Returns the start of the next page.
    ///
    /// # Errors
    /// An unreadable index.
    pub fn visit_outcomes(
        &self,
        range: &Range<Place>,
        decided: &Range<i64>,
        visit: &mut dyn FnMut(LabelTarget, TimedOutcome),
    ) -> Result<Place, JournalError> {
        let page = self.targets_in(range)?;
        for (place, target) in page.rows {
            if matches!(target, LabelTarget::Decision(id) if !decided.contains(&id.at().0)) {
                continue;
            }
            let frame = self.frame_at(place)?;
            let parts = frame.as_ref().and_then(|(kind, bytes)| Parts::split(*kind, bytes).ok());
            let outcome = parts.and_then(|parts| match target {
                LabelTarget::Decision(id) => self.read_reported(id, &parts),
                LabelTarget::Unit(unit) => self.read_copy(parts.plain).filter(|(_, event)| {
                    !self.core().tombstones.covers(UnitId(unit.to_le_bytes()), event.received_ms)
                }),
            });
            visit(target, outcome);
        }
        Ok(page.next)
    }
}
