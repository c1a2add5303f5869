//! The extraction of labelled rows from this node's journal, page by page.
//!
//! It holds a lock of the journal only while it copies a page of an index, so decisions do not wait.

mod classes;
mod events;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use verdict_actors::RuntimeError;
use verdict_actors::job_access::{ImportedRow, JobAccess, import_flow, record_error};
use verdict_actors::labels::{OutcomeReader, Outcomes, Reading, Standing, Subject, Truth};
use verdict_config::definition::{LabelValue, Outcome, Quarantine, SetLabel, SetQuery};
use verdict_config::{Code, TimestampMs};
use verdict_decisions::accuracy::AccuracyReport;
use verdict_decisions::{DecideRequest, DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_experiments::label::Label;
use verdict_journal::{DecisionId, Place, PlacedOutcome, Sensitive, StoredRecord};
use verdict_learning::set::{
    Candidate, Cutoffs, LeftOut, MoneyField, Observed, RowContext, SetRow,
};
use verdict_supervision::pace::Pace;

use crate::cells::{Source, Version};
use crate::columns::Columns;
use crate::error::SetError;
use crate::pages::{DraftRow, Page, PageRequest};
use crate::response;

/// A page ends after this time, far below the timeout of a request between nodes.
const PAGE_TIME: Duration = Duration::from_millis(250);
/// A page ends with the row that makes it larger than this many bytes.
const PAGE_BYTES: usize = 1 << 20;
/// The most past versions of the flow that one page keeps.
const FLOWS_CACHED_MAX: usize = 16;

/// A decision that cannot become a row, or a failure that ends the page.
enum Stop {
    LeftOut(LeftOut),
    /// It was imported after the query's time.
    Later,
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

/// Reads one page. Blocking.
pub(super) fn read_page(
    access: JobAccess<'_>,
    query: &SetQuery,
    request: PageRequest,
) -> Result<Page, SetError> {
    let columns = Columns::find(access, query)?;
    let naming = query.label.as_ref().ok_or_else(|| SetError::invalid("the query has no label"))?;
    let unit_key = access.log().unit_key();
    let mut reader = Reader {
        access,
        query,
        naming,
        label: Label::new(&naming.definition),
        unit_key: unit_key.ok_or_else(|| {
            SetError::invalid("the cluster has no key for units yet: wait for a leader")
        })?,
        money: MoneyField::of(columns.flow.definition()),
        cutoffs: Cutoffs::by_time(None),
        columns,
        outcomes: access.outcomes(),
        flows: BTreeMap::new(),
        deadline: Instant::now() + PAGE_TIME,
        bytes: 0,
        unenforced: 0,
        pace: Pace::new(Instant::now(), access.journal().records_written()),
    };
    let mut page = match request {
        PageRequest::Rows { before, full_from } => {
            reader.read_rows(before, Cutoffs::by_time(full_from), false)?
        }
        PageRequest::Imports { before, full_from } => {
            reader.read_rows(before, Cutoffs::by_time(full_from), true)?
        }
        PageRequest::Traffic { before, of_imports, cutoffs } => {
            reader.read_rows(before, cutoffs, of_imports)?
        }
        PageRequest::Events { from, since } => reader.read_events(from, since, query.as_of)?,
        PageRequest::EventsUntil { from, since, until } => {
            reader.read_events(from, since, until)?
        }
    };

    if reader.unenforced > 0 {
        page.left_out.insert(LeftOut::UnenforcedDecline, reader.unenforced);
    }
    Ok(page)
}

struct Reader<'a> {
    access: JobAccess<'a>,
    query: &'a SetQuery,
    naming: &'a SetLabel,
    label: Label,
    unit_key: [u8; 16],
    columns: Columns,
    /// The money of imported events.
    money: Option<MoneyField>,
    cutoffs: Cutoffs,
    outcomes: OutcomeReader<'a>,
    /// The flows that decided, by content hash, or why their records give no rows.
    flows: BTreeMap<[u8; 32], Result<Rc<Version>, LeftOut>>,
    deadline: Instant,
    bytes: usize,
    /// The declines of the page that were charged back.
    unenforced: u64,
    pace: Pace,
}

/// A record as an index lists it. Reading by the place needs no search through the segments.
#[derive(Clone, Copy)]
struct Listed {
    place: Place,
    id: DecisionId,
}

/// How a row came into the journal.
#[derive(Clone, Copy)]
enum Origin {
    Live,
    /// With the label that an imported event came with, and its arrival.
    Imported(Option<(LabelValue, TimestampMs)>),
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
        cutoffs: Cutoffs,
        of_imports: bool,
    ) -> Result<Page, RuntimeError> {
        let (journal, query) = (self.access.journal(), self.query);
        let mature_ms = query.as_of.0.saturating_sub(self.label.mature_after_ms());
        let first_ms = query.window_start().0;
        let has_history = query.has_whole_history() && !of_imports;
        let is_classifier = query.classifier.is_some();
        let reads_young = query.stage.is_some() || is_classifier || self.naming.codes_are_final;
        self.cutoffs = cutoffs;

        let mut page = Page::default();
        let flow = if of_imports { import_flow(&query.flow) } else { query.flow.clone() };
        while let Some(index) = journal.decisions_before(&flow, before)? {
            for (place, entry) in index.rows {
                let id = DecisionId(entry.id);
                // The id of an imported event has the event's own time.
                let row = match if of_imports { id.at().0 } else { entry.at_ms } {
                    _ if entry.at_ms > query.as_of.0 => continue,
                    _ if of_imports && journal.is_taken_out(id)? => continue,
                    at if at > mature_ms && !reads_young => Err(LeftOut::Immature.into()),
                    at if at < first_ms
                        && !(has_history && journal.is_imported(place, &entry)?) =>
                    {
                        Err(LeftOut::BeforeWindow.into())
                    }
                    at if Some(TimestampMs(at)) < cutoffs.full_from => {
                        Err(LeftOut::BeyondRowsMax.into())
                    }
                    _ if !is_classifier && !cutoffs.may_admit(id.0) => {
                        Err(LeftOut::NotSampled.into())
                    }
                    _ if of_imports => self.read_imported_row(Listed { place, id }),
                    _ => self.read_row(Listed { place, id }),
                };
                match row {
                    Ok(row) => {
                        self.bytes += row.bytes();
                        page.rows.push(row);
                    }
                    Err(Stop::LeftOut(reason)) => *page.left_out.entry(reason).or_default() += 1,
                    Err(Stop::Later) => {}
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

    fn read_stored(&mut self, listed: Listed) -> Result<StoredRecord, Stop> {
        let journal = self.access.journal();
        if let Some(pause) = self.pace.pause_due(Instant::now(), journal.records_written()) {
            std::thread::sleep(pause);
            self.pace.resume(Instant::now());
        }
        let stored = journal.record_at(listed.place).map_err(RuntimeError::from)?;
        let stored = stored.filter(|stored| stored.id == listed.id).ok_or(LeftOut::Unreadable)?;

        // A later import must not change the set of a query.
        if stored.imported_at > Some(self.query.as_of) {
            return Err(Stop::Later);
        }
        Ok(stored)
    }

    fn read_record(&mut self, listed: Listed) -> Result<Recorded, Stop> {
        let stored = self.read_stored(listed)?;
        let journal = self.access.journal();
        let record = self.access.decode(&stored)?;
        let unit = record.unit().map(|unit| UnitId::new(&self.unit_key, unit));
        if record.is_erased() || unit.is_some_and(|it| journal.is_erased(it, stored.at)) {
            return Err(LeftOut::Erased.into());
        }
        Ok(Recorded { stored, record, unit: unit.map(|unit| u128::from_le_bytes(unit.0)) })
    }

    /// Returns an imported event of a flow with its unit, unless that is erased.
    fn read_import(
        &mut self,
        listed: Listed,
        flow: &str,
    ) -> Result<(ImportedRow, Option<u128>), Stop> {
        let stored = self.read_stored(listed)?;
        let row = ImportedRow::decode(&stored).ok_or(LeftOut::Unreadable)?;
        let request = DecideRequest { input: row.input.clone(), ..DecideRequest::default() };
        let state = self.access.serving();
        let unit = state.flows.get(flow).and_then(|served| served.flow.unit_in(&request));
        let unit = unit.map(|(unit, _)| UnitId::new(&self.unit_key, &unit));
        let is_erased = |unit| self.access.journal().is_erased(unit, stored.at);
        if stored.sensitive == Sensitive::Erased || unit.is_some_and(is_erased) {
            return Err(LeftOut::Erased.into());
        }
        if self.reveals(flow, |name| row.hidden.iter().any(|hidden| hidden == name)) {
            return Err(LeftOut::Sensitive.into());
        }
        Ok((row, unit.map(|unit| u128::from_le_bytes(unit.0))))
    }

    fn read_row(&mut self, listed: Listed) -> Result<DraftRow, Stop> {
        let recorded = self.read_record(listed)?;
        let Recorded { stored, record, unit } = &recorded;
        let subject = Subject { id: listed.id, at_ms: stored.at.0, unit: *unit };
        let origin = stored.imported_at.map_or(Origin::Live, |_| Origin::Imported(None));
        let mut row = self.label_row(subject, stored.outcome, origin, record.control_weight())?;
        if self.is_held_out(&record.open) {
            return Err(LeftOut::AccuracySample.into());
        }
        row.context.outcome = record.open.live_outcome();
        if !self.cutoffs.admits(self.query, &row) {
            return Err(LeftOut::NotSampled.into());
        }

        let version = self.deciding_flow(&recorded)?;
        let input = &record.input().map_err(record_error)?;
        if let Some(stage) = &self.query.stage {
            if let Some(money) = &version.money {
                money.read_into(&mut row.context, input);
            }
            response::read_into(&mut row.context, &record.open.answer, &version, stage)
                .ok_or(LeftOut::Unreadable)?;
        }

        let source = Source { input, as_of: record.open.as_of, decided: Some((record, &version)) };
        Ok(source.draft(row, self.query, &self.columns, self.access.journal()))
    }

    /// Returns whether a decision measures the model's target accuracy, so that it must not train it.
    fn is_held_out(&self, record: &OpenRecord) -> bool {
        if !self.naming.is_risk {
            return record.is_sampled();
        }

        // The model of a score may classify too, perhaps by a coarser code.
        let is_own = |code: &str| self.naming.classes.iter().any(|class| class.starts_with(code));
        self.columns.flow.definition().accuracy().is_some()
            && AccuracyReport::read(&record.answer).is_some_and(|report| {
                report.sampled && report.short_list.iter().any(|code| is_own(code))
            })
    }

    fn read_imported_row(&mut self, listed: Listed) -> Result<DraftRow, Stop> {
        let query = self.query;
        let (imported, unit) = self.read_import(listed, &query.flow)?;
        let subject = Subject { id: listed.id, at_ms: imported.at.0, unit };
        let outcome = imported.outcome.unwrap_or(Outcome::Approve);
        let mut row = self.label_row(subject, outcome, Origin::Imported(imported.label), None)?;

        let is_open = |money: &&MoneyField| !imported.hidden.iter().any(|name| money.reads(name));
        if let Some(money) = self.money.as_ref().filter(is_open) {
            money.read_into(&mut row.context, &imported.input);
        }

        let source = Source { input: &imported.input, as_of: imported.at, decided: None };
        Ok(source.draft(row, query, &self.columns, self.access.journal()))
    }

    /// Returns a row without cells.
    fn label_row(
        &mut self,
        subject: Subject,
        outcome: Outcome,
        origin: Origin,
        control_weight: Option<f64>,
    ) -> Result<SetRow, Stop> {
        if self.query.classifier.is_some() {
            self.label_by_class(subject, outcome, origin, control_weight)
        } else {
            self.label_by_fate(subject, outcome, origin, control_weight)
        }
    }

    /// An outcome outranks the label that an imported event came with.
    fn label_by_fate(
        &mut self,
        subject: Subject,
        outcome: Outcome,
        origin: Origin,
        control_weight: Option<f64>,
    ) -> Result<SetRow, Stop> {
        let outcomes = self.outcomes.read(subject).map_err(RuntimeError::from)?;
        let outcomes = outcomes.ok_or(LeftOut::Erased)?;
        let Reading { mut facts, mut truth, deciding } =
            self.read_outcomes(&outcomes, outcome, subject.at_ms)?;
        self.unenforced += u64::from(facts.is_unenforced_decline());

        let own = match origin {
            Origin::Imported(label) => label.filter(|(_, at)| *at <= self.query.as_of),
            Origin::Live => None,
        };
        if let Some((value, _)) = own.filter(|_| deciding.is_none()) {
            facts.reports.label = Some(value);
            truth = Some(Truth { positive: value == LabelValue::Positive, class: None });
        }

        // The outcomes of a past arrive all at once, which is no burst.
        let arrival = |outcome: &PlacedOutcome| match origin {
            Origin::Imported(_) => outcome.at_ms.min(outcome.event.received_ms),
            Origin::Live => outcome.event.received_ms,
        };
        let is_imported = matches!(origin, Origin::Imported(_));
        let observed = Observed {
            decision: subject.id.0,
            unit: subject.unit,
            at: TimestampMs(subject.at_ms),
            cells: Vec::with_capacity(self.query.columns.len()),
            reports: facts.reports,
            labelled_at: deciding.map(arrival).map(TimestampMs).or(own.map(|(_, at)| at)),
            response: outcome,
            control_weight,
            context: RowContext { outcome, is_imported, ..RowContext::default() },
        };
        let mut row = observed.into_row(self.query);

        // The text of an outcome may name the class of a model that is no risk score.
        if self.query.stage.is_none() {
            let truth = truth.ok_or_else(|| LeftOut::of_unlabelled(self.query, &row))?;
            row.label.clone_from(class_of(self.naming, truth).ok_or(LeftOut::WithoutClass)?);
        }

        let sender = deciding.map(|outcome| outcome.sender.clone()).unwrap_or_default();
        Ok(SetRow { key: sender.key, source: sender.source, ..row })
    }

    /// Reads the outcomes that had arrived at the query's time.
    fn read_outcomes<'o>(
        &self,
        outcomes: &'o Outcomes,
        response: Outcome,
        at_ms: i64,
    ) -> Result<Reading<'o>, LeftOut> {
        if outcomes.is_incomplete {
            return Err(LeftOut::Unreadable);
        }
        let SetQuery { as_of, quarantines, .. } = self.query;
        let has_arrived = |outcome: &PlacedOutcome| outcome.event.received_ms <= as_of.0;
        let counts = |outcome: &PlacedOutcome| {
            has_arrived(outcome) && !quarantines.iter().any(|one| covers(one, outcome))
        };
        let standing = Standing::mature(response);
        let reading = outcomes.read(&self.label, standing, &counts);

        if self.naming.codes_are_final {
            if let Some(code) = outcomes.find_code(&counts) {
                return Ok(reading.decided_by(code));
            }
            if as_of.0.saturating_sub(at_ms) < self.label.mature_after_ms() {
                return Err(LeftOut::Immature);
            }
        }

        // The quarantined outcome may have been true, so silence must not take its place.
        if reading.deciding.is_none()
            && outcomes.read(&self.label, standing, &has_arrived).deciding.is_some()
        {
            return Err(LeftOut::Quarantined);
        }
        Ok(reading)
    }

    fn deciding_flow(&mut self, recorded: &Recorded) -> Result<Rc<Version>, Stop> {
        let open = &recorded.record.open;
        if let Some(known) = self.flows.get(&open.flow_hash) {
            return Ok(known.clone()?);
        }
        let found = self.access.flow_of(open, OpenRecord::stored_flow(&recorded.stored.open));
        let found = match found.map_err(Stop::from) {
            Ok(flow) => {
                let was_sensitive =
                    |name: &str| flow.schema().slot(name).is_some_and(|it| flow.is_sensitive(it));
                if self.reveals(flow.name(), was_sensitive) {
                    Err(LeftOut::Sensitive)
                } else {
                    Ok(Rc::new(Version::new(flow, &self.columns)))
                }
            }
            Err(Stop::LeftOut(reason)) => Err(reason),
            Err(failed) => return Err(failed),
        };
        if self.flows.len() == FLOWS_CACHED_MAX {
            self.flows.clear();
        }
        self.flows.insert(open.flow_hash, found.clone());
        Ok(found?)
    }

    /// Returns whether the set reveals a field that was sensitive in a record of a flow, and that this
    /// flow does not allow.
    fn reveals(&self, flow: &str, was_sensitive: impl Fn(&str) -> bool) -> bool {
        let (columns, own, state) = (&self.columns, &self.query.flow, self.access.serving());
        let training = state.flows.get(flow).and_then(|it| it.flow.definition().training.as_ref());
        let is_allowed =
            |name: &str| training.is_some_and(|it| it.sensitive.iter().any(|it| it == name));
        let windows = columns.windows.values().filter(|read| read.counted_flow(own) == flow);
        let of_rows = columns.revealed.iter().map(String::as_str).filter(|_| flow == own);
        let mut names = of_rows.chain(windows.flat_map(|read| columns.revealed_by(read)));
        names.any(|name| was_sensitive(name) && !is_allowed(name))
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
    let SetLabel { classes, is_risk, .. } = naming;
    let named = classes.iter().find(|class| truth.is_class(class));
    let by_sign = naming.class_by_sign(truth.positive);
    if *is_risk && classes.len() == 2 { by_sign.or(named) } else { named.or(by_sign) }
}
