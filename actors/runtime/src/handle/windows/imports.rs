//! The import of past events: requests that another system decided, as events of windows.

mod corrections;
pub(crate) mod history;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::schema::read_value;
use verdict_config::{Code, Fault, Faults, TimestampMs};
use verdict_decisions::{CompiledFlow, WindowEvent};
use verdict_journal::{NewRecord, NewWindowEvent, request_hash};
use verdict_rules::window::EVER_MS;
use verdict_supervision::clock;
use verdict_window_counts::backfill::ImportClaim;
use verdict_window_counts::backfill::imported::{ImportedRow, import_flow};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;

/// Maximum events of one import request.
const EVENTS_MAX: usize = 1_000;
const ID_CHARS_MAX: usize = 128;

/// A request that another system decided.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PastEvent {
    /// The client's id, 1 to 128 characters. Id and time together identify the event.
    pub id: String,
    /// A second id, by which a later import finds the event, too.
    pub alias: Option<String>,
    /// Time of the event, not in the future.
    pub at: TimestampMs,
    /// Fields of the flow. Required ones may be absent.
    pub input: Map<String, Json>,
    /// The outcome, if it is known.
    pub outcome: Option<Outcome>,
    /// The label: `positive` or `negative`, a boolean, or 1 or 0.
    pub label: Option<Json>,
    /// Time of the label; that of the event if absent.
    pub labelled_at: Option<TimestampMs>,
}

/// Past events of one flow.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EventImport {
    /// The flow.
    pub flow: String,
    /// At most 1,000 events.
    pub events: Vec<PastEvent>,
    /// The time from which no event of the flow is missing after this import.
    pub complete_from: Option<TimestampMs>,
    /// Whether an event replaces an earlier one with its id.
    pub replace: bool,
}

/// The time in the mark of an event that its id alone identifies.
const ANY_TIME: i64 = i64::MIN;
const ROW_NUMBERS_BELOW: u32 = 1_000_000;

/// The identity of a past event, without its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventMark {
    /// Hash of flow and id, as that of a `request_id`.
    request: u128,
    at_ms: i64,
}

impl EventImport {
    /// Returns the mark of each event, and then those of the aliases.
    #[must_use]
    pub fn marks(&self) -> Vec<EventMark> {
        let mark = |event: &PastEvent, id: &str| EventMark {
            request: request_hash(&self.flow, id),
            at_ms: event.at.0,
        };
        let aliases =
            self.events.iter().filter_map(|event| Some(mark(event, event.alias.as_ref()?)));
        let own = |event: &PastEvent| {
            // Two files may number their rows alike.
            let is_row_number = event.id.parse::<u32>().is_ok_and(|id| id < ROW_NUMBERS_BELOW);
            let at_ms = if self.replace && !is_row_number { ANY_TIME } else { event.at.0 };
            EventMark { at_ms, ..mark(event, &event.id) }
        };
        self.events.iter().map(own).chain(aliases).collect()
    }
}

/// What one node has of the events of an import.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownEvents {
    /// For each event, whether the node has imported or decided it.
    has: Vec<bool>,
    /// Time of the node's oldest recorded decision of the flow.
    first_decision_ms: Option<i64>,
}

/// What the other members have of an import. While it exists, none of them imports the same ids.
#[derive(Debug, Default)]
pub struct Elsewhere {
    /// The response of each member.
    pub known: Vec<KnownEvents>,
    /// The rest of each response, for a history.
    pub rows: Vec<history::KnownRows>,
    _claim: ImportClaim,
}

/// The result of an import.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImportResult {
    /// Events that were stored.
    pub imported: u64,
    /// Stored events that no window counts at present.
    pub uncounted: u64,
    /// Events that a node had already.
    pub repeated: u64,
    /// Those of them that another node has.
    pub elsewhere: u64,
    /// Events that have replaced an earlier one.
    pub replaced: u64,
    /// Stored events that are not older than a node's first recorded decision of the flow.
    pub overlapping: u64,
    /// Invalid events, by position.
    pub rejected: Vec<(usize, Faults)>,
}

impl Windows<'_> {
    /// Checks an import as a whole, without its events.
    ///
    /// # Errors
    /// The flow does not exist, the import is too large, or the node has no window key yet.
    pub fn check_import(self, import: &EventImport) -> Result<(), RuntimeError> {
        if !self.handle.serving().flows.contains_key(&import.flow) {
            return Err(RuntimeError::FlowNotFound(import.flow.chars().take(80).collect()));
        }
        check_size(import.marks().len())?;
        if import.complete_from.is_some_and(|from| from > clock::now()) {
            return Err(RuntimeError::Invalid("complete_from is in the future".to_owned()));
        }
        self.core.recording.journal.window_key().map(drop).ok_or_else(|| {
            let message = "the node has no window key yet: finish the upgrade, then import again";
            RuntimeError::Invalid(message.to_owned())
        })
    }

    /// Claims the ids of an import. The caller then adds the responses of the other members.
    #[must_use]
    pub fn claim_import(self, marks: &[EventMark]) -> Elsewhere {
        let requests = marks.iter().map(|mark| mark.request).collect();
        Elsewhere {
            _claim: self.core.windows.imports().claims().add(requests),
            ..Elsewhere::default()
        }
    }

    /// Returns which events this node has imported or decided.
    ///
    /// # Errors
    /// There are too many marks, this node is importing some of them, or an index cannot be read.
    pub async fn known_events(
        self,
        flow: String,
        marks: Vec<EventMark>,
    ) -> Result<KnownEvents, RuntimeError> {
        let _admitted = self.handle.admit()?;
        check_size(marks.len())?;
        if !self.handle.serving().flows.contains_key(&flow) {
            return Err(RuntimeError::FlowNotFound(flow.chars().take(80).collect()));
        }

        // The claims come first, because a claim ends only after its records are written.
        let requests = marks.iter().map(|mark| mark.request).collect();
        if self.core.windows.imports().claims().contains_any(&requests) {
            return Err(RuntimeError::Overloaded("an import of the same rows"));
        }

        self.handle
            .blocking("import", move |core| {
                let journal = &core.recording.journal;
                let has: Vec<bool> =
                    marks.iter().map(|mark| has_event(core, *mark)).collect::<Result<_, _>>()?;
                Ok(KnownEvents {
                    has,
                    first_decision_ms: core.windows.imports().lock().find(journal, &flow)?,
                })
            })
            .await
    }

    /// Stores the valid events that neither this node nor one of `elsewhere` has, and counts them.
    /// Returns when they are durable.
    ///
    /// # Errors
    /// Those of [`Self::check_import`], or an error of the journal. A repeated import is harmless.
    pub async fn import_events(
        self,
        import: EventImport,
        elsewhere: Elsewhere,
    ) -> Result<ImportResult, RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.check_import(&import)?;
        let (flow, complete_from) = (import.flow.clone(), import.complete_from);
        let result =
            self.handle.blocking("import", move |core| store(core, import, &elsewhere)).await?;
        self.core.windows.peers.notify_record();
        self.core.recording.journal.sync_all_written().await?;
        if let Some(from) = complete_from.filter(|_| result.rejected.is_empty()) {
            self.handle
                .blocking("import", move |core| {
                    Ok(core.windows.imports().state_complete(&flow, from)?)
                })
                .await?;
        }
        Ok(result)
    }
}

fn check_size(events: usize) -> Result<(), RuntimeError> {
    if events > EVENTS_MAX {
        return Err(RuntimeError::Invalid(format!("at most {EVENTS_MAX} events a request")));
    }
    Ok(())
}

fn has_event(core: &RuntimeCore, mark: EventMark) -> Result<bool, RuntimeError> {
    // After a restore, or the loss of a member, the event is in an inherited journal.
    for journal in core.journals.owned() {
        let is_imported = match mark.at_ms {
            ANY_TIME => !journal.records_of_request(mark.request)?.is_empty(),
            at_ms => journal.contains(journal.import_id(mark.request, TimestampMs(at_ms)))?,
        };
        if is_imported || journal.has_request(mark.request)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn store(
    core: &RuntimeCore,
    import: EventImport,
    elsewhere: &Elsewhere,
) -> Result<ImportResult, RuntimeError> {
    let elsewhere = &elsewhere.known;

    // A client that repeats a request may overtake its first one.
    let mut turn = core.windows.imports().lock();
    let (state, marks) = (core.serving.state(), import.marks());
    let served = state.flows.get(&import.flow);
    let flow = &served.ok_or_else(|| RuntimeError::FlowNotFound(import.flow.clone()))?.flow;
    if let Some(oldest) = import.events.iter().map(|event| event.at).min() {
        core.windows.imports().note_import(&import.flow, oldest);
    }
    let own_first_ms = turn.find(&core.recording.journal, &import.flow)?;
    let first_ms = elsewhere.iter().filter_map(|it| it.first_decision_ms).chain(own_first_ms).min();
    let mut result = ImportResult::default();
    let is_elsewhere =
        |position: usize| elsewhere.iter().any(|known| known.has.get(position) == Some(&true));
    let is_known = |position: usize| {
        Ok::<_, RuntimeError>(is_elsewhere(position) || has_event(core, marks[position])?)
    };
    let mut aliases = import.events.len()..;
    for (position, (event, &mark)) in import.events.into_iter().zip(&marks).enumerate() {
        let alias = event.alias.as_ref().and_then(|_| aliases.next());
        let checked = check_event(core, flow, event);
        if let (Ok(row), true) = (&checked, import.replace)
            && let Some(replaced) = corrections::replace(core, flow, row, mark)?
        {
            result.replaced += u64::from(replaced.is_ok());
            result.rejected.extend(replaced.err().map(|fault| (position, vec![fault])));
            continue;
        }
        match checked {
            Err(faults) => result.rejected.push((position, faults)),
            Ok(_) if is_known(position)? || alias.map_or(Ok(false), is_known)? => {
                result.repeated += 1;
                result.elsewhere += u64::from(is_elsewhere(position));
            }
            Ok(row) => {
                let mark = EventMark { at_ms: row.at.0, ..mark };
                result.uncounted += u64::from(!append(core, flow, row, mark)?);
                if let Some(alias) = alias.map(|at| marks[at]).filter(|alias| *alias != mark) {
                    append_alias(core, alias)?;
                }
                result.overlapping += u64::from(first_ms.is_some_and(|first| mark.at_ms >= first));
                result.imported += 1;
            }
        }
    }
    Ok(result)
}

fn check_event(
    core: &RuntimeCore,
    flow: &CompiledFlow,
    event: PastEvent,
) -> Result<ImportedRow, Faults> {
    let PastEvent { id, at, mut input, outcome, label, labelled_at, .. } = event;
    let (mut faults, mut hidden) = (Faults::new(), Vec::new());
    let mut invalid =
        |path, message: &str| faults.push(Fault::new(Code::InvalidValue, path, message));
    if !(1..=ID_CHARS_MAX).contains(&id.chars().count()) {
        invalid("id", &format!("an id has 1 to {ID_CHARS_MAX} characters"));
    }
    for (path, time) in [("at", Some(at)), ("labelled_at", labelled_at)] {
        if time.is_some_and(|time| !core.recording.journal.counts_event(time, clock::now())) {
            invalid(path, "the time is in the future: check its time zone");
        }
    }
    let label = label.filter(|label| !label.is_null()).and_then(|label| {
        let value = read_label(&label);
        if value.is_none() {
            invalid("label", "write positive or negative, true or false, or 1 or 0");
        }
        Some((value?, labelled_at.unwrap_or(at)))
    });
    input.retain(|name, value| {
        let field = flow.definition().fields.get(name);
        !field.map_or(value.is_null(), |field| field.means_absent(value))
    });
    for (name, value) in &input {
        let field = flow.schema().slot(name).and_then(|slot| flow.schema().field(slot));
        let unknown = || Err((Code::UnknownKey, "the flow has no such field".to_owned()));
        if let Err((code, message)) = field.map_or_else(unknown, |it| read_value(it.1, value)) {
            faults.push(Fault::new(code, name.chars().take(64).collect::<String>(), message));
        }
        hidden.extend(field.filter(|(_, field)| field.is_sensitive()).map(|_| name.clone()));
    }
    if faults.is_empty() {
        Ok(ImportedRow { at, outcome, label, input, hidden, unit_field: None })
    } else {
        Err(faults)
    }
}

fn read_label(label: &Json) -> Option<LabelValue> {
    let text = label.as_str().map_or_else(|| label.to_string(), |it| it.trim().to_lowercase());
    match text.as_str() {
        "positive" | "true" | "yes" | "1" | "1.0" => Some(LabelValue::Positive),
        "negative" | "false" | "no" | "0" | "0.0" => Some(LabelValue::Negative),
        _ => None,
    }
}

/// Writes an empty record that no flow reads. Only its id matters.
fn append_alias(core: &RuntimeCore, mark: EventMark) -> Result<(), RuntimeError> {
    let journal = &core.recording.journal;
    journal.append(NewRecord {
        id: journal.import_id(mark.request, TimestampMs(mark.at_ms)),
        at: clock::now(),
        flow: &import_flow(""),
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: None,
        unit: None,
        open: &[],
        sensitive: None,
        window_events: &[],
    })?;
    Ok(())
}

/// Writes the record of a row. Returns whether a window counts it at present.
fn append(
    core: &RuntimeCore,
    flow: &CompiledFlow,
    mut row: ImportedRow,
    mark: EventMark,
) -> Result<bool, RuntimeError> {
    let (journal, name, now) = (&core.recording.journal, &**flow.name(), clock::now());
    let (unit, field) = row.unit(flow).unzip();
    row.unit_field = field.map(ToString::to_string);
    let (open, sensitive) = row.clone().encode().map_err(RuntimeError::internal)?;
    let events = events_of(core, name, &row);
    let window_events = name_events(core, name, &events);
    journal.append(NewRecord {
        id: journal.import_id(mark.request, TimestampMs(mark.at_ms)),
        at: now,
        flow: &import_flow(name),
        // The index needs a value. No search finds an imported event.
        outcome: Outcome::Approve,
        reasons: &[],
        test: false,
        request: None,
        unit: unit.as_deref(),
        open: &open,
        sensitive: sensitive.as_deref(),
        window_events: &window_events,
    })?;
    Ok(events.iter().any(|event| {
        event.at.0.saturating_add_unsigned(event.read.window_ms) > now.0
            || event.read.window_ms == EVER_MS
    }))
}

/// Returns the events of a row in the present windows.
fn events_of(core: &RuntimeCore, flow: &str, row: &ImportedRow) -> Vec<WindowEvent> {
    let readers = core.windows.backfill.plan().readers_of(flow);
    readers.iter().flat_map(|reader| row.events(reader, flow)).collect()
}

fn name_events<'a>(
    core: &RuntimeCore,
    flow: &str,
    events: &'a [WindowEvent],
) -> Vec<NewWindowEvent<'a>> {
    let series = |event: &WindowEvent| core.recording.journal.series(flow, &event.read, &event.key);
    events.iter().map(|event| NewWindowEvent::of(series(event), event)).collect()
}
