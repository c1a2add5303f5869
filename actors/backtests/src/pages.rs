//! The pages in which a journal's records travel to a backtest. A node keeps no state between them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_actors::RuntimeError;
use verdict_actors::backtests::Period;
use verdict_actors::job_access::{
    ImportedRow, JobAccess, arrivals, import_flow, is_decided_again, record_error, stored_outcomes,
};
use verdict_actors::labels::{OutcomeReader, Standing, Subject, is_mature};
use verdict_config::definition::{LabelDefinition, LabelValue, Outcome};
use verdict_config::model::ModelScores;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, TimestampMs};
use verdict_decisions::record::{StoredCall, StoredValue};
use verdict_decisions::{DecisionRecord, OpenRecord};
use verdict_experiments::event::UnitId;
use verdict_experiments::label::Label;
use verdict_journal::{DecisionId, Place, Sensitive, StoredRecord};
use verdict_labels::fate::Facts;
use verdict_supervision::clock;
use verdict_supervision::pace::Pace;

/// A page ends after this time, far below the timeout of a request between nodes.
const PAGE_TIME: Duration = Duration::from_millis(250);
/// A page ends with the record that makes it larger than this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The revision of an imported payment whose outcome is that of its file. No catalogue decided it.
pub(super) const NO_REVISION: u64 = 0;

/// A request for a page.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PageQuery {
    /// One decision, by its id.
    Decision(String),
    /// The decisions and imported events of a flow, oldest first.
    Records {
        /// The flow.
        flow: String,
        /// The range of their `as_of`.
        period: Period,
        /// The flow's label.
        label: Option<Box<LabelDefinition>>,
        /// The start of the page; absent for the first.
        from: Option<Place>,
    },
}

/// A page of records of one flow.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Page {
    pub(super) flow: String,
    pub(super) entries: Vec<Entry>,
    /// The definitions of the windows of each deciding flow, by its hash.
    pub(super) definitions: BTreeMap<[u8; 32], Vec<String>>,
    /// The fields that some of the records hold as sensitive.
    pub(super) hidden: BTreeSet<String>,
    /// Those of them with a value that only its mark shows to be sensitive.
    pub(super) marked: BTreeSet<String>,
    pub(super) erased: u64,
    pub(super) unreadable: u64,
    /// The time before which retention has dropped records.
    pub(super) retained_since: Option<TimestampMs>,
    pub(super) next: Option<Place>,
}

/// A decision or an imported event.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    pub id: u128,
    pub as_of: TimestampMs,
    /// The unit, if it is not the value of the flow's unit field.
    pub unit: Option<Box<str>>,
    /// The input as JSON, which takes less memory than its tree.
    pub input: Box<str>,
    /// In shadow mode, the outcome that the flow would have given live.
    pub outcome: Option<Outcome>,
    pub labels: Vec<(LabelValue, TimestampMs)>,
    /// Absent for an imported event.
    pub decided: Option<Decided>,
}

/// What a record has beyond its request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Decided {
    pub flow_hash: [u8; 32],
    pub revision: u64,
    /// What determines its fate.
    pub facts: Facts,
    pub control_weight: Option<f64>,
    /// Empty if the decision read no windows.
    pub windows: Vec<Option<StoredValue>>,
    pub is_partial: bool,
    /// Whether its rules or one of its models failed.
    pub is_degraded: bool,
    /// The results that people's entries of lists have changed.
    pub list_results: Vec<u8>,
    /// The scores of its models, by their names.
    pub scores: Vec<(String, ModelScores)>,
}

/// The properties of a decision that determine which of its window values a job can use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub revision: u64,
    pub flow_hash: [u8; 32],
    /// The number of its window values.
    pub windows: usize,
    pub is_partial: bool,
}

impl Page {
    /// Notes the fields in the sensitive part of a record.
    fn note_hidden(&mut self, input: &[u8]) {
        let fields: Map<String, Json> = serde_json::from_slice(input).unwrap_or_default();
        for (name, value) in fields {
            if !verdict_config::personal::is_in_json(&value) {
                self.marked.insert(name.clone());
            }
            self.hidden.insert(name);
        }
    }
}

impl Decided {
    fn bytes(&self) -> usize {
        let scores = self.scores.iter().map(|(_, output)| size_of_val(&*output.scores));
        size_of_val(&*self.windows) + size_of_val(&*self.scores) + scores.sum::<usize>()
    }
}

/// Returns the scores in a record by the model's name, unless that model has scored several rows.
fn read_scores(open: &OpenRecord) -> Vec<(String, ModelScores)> {
    let read = |call: &StoredCall| {
        let alike = open.calls.iter().filter(|other| other.content_hash == call.content_hash);
        let (name, _) = call.model.split_once('@').filter(|_| alike.count() == 1)?;
        Some((name.to_owned(), call.result.as_ref().ok()?.into()))
    };
    open.calls.iter().filter_map(read).collect()
}

impl Entry {
    /// Estimates the size in memory.
    pub fn bytes(&self) -> usize {
        let decided = self.decided.as_ref().map_or(0, Decided::bytes);
        size_of::<Self>() + self.input.len() + self.unit.as_ref().map_or(0, |it| it.len()) + decided
    }

    /// Returns `None` for an imported event.
    pub fn origin(&self) -> Option<Origin> {
        self.decided.as_ref().map(|it| Origin {
            revision: it.revision,
            flow_hash: it.flow_hash,
            windows: it.windows.len(),
            is_partial: it.is_partial,
        })
    }
}

/// Reads one page on a blocking thread.
pub(super) async fn read_page(
    access: JobAccess<'_>,
    query: PageQuery,
) -> Result<Page, RuntimeError> {
    let _admitted = access.admit()?;
    access.blocking("backtest page", move |access| read(access, &query)).await
}

fn read(access: JobAccess<'_>, query: &PageQuery) -> Result<Page, RuntimeError> {
    let outcomes = access.outcomes();
    let (units, page) = (BTreeMap::new(), Page::default());
    let mut reader = Reader {
        access,
        period: Period::default(),
        definition: None,
        label: Label::of_resolutions(),
        outcomes,
        units,
        page,
    };
    match query {
        PageQuery::Decision(id) => {
            let missing = || RuntimeError::DecisionNotFound(id.chars().take(64).collect());
            let stored = access.journal().get(id.parse().map_err(|_| missing())?)?;
            let stored = stored.filter(|it| !it.is_import()).ok_or_else(missing)?;
            let entry = reader.read_decision(&stored, &access.decode(&stored)?)?;
            Ok(Page { flow: stored.flow, entries: vec![entry], ..reader.page })
        }
        PageQuery::Records { flow, period, label, from } => {
            reader.period = *period;
            reader.definition = label.as_deref();
            reader.label = reader.definition.map_or_else(Label::of_resolutions, Label::new);
            reader.page.next = reader.read_records(flow, *from)?;
            Ok(Page { flow: flow.clone(), ..reader.page })
        }
    }
}

struct Reader<'a> {
    access: JobAccess<'a>,
    period: Period,
    definition: Option<&'a LabelDefinition>,
    label: Label,
    outcomes: OutcomeReader<'a>,
    /// The unit field of each deciding flow.
    units: BTreeMap<[u8; 32], Option<String>>,
    page: Page,
}

impl Reader<'_> {
    /// Fills the page, and returns the start of the next.
    fn read_records(
        &mut self,
        flow: &str,
        from: Option<Place>,
    ) -> Result<Option<Place>, RuntimeError> {
        let journal = self.access.journal();
        // A record arrives after its `as_of`, unless the client's clock is ahead.
        let since = self.period.since.filter(|since| *since <= clock::now());
        let first =
            || journal.place_before(since.map_or(i64::MIN, |it| it.0.saturating_sub(DAY_MS)));
        let (from, end) = (from.unwrap_or_else(first), journal.places().end);
        let index = journal.records_in(&[flow, &import_flow(flow)], &(from..end))?;
        self.page.retained_since = journal.dropped_after(flow, Place::default());
        let (began, mut bytes) = (Instant::now(), 0);
        let mut pace = Pace::new(began, journal.records_written());
        for (place, row) in index.rows {
            pace.rest(journal.records_written());
            match self.read_entry(place, DecisionId(row.id)) {
                Ok(entry) => {
                    bytes += entry.as_ref().map_or(0, Entry::bytes);
                    self.page.entries.extend(entry);
                }
                Err(error) => match error.code() {
                    Code::UnitErased => self.page.erased += 1,
                    Code::StateDamaged | Code::StateVersion | Code::DecisionNotFound => {
                        self.page.unreadable += 1
                    }
                    _ => return Err(error),
                },
            }
            if bytes > PAGE_BYTES || began.elapsed() > PAGE_TIME {
                return Ok(Some(place.after()));
            }
        }
        Ok((index.next < end).then_some(index.next))
    }

    /// Returns `None` for a record outside the period, and for the double of another decision.
    fn read_entry(&mut self, place: Place, id: DecisionId) -> Result<Option<Entry>, RuntimeError> {
        let stored = self
            .access
            .journal()
            .record_at(place)?
            .filter(|stored| stored.id == id)
            .ok_or_else(|| RuntimeError::DecisionNotFound(id.to_string()))?;
        if stored.is_import() {
            return self.read_import(&stored);
        }
        let record = self.access.decode(&stored)?;
        let open = &record.open;
        if !self.period.contains(open.as_of)
            || is_decided_again(open)
            || (open.request.is_some() && self.access.journal().is_taken_out(id)?)
        {
            return Ok(None);
        }

        let mut entry = self.read_decision(&stored, &record)?;
        if let Some(decided) = &mut entry.decided
            && open.is_imported()
            && open.shadow_outcome().is_some()
        {
            decided.revision = NO_REVISION;
        }
        Ok(Some(entry))
    }

    fn read_import(&mut self, stored: &StoredRecord) -> Result<Option<Entry>, RuntimeError> {
        let row = ImportedRow::decode(stored);
        let row = row.ok_or_else(|| RuntimeError::DecisionNotFound(stored.id.to_string()))?;
        if !self.period.contains(row.at) || self.access.journal().is_taken_out(stored.id)? {
            return Ok(None);
        }
        if stored.sensitive == Sensitive::Erased {
            return Err(RuntimeError::UnitErased);
        }
        let later = self.read_arrivals(stored.id)?.into_iter();
        let later = later.filter(|(value, _)| row.label.is_none_or(|(own, _)| own != *value));
        let labels = row.label.into_iter().chain(later).collect();
        if let Sensitive::Plain(part) = &stored.sensitive {
            self.page.note_hidden(part);
        }
        let (id, input) = (stored.id.0, Json::Object(row.input).to_string().into());
        Ok(Some(Entry {
            id,
            as_of: row.at,
            unit: None,
            input,
            outcome: row.outcome,
            labels,
            decided: None,
        }))
    }

    fn read_arrivals(
        &self,
        id: DecisionId,
    ) -> Result<Vec<(LabelValue, TimestampMs)>, RuntimeError> {
        let Some(definition) = self.definition else { return Ok(Vec::new()) };
        let outcomes = stored_outcomes(self.access.journal(), id)?;
        Ok(arrivals(definition, &outcomes).into_iter().map(|(_, value, at)| (value, at)).collect())
    }

    fn read_decision(
        &mut self,
        stored: &StoredRecord,
        record: &DecisionRecord,
    ) -> Result<Entry, RuntimeError> {
        let (access, open) = (self.access, &record.open);
        let unit =
            access.log().unit_key().zip(record.unit()).map(|(key, unit)| UnitId::new(&key, unit));
        if record.is_erased() || unit.is_some_and(|it| access.journal().is_erased(it, stored.at)) {
            return Err(RuntimeError::UnitErased);
        }
        let input = record.input().map_err(record_error)?;
        if let Some(part) = &record.sensitive {
            self.page.note_hidden(&part.input);
        }
        // Without the deciding flow, the backtest computes the windows.
        let unit_field = self.units.entry(open.flow_hash).or_insert_with(|| {
            let flow = access.flow_of(open, OpenRecord::stored_flow(&stored.open)).ok()?;
            let definitions = flow.windows().iter().map(|read| flow.window_definition(read));
            self.page.definitions.insert(open.flow_hash, definitions.collect());
            flow.definition().unit.clone()
        });
        let of_field = unit_field.as_ref().and_then(|name| input.get(name)?.as_str());
        let own_unit = record.unit().map(|unit| &**unit).filter(|unit| Some(*unit) != of_field);
        let count = self
            .page
            .definitions
            .get(&open.flow_hash)
            .filter(|_| open.windows_read)
            .map_or(0, Vec::len);
        let facts = self.read_facts(stored, record, unit)?;

        let decided = Decided {
            flow_hash: open.flow_hash,
            revision: open.revision,
            control_weight: record.control_weight(),
            windows: (0..count).map(|at| record.computed(at).as_ref().map(Into::into)).collect(),
            is_partial: open.windows_partial,
            is_degraded: open.rules_failure.is_some()
                || open.calls.iter().any(|call| call.result.is_err()),
            list_results: record.list_results().to_vec(),
            scores: read_scores(open),
            facts,
        };
        Ok(Entry {
            id: stored.id.0,
            as_of: open.as_of,
            unit: own_unit.map(Into::into),
            outcome: Some(open.counted_outcome()),
            labels: self.read_arrivals(stored.id)?,
            decided: Some(decided),
            input: Json::Object(input).to_string().into(),
        })
    }

    fn read_facts(
        &mut self,
        stored: &StoredRecord,
        record: &DecisionRecord,
        unit: Option<UnitId>,
    ) -> Result<Facts, RuntimeError> {
        let subject = Subject {
            id: stored.id,
            at_ms: stored.at.0,
            unit: unit.map(|it| u128::from_le_bytes(it.0)),
        };
        let outcomes = self.outcomes.read(subject)?.ok_or(RuntimeError::UnitErased)?;

        let decided_at = stored.at.min(record.open.as_of);
        let standing =
            Standing::of_record(record, is_mature(&self.label, decided_at.0, clock::now()));
        Ok(outcomes.read(&self.label, standing, &|_| true).facts)
    }
}
