//! Imports of past events. The node that receives them stores them, and the exchange spreads the
//! counts. It first asks the other members which events they have, so that each counts once.

use std::time::{Duration, Instant};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::{
    Elsewhere, EventImport, EventMark, Handle, HistoryImport, ImportResult, KnownEvents, KnownRows,
};
use verdict_config::Code;

use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The head start of the member with the lower id, if two import the same rows.
const YIELD_TIME: Duration = Duration::from_millis(200);

/// The request for the events and rows of an import that a member has. It changes nothing, so it
/// needs no proof of a person.
#[derive(Serialize, Deserialize)]
pub(crate) struct ImportRequest {
    flow: String,
    marks: Vec<EventMark>,
    /// The request ids of a history's failed rows; `None` for an import of events.
    failed: Option<Vec<u128>>,
}

/// What a member has of an import.
#[derive(Serialize, Deserialize)]
pub(crate) struct ImportResponse {
    /// The events that it has imported or decided.
    events: KnownEvents,
    /// Only for the import of a history.
    rows: Option<KnownRows>,
}

impl Topic for ImportRequest {
    type Feature = Cluster;
    const NAME: &'static str = "imports";
    type Response = ImportResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<ImportResponse, ClusterError> {
        let Self { flow, marks, failed } = self;
        incoming.cluster.check_importer(incoming.runtime, &flow, incoming.from)?;

        let windows = incoming.runtime.windows();
        let events = windows.known_events(flow.clone(), marks).await?;
        let rows = match failed {
            Some(failed) => Some(windows.known_rows(flow, failed).await?),
            None => None,
        };
        Ok(ImportResponse { events, rows })
    }
}

impl Cluster {
    /// Returns the members that serve a flow, if `node_id` is one of them.
    fn check_importer(
        &self,
        runtime: &Handle,
        flow: &str,
        node_id: u64,
    ) -> Result<Vec<u64>, ClusterError> {
        let state = runtime.serving();
        let regions = state.regions_of_flow(flow).unwrap_or_default();
        let members = self.placement().serving(regions);
        if members.contains(&node_id) {
            return Ok(members);
        }
        let detail = format!(
            "node {node_id} does not serve the flow: import at a node in {}",
            regions.join(", ")
        );
        Err(ClusterError::new(Code::WrongRegion, detail, false))
    }

    /// Stores the events that no member has, and counts them in the windows of their flow.
    ///
    /// # Errors
    /// Those of [`verdict_actors::Windows::import_events`]. This node does not serve the flow, or a member that serves
    /// it does not respond. Nothing is stored then.
    pub async fn import_events(
        &self,
        runtime: &Handle,
        import: EventImport,
    ) -> Result<ImportResult, ClusterError> {
        runtime.windows().check_import(&import)?;

        let request =
            ImportRequest { flow: import.flow.clone(), marks: import.marks(), failed: None };
        let elsewhere = self.ask_importers(runtime, &request).await?;

        Ok(runtime.windows().import_events(import, elsewhere).await?)
    }

    /// Returns what the other members have of the rows of a history.
    ///
    /// # Errors
    /// This node does not serve the flow, or a member that serves it does not respond.
    pub async fn history_elsewhere(
        &self,
        runtime: &Handle,
        import: &HistoryImport,
    ) -> Result<Elsewhere, ClusterError> {
        let failed = Some(import.failed_requests());
        let request = ImportRequest { flow: import.flow.clone(), marks: import.marks(), failed };
        self.ask_importers(runtime, &request).await
    }

    /// Claims the events, and asks the other members that serve the flow. A failure ends the claim.
    async fn ask_importers(
        &self,
        runtime: &Handle,
        request: &ImportRequest,
    ) -> Result<Elsewhere, ClusterError> {
        let mut claim = runtime.windows().claim_import(&request.marks);
        let mut others = self.check_importer(runtime, &request.flow, self.node_id())?;
        others.retain(|node_id| *node_id != self.node_id());

        let started = Instant::now();
        let results = join_all(others.iter().map(|node_id| self.request(*node_id, request))).await;

        for (node_id, result) in others.into_iter().zip(results) {
            match result {
                Ok(response) => {
                    claim.known.push(response.events);
                    claim.rows.extend(response.rows);
                }
                Err(error) => {
                    drop(claim);

                    // Two nodes that have refused each other must not get their retries together.
                    if error.code == Code::Overloaded && node_id < self.node_id() {
                        tokio::time::sleep(started.elapsed() + YIELD_TIME).await;
                    }
                    return Err(explain_failure(node_id, error));
                }
            }
        }
        Ok(claim)
    }
}

fn explain_failure(node_id: u64, error: ClusterError) -> ClusterError {
    let detail = match error.code {
        Code::RequestInvalid => return error,
        Code::Overloaded => format!("node {node_id} is busy: {}", error.detail),
        _ => format!(
            "node {node_id} may have some of these events, and cannot be asked: {}. Import again \
             when it is back or removed",
            error.detail
        ),
    };
    ClusterError { detail, ..error }
}
