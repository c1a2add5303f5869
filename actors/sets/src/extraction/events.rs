//! The events that this node's decisions, imported events and labels add to the windows of a set.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::RuntimeError;
use verdict_actors::job_access::{
    LabelEvents, TimedOutcome, import_flow, imported_label_events, is_decided_again, label_events,
    stored_outcomes,
};
use verdict_config::TimestampMs;
use verdict_decisions::WindowEvent;
use verdict_journal::{DecisionId, Place};
use verdict_learning::set::LeftOut;

use super::{Listed, Reader, Recorded, Stop};
use crate::error::SetError;
use crate::pages::{DecisionEvents, Page};

/// A decision whose `as_of` is this much before its arrival replays history. Its labels then count
/// from the time that their outcomes state, like those of an imported event.
const REPLAY_MS_MIN: i64 = 3_600_000;

/// Returns whether no reopening has taken a label back.
const fn is_standing(label: &LabelEvents) -> bool {
    label.withdrawn_by.is_none()
}

impl Reader<'_> {
    pub(super) fn read_events(
        &mut self,
        from: Option<Place>,
        since: TimestampMs,
        until: TimestampMs,
    ) -> Result<Page, SetError> {
        let (journal, query) = (self.access.journal(), self.query);
        let (is_plain, flows) = (query.computed.is_none(), self.counted_flows()?);
        // An old decision can have a late label, and the oldest imported event begins the history.
        let start = if is_plain { journal.place_before(since.0) } else { Place::default() };
        let mut names: Vec<String> = flows.keys().cloned().collect();
        names.extend(flows.keys().filter(|_| !is_plain).map(|flow| import_flow(flow)));
        let (range, mut page) = (from.unwrap_or(start)..journal.places().end, Page::default());
        let mut pages = Vec::with_capacity(names.len());
        for name in &names {
            pages.push(journal.decisions_in(name, &range)?);
        }
        let next = pages.iter().map(|index| index.next).min().unwrap_or(range.end);
        page.next = (next < range.end).then_some(next);
        let mut rows = BTreeMap::new();
        for (number, index) in pages.into_iter().enumerate() {
            rows.extend(index.rows.into_iter().map(|(place, entry)| (place, (number, entry))));
        }
        let counted: Vec<_> = flows.iter().collect();
        for (place, (number, entry)) in
            rows.range(..next).filter(|it| it.1.1.at_ms <= query.as_of.0)
        {
            let ((flow, windows), id) = (counted[number % counted.len()], DecisionId(entry.id));
            let is_import = *number >= counted.len();
            let at = if is_import { id.at() } else { TimestampMs(entry.at_ms) };
            let listed = Listed { place: *place, id };
            let added = if is_import {
                windows.iter().for_each(|window| page.gaps.add_import(*window, at));
                self.add_import(&mut page, flow, listed, since)
            } else if at > until {
                Ok(())
            } else {
                let is_recent =
                    if is_plain { since <= at } else { journal.counts_event(since, at) };
                self.add_decision(&mut page, (flow, windows), listed, is_recent)
            };
            match added {
                Ok(()) | Err(Stop::Later | Stop::LeftOut(LeftOut::Erased)) => {}
                Err(Stop::LeftOut(_)) => self.add_gap(&mut page, windows.iter().copied(), at),
                Err(Stop::Failed(error)) => return Err(error.into()),
            }
            if self.is_full() {
                page.next = Some(place.after());
                break;
            }
        }
        let dropped = flows.keys().filter_map(|flow| journal.dropped_after(flow, Place::default()));
        page.gaps.retained_since = dropped.max().filter(|_| !is_plain);
        Ok(page)
    }

    /// Returns the flows that the windows count, each with the keys of these windows.
    fn counted_flows(&self) -> Result<BTreeMap<String, BTreeSet<usize>>, SetError> {
        let (state, own) = (self.access.serving(), &self.query.flow);
        let mut flows: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
        for (key, read) in &self.columns.windows {
            flows.entry(read.counted_flow(own).to_owned()).or_default().insert(*key);
        }
        let regions = |flow: &str| -> BTreeSet<&String> {
            state.regions_of_flow(flow).into_iter().flatten().collect()
        };
        match flows.keys().find(|flow| regions(flow) != regions(own)) {
            None => Ok(flows),
            Some(other) => Err(SetError::invalid(format!(
                "a window counts the flow {other}, which has other regions than {own}, so a set \
                 cannot compute it: lower data.window to the decisions that have recorded it"
            ))),
        }
    }

    /// Returns the outcomes of a record that had arrived at the query's time, if a window needs them.
    fn counted_outcomes(&self, flow: &str, id: DecisionId) -> Result<Vec<TimedOutcome>, Stop> {
        let counts = self.columns.windows.values().any(|read| read.counts_labels());
        if !counts || self.columns.flow.counted_label(flow).is_none() {
            return Ok(Vec::new());
        }
        let outcomes = stored_outcomes(self.access.journal(), id);
        let mut outcomes = outcomes.map_err(RuntimeError::from)?;
        outcomes.retain(|(_, outcome)| outcome.received_ms <= self.query.as_of.0);
        Ok(outcomes)
    }

    fn add_decision(
        &mut self,
        page: &mut Page,
        (flow, windows): (&str, &BTreeSet<usize>),
        listed: Listed,
        is_recent: bool,
    ) -> Result<(), Stop> {
        let id = listed.id;
        let outcomes = self.counted_outcomes(flow, id)?;
        if !is_recent && outcomes.is_empty() {
            return Ok(());
        }
        let recorded = self.read_record(listed)?;
        let version = self.deciding_flow(&recorded)?;
        let (journal, served) = (self.access.journal(), &self.columns.flow);
        let Recorded { stored, record, .. } = &recorded;
        let as_of = record.open.counted_at();
        if !journal.counts_event(as_of, stored.at) {
            return Ok(());
        }
        let lacks_field = |key: &usize| {
            let fields = self.columns.windows.get(key).map(|read| served.window_fields(read));
            fields.into_iter().flatten().any(|name| version.flow.schema().slot(name).is_none())
        };
        self.add_gap(page, windows.iter().copied().filter(lacks_field), as_of);
        // The first decision of a repeated request counts, on another node.
        if is_decided_again(&record.open) || journal.is_taken_out(id).map_err(RuntimeError::from)? {
            page.events.push(self.encode(id, as_of, &[]));
            return Ok(());
        }
        let (events, readers) = (served.window_events(record), std::slice::from_ref(served));
        let labels = label_events(readers, id, record, &outcomes);
        page.events.push(self.encode(id, as_of, &events));
        let is_replay =
            stored.imported_at.is_some() || stored.at.0.saturating_sub(as_of.0) >= REPLAY_MS_MIN;
        for LabelEvents { outcome, events, .. } in labels.into_iter().filter(is_standing) {
            let received = TimestampMs(outcomes[outcome].1.received_ms);
            let arrival = if is_replay { outcomes[outcome].0.min(received) } else { received };
            self.add_label(page, (id, as_of), arrival, &events);
        }
        Ok(())
    }

    fn add_import(
        &mut self,
        page: &mut Page,
        flow: &str,
        listed: Listed,
        since: TimestampMs,
    ) -> Result<(), Stop> {
        let id = listed.id;
        if id.at() < since && self.columns.flow.counted_label(flow).is_none() {
            return Ok(());
        }
        if self.access.journal().is_taken_out(id).map_err(RuntimeError::from)? {
            return Ok(());
        }
        let ((row, _), outcomes) =
            (self.read_import(listed, flow)?, self.counted_outcomes(flow, id)?);
        let served = &self.columns.flow;
        let (own_label, events): (Vec<_>, Vec<_>) =
            row.events(served, flow).into_iter().partition(|event| event.read.counts_labels());
        let labels = imported_label_events(std::slice::from_ref(served), id, flow, &row, &outcomes);
        page.events.push(self.encode(id, row.at, &events));
        if let Some((_, arrival)) = row.label {
            self.add_label(page, (id, row.at), arrival, &own_label);
        }
        for LabelEvents { outcome, events, .. } in labels.into_iter().filter(is_standing) {
            let (stated, outcome) = &outcomes[outcome];
            let arrival = TimestampMs(stated.0.min(outcome.received_ms));
            self.add_label(page, (id, row.at), arrival, &events);
        }
        Ok(())
    }

    fn add_label(
        &mut self,
        page: &mut Page,
        (id, as_of): (DecisionId, TimestampMs),
        arrival: TimestampMs,
        events: &[WindowEvent],
    ) {
        // No row may count its own label.
        let arrival = arrival.max(TimestampMs(as_of.0.saturating_add(1)));
        // The time of an event depends on its window's delay.
        for at in events.iter().map(|event| event.at).collect::<BTreeSet<_>>() {
            let events: Vec<_> = events.iter().filter(|event| event.at == at).cloned().collect();
            page.labels.push((arrival, self.encode(id, at, &events)));
        }
    }

    /// Notes that some windows lack an event of this time.
    fn add_gap(&self, page: &mut Page, windows: impl Iterator<Item = usize>, at: TimestampMs) {
        let bucket = |key| Some((key, self.columns.windows.get(&key)?.span()?.bucket_of(at)));
        if self.query.computed.is_some() {
            page.gaps.buckets.extend(windows.filter_map(bucket));
        }
    }

    fn encode(&mut self, id: DecisionId, at: TimestampMs, all: &[WindowEvent]) -> DecisionEvents {
        let journal = self.access.journal();
        let events = self.columns.windows.iter().filter_map(|(key, read)| {
            let event = all.iter().find(|event| event.read == *read)?;
            let series = journal.series(&self.query.flow, read, &event.key);
            Some((*key, series.0, event.value.as_ref().map(Into::into)))
        });
        let events = DecisionEvents { decision: id.0, at, events: events.collect() };
        self.bytes += events.bytes();
        events
    }
}
