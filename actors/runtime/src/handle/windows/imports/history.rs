//! The import of a history: requests that another system decided, as dated records of their flow.
//!
//! The node's windows know only the present. So each row brings the values that its windows had, and
//! the node keeps nothing between two requests of an import.

mod earlier;
mod evaluation;
mod storing;

use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::Outcome;
use verdict_config::{Faults, TimestampMs};
use verdict_journal::{DecisionId, request_hash};

use super::{ANY_TIME, EVENTS_MAX, Elsewhere, EventMark};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::serving::{ServedFlow, ServingState};

/// Maximum rows of one request. Each has two marks.
const ROWS_MAX: usize = EVENTS_MAX / 2;
/// Rows that are evaluated and stored together. Live decisions may wait behind them for a model.
const CHUNK_ROWS: usize = 64;

/// A row of a history.
#[derive(Debug, Clone, Default)]
pub struct PastRequest {
    /// The client's id, 1 to 128 characters.
    pub request_id: String,
    /// Another id that it may have as an imported event.
    pub event_id: Option<String>,
    /// Time of the request, not in the future.
    pub at: TimestampMs,
    /// Fields of the flow.
    pub input: Map<String, Json>,
    /// The outcome that it had. Without one it gets the flow's.
    pub outcome: Option<Outcome>,
    /// The values of [`HistoryImport::windows`].
    pub windows: Vec<Json>,
}

/// A part of the history of one flow.
#[derive(Debug, Clone, Default)]
pub struct HistoryImport {
    /// The flow.
    pub flow: String,
    /// At most 500 rows.
    pub rows: Vec<PastRequest>,
    /// The texts of the windows for which the rows have values.
    pub windows: Vec<String>,
    /// Whether outcomes follow, so that a row may replace an imported event that has a label.
    pub has_outcomes: bool,
    /// Whether a later import of events must recognise each `event_id`.
    pub remember_event_ids: bool,
    /// Whether to import rows of a time whose records have expired.
    pub include_expired: bool,
}

/// The result of importing one row.
#[derive(Debug, Clone, PartialEq)]
pub enum RowResult {
    /// The row has a new record.
    Imported {
        /// The record's id.
        id: DecisionId,
        /// The record's outcome.
        outcome: Outcome,
        /// Whether the record counts in place of an imported event.
        replaces_event: bool,
        /// Whether a node has an older live decision of the flow.
        is_overlapping: bool,
    },
    /// This node has imported or decided it before.
    Repeated,
    /// A node has decided it and did not decline it, but the row says that it failed.
    FailedLater,
    /// Another node has it, as a decision or as an event.
    Elsewhere,
    /// This node has it as an imported event that cannot be replaced.
    KeptEvent,
    /// Its unit was erased after its time.
    Erased,
    /// The records of its time have expired, so the cluster may have counted or erased it before.
    Expired,
    /// It is not valid.
    Rejected(Faults),
}

/// The hashes and the time by which journals find a row.
#[derive(Clone, Copy)]
struct RowKey {
    request: u128,
    event: Option<u128>,
    /// The row of an export has the id of its decision, if that had no request id.
    decision: Option<DecisionId>,
    at: TimestampMs,
}

impl RowKey {
    fn of(flow: &str, row: &PastRequest) -> Self {
        Self {
            request: request_hash(flow, &row.request_id),
            event: row.event_id.as_ref().map(|id| request_hash(flow, id)),
            decision: row.request_id.parse().ok(),
            at: row.at,
        }
    }
}

impl HistoryImport {
    /// Returns two marks for each row, by which other nodes find it.
    #[must_use]
    pub fn marks(&self) -> Vec<EventMark> {
        let keys = self.rows.iter().map(|row| RowKey::of(&self.flow, row));
        let hashes = keys.flat_map(|key| [key.request, key.event.unwrap_or(key.request)]);
        hashes.map(|request| EventMark { request, at_ms: ANY_TIME }).collect()
    }

    /// Returns the hashes of the requests whose rows were declined or blocked.
    #[must_use]
    pub fn failed_requests(&self) -> Vec<u128> {
        let failed = self.rows.iter().filter(|row| row.outcome >= Some(Outcome::Decline));
        failed.map(|row| request_hash(&self.flow, &row.request_id)).collect()
    }
}

/// What one node has of the rows of a history, beside its [`super::KnownEvents`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct KnownRows {
    /// The time before which its retention has dropped records of the flow.
    expired_before_ms: Option<i64>,
    /// The hashes of the requests that it has decided live, and has not declined.
    passed: Vec<u128>,
}

/// What the rows of one request share.
struct Batch {
    /// The request without its rows.
    import: HistoryImport,
    state: Arc<ServingState>,
    served: Arc<ServedFlow>,
    elsewhere: Elsewhere,
    /// The time before which a row that no journal has may still count in windows.
    expired_before: Option<TimestampMs>,
    /// The requests of failed rows that any node has let through.
    passed: Vec<u128>,
    received: Instant,
}

impl Windows<'_> {
    /// Checks an import as a whole, without its rows.
    ///
    /// # Errors
    /// The flow or a window does not exist, the import is too large, or the cluster is too old.
    pub fn check_history(self, import: &HistoryImport) -> Result<(), RuntimeError> {
        self.flow_of_history(&self.handle.serving(), import).map(drop)
    }

    fn flow_of_history(
        self,
        state: &ServingState,
        import: &HistoryImport,
    ) -> Result<Arc<ServedFlow>, RuntimeError> {
        let Some(served) = state.flows.get(&import.flow) else {
            return Err(RuntimeError::FlowNotFound(import.flow.chars().take(80).collect()));
        };
        if import.rows.len() > ROWS_MAX {
            return Err(RuntimeError::Invalid(format!("at most {ROWS_MAX} decisions a request")));
        }

        let is_known = |text: &String| served.flow.windows().iter().any(|read| read.text == *text);
        if let Some(text) = import.windows.iter().find(|text| !is_known(text)) {
            return Err(RuntimeError::Invalid(format!(
                "the flow has no window {text:.128}: if it has just changed, start the import again"
            )));
        }

        Ok(Arc::clone(served))
    }

    /// Returns what this node has of a flow, and of the rows with [`HistoryImport::failed_requests`].
    ///
    /// # Errors
    /// There are too many requests, or a record cannot be read.
    pub async fn known_rows(
        self,
        flow: String,
        failed: Vec<u128>,
    ) -> Result<KnownRows, RuntimeError> {
        super::check_size(failed.len())?;

        let find = move |core: &RuntimeCore| {
            let inherited = core.journals.owned().split_off(1);
            let expired_before = core.windows.imports().expired_before(&flow, &inherited);
            let expired_before_ms = expired_before.map(|time| time.0);

            Ok(KnownRows { expired_before_ms, passed: earlier::find_passed(core, &failed)? })
        };
        self.handle.blocking("import", find).await
    }

    /// Stores the valid rows that neither this node nor one of `elsewhere` has. Returns the result of
    /// each row when they are durable.
    ///
    /// # Errors
    /// Those of [`Self::check_history`], or an error of the journal. A repeated import is harmless.
    pub async fn import_history(
        self,
        mut import: HistoryImport,
        elsewhere: Elsewhere,
    ) -> Result<Vec<RowResult>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let state = self.handle.serving();
        let served = self.flow_of_history(&state, &import)?;

        let here = self.known_rows(import.flow.clone(), import.failed_requests()).await?;
        let nodes = elsewhere.rows.iter().chain([&here]);
        let passed = nodes.clone().flat_map(|node| &node.passed).copied().collect();
        let expired_before_ms = nodes.filter_map(|node| node.expired_before_ms).max();
        let expired_before = expired_before_ms.filter(|_| !import.include_expired).map(TimestampMs);

        let mut rows = std::mem::take(&mut import.rows).into_iter();
        let batch = Arc::new(Batch {
            import,
            state,
            served,
            elsewhere,
            expired_before,
            passed,
            received: Instant::now(),
        });

        let mut results = Vec::with_capacity(rows.len());
        while !rows.as_slice().is_empty() {
            let chunk = rows.by_ref().take(CHUNK_ROWS).collect();
            let first = results.len();
            results.extend(self.import_chunk(&batch, first, chunk).await?);
        }

        self.core.windows.peers.notify_record();
        self.core.copying.end_rest().await;
        self.core.recording.journal.sync_all_written().await?;
        Ok(results)
    }

    /// Imports the rows from the position `first` on.
    async fn import_chunk(
        self,
        batch: &Arc<Batch>,
        first: usize,
        rows: Vec<PastRequest>,
    ) -> Result<Vec<RowResult>, RuntimeError> {
        let shared = Arc::clone(batch);
        let begin = move |core: &RuntimeCore| evaluation::begin_all(core, &shared, first, rows);
        let begun = self.handle.blocking("import", begin).await?;

        let scoring = begun.into_iter().map(|row| evaluation::conclude(self.core, row));
        let concluded = join_all(scoring).await;

        let shared = Arc::clone(batch);
        let store = move |core: &RuntimeCore| storing::store_all(core, &shared, concluded);
        self.handle.blocking("import", store).await
    }
}
