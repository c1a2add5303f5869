//! Imports of past events. The node that receives them stores them, and the exchange spreads the
//! counts. It first asks the other members which events they have, so that each counts once.

use std::time::{Duration, Instant};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::{
    Elsewhere, EventImport, EventMark, Handle, HistoryImport, ImportResult, KnownEvents, KnownRows,
};
use verdict_config::Code;
use verdict_consensus::{FATES_SINCE, REGIONS_SINCE};

use crate::topic::{Incoming, OlderForm, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The head start of the member with the lower id, if two import the same rows.
const YIELD_TIME: Duration = Duration::from_millis(200);

/// The requests of imports. They change nothing, so they need no proof of a person.
#[derive(Serialize, Deserialize)]
pub(crate) enum ImportRequest {
    /// Returns which of the events this node has imported or decided.
    Known { flow: String, marks: Vec<EventMark> },
}

impl OlderForm for ImportRequest {}

impl Topic for ImportRequest {
    type Feature = Cluster;
    const NAME: &'static str = "imports";
    const VERSION: u16 = 1;
    const SINCE: u16 = REGIONS_SINCE;
    type Response = KnownEvents;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<KnownEvents, ClusterError> {
        let Self::Known { flow, marks } = self;
        incoming.cluster.check_importer(incoming.runtime, &flow, incoming.from)?;
        Ok(incoming.runtime.windows().known_events(flow, marks).await?)
    }
}

/// The second version of the topic. It adds what only the import of a history needs.
#[derive(Serialize, Deserialize)]
pub(crate) struct HistoryRequest {
    flow: String,
    marks: Vec<EventMark>,
    failed: Vec<u128>,
}

impl OlderForm for HistoryRequest {}

impl Topic for HistoryRequest {
    type Feature = Cluster;
    const NAME: &'static str = ImportRequest::NAME;
    const VERSION: u16 = 2;
    const SINCE: u16 = FATES_SINCE;
    type Response = (KnownEvents, KnownRows);

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Self { flow, marks, failed } = self;
        let windows = incoming.runtime.windows();

        let known = ImportRequest::Known { flow: flow.clone(), marks }.handle(incoming).await?;
        Ok((known, windows.known_rows(flow, failed).await?))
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

        let marks = import.marks();
        let elsewhere = runtime.windows().claim_import(&marks);
        let request = ImportRequest::Known { flow: import.flow.clone(), marks };
        let (mut elsewhere, known) =
            self.ask_importers(runtime, &import.flow, &request, elsewhere).await?;
        elsewhere.known = known;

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
        let marks = import.marks();
        let elsewhere = runtime.windows().claim_import(&marks);
        let request =
            HistoryRequest { flow: import.flow.clone(), marks, failed: import.failed_requests() };
        let (mut elsewhere, responses) =
            self.ask_importers(runtime, &import.flow, &request, elsewhere).await?;

        for (known, rows) in responses {
            elsewhere.known.push(known);
            elsewhere.rows.push(rows);
        }
        Ok(elsewhere)
    }

    /// Sends a request to the other members that serve a flow. A failure ends the claim.
    async fn ask_importers<Request: OlderForm>(
        &self,
        runtime: &Handle,
        flow: &str,
        request: &Request,
        claim: Elsewhere,
    ) -> Result<(Elsewhere, Vec<Request::Response>), ClusterError> {
        let mut others = self.check_importer(runtime, flow, self.node_id())?;
        others.retain(|node_id| *node_id != self.node_id());

        let started = Instant::now();
        let results = join_all(others.iter().map(|node_id| self.request(*node_id, request))).await;

        let mut responses = Vec::new();
        for (node_id, result) in others.into_iter().zip(results) {
            match result {
                Ok(response) => responses.push(response),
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
        Ok((claim, responses))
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
