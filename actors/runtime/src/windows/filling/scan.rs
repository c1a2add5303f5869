//! One step of a fill: the events that a part of the journal adds to some windows.

mod resends;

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
use verdict_journal::{Counted, DecisionId, Journal, LabelTarget, PastEvents, Place, StoredRecord};
use verdict_rules::window::WindowMeasure;
use verdict_supervision::clock;
use verdict_supervision::pace::Pace;
use verdict_windows::lag::Departure;

use super::Filling;
use super::coverage::{Note, coverage_of};
use super::imported::{ImportedRow, counted_flow, import_flow, imported_label_events};
use super::inherited::{Pass, Selection, Sent, WHOLE};
use super::ledger::{Cause, Loss, WindowId, oldest_needed_ms};
use super::plan::Counter;
use super::published::BackfillClaims;
use super::removals::Removals;
use crate::error::RuntimeError;
use crate::recording::{Recording, record_error};
use crate::windows::labels::{LabelEvents, label_events};

/// Maximum records of a step. Decisions wait while their events are added.
const STEP_RECORDS_MAX: u64 = 256;
/// Time after which a step ends.
const STEP_TIME: Duration = Duration::from_millis(100);

/// Returns the flow that decided, by its journal, its record and the hash that a compact record names.
type FlowOf<'a> = &'a dyn Fn(&Journal, &OpenRecord, Option<[u8; 32]>) -> Option<Arc<CompiledFlow>>;

/// The parts of the node that a scan reads.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub filling: &'a Filling,
    pub recording: &'a Recording,
    pub state: &'a ServingState,
    pub flow_of: FlowOf<'a>,
    /// `None` without Valkey.
    pub claims: Option<&'a dyn BackfillClaims>,
}

/// A gap that some windows of one length and one flow share.
pub(super) struct Job {
    /// The counted flow.
    pub flow: String,
    pub counters: Vec<Counter>,
    /// All flows that count it.
    pub readers: Vec<Arc<CompiledFlow>>,
    pub window_ms: u64,
    pub counts_labels: bool,
    pub range: Range<Place>,
    /// The place before which no record is of the flow.
    pub flow_start: Option<Place>,
    /// The segments with lost records.
    pub corrupted: Vec<Range<Place>>,
    /// Whether series under the node's own names are renamed.
    pub carries: bool,
    /// `None` for this node's own journal.
    pub pass: Option<Pass>,
    /// The time before which an inherited journal has no record of the flow.
    pub first_event_ms: Option<i64>,
    pub departures: Arc<Vec<Departure>>,
}

impl Job {
    pub fn cursor_id(&self, counter: &Counter) -> WindowId {
        self.pass.as_ref().map_or(counter.id, |pass| pass.cursor_id(counter.id))
    }

    fn selection(&self) -> Selection {
        self.pass.as_ref().map_or(Selection::Uncounted, |pass| pass.selection)
    }
}

/// The result of a step.
pub(super) struct Scanned {
    pub past: PastEvents,
    /// The events for Valkey, by window.
    pub for_valkey: BTreeMap<u64, PastEvents>,
    /// The place from which the next step reads.
    pub next: Place,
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
    /// What the journal's writer has sent, if the scan looks for the other events.
    sent: Option<Sent>,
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
        let own = &sources.recording.journal;
        let losses = vec![None; job.counters.len()];
        Self {
            sources,
            journal: job.pass.as_ref().map_or(own, |pass| &pass.journal),
            own,
            sent: job.pass.as_ref().and_then(|pass| pass.sent(own, &job.flow)),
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
    pub fn run(mut self) -> Result<Scanned, RuntimeError> {
        let (journal, job) = (self.journal, self.job);
        let first_unsent = self.sent.map(|sent| sent.scan_start(job.counts_labels));
        let first_needed =
            journal.place_before(self.oldest_ms).max(first_unsent.unwrap_or_default());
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
            let until_ms = job.pass.as_ref().map_or(since.0, |pass| pass.closed_ms.min(since.0));
            if Some(until_ms) >= job.first_event_ms {
                self.lose_all(until_ms, &Cause::Retention);
            }
        }

        if job.pass.is_some() && self.found.next >= job.range.end {
            self.doubt_removals()?;
            self.found.next = WHOLE;
        }

        for loss in self.found.losses.iter_mut().flatten() {
            loss.date(job.window_ms, clock::now().0);
        }
        Ok(self.found)
    }

    /// Marks the windows that may still have an event which the journal's writer took out.
    fn doubt_removals(&mut self) -> Result<(), RuntimeError> {
        let job = self.job;
        let Some((sent, pass)) = self.sent.zip(job.pass.as_ref()) else { return Ok(()) };
        let removals = Removals {
            journal: self.journal,
            sent: sent.offsets,
            flow: &job.flow,
            counts_labels: job.counts_labels,
            oldest_ms: self.oldest_ms,
        };
        let is_in_doubt = match removals.has_unsent() {
            Err(error) if matches!(error.code(), Code::StateDamaged | Code::StateVersion) => true,
            other => other?,
        };
        if !is_in_doubt {
            return Ok(());
        }

        // A window that the writer never had lacks the event. An unfinished transfer lists no window.
        let id = self.journal.id();
        let writer = coverage_of(self.own, Some(id.node().into()));
        for (counter, known) in job.counters.iter().zip(&mut self.found.losses) {
            let entries = [counter.id, Note::Offset.id(id.0, counter.id)];
            if writer.is_empty() || entries.iter().any(|entry| writer.contains_key(entry)) {
                Loss { until_ms: pass.closed_ms, cause: Cause::Inherited }.raise(known);
            }
        }
        Ok(())
    }

    fn lose_all(&mut self, until_ms: i64, cause: &Cause) {
        if self.sent.is_some() {
            // Batches have brought the older events, or the other pass reports them.
            return;
        }
        for known in &mut self.found.losses {
            Loss { until_ms, cause: cause.clone() }.raise(known);
        }
    }

    /// Pauses beside decisions. Returns `false` if the step must end before the frame at `place`.
    fn admit(&mut self, place: Place) -> bool {
        let records = self.found.records;
        if records >= STEP_RECORDS_MAX || (records > 0 && Instant::now() > self.deadline) {
            self.found.next = place;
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
    fn accept(&mut self, read: Result<(), RuntimeError>, at_ms: i64) -> Result<(), RuntimeError> {
        match read {
            Err(error) if matches!(error.code(), Code::StateDamaged | Code::StateVersion) => {
                self.lose_all(at_ms, &Cause::Unreadable);
                Ok(())
            }
            other => other,
        }
    }

    fn read_records(&mut self, range: Range<Place>, flows: &[&str]) -> Result<(), RuntimeError> {
        let page = self.journal.records_in(flows, &range)?;
        self.found.next = page.next;
        for (place, row) in page.rows {
            if !self.add_row(place, DecisionId(row.id), row.at_ms)? {
                break;
            }
        }
        Ok(())
    }

    /// Adds a decision or an imported row. Returns `false` if the step ends before it.
    fn add_row(&mut self, place: Place, id: DecisionId, at_ms: i64) -> Result<bool, RuntimeError> {
        if at_ms < self.oldest_ms {
            self.lose_all(self.oldest_ms, &Cause::Age);
        } else if self.admit(place) {
            let read = self.add_record(place, id, at_ms);
            self.accept(read, at_ms)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads the outcomes of a range, and the imported rows, which have their label in them.
    fn read_outcomes(&mut self, range: Range<Place>) -> Result<(), RuntimeError> {
        let outcomes = self.journal.targets_in(&range)?;
        let imports = self.journal.records_in(&[&import_flow(&self.job.flow)], &range)?;
        let next = outcomes.next.min(imports.next);
        let labelled = outcomes.rows.into_iter().filter_map(|(place, target)| match target {
            LabelTarget::Decision(id) => Some((place, (id, None))),
            LabelTarget::Unit(_) => None,
        });
        let imported = imports.rows.into_iter();
        let imported = imported.map(|(place, row)| (place, (DecisionId(row.id), Some(row.at_ms))));
        let rows: BTreeMap<_, _> = labelled.chain(imported).filter(|row| row.0 < next).collect();
        self.found.next = next;
        for (place, (id, imported_ms)) in rows {
            let goes_on = match imported_ms {
                Some(at_ms) => self.add_row(place, id, at_ms)?,
                None => self.admit(place) && self.add_outcome(place, id).map(|()| true)?,
            };
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    fn add_record(&mut self, place: Place, id: DecisionId, at_ms: i64) -> Result<(), RuntimeError> {
        let Some((stored, counted)) = self.journal.get(id)?.zip(self.journal.counted_at(place)?)
        else {
            // `run` reports a record that retention has dropped since the read of the index.
            if self.journal.dropped_after(&self.job.flow, place).is_none_or(|it| it.0 < at_ms) {
                self.lose_all(at_ms, &Cause::Unreadable);
            }
            return Ok(());
        };
        if stored.flow != self.job.flow {
            return self.add_import(place, &stored, &counted);
        }
        let Some((record, is_repeat)) = self.counted_record(&stored)? else { return Ok(()) };
        if self.journal.counts_event(record.open.as_of, stored.at) {
            self.check_fields(&stored, &record, record.open.as_of)?;

            if is_repeat && let Some(lost) = self.stands_in_for(id)? {
                return self.add_stand_in(place, &stored, &record, lost);
            }
            self.add_events(place, stored.written_at(), &counted, |reader| {
                reader.window_events(&record)
            });
        }
        Ok(())
    }

    /// Decodes a record, and says whether it is a stand-in; `None` for any other double.
    fn counted_record(
        &self,
        stored: &StoredRecord,
    ) -> Result<Option<(DecisionRecord, bool)>, RuntimeError> {
        let record = Recording { journal: self.journal.clone() }.decode(stored)?;
        let is_repeat = is_decided_again(&record.open) || self.journal.is_taken_out(stored.id)?;
        let counts = !is_repeat || self.stands_in_for(stored.id)?.is_some();
        Ok(counts.then_some((record, is_repeat)))
    }

    /// Returns the lost decision in whose place a double counts. Batches have brought its event.
    fn stands_in_for(&self, id: DecisionId) -> Result<Option<DecisionId>, RuntimeError> {
        if self.sent.is_some() {
            return Ok(None);
        }
        Ok(self.journal.stands_in_for(id)?)
    }

    fn add_import(
        &mut self,
        place: Place,
        stored: &StoredRecord,
        counted: &Counted,
    ) -> Result<(), RuntimeError> {
        if self.journal.is_taken_out(stored.id)? {
            return Ok(());
        }
        let Some(row) = ImportedRow::read(stored, self.journal, self.sources.state) else {
            self.lose_all(stored.at.0, &Cause::Unreadable);
            return Ok(());
        };
        let job = self.job;
        self.add_events(place, stored.written_at(), counted, |reader| {
            row.events(reader, &job.flow)
        });
        Ok(())
    }

    /// Adds the label that the outcome at `place` gave its decision.
    fn add_outcome(&mut self, place: Place, id: DecisionId) -> Result<(), RuntimeError> {
        let (outcomes, unreadable) = self.journal.label_outcomes(LabelTarget::Decision(id))?;
        let Some(position) = outcomes.iter().position(|outcome| outcome.place == place) else {
            if unreadable > 0 {
                self.lose_all(self.journal.newest_time_at(place).0, &Cause::Unreadable);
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
                if self
                    .journal
                    .dropped_after(&self.job.flow, self.job.flow_start.unwrap_or_default())
                    .is_some()
                {
                    self.lose_all(received_ms, &Cause::Retention);
                }
                return Ok(());
            };
            if counted_flow(&stored) != self.job.flow || stored.test {
                return Ok(());
            }

            // A retry that added no event can become a stand-in before it is taken out.
            let lost = self.stands_in_for(id)?;
            if lost.is_none() && self.journal.is_taken_out(id)? {
                return Ok(());
            }

            let id = lost.unwrap_or(id);
            let labels = if stored.is_import() {
                let Some(row) = ImportedRow::read(&stored, self.journal, self.sources.state) else {
                    self.lose_all(received_ms, &Cause::Unreadable);
                    return Ok(());
                };
                imported_label_events(&self.job.readers, id, &self.job.flow, &row, &timed)
            } else {
                let Some((record, _)) = self.counted_record(&stored)? else { return Ok(()) };
                self.check_fields(&stored, &record, TimestampMs(received_ms))?;
                label_events(&self.job.readers, id, &record, &timed)
            };
            let standing = labels.iter().filter(|label| label.withdrawn_by.is_none());
            let mut of_outcome = standing.filter(|label| label.outcome == position);
            of_outcome.try_for_each(|label| self.add_label(label, stored.written_at()))
        };
        let read = add();
        self.accept(read, received_ms)
    }

    /// Writes the frame of a label if it has none, as the arrival of an outcome does. Otherwise a
    /// later outcome of the decision would count the label again.
    fn add_label(
        &mut self,
        label: &LabelEvents,
        recorded: TimestampMs,
    ) -> Result<(), RuntimeError> {
        if self.job.pass.is_none() {
            label.append(self.own, &self.job.flow, recorded, &[])?;
        }

        let mut events = self.label_without_lost(label, recorded)?;
        if self.job.pass.is_some() {
            // The frames of labels that arrived after the inheritance are in this node's journal.
            let counted_here = self.own.window_events_once(label.once)?.unwrap_or_default();
            events.retain(|event| {
                !counted_here.contains(&self.own.series(&self.job.flow, &event.read, &event.key))
            });
        }

        let counted = self.journal.window_events_once(label.once)?.unwrap_or_default();
        let frame = self.sent.map(|_| self.journal.place_of_window_events(label.once));
        let place = frame.transpose()?.flatten().unwrap_or_default();
        self.add_events(place, recorded, &counted.into(), |_| events.clone());
        Ok(())
    }

    /// Adds the events that a frame has not counted, and renames the series of those that it has
    /// counted under an old name.
    fn add_events(
        &mut self,
        place: Place,
        recorded: TimestampMs,
        counted: &Counted,
        events_of: impl Fn(&CompiledFlow) -> Vec<WindowEvent>,
    ) {
        let (journal, mut last) = (self.own, None::<(&Arc<CompiledFlow>, Vec<WindowEvent>)>);
        for (index, Counter { id, reader, read }) in self.job.counters.iter().enumerate() {
            last.take_if(|(known, _)| !Arc::ptr_eq(known, reader));
            let (_, events) = last.get_or_insert_with(|| (reader, events_of(reader)));
            let Some(event) = events.iter().find(|event| event.read == *read) else { continue };
            if self.journal.is_event_erased(event, recorded) {
                continue;
            }

            let series = journal.series(reader.name(), read, &event.key);
            let is_counted = counted.contains(reader.name(), read, series);

            let is_wanted = match self.job.selection() {
                // The writer had this window, so its backfill may have counted the earlier records.
                Selection::Unannounced if is_counted => None,
                Selection::Uncounted | Selection::Unannounced => Some(!is_counted),
                Selection::All => Some(true),
                Selection::Unsent if is_counted => {
                    self.sent.and_then(|sent| sent.lacks(place, event.at))
                }
                Selection::Unsent => Some(false),
            };
            let Some(is_wanted) = is_wanted else {
                let doubt = Loss { until_ms: event.at.0, cause: Cause::Inherited };
                doubt.raise(&mut self.found.losses[index]);
                continue;
            };
            if !is_wanted {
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

    /// Finds the windows that need a field which a record cannot give. A field that the client could
    /// have sent and left out is no loss, and neither is one that an operator has erased.
    fn check_fields(
        &mut self,
        stored: &StoredRecord,
        record: &DecisionRecord,
        at: TimestampMs,
    ) -> Result<(), RuntimeError> {
        if self.sent.is_some() {
            return Ok(());
        }

        let (Sources { state, flow_of, .. }, input) =
            (self.sources, record.input().map_err(record_error)?);
        let compile = || flow_of(self.journal, &record.open, OpenRecord::stored_flow(&stored.open));
        let then = self.flows.entry(record.open.flow_hash).or_insert_with(compile).clone();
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
