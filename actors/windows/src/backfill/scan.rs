//! One step of a backfill: the events that a part of the journal adds to some windows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Map, Value as Json};
use verdict_compiler::ServingState;
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Code, Schema, TimestampMs};
use verdict_decisions::decision::DECIDED_AGAIN;
use verdict_decisions::{CompiledFlow, DecisionRecord, OpenRecord, WindowEvent};
use verdict_journal::{
    Counted, DecisionId, Journal, LabelTarget, PastEvents, Place as Offset, RecordReadError,
    StoredRecord,
};
use verdict_rules::window::WindowMeasure;
use verdict_supervision::clock;
use verdict_supervision::pace::Pace;

use super::imported::{ImportedRow, counted_flow, import_flow, imported_label_events};
use super::inherited::Pass;
use super::inventory::{Share, Skipped, WHOLE};
use super::ledger::{Cause, Loss, WindowId, oldest_needed_ms};
use super::plan::Counter;
use crate::labels::{LabelEvents, TimedOutcome, label_events, label_ids};

/// Maximum records of a step. Decisions wait while their events are added.
const STEP_RECORDS_MAX: u64 = 256;
/// Time after which a step ends.
const STEP_TIME: Duration = Duration::from_millis(100);

/// Returns the flow that decided, by its journal, its record and the hash that a compact record names.
type FlowOf<'a> = &'a dyn Fn(&Journal, &OpenRecord, Option<[u8; 32]>) -> Option<Arc<CompiledFlow>>;

/// The parts of the node that a scan reads.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// The journal that this node writes.
    pub journal: &'a Journal,
    /// The served state.
    pub state: &'a ServingState,
    /// The source of the flows that have decided.
    pub flow_of: FlowOf<'a>,
}

/// A gap that some windows of one length and one flow share.
pub(super) struct Job {
    /// The counted flow.
    pub flow: String,
    pub counters: Vec<Counter>,
    /// For each window, what it had of the journal before its first step.
    pub shares: Vec<Share>,
    /// All flows that count it.
    pub readers: Vec<Arc<CompiledFlow>>,
    pub window_ms: u64,
    pub counts_labels: bool,
    pub range: Range<Offset>,
    /// The offset before which no record is of the flow.
    pub flow_start: Option<Offset>,
    /// The segments with lost records.
    pub corrupted: Vec<Range<Offset>>,
    /// Whether series under the node's own names are renamed.
    pub carries: bool,
    /// `None` for this node's own journal.
    pub pass: Option<Pass>,
    /// The time before which an inherited journal has no record of the flow.
    pub first_event_ms: Option<i64>,
    /// All inherited journals. One may have frames about the records of another.
    pub inherited: Vec<Journal>,
}

impl Job {
    pub fn cursor_id(&self, counter: &Counter) -> WindowId {
        self.pass.as_ref().map_or(counter.id, |pass| pass.cursor_id(counter.id))
    }
}

/// The result of a step.
pub(super) struct Scanned {
    pub past: PastEvents,
    /// The events for Valkey, by window.
    pub for_valkey: BTreeMap<u64, PastEvents>,
    /// The offset from which the next step reads.
    pub next: Offset,
    /// In the order of the job's windows.
    pub losses: Vec<Option<Loss>>,
    pub records: u64,
}

/// A step in progress.
pub(super) struct Scan<'a> {
    sources: Sources<'a>,
    /// The journal that is read.
    journal: &'a Journal,
    /// The journal that has the windows.
    own: &'a Journal,
    job: &'a Job,
    /// Records that were received before this time have no event in the windows.
    oldest_ms: i64,
    deadline: Instant,
    pace: Pace,
    /// The flows that decided, by content hash; `None` if one cannot be compiled.
    flows: BTreeMap<[u8; 32], Option<Arc<CompiledFlow>>>,
    found: Scanned,
}

impl<'a> Scan<'a> {
    pub fn new(sources: Sources<'a>, job: &'a Job) -> Self {
        let own = sources.journal;
        let losses = vec![None; job.counters.len()];
        Self {
            sources,
            journal: job.pass.as_ref().map_or(own, |pass| &pass.journal),
            own,
            job,
            oldest_ms: oldest_needed_ms(job.window_ms, clock::now().0),
            deadline: Instant::now() + STEP_TIME,
            pace: Pace::new(Instant::now(), own.records_written()),
            flows: BTreeMap::new(),
            found: Scanned {
                past: PastEvents::default(),
                for_valkey: BTreeMap::new(),
                next: job.range.end,
                losses,
                records: 0,
            },
        }
    }

    /// Reads at most one page of the index. Blocking.
    pub fn run(mut self) -> Result<Scanned, RecordReadError> {
        let (journal, job) = (self.journal, self.job);
        let first_needed = journal.place_before(self.oldest_ms);
        let start = first_needed.max(job.range.start).min(job.range.end);
        let first_of_flow = job.range.start.max(job.flow_start.unwrap_or_default());
        if start > first_of_flow.max(journal.places().start) {
            self.lose_all(self.oldest_ms, &Cause::Age);
        }
        if job.counts_labels {
            self.read_outcomes(start..job.range.end)?;
        } else {
            self.read_records(start..job.range.end, &[&job.flow, &import_flow(&job.flow)])?;
        }
        let read = start.max(first_of_flow)..self.found.next;
        for segment in
            job.corrupted.iter().filter(|it| it.start.max(read.start) < it.end.min(read.end))
        {
            self.lose_all(journal.newest_time_at(segment.start).0, &Cause::Unreadable);
        }
        // Retention may have overtaken the scan.
        if let Some(since) = journal.dropped_after(&job.flow, first_of_flow) {
            let until_ms = job
                .pass
                .as_ref()
                .and_then(|pass| pass.end.at_ms)
                .map_or(since.0, |at_ms| at_ms.min(since.0));
            if Some(until_ms) >= job.first_event_ms {
                self.lose_all(until_ms, &Cause::Retention);
            }
        }

        if job.pass.is_some() && self.found.next >= job.range.end {
            self.found.next = WHOLE;
        }

        for (loss, share) in self.found.losses.iter_mut().zip(&job.shares) {
            loss.take_if(|loss| share.skipped.has_until(loss.until_ms, journal.places().start));
            loss.iter_mut().for_each(|loss| loss.date(job.window_ms, clock::now().0));
        }
        Ok(self.found)
    }

    fn lose_all(&mut self, until_ms: i64, cause: &Cause) {
        for known in &mut self.found.losses {
            Loss { until_ms, cause: cause.clone() }.raise(known);
        }
    }

    /// Pauses beside decisions. Returns `false` if the step must end before the frame at `offset`.
    fn admit(&mut self, offset: Offset) -> bool {
        let records = self.found.records;
        if records >= STEP_RECORDS_MAX || (records > 0 && Instant::now() > self.deadline) {
            self.found.next = offset;
            return false;
        }
        if let Some(pause) = self.pace.pause_due(Instant::now(), self.own.records_written()) {
            std::thread::sleep(pause);
            self.pace.resume(Instant::now());
        }
        self.found.records += 1;
        true
    }

    /// Turns an error that no retry repairs into a loss at `at_ms`.
    fn accept(
        &mut self,
        read: Result<(), RecordReadError>,
        at_ms: i64,
    ) -> Result<(), RecordReadError> {
        match read {
            Err(error) if matches!(error.code(), Code::StateDamaged | Code::StateVersion) => {
                self.lose_all(at_ms, &Cause::Unreadable);
                Ok(())
            }
            other => other,
        }
    }

    fn read_records(
        &mut self,
        range: Range<Offset>,
        flows: &[&str],
    ) -> Result<(), RecordReadError> {
        let page = self.journal.records_in(flows, &range)?;
        self.found.next = page.next;
        for (offset, row) in page.rows {
            if !self.add_row(offset, DecisionId(row.id), row.at_ms)? {
                break;
            }
        }
        Ok(())
    }

    /// Adds a decision or an imported row. Returns `false` if the step ends before it.
    fn add_row(
        &mut self,
        offset: Offset,
        id: DecisionId,
        at_ms: i64,
    ) -> Result<bool, RecordReadError> {
        if at_ms < self.oldest_ms {
            self.lose_all(self.oldest_ms, &Cause::Age);
        } else if self.admit(offset) {
            let read = self.add_record(offset, id, at_ms);
            self.accept(read, at_ms)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads the outcomes of a range, and the imported rows, which have their label in them.
    fn read_outcomes(&mut self, range: Range<Offset>) -> Result<(), RecordReadError> {
        let outcomes = self.journal.targets_in(&range)?;
        let imports = self.journal.records_in(&[&import_flow(&self.job.flow)], &range)?;
        let next = outcomes.next.min(imports.next);
        let labelled = outcomes.rows.into_iter().filter_map(|(offset, target)| match target {
            LabelTarget::Decision(id) => Some((offset, (id, None))),
            LabelTarget::Unit(_) => None,
        });
        let imported = imports.rows.into_iter();
        let imported =
            imported.map(|(offset, row)| (offset, (DecisionId(row.id), Some(row.at_ms))));
        let rows: BTreeMap<_, _> = labelled.chain(imported).filter(|row| row.0 < next).collect();
        self.found.next = next;
        for (offset, (id, imported_ms)) in rows {
            let goes_on = match imported_ms {
                Some(at_ms) => self.add_row(offset, id, at_ms)?,
                None => self.admit(offset) && self.add_outcome(offset, id).map(|()| true)?,
            };
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    fn add_record(
        &mut self,
        offset: Offset,
        id: DecisionId,
        at_ms: i64,
    ) -> Result<(), RecordReadError> {
        let Some((stored, counted)) = self.journal.get(id)?.zip(self.journal.counted_at(offset)?)
        else {
            // `run` reports a record that retention has dropped since the read of the index.
            if self.journal.dropped_after(&self.job.flow, offset).is_none_or(|it| it.0 < at_ms) {
                self.lose_all(at_ms, &Cause::Unreadable);
            }
            return Ok(());
        };
        if stored.flow != self.job.flow {
            return self.add_import(offset, &stored, &counted);
        }
        let Some(record) = self.counted_record(&stored)? else { return Ok(()) };
        if self.journal.counts_event(record.open.counted_at(), stored.at) {
            self.check_fields(&stored, &record, record.open.counted_at())?;
            let decided_by = self.deciding_flow(&stored, &record);
            self.add_events(offset, stored.written_at(), &counted, |reader| {
                reader.recounted_events(&record, decided_by.as_deref())
            });
        }
        Ok(())
    }

    /// Decodes a record; `None` for a duplicate.
    fn counted_record(
        &self,
        stored: &StoredRecord,
    ) -> Result<Option<DecisionRecord>, RecordReadError> {
        let record = self.journal.decode_decision(stored)?;
        let is_duplicate =
            is_decided_again(&record.open) || self.journal.is_taken_out(stored.id)?;
        Ok((!is_duplicate).then_some(record))
    }

    fn add_import(
        &mut self,
        offset: Offset,
        stored: &StoredRecord,
        counted: &Counted,
    ) -> Result<(), RecordReadError> {
        if self.journal.is_taken_out(stored.id)? {
            return Ok(());
        }
        let Some(row) = ImportedRow::read(stored, self.journal, self.sources.state) else {
            self.lose_all(stored.at.0, &Cause::Unreadable);
            return Ok(());
        };
        let job = self.job;
        self.add_events(offset, stored.written_at(), counted, |reader| {
            row.events(reader, &job.flow)
        });
        Ok(())
    }

    /// Adds the label that the outcome at `offset` gave its decision.
    fn add_outcome(&mut self, offset: Offset, id: DecisionId) -> Result<(), RecordReadError> {
        let (outcomes, unreadable) = self.journal.label_outcomes(LabelTarget::Decision(id))?;
        let Some(position) = outcomes.iter().position(|outcome| outcome.place == offset) else {
            if unreadable > 0 {
                self.lose_all(self.journal.newest_time_at(offset).0, &Cause::Unreadable);
            }
            return Ok(());
        };
        let timed: Vec<_> = outcomes.iter().map(|it| (TimestampMs(it.at_ms), it.event)).collect();
        let received_ms = timed[position].1.received_ms;
        if received_ms < self.oldest_ms {
            self.lose_all(self.oldest_ms, &Cause::Age);
            return Ok(());
        }
        let mut add = || {
            let Some(stored) = self.journal.get(id)? else {
                return self.add_without_record(id, &timed, position);
            };
            if counted_flow(&stored) != self.job.flow
                || stored.test
                || self.journal.is_taken_out(id)?
            {
                return Ok(());
            }

            let labels = if stored.is_import() {
                let Some(row) = ImportedRow::read(&stored, self.journal, self.sources.state) else {
                    self.lose_all(received_ms, &Cause::Unreadable);
                    return Ok(());
                };
                imported_label_events(&self.job.readers, id, &self.job.flow, &row, &timed)
            } else {
                let Some(record) = self.counted_record(&stored)? else { return Ok(()) };
                self.check_fields(&stored, &record, TimestampMs(received_ms))?;
                label_events(&self.job.readers, id, &record, &timed)
            };
            let standing = labels.iter().filter(|label| label.withdrawn_by.is_none());
            let mut of_outcome = standing.filter(|label| label.outcome == position);
            of_outcome.try_for_each(|label| self.add_label(offset, label, stored.written_at()))
        };
        let read = add();
        self.accept(read, received_ms)
    }

    /// Handles an outcome whose decision has expired. A rebuild takes the label from its frame, at the
    /// decision's last outcome. Any other window lacks it.
    fn add_without_record(
        &mut self,
        id: DecisionId,
        outcomes: &[TimedOutcome],
        position: usize,
    ) -> Result<(), RecordReadError> {
        let job = self.job;
        let is_rebuilt = |share: &Share| matches!(share.skipped, Skipped::Frozen { .. });

        if self.journal.dropped_after(&job.flow, job.flow_start.unwrap_or_default()).is_some() {
            let losses = self.found.losses.iter_mut().zip(&job.shares);
            for (known, _) in losses.filter(|(_, share)| !is_rebuilt(share)) {
                Loss { until_ms: outcomes[position].1.received_ms, cause: Cause::Retention }
                    .raise(known);
            }
        }

        if position + 1 == outcomes.len() && job.shares.iter().any(is_rebuilt) {
            for once in label_ids(id, outcomes) {
                job.inherited.iter().try_for_each(|journal| self.add_label_frame(journal, once))?;
            }
        }
        Ok(())
    }

    fn add_label_frame(&mut self, journal: &Journal, once: u128) -> Result<(), RecordReadError> {
        let job = self.job;
        let Some((offset, events)) = self.own.inherited_label(journal, once, &job.flow)? else {
            return Ok(());
        };
        let offset = if journal.id() == self.journal.id() { offset } else { Offset::default() };

        for event in events.into_iter().filter(|event| !event.in_valkey) {
            let is_wanted = |(counter, share): (&Counter, &Share)| {
                matches!(share.skipped, Skipped::Frozen { .. })
                    && counter.read.span() == Some(event.span)
                    && WindowMeasure::of(counter.read.function) == event.measure
                    && !share.skipped.has_frozen(offset, event.span, event.at)
            };
            if job.counters.iter().zip(&job.shares).any(is_wanted) {
                self.found.past.add_named(event);
            }
        }
        Ok(())
    }

    /// Writes the frame of a label if it has none, as the arrival of an outcome does. Otherwise a
    /// later outcome of the decision would count the label again.
    fn add_label(
        &mut self,
        outcome: Offset,
        label: &LabelEvents,
        recorded: TimestampMs,
    ) -> Result<(), RecordReadError> {
        let mut events = label.events.clone();
        let mut offset = outcome;
        if self.job.pass.is_none() {
            label.append(self.own, &self.job.flow, recorded)?;
        } else {
            // The frames of labels that arrived after the inheritance are in this node's journal.
            let counted_here = self.own.window_events_once(label.once)?.unwrap_or_default();
            events.retain(|event| {
                !counted_here.contains(&self.own.series(&self.job.flow, &event.read, &event.key))
            });
            offset = self.journal.place_of_window_events(label.once)?.unwrap_or(outcome);
        }

        let mut counted = self.journal.window_events_once(label.once)?.unwrap_or_default();
        for journal in self.job.inherited.iter().filter(|_| self.job.pass.is_some()) {
            // An earlier heir has such frames too.
            counted.extend(journal.window_events_once(label.once)?.unwrap_or_default());
        }
        self.add_events(offset, recorded, &counted.into(), |_| events.clone());
        Ok(())
    }

    /// Adds the events that a frame has not counted, and renames the series of those that it has
    /// counted under an old name.
    fn add_events(
        &mut self,
        offset: Offset,
        recorded: TimestampMs,
        counted: &Counted,
        events_of: impl Fn(&CompiledFlow) -> Vec<WindowEvent>,
    ) {
        let (journal, mut last) = (self.own, None::<(&Arc<CompiledFlow>, Vec<WindowEvent>)>);
        for (Counter { id, reader, read }, share) in self.job.counters.iter().zip(&self.job.shares)
        {
            last.take_if(|(known, _)| !Arc::ptr_eq(known, reader));
            let (_, events) = last.get_or_insert_with(|| (reader, events_of(reader)));
            let Some(event) = events.iter().find(|event| event.read == *read) else { continue };
            if self.journal.is_event_erased(event, recorded) {
                continue;
            }

            let series = journal.series(reader.name(), read, &event.key);
            let is_skipped = match share.skipped {
                Skipped::Counted => counted.contains(reader.name(), read, series),
                other => read.span().is_some_and(|span| other.has_frozen(offset, span, event.at)),
            };
            if is_skipped {
                continue;
            }

            let has_old_names = self.job.carries && !counted.series.is_empty();
            let old = has_old_names.then(|| journal.legacy_series(reader.name(), read, &event.key));
            match old.filter(|old| counted.series.contains(old)) {
                old if read.storage.in_valkey => {
                    self.found.past.drop_series(old);
                    let past = self.found.for_valkey.entry(*id).or_default();
                    past.add_for_valkey(journal, series, event, recorded);
                }
                Some(old) if WindowMeasure::of(read.function) != WindowMeasure::Values => {
                    self.found.past.rename(old, series);
                }
                old => {
                    self.found.past.drop_series(old);
                    self.found.past.add(journal, series, event);
                }
            }
        }
    }

    /// Records a loss at `at` for each window that needs a field for which `judge` has a cause.
    fn find_losses(&mut self, at: TimestampMs, mut judge: impl FnMut(&str) -> Option<Cause>) {
        for (counter, known) in self.job.counters.iter().zip(&mut self.found.losses) {
            let fields = counter.reader.window_fields(&counter.read);
            if let Some(cause) = fields.into_iter().find_map(&mut judge) {
                Loss { until_ms: at.0, cause }.raise(known);
            }
        }
    }

    /// Returns the flow that made a decision; `None` if it cannot be compiled.
    fn deciding_flow(
        &mut self,
        stored: &StoredRecord,
        record: &DecisionRecord,
    ) -> Option<Arc<CompiledFlow>> {
        let (flow_of, journal) = (self.sources.flow_of, self.journal);
        let compile = || flow_of(journal, &record.open, OpenRecord::stored_flow(&stored.open));
        self.flows.entry(record.open.flow_hash).or_insert_with(compile).clone()
    }

    /// Finds the windows that need a field which a record cannot give. A field that the client could
    /// have sent and left out is no loss, and neither is one that an operator has erased.
    fn check_fields(
        &mut self,
        stored: &StoredRecord,
        record: &DecisionRecord,
        at: TimestampMs,
    ) -> Result<(), RecordReadError> {
        let state = self.sources.state;
        let input = record.input()?;
        let then = self.deciding_flow(stored, record);
        let job = self.job;
        let mut readers = job.counters.iter().map(|counter| &counter.reader);
        let now = readers.find(|reader| **reader.name() == *job.flow);
        let now = now.or_else(|| state.flows.get(&job.flow).map(|served| &served.flow));
        let schemas = (then.as_deref().map(CompiledFlow::schema), now.map(|flow| flow.schema()));
        self.find_losses(at, |name| judge_field(name, &input, schemas));
        Ok(())
    }
}

/// Returns why a record cannot give a field. The schemas are those of its own time and of now.
fn judge_field(
    name: &str,
    input: &Map<String, Json>,
    (then, now): (Option<&Schema>, Option<&Schema>),
) -> Option<Cause> {
    let [then, now] = [then, now].map(|schema| Some(schema?.field(schema?.slot(name)?)?.1));
    let fits = match (input.get(name).filter(|json| !json.is_null()), then) {
        (Some(json), _) => now.is_none_or(|it| read_value_as(it, json, Decimals::Rounded).is_ok()),
        (None, then) => then.is_some(),
    };
    (!fits).then(|| Cause::Field(name.to_owned()))
}

/// Returns whether a decision repeated a request that another node had decided.
pub fn is_decided_again(record: &OpenRecord) -> bool {
    #[derive(serde::Deserialize)]
    struct Marks {
        degraded: Vec<String>,
    }
    record.request.is_some()
        && serde_json::from_slice::<Marks>(&record.answer)
            .is_ok_and(|marks| marks.degraded.iter().any(|mark| mark == DECIDED_AGAIN))
}
