//! Conversion between decisions and journal records.

mod events;
mod response;

use verdict_compiler::{ServedFlow, ServingState};
use verdict_consensus::ContentHash;
use verdict_decisions::{CompletedDecision, DecisionRecord, OpenRecord};
use verdict_experiments::event::Event;
use verdict_journal::flows::NewFlow;
use verdict_journal::{
    AppendOptions, Appended, DecisionId, Journal, JournalError, NewRecord, RecordReadError,
    RequestGuard, Reservation, Sensitive, StoredRecord,
};
use verdict_window_counts::Reservations;

pub(crate) use events::{UnitEvents, exposure_events};
pub use response::DecisionResponse;

use crate::error::RuntimeError;

/// The decision path's access to the journal. Clones share it.
#[derive(Clone)]
pub(crate) struct Recording {
    pub journal: Journal,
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

/// Result of waiting for a request id.
pub(crate) enum RequestTurn {
    /// This request decides. The guard goes into its record.
    Reserved(RequestGuard),
    /// The request was decided before.
    Decided(Box<DecisionResponse>),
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

    /// Seals and writes a decision's record, and counts its window events once. The record then
    /// survives a crash of the process.
    pub(crate) fn append(
        &self,
        id: DecisionId,
        decided: &mut CompletedDecision,
        reservations: Reservations,
        options: RecordOptions<'_>,
    ) -> Result<Appended, RuntimeError> {
        let RecordOptions { took_us, stale, served, unit_events } = options;
        let lease = served.lease.get();
        decided.seal_record(took_us, stale).map_err(record_error)?;
        let open = match lease {
            Some(lease) => decided.record.open.encode_compact(&lease.template),
            None => decided.record.encode_open(),
        };
        let open = open.map_err(record_error)?;
        let sensitive = decided.record.encode_sensitive().map_err(record_error)?;

        let record = &decided.record.open;
        let record = NewRecord {
            id,
            at: record.received_at,
            flow: &record.flow,
            outcome: record.outcome,
            reasons: &record.reasons,
            test: record.test,
            request: None,
            unit: decided.unit.as_deref(),
            open: &open,
            sensitive: sensitive.as_deref(),
            window_events: &[],
        };
        let options =
            AppendOptions { unit_events, window_ids: &served.window_ids, reservation: None };
        let appended =
            reservations.count(&self.journal, record, &decided.window_events, options)?;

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
        Ok(self.journal.decode_decision(stored)?)
    }

    pub(crate) fn decode_open(&self, bytes: &[u8]) -> Result<OpenRecord, RuntimeError> {
        Ok(self.journal.decode_open_part(bytes)?)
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

impl From<RecordReadError> for RuntimeError {
    fn from(error: RecordReadError) -> Self {
        match error {
            RecordReadError::Journal(error) => error.into(),
            RecordReadError::Record(error) => record_error(error),
        }
    }
}
