//! Conversion between decisions and journal records.

mod events;
mod response;

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_compiler::{ServedFlow, ServingState};
use verdict_config::Value;
use verdict_consensus::ContentHash;
use verdict_decisions::{
    CompiledFlow, CompletedDecision, DecisionRecord, OpenRecord, Session, WindowEvent, WindowQuery,
};
use verdict_experiments::event::Event;
use verdict_journal::flows::NewFlow;
use verdict_journal::{
    AppendOptions, Appended, DecisionId, EventReservation, Journal, JournalError, KeyWindows,
    NewRecord, NewWindowEvent, RequestGuard, Reservation, Sensitive, SeriesId, StoredRecord,
};
use verdict_rules::WindowRead;
use verdict_windows::Query;
use verdict_windows::valkey::Key;

pub(crate) use events::{UnitEvents, exposure_events};
pub use response::DecisionResponse;

use crate::error::RuntimeError;
use crate::windows::running::{NodeReservation, ReadStep};

/// The decision path's access to the journal. Clones share it.
#[derive(Clone)]
pub(crate) struct Recording {
    pub journal: Journal,
}

/// Series that a request read, each with its window.
pub(crate) type ReadSeries = Vec<(Arc<WindowRead>, SeriesId)>;

/// Values of a session's windows.
pub(crate) struct ReadWindows {
    /// In the order of the session's queries.
    pub values: Vec<Option<Value>>,
    pub series: ReadSeries,
    /// Whether every value counts all requests of its window. A series keeps only the window that ends
    /// with its newest request, so a window in the past may be incomplete.
    pub complete: bool,
    /// Whether an eviction may be the cause of that.
    pub may_be_evicted: bool,
}

/// Data that the node adds to a decision before it is written.
#[derive(Clone, Copy)]
pub(crate) struct RecordOptions<'a> {
    /// Microseconds since the request arrived.
    pub took_us: u64,
    /// Whether the node may have missed newer changes.
    pub stale: bool,
    /// The flow that has decided.
    pub served: &'a ServedFlow,
    /// The events of the units that the decision exposes.
    pub unit_events: &'a [Event],
}

/// Origin of a record.
#[derive(Default)]
pub(crate) struct RecordOrigin {
    /// Reservation of the request's id, if it has one.
    pub request: Option<RequestGuard>,
    /// Series that were read for the request.
    pub series: ReadSeries,
    /// Its events that other decisions of this node already count.
    pub on_node: Option<NodeReservation>,
    /// Tickets of the request's exact windows.
    pub tickets: Option<crate::windows::exact::Tickets>,
    /// Its reservations in Valkey.
    pub reserved: Option<crate::windows::reserved::Reserved>,
}

/// Result of waiting for a request id.
pub(crate) enum RequestTurn {
    /// This request decides. The guard goes into its record.
    Reserved(RequestGuard),
    /// The request was decided before.
    Decided(Box<DecisionResponse>),
}

/// Series of the keys of one request. It computes one hash for each key.
struct RequestKeys<'a> {
    journal: &'a Journal,
    flow: &'a CompiledFlow,
    keys: SmallVec<[KeySeries<'a>; 2]>,
}

struct KeySeries<'a> {
    key_field: u32,
    key: &'a Value,
    /// In the order of the flow's windows.
    series: Arc<[SeriesId]>,
    /// Position of the key's next query.
    next: usize,
}

impl<'a> RequestKeys<'a> {
    /// Returns the series of the next query. Queries come in the order of the flow's windows, and
    /// those of a key are complete.
    fn next_series(&mut self, query: &'a WindowQuery) -> SeriesId {
        let key_field = query.read.key_group();
        let windows = KeyWindows {
            flow: self.flow.name(),
            flow_hash: self.flow.content_hash(),
            windows: self.flow.windows(),
            key_field,
        };

        let known = self.keys.iter().position(|key| key.key_field == key_field);
        let position = known.unwrap_or_else(|| {
            let series = self.journal.series_of_key(windows, &query.key);
            self.keys.push(KeySeries { key_field, key: &query.key, series, next: 0 });
            self.keys.len() - 1
        });

        let key = &mut self.keys[position];
        // Windows over the money of two flows may differ in the currency that their keys hold.
        if *key.key != query.key {
            key.key = &query.key;
            key.series = self.journal.series_of_key(windows, &query.key);
        }
        key.next += 1;
        let series = key.series.get(key.next - 1).copied();
        series.unwrap_or_else(|| self.journal.series(self.flow.name(), &query.read, &query.key))
    }
}

impl Recording {
    /// Waits until the request id is free or decided. Of concurrent requests with one id, one
    /// decides.
    pub(crate) async fn reserve_request(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<RequestTurn, RuntimeError> {
        loop {
            match self.journal.reserve(flow, request_id, body_sha256)? {
                Reservation::New(guard) => return Ok(RequestTurn::Reserved(guard)),
                Reservation::Known { same_body: false, .. }
                | Reservation::InFlight { same_body: false, .. } => {
                    return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
                }
                Reservation::Known { id, same_body: true } => {
                    // The first request may still wait for its sync. A retry must not respond
                    // earlier than it.
                    self.journal.sync_all_written().await?;
                    return self
                        .first_response(id)
                        .map(|answer| RequestTurn::Decided(Box::new(answer)));
                }
                Reservation::InFlight { same_body: true, mut ended } => {
                    // An error means that the other request has ended, as a change does.
                    drop(ended.changed().await);
                }
            }
        }
    }

    /// Returns the first response if this journal has decided the request. It reserves nothing.
    pub(crate) fn known_response(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<Option<DecisionResponse>, RuntimeError> {
        match self.journal.reserve(flow, request_id, body_sha256)? {
            Reservation::Known { id, same_body: true } => self.first_response(id).map(Some),
            Reservation::Known { .. } => {
                Err(RuntimeError::RequestIdConflict(request_id.to_owned()))
            }
            Reservation::New(_) | Reservation::InFlight { .. } => Ok(None),
        }
    }

    pub(crate) fn first_response(&self, id: DecisionId) -> Result<DecisionResponse, RuntimeError> {
        let missing = || RuntimeError::DecisionNotFound(id.to_string());
        let stored = self.journal.get(id)?.ok_or_else(missing)?;
        let open = self.decode_open(&stored.open)?;
        Ok(DecisionResponse {
            decision_id: open.decision_id,
            revision: open.revision,
            outcome: open.outcome,
            json: open.answer,
            repeated: true,
            durations: crate::observation::Durations::default(),
        })
    }

    /// Returns the series of a session's windows.
    pub(crate) fn series_of_session(&self, session: &Session) -> ReadSeries {
        let mut keys =
            RequestKeys { journal: &self.journal, flow: session.flow(), keys: SmallVec::new() };
        session
            .window_queries()
            .iter()
            .map(|query| (Arc::clone(&query.read), keys.next_series(query)))
            .collect()
    }

    /// Returns the values of a session's windows in their series.
    pub(crate) fn read_windows(
        &self,
        session: &Session,
        series: ReadSeries,
        step: &ReadStep<'_>,
    ) -> ReadWindows {
        let (mut complete, mut may_be_evicted) = (true, false);
        let read = |(window, (read, series)): (&WindowQuery, &(Arc<WindowRead>, SeriesId))| {
            let query = Query::of(series.name(), read, session.as_of())?;
            let reading = step.read(&self.journal, query, session.counting(window));
            complete &= reading.complete;
            may_be_evicted |= !reading.complete && self.journal.windows().may_be_evicted(query);
            reading.value.ok()
        };
        let values = session.window_queries().iter().zip(&series).map(read).collect();
        ReadWindows { values, series, complete, may_be_evicted }
    }

    /// Returns the series of an event. Most series were already read for the same request.
    pub(crate) fn series_of(&self, flow: &str, event: &WindowEvent, read: &ReadSeries) -> SeriesId {
        let known = read.iter().find(|(read, _)| Arc::ptr_eq(read, &event.read));
        match known.filter(|_| event.read.adds_to_read_series()) {
            Some((_, series)) => *series,
            None => self.journal.series(flow, &event.read, &event.key),
        }
    }

    /// Seals and writes a decision's record, and counts its window events once. The record then
    /// survives a crash of the process.
    pub(crate) fn append(
        &self,
        id: DecisionId,
        decided: &mut CompletedDecision,
        origin: RecordOrigin,
        options: RecordOptions<'_>,
    ) -> Result<Appended, RuntimeError> {
        let RecordOptions { took_us, stale, served, unit_events } = options;
        let RecordOrigin { request, series, on_node, tickets, reserved } = origin;
        let lease = served.lease.get();
        decided.seal_record(took_us, stale).map_err(record_error)?;
        let open = match lease {
            Some(lease) => decided.record.open.encode_compact(&lease.template),
            None => decided.record.encode_open(),
        };
        let open = open.map_err(record_error)?;
        let sensitive = decided.record.encode_sensitive().map_err(record_error)?;
        let flow = &decided.record.open.flow;
        let marks = tickets.as_ref().map(crate::windows::exact::Tickets::marks).unwrap_or_default();
        let events: Vec<NewWindowEvent<'_>> = decided
            .window_events
            .iter()
            .map(|event| {
                let series = self.series_of(flow, event, &series);
                let mark = marks.iter().find(|(marked, _)| *marked == series.name());
                let (value, settled) = (event.value.as_ref(), mark.map(|(_, mark)| mark));
                NewWindowEvent { read: &event.read, series, value, at: event.at, settled }
            })
            .collect();
        let record = &decided.record.open;
        let record = NewRecord {
            id,
            at: record.received_at,
            flow: &record.flow,
            outcome: record.outcome,
            reasons: &record.reasons,
            test: record.test,
            request,
            unit: decided.unit.as_deref(),
            open: &open,
            sensitive: sensitive.as_deref(),
            window_events: &events,
        };
        let reservation = on_node.as_ref().map(|on_node| on_node as &dyn EventReservation);
        let options = AppendOptions { unit_events, window_ids: &served.window_ids, reservation };
        let appended = self.journal.append_with(record, options)?;
        if let Some(on_node) = on_node {
            on_node.forget();
        }
        if let Some(mut reserved) = reserved {
            reserved.keys.retain(|key| events.iter().all(|it| Key::of(it.series.name()) != *key));
        }
        if let Some(tickets) = tickets {
            tickets.settle(|series| events.iter().any(|event| event.series.name() == series));
        }
        if let Some(lease) = lease {
            self.journal.retain_flow(lease);
        }
        Ok(appended)
    }

    /// Reads a record by its id. Blocking.
    pub(crate) fn read(&self, text: &str) -> Result<(StoredRecord, DecisionRecord), RuntimeError> {
        let missing = || RuntimeError::DecisionNotFound(text.chars().take(64).collect());
        let id: DecisionId = text.parse().map_err(|_| missing())?;
        let stored = self.journal.get(id)?.ok_or_else(missing)?;
        let record = self.decode(&stored)?;
        Ok((stored, record))
    }

    /// Returns the unit of a decision or of an exposure record, unless its key is destroyed.
    pub(crate) fn unit_of(&self, stored: &StoredRecord) -> Result<Option<String>, RuntimeError> {
        Ok(match &stored.sensitive {
            Sensitive::Erased => None,
            Sensitive::Plain(unit) if stored.is_exposure() => String::from_utf8(unit.clone()).ok(),
            Sensitive::Plain(_) | Sensitive::None => {
                self.decode(stored)?.unit().map(ToString::to_string)
            }
        })
    }

    /// Decodes the record of a decision. Blocking.
    pub(crate) fn decode(&self, stored: &StoredRecord) -> Result<DecisionRecord, RuntimeError> {
        if stored.is_exposure() {
            return Err(RuntimeError::DecisionNotFound(stored.id.to_string()));
        }
        let sensitive = match &stored.sensitive {
            Sensitive::Plain(bytes) => Some(bytes.as_slice()),
            Sensitive::None | Sensitive::Erased => None,
        };
        let open = self.decode_open(&stored.open)?;
        DecisionRecord::with_sensitive(open, sensitive).map_err(record_error)
    }

    pub(crate) fn decode_open(&self, bytes: &[u8]) -> Result<OpenRecord, RuntimeError> {
        let Some(flow) = OpenRecord::stored_flow(bytes) else {
            return OpenRecord::decode(bytes).map_err(record_error);
        };
        let template = self.journal.flows().template(ContentHash(flow))?;
        OpenRecord::decode_compact(bytes, &template).map_err(record_error)
    }

    /// Stores the flows of a state that the journal does not have yet. Blocking.
    ///
    /// A disk error must not hold up a rollback. So a flow that cannot be stored is served
    /// nevertheless, and its records are written in full.
    pub(crate) fn store_flows(&self, state: &ServingState) {
        for (name, served) in state.flows.iter().filter(|(_, served)| served.lease.get().is_none())
        {
            let flow = NewFlow {
                compiled: ContentHash(*served.flow.content_hash()),
                template: served.flow.record_template(),
                objects: &served.sources,
            };
            match self.journal.flows().store(flow) {
                Ok(lease) => drop(served.lease.set(lease)),
                Err(error) => {
                    metrics::counter!("verdict_journal_flow_failures_total").increment(1);
                    tracing::error!(
                        flow = name,
                        code = %error.code(),
                        %error,
                        "the journal cannot store a flow, so its decisions can be explained only \
                         while the history has their revision: check the disk"
                    );
                }
            }
        }
    }

    /// Stores the first flows that this process serves. Records of an older program may name them
    /// too, so they stay as long as these records. Blocking.
    pub(crate) fn store_first_flows(&self, state: &ServingState) {
        self.store_flows(state);
        for lease in state.flows.values().filter_map(|served| served.lease.get()) {
            self.journal.retain_flow(lease);
        }
    }
}

/// Returns the error for a record that cannot be encoded or decoded.
pub fn record_error(error: verdict_decisions::RecordError) -> RuntimeError {
    RuntimeError::Journal {
        code: error.code(),
        detail: error.to_string(),
        retryable: error.is_retryable(),
    }
}

impl From<JournalError> for RuntimeError {
    fn from(error: JournalError) -> Self {
        let (code, retryable) = (error.code(), error.is_retryable());
        match error {
            JournalError::Overloaded => Self::Overloaded("the journal's disk"),
            JournalError::Closed => Self::Draining,
            _ => Self::Journal { code, detail: error.to_string(), retryable },
        }
    }
}
