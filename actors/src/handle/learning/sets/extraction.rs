//! The extraction of labelled rows from this node's journal, page by page.
//!
//! It holds a lock of the journal only while it copies a page of an index, so decisions do not wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::definition::{Outcome, Quarantine, SetLabel, SetQuery};
use verdict_config::model::ModelValue;
use verdict_config::{Code, FieldType, TimestampMs};
use verdict_decisions::{CompiledFlow, DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_experiments::label::Label;
use verdict_journal::{DecisionId, Place, PlacedOutcome, StoredRecord};
use verdict_learning::set::SetRow;
use verdict_rules::WindowRead;

use super::pages::{DecisionEvents, DraftRow, Page, PageRequest};
use super::query::{check_field, is_window};
use super::{LeftOut, SetError};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::records::recorded_flow::flow_of;
use crate::labels::{OutcomeReader, Outcomes, Subject, Truth};
use crate::pace::Pace;
use crate::recording::record_error;
use crate::windows::filling::is_decided_again;

/// A page ends after this time, far below the timeout of a request between nodes.
const PAGE_TIME: Duration = Duration::from_millis(250);
/// A page ends with the row that makes it larger than this many bytes.
const PAGE_BYTES: usize = 1 << 20;
/// The most past versions of the flow that one page keeps.
const FLOWS_CACHED_MAX: usize = 16;

/// The windows among the columns of a query, by column.
pub(super) type WindowColumns = BTreeMap<usize, Arc<WindowRead>>;

/// A decision that cannot become a row, or a failure that ends the page.
enum Stop {
    LeftOut(LeftOut),
    Failed(RuntimeError),
}

impl From<LeftOut> for Stop {
    fn from(reason: LeftOut) -> Self {
        Self::LeftOut(reason)
    }
}

impl From<RuntimeError> for Stop {
    fn from(error: RuntimeError) -> Self {
        match error.code() {
            // No retry would repair these.
            Code::StateDamaged | Code::StateVersion | Code::ReplayUnavailable => {
                LeftOut::Unreadable.into()
            }
            _ => Self::Failed(error),
        }
    }
}

/// Returns the flow that this node serves and the query's windows, if the flow allows every column.
pub(super) fn check_columns(
    core: &RuntimeCore,
    query: &SetQuery,
) -> Result<(Arc<CompiledFlow>, WindowColumns), SetError> {
    let flow = core.serving.state().flows.get(&query.flow).map(|served| Arc::clone(&served.flow));
    let flow = flow.ok_or_else(|| RuntimeError::FlowNotFound(query.flow.clone()))?;
    let mut windows = WindowColumns::new();
    for (position, column) in query.columns.iter().enumerate() {
        check_field(flow.definition(), &query.training, &column.name)?;
        if !is_window(&column.name) {
            continue;
        }
        let read = flow.find_window(&column.name).ok_or_else(|| {
            SetError::invalid(format!(
                "no rule of the flow {} reads {}: name a window of its rules",
                query.flow, column.name
            ))
        })?;
        check_window(&flow, read)?;
        for name in flow.window_fields(read) {
            check_field(flow.definition(), &query.training, name)?;
        }
        windows.insert(position, Arc::clone(read));
    }
    Ok((flow, windows))
}

/// Checks that a window is a number, and that a backfill can compute it from the flow's records.
fn check_window(flow: &CompiledFlow, read: &WindowRead) -> Result<(), SetError> {
    let problem = if !matches!(read.result, FieldType::Int | FieldType::Decimal | FieldType::Float)
    {
        "is no number"
    } else if read.counted_flow(flow.name()) != &**flow.name() {
        "counts another flow"
    } else if read.counts_labels() {
        "counts labels"
    } else {
        return Ok(());
    };
    let text = &read.text;
    Err(SetError::invalid(format!("a set cannot have {text}, which {problem}: remove the column")))
}

/// Reads one page. Blocking.
pub(super) fn read_page(
    core: &RuntimeCore,
    query: &SetQuery,
    request: PageRequest,
) -> Result<Page, SetError> {
    let (served, windows) = check_columns(core, query)?;
    let naming = query.label.as_ref().ok_or_else(|| SetError::invalid("the query has no label"))?;
    let unit_key = core.log.unit_key();
    let mut reader = Reader {
        core,
        query,
        naming,
        label: Label::new(&naming.definition),
        unit_key: unit_key.ok_or_else(|| SetError::invalid("upgrade every node first"))?,
        served,
        windows,
        outcomes: OutcomeReader::new(&core.recording.journal),
        flows: BTreeMap::new(),
        deadline: Instant::now() + PAGE_TIME,
        bytes: 0,
        pace: Pace::new(Instant::now(), core.recording.journal.records_written()),
    };
    Ok(match request {
        PageRequest::Rows { before, full_from } => reader.read_rows(before, full_from)?,
        PageRequest::Events { from, since } => reader.read_events(from, since)?,
    })
}

struct Reader<'a> {
    core: &'a RuntimeCore,
    query: &'a SetQuery,
    naming: &'a SetLabel,
    label: Label,
    unit_key: [u8; 16],
    served: Arc<CompiledFlow>,
    windows: WindowColumns,
    outcomes: OutcomeReader<'a>,
    /// The flows that decided, by content hash, or why their records give no rows.
    flows: BTreeMap<[u8; 32], Result<Arc<CompiledFlow>, LeftOut>>,
    deadline: Instant,
    bytes: usize,
    pace: Pace,
}

/// A record whose unit is not erased.
struct Recorded {
    stored: StoredRecord,
    record: DecisionRecord,
    unit: Option<u128>,
}

impl Reader<'_> {
    fn is_full(&self) -> bool {
        self.bytes > PAGE_BYTES || Instant::now() > self.deadline
    }

    fn read_rows(
        &mut self,
        mut before: Place,
        full_from: Option<TimestampMs>,
    ) -> Result<Page, RuntimeError> {
        let (journal, query) = (&self.core.recording.journal, self.query);
        let mature_ms = query.as_of.0.saturating_sub(self.label.mature_after_ms());
        let first_ms = mature_ms.saturating_sub(query.data.window.0);
        let mut page = Page::default();
        while let Some(index) = journal.decisions_before(&query.flow, before)? {
            for (place, entry) in index.rows {
                let row = match entry.at_ms {
                    at if at > query.as_of.0 => continue,
                    at if at > mature_ms => Err(LeftOut::Immature.into()),
                    at if at < first_ms => Err(LeftOut::BeforeWindow.into()),
                    at if Some(TimestampMs(at)) < full_from => Err(LeftOut::BeyondRowsMax.into()),
                    _ => self.read_row(DecisionId(entry.id)),
                };
                match row {
                    Ok(row) => {
                        self.bytes += row.bytes();
                        page.rows.push(row);
                    }
                    Err(Stop::LeftOut(reason)) => *page.left_out.entry(reason).or_default() += 1,
                    Err(Stop::Failed(error)) => return Err(error),
                }
                if self.is_full() {
                    return Ok(Page { next: Some(place), ..page });
                }
            }
            before = index.next;
            if self.is_full() {
                return Ok(Page { next: Some(before), ..page });
            }
        }
        Ok(page)
    }

    fn read_record(&mut self, id: DecisionId) -> Result<Recorded, Stop> {
        let recording = &self.core.recording;
        if let Some(pause) =
            self.pace.pause_due(Instant::now(), recording.journal.records_written())
        {
            std::thread::sleep(pause);
            self.pace.resume(Instant::now());
        }
        let stored = recording.journal.get(id).map_err(RuntimeError::from)?;
        let stored = stored.ok_or(LeftOut::Unreadable)?;
        let record = recording.decode(&stored)?;
        let unit = record.unit().map(|unit| UnitId::new(&self.unit_key, unit));
        if record.is_erased() || unit.is_some_and(|it| recording.journal.is_erased(it, stored.at)) {
            return Err(LeftOut::Erased.into());
        }
        Ok(Recorded { stored, record, unit: unit.map(|unit| u128::from_le_bytes(unit.0)) })
    }

    fn read_row(&mut self, id: DecisionId) -> Result<DraftRow, Stop> {
        let recorded = self.read_record(id)?;
        let Recorded { stored, record, unit } = &recorded;
        let subject = Subject { id, at_ms: stored.at.0, unit: *unit };
        let outcomes = self.outcomes.read(subject).map_err(RuntimeError::from)?;
        let outcomes = outcomes.ok_or(LeftOut::Erased)?;
        let was_stopped = stored.outcome >= Outcome::Decline;
        let (truth, deciding) = self.find_truth(&outcomes, was_stopped)?;
        let mature_ms = stored.at.0.saturating_add(self.label.mature_after_ms());
        let sender = deciding.map(|outcome| outcome.sender.clone()).unwrap_or_default();
        let control_weight = record.control_weight();
        let row = SetRow {
            decision: id.0,
            unit: *unit,
            at: stored.at,
            cells: Vec::with_capacity(self.query.columns.len()),
            label: class_of(self.naming, truth).ok_or(LeftOut::WithoutClass)?.clone(),
            labelled_at: TimestampMs(deciding.map_or(mature_ms, |one| one.event.received_ms)),
            key: sender.key,
            source: sender.source,
            weight: control_weight.unwrap_or(1.0),
            declined: was_stopped || control_weight.is_some(),
            backfilled: false,
        };
        let flow = self.deciding_flow(&recorded)?;
        self.add_cells(row, &flow, record)
    }

    /// Returns the label by the outcomes that had arrived at the query's time.
    fn find_truth<'o>(
        &self,
        outcomes: &'o Outcomes,
        was_stopped: bool,
    ) -> Result<(Truth, Option<&'o PlacedOutcome>), LeftOut> {
        if outcomes.is_incomplete {
            return Err(LeftOut::Unreadable);
        }
        let SetQuery { as_of, quarantines, .. } = self.query;
        let has_arrived = |outcome: &PlacedOutcome| outcome.event.received_ms <= as_of.0;
        let counts = |outcome: &PlacedOutcome| {
            has_arrived(outcome) && !quarantines.iter().any(|one| covers(one, outcome))
        };
        match outcomes.truth_by(&self.label, counts) {
            Some(decided @ (_, Some(_))) => Ok(decided),
            // The quarantined outcome may have been true, so silence must not take its place.
            _ if matches!(outcomes.truth_by(&self.label, has_arrived), Some((_, Some(_)))) => {
                Err(LeftOut::Quarantined)
            }
            // A declined unit had no chance to cause an outcome.
            _ if was_stopped => Err(LeftOut::DeclinedWithoutLabel),
            by_silence => by_silence.ok_or(LeftOut::Unlabelled),
        }
    }

    fn deciding_flow(&mut self, recorded: &Recorded) -> Result<Arc<CompiledFlow>, Stop> {
        let open = &recorded.record.open;
        if let Some(known) = self.flows.get(&open.flow_hash) {
            return Ok(known.clone()?);
        }
        let found = flow_of(self.core, open, OpenRecord::stored_flow(&recorded.stored.open));
        let found = match found.map_err(Stop::from) {
            Ok(flow) if self.hides_column(&flow) => Err(LeftOut::Sensitive),
            Ok(flow) => Ok(flow),
            Err(Stop::LeftOut(reason)) => Err(reason),
            Err(failed) => return Err(failed),
        };
        if self.flows.len() == FLOWS_CACHED_MAX {
            self.flows.clear();
        }
        self.flows.insert(open.flow_hash, found.clone());
        Ok(found?)
    }

    /// Returns whether a past version of the flow took a field as sensitive that the set may not have.
    fn hides_column(&self, flow: &CompiledFlow) -> bool {
        let columns = self.query.columns.iter().map(|column| column.name.as_str());
        let of_windows = self.windows.values().flat_map(|read| self.served.window_fields(read));
        let allowed = self.served.definition().training.iter().flat_map(|it| &it.sensitive);
        columns.chain(of_windows).any(|name| {
            flow.schema().slot(name).is_some_and(|slot| flow.is_sensitive(slot))
                && !allowed.clone().any(|field| field == name)
        })
    }

    fn add_cells(
        &self,
        row: SetRow,
        flow: &CompiledFlow,
        record: &DecisionRecord,
    ) -> Result<DraftRow, Stop> {
        let input = record.input().map_err(record_error)?;
        let mut draft = DraftRow { row, absent: Vec::new(), windows: Vec::new() };
        let mut pending = Vec::new();
        for (position, column) in self.query.columns.iter().enumerate() {
            let (cell, list) = match self.windows.get(&position) {
                Some(read) => (flow.recorded_window(&self.served, read, record), &mut pending),
                None => (flow.recorded_cell(column, &input), &mut draft.absent),
            };
            list.extend(cell.is_none().then_some(position));
            draft.row.cells.push(cell.unwrap_or(ModelValue::Missing));
        }
        if !pending.is_empty() {
            let series = |column: usize| {
                let read = self.windows.get(&column)?;
                let key = self.served.recorded_key(read, &input)?;
                Some((column, self.core.recording.journal.series(&self.query.flow, read, &key).0))
            };
            draft.windows = pending.into_iter().filter_map(series).collect();
        }
        Ok(draft)
    }

    fn events_of(&self, record: &DecisionRecord) -> DecisionEvents {
        let (journal, all) = (&self.core.recording.journal, self.served.window_events(record));
        let events = self.windows.iter().filter_map(|(column, read)| {
            let event = all.iter().find(|event| event.read == *read)?;
            let series = journal.series(&self.query.flow, read, &event.key);
            Some((*column, series.0, event.value.as_ref().map(Into::into)))
        });
        DecisionEvents { decision: 0, at: record.open.as_of, events: events.collect() }
    }

    fn read_events(
        &mut self,
        from: Option<Place>,
        since: TimestampMs,
    ) -> Result<Page, RuntimeError> {
        let (journal, query) = (&self.core.recording.journal, self.query);
        let from = from.unwrap_or_else(|| journal.place_before(since.0));
        let end = journal.places().end;
        let index = journal.decisions_in(&query.flow, &(from..end))?;
        let mut page = Page::default();
        for (place, entry) in index.rows {
            if !(since.0..=query.as_of.0).contains(&entry.at_ms) {
                continue;
            }
            let id = DecisionId(entry.id);
            match self.read_record(id).and_then(|it| self.deciding_flow(&it).map(|_| it)) {
                Ok(Recorded { stored, record, .. }) => {
                    if journal.counts_event(record.open.as_of, stored.at) {
                        self.bytes += size_of::<DecisionEvents>()
                            + (record.open.input.len() + 64) * self.windows.len()
                            + record.sensitive.as_ref().map_or(0, |part| part.input.len());
                        let mut events =
                            DecisionEvents { decision: id.0, ..self.events_of(&record) };
                        // The first decision of a repeated request counts, on another node.
                        if is_decided_again(&record.open) || journal.is_taken_out(id)? {
                            events.events.clear();
                        }
                        page.events.push(events);
                    }
                }
                Err(Stop::LeftOut(_)) => {}
                Err(Stop::Failed(error)) => return Err(error),
            }
            if self.is_full() {
                return Ok(Page { next: Some(place.after()), ..page });
            }
        }
        Ok(Page { next: (index.next < end).then_some(index.next), ..page })
    }
}

/// Returns whether a quarantine takes an outcome out. Key and source must both match if it has both.
fn covers(quarantine: &Quarantine, outcome: &PlacedOutcome) -> bool {
    let (received, sender) = (TimestampMs(outcome.event.received_ms), &outcome.sender);
    (quarantine.key.is_none() || quarantine.key == sender.key)
        && (quarantine.source.is_none() || quarantine.source == sender.source)
        && quarantine.since <= received
        && quarantine.until.is_none_or(|until| received < until)
}

/// Returns the model's class for a label, if the label determines it.
fn class_of(naming: &SetLabel, truth: Truth) -> Option<&String> {
    let SetLabel { classes, positive, is_risk, .. } = naming;
    let named = classes.iter().find(|class| truth.is_class(class));
    let by_sign = positive.as_ref().and_then(|positive| match (truth.positive, &classes[..]) {
        (true, _) => Some(positive),
        (false, [_, _]) => classes.iter().find(|class| *class != positive),
        (false, _) => None,
    });
    if *is_risk && classes.len() == 2 { by_sign.or(named) } else { named.or(by_sign) }
}
