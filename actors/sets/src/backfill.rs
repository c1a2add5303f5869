//! Windows that a row's record does not have, computed afterwards from the journals of all nodes.
//!
//! The events pass through the [`Timeline`] of backtests and of `train`. A row reads its series before
//! its own event counts. The order is that of `as_of`, not of the journal: clients may set that time,
//! and labels and imported events are written later. Only the series of waiting rows are kept.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use verdict_config::definition::SetQuery;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, TimestampMs};
use verdict_decisions::ListHistory;
use verdict_decisions::record::StoredValue;
use verdict_history::{KeyWork, Knowledge, Timeline};
use verdict_journal::Place;
use verdict_learning::set::{LeftOut, RowKey, Selection};

use super::cells;
use crate::columns::Columns;
use crate::error::SetError;
use crate::pages::{DecisionEvents, DraftRow, Gaps, Page, PageRequest, Pending};

/// The most events of a backfill. Each takes about 64 bytes.
const EVENTS_MAX: usize = 8_000_000;
/// Partial windows in fewer rows than this share, as after a restart, are not worth a second pass.
const PARTIAL_SHARE_MIN: f64 = 0.05;
/// A backdated decision counts if it arrives within this time after the last waiting row.
const LATE_MS_MAX: i64 = DAY_MS;

/// The moment from which an event is known: a time, an id, and a position among equal ones.
type Order = (TimestampMs, u128, u32);

struct Event {
    known: Order,
    at: TimestampMs,
    value: Option<StoredValue>,
}

#[derive(Default)]
struct Series {
    events: Vec<Event>,
    /// The latest `as_of` of a row that reads it, if rows have one. No later event counts.
    read_until: Option<TimestampMs>,
}

/// One window of one row. The order is that of the computation.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    series: u128,
    moment: Order,
    window: usize,
    row: RowKey,
}

/// The windows of a set's rows.
#[derive(Default)]
pub(super) struct Backfill {
    /// The events of each series that a row reads.
    series: HashMap<u128, Series>,
    events: usize,
    gaps: Gaps,
    /// `None` if no window is computed.
    since: Option<TimestampMs>,
    /// The latest arrival of a decision that counts, for a query with `stage`.
    until: Option<TimestampMs>,
    /// Whether the order is that of the journals, as in a query without `computed`.
    follows_journals: bool,
    /// In that order: the waiting rows by decision, each with its moment and `as_of` once it is found.
    found: HashMap<u128, Option<(Order, TimestampMs)>>,
    /// In that order: the moment of each journal's last event.
    last: BTreeMap<u64, Order>,
}

impl Backfill {
    pub fn new(query: &SetQuery, columns: &Columns, selection: &mut Selection<DraftRow>) -> Self {
        keep_rare_partial_windows(selection);

        let mut backfill = Self { follows_journals: query.computed.is_none(), ..Self::default() };
        let waiting = || selection.rows.values().filter(|it| !it.windows.is_empty());
        let newest = waiting().map(|draft| draft.row.at).max().filter(|_| query.stage.is_some());
        backfill.until = newest.map(|at| TimestampMs(at.0.saturating_add(LATE_MS_MAX)));

        for draft in waiting() {
            let as_of = draft.pending.as_ref().map(|pending| pending.as_of);
            for (_, id) in &draft.windows {
                let series = backfill.series.entry(*id).or_default();
                series.read_until = series.read_until.max(as_of);
            }
            backfill.found.extend(backfill.follows_journals.then_some((draft.row.decision, None)));
        }
        let longest = columns.windows.values().map(|it| it.past_needed_ms()).max();
        let oldest = waiting().map(|it| it.pending.as_ref().map_or(it.row.at, |it| it.as_of)).min();
        backfill.since =
            oldest.zip(longest).map(|(at, reach)| TimestampMs(at.0.saturating_sub_unsigned(reach)));
        backfill
    }

    /// Returns the request for a page of events, if a row waits for them.
    pub fn request(&self, from: Option<Place>) -> Option<PageRequest> {
        let since = self.since?;
        Some(match self.until {
            Some(until) => PageRequest::EventsUntil { from, since, until },
            None => PageRequest::Events { from, since },
        })
    }

    /// Takes the next page of a journal's events.
    pub fn add(&mut self, journal: u64, page: Page) -> Result<(), SetError> {
        self.gaps.merge(page.gaps);
        for decision in &page.events {
            let mut known = (decision.at, decision.decision, 0);
            if self.follows_journals {
                let last = self.last.entry(journal).or_default();
                *last = (last.0, last.1.max(decision.decision), last.2.saturating_add(1));
                known = *last;
                if let Some(row) = self.found.get_mut(&decision.decision) {
                    row.get_or_insert((known, decision.at));
                }
            }
            self.add_events(known, decision);
        }
        for (arrival, label) in &page.labels {
            self.add_events((*arrival, 0, 0), label);
        }
        if self.events <= EVENTS_MAX {
            return Ok(());
        }

        // A sample covers a long period with the defaults, so its job must go on.
        if self.until.is_some() {
            tracing::warn!(
                events = self.events,
                "a training set computes no windows: they have too many events"
            );
            *self = Self::default();
            return Ok(());
        }
        let detail = format!(
            "the windows that the records lack need more than {EVENTS_MAX} events: lower \
             data.rows_max or data.window"
        );
        Err(SetError::new(Code::JobLimit, detail))
    }

    fn add_events(&mut self, known: Order, decision: &DecisionEvents) {
        for (position, (_, id, value)) in decision.events.iter().enumerate() {
            // Windows may share a series, which counts a decision once.
            let is_repeat = decision.events[..position].iter().any(|(_, other, _)| other == id);
            if let Some(series) = self.series.get_mut(id).filter(|_| !is_repeat)
                && series.read_until.is_none_or(|until| known.0 <= until)
            {
                series.events.push(Event { known, at: decision.at, value: value.clone() });
                self.events += 1;
            }
        }
    }

    /// Computes the cells that the rows lack, and removes the rows whose windows lack events.
    pub fn finish(
        mut self,
        query: &SetQuery,
        columns: &Columns,
        selection: &mut Selection<DraftRow>,
    ) {
        let mut reads = Vec::new();
        let mut cold = Vec::new();
        for (key, draft) in &mut selection.rows {
            let found = self.found.get(&draft.row.decision).copied().flatten();
            if let Some((_, as_of)) = found {
                let columns = draft.windows.iter().map(|(column, _)| *column).collect();
                draft.pending = Some(Pending { as_of, columns, ..Pending::default() });
            }
            let Some(Pending { as_of, .. }) = draft.pending else { continue };
            let lacks_events = |(window, _): &(usize, u128)| {
                let span = columns.windows.get(window).and_then(|read| read.span());
                self.since.is_none()
                    || span.is_some_and(|span| self.gaps.touch(*window, span, as_of))
            };
            if draft.windows.iter().any(lacks_events) {
                draft.pending = None;
                cold.extend((!draft.row.context.has_partial_windows).then_some(*key));
                continue;
            }
            let moment = found.map_or((as_of, draft.row.decision, 0), |(moment, _)| moment);
            for &(window, series) in &draft.windows {
                reads.push(Read { series, moment, window, row: *key });
            }
        }
        cold.into_iter().for_each(|key| selection.remove(key, LeftOut::ColdWindow));

        reads.sort_unstable();
        self.compute(&reads, columns, selection);

        // A model must not learn from the blocks that followed a chargeback.
        let flow = &columns.flow;
        let mut lists = ListHistory::new(&flow.present_lists(), flow.list_names(), u64::MAX);
        let mut drafts: Vec<_> = selection.rows.values_mut().collect();
        drafts.sort_by_key(|draft| draft.pending.as_ref().map(|pending| pending.as_of));
        for draft in drafts {
            if let Some(pending) = draft.pending.take() {
                lists.move_to_time(pending.as_of, &[]);
                cells::complete(&mut draft.row, &pending, query, columns, lists.edits());
            }
        }
    }

    /// Passes one series after the other through a timeline.
    fn compute(&mut self, reads: &[Read], columns: &Columns, selection: &mut Selection<DraftRow>) {
        let knowledge = Knowledge { labels: true, other_flows: true };
        let mut timeline = Timeline::new(Arc::clone(&columns.flow), Arc::default(), knowledge);

        for (number, reads) in (0..).zip(reads.chunk_by(|one, next| one.series == next.series)) {
            let mut events = self.series.remove(&reads[0].series).unwrap_or_default().events;
            events.sort_by_key(|event| event.known);
            let mut events = events.into_iter().peekable();

            for read in reads {
                let Some(window) = columns.position_in_flow(read.window) else { continue };
                while let Some(event) = events.next_if(|event| event.known < read.moment) {
                    timeline.apply(&KeyWork::event(number, window, event.value), event.at);
                }

                let draft = selection.rows.get_mut(&read.row);
                let Some(pending) = draft.and_then(|draft| draft.pending.as_mut()) else {
                    continue;
                };
                let values = timeline.apply(&KeyWork::read(number, window), pending.as_of);
                pending.windows.extend(values.into_iter().map(|(_, value)| (read.window, value)));
            }
            timeline.finish_key();
        }
    }
}

/// Lets live decisions keep their partial windows, if they are few.
fn keep_rare_partial_windows(selection: &mut Selection<DraftRow>) {
    let count_min = PARTIAL_SHARE_MIN * selection.rows.len() as f64;
    let live = selection.rows.values_mut().filter(|draft| !draft.row.context.is_imported);
    let partial: Vec<_> = live.filter(|draft| draft.row.context.has_partial_windows).collect();
    if partial.len() as f64 >= count_min {
        return;
    }

    for draft in partial {
        draft.windows.clear();
        draft.pending = None;
    }
}
