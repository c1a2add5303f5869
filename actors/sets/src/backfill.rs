//! Windows that a row's record does not have, computed afterwards from the journals of all nodes.
//!
//! The events pass through the same series as on the decision path. A row reads its series before
//! its own event counts. The order is that of `as_of`, not of the journal: clients may set that time,
//! and labels and imported events are written later. Only the series of waiting rows are kept.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use verdict_config::definition::SetQuery;
use verdict_config::{Code, TimestampMs, Value};
use verdict_rules::window::{WindowMeasure, WindowSeries};

use super::cells;
use crate::columns::Columns;
use crate::error::SetError;
use crate::left_out::LeftOut;
use crate::pages::{DecisionEvents, Gaps, Page, Pending};
use crate::selection::{RowKey, Selection};

/// The most events of a backfill. Each takes about 64 bytes.
const EVENTS_MAX: usize = 8_000_000;

/// The moment from which an event is known: a time, an id, and a position among equal ones.
type Order = (TimestampMs, u128, u32);

struct Event {
    known: Order,
    at: TimestampMs,
    value: Option<Value>,
}

/// The windows of a set's rows.
#[derive(Default)]
pub(super) struct Backfill {
    /// The events of each series that a row reads.
    series: HashMap<u128, Vec<Event>>,
    events: usize,
    gaps: Gaps,
    since: Option<TimestampMs>,
    /// Whether the order is that of the journals, as in a query without `computed`.
    follows_journals: bool,
    /// In that order: the waiting rows by decision, each with its moment and `as_of` once it is found.
    found: HashMap<u128, Option<(Order, TimestampMs)>>,
    /// In that order: the moment of each journal's last event.
    last: BTreeMap<u64, Order>,
}

impl Backfill {
    pub fn new(query: &SetQuery, columns: &Columns, selection: &Selection) -> Self {
        let mut backfill = Self { follows_journals: query.computed.is_none(), ..Self::default() };
        let waiting =
            || selection.rows.values().map(|it| &it.1).filter(|it| !it.windows.is_empty());
        for draft in waiting() {
            backfill.series.extend(draft.windows.iter().map(|(_, id)| (*id, Vec::new())));
            backfill.found.extend(backfill.follows_journals.then_some((draft.row.decision, None)));
        }
        let longest = columns.windows.values().map(|it| it.past_needed_ms()).max();
        let oldest = waiting().map(|it| it.pending.as_ref().map_or(it.row.at, |it| it.as_of)).min();
        backfill.since =
            oldest.zip(longest).map(|(at, reach)| TimestampMs(at.0.saturating_sub_unsigned(reach)));
        backfill
    }

    /// Returns the earliest time of an event that counts for a waiting row, if a row waits.
    pub const fn since(&self) -> Option<TimestampMs> {
        self.since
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
            if let Some(events) = self.series.get_mut(id).filter(|_| !is_repeat) {
                events.push(Event {
                    known,
                    at: decision.at,
                    value: value.as_ref().map(Value::from),
                });
                self.events += 1;
            }
        }
    }

    /// Computes the cells that the rows lack, and removes the rows whose windows lack events.
    pub fn finish(mut self, query: &SetQuery, columns: &Columns, selection: &mut Selection) {
        let (mut readers, mut cold) = (BTreeSet::<(u128, Order, usize, RowKey)>::new(), Vec::new());
        for (key, (_, draft)) in &mut selection.rows {
            let found = self.found.get(&draft.row.decision).copied().flatten();
            if let Some((_, as_of)) = found {
                let columns = draft.windows.iter().map(|(column, _)| *column).collect();
                draft.pending = Some(Pending { as_of, columns, ..Pending::default() });
            }
            let Some(Pending { as_of, .. }) = draft.pending else { continue };
            let lacks_events = |(window, _): &(usize, u128)| {
                let span = columns.windows.get(window).and_then(|read| read.span());
                span.is_some_and(|span| self.gaps.touch(*window, span, as_of))
            };
            if draft.windows.iter().any(lacks_events) {
                cold.push(*key);
                continue;
            }
            let moment = found.map_or((as_of, draft.row.decision, 0), |(moment, _)| moment);
            readers.extend(draft.windows.iter().map(|(window, id)| (*id, moment, *window, *key)));
        }
        cold.into_iter().for_each(|key| selection.remove(key, LeftOut::ColdWindow));
        // The series that the readers have reached, with its events that are not known yet.
        let mut current: Option<(u128, WindowSeries, Vec<Event>)> = None;
        for (id, moment, window, key) in readers {
            let Some(read) = columns.windows.get(&window) else { continue };
            let Some(span) = read.span() else { continue };
            current.take_if(|(known, ..)| *known != id);
            let (_, series, events) = current.get_or_insert_with(|| {
                let mut events = self.series.remove(&id).unwrap_or_default();
                events.sort_by_key(|event| event.known);
                events.reverse();
                (id, WindowSeries::new(span, WindowMeasure::of(read.function)), events)
            });
            while let Some(event) = events.pop_if(|event| event.known < moment) {
                series.add(event.at, event.value.as_ref());
            }
            let pending = selection.rows.get_mut(&key).and_then(|(_, it)| it.pending.as_mut());
            let Some(pending) = pending else { continue };
            let value = series.read(read.function, read.result, pending.as_of).value.ok();
            pending.windows.extend(value.as_ref().map(|value| (window, value.into())));
        }
        for (_, draft) in selection.rows.values_mut() {
            if let Some(pending) = draft.pending.take() {
                cells::complete(&mut draft.row, &pending, query, columns);
            }
        }
    }
}
