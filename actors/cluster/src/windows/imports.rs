//! Imports of past events. The node that receives them stores them, and the exchange spreads the
//! counts. It first asks the other members which events they have, so that each counts once.

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::{EventImport, EventMark, Handle, ImportResult, KnownEvents};
use verdict_config::Code;
use verdict_consensus::REGIONS_SINCE;

use crate::topic::{Incoming, OlderForm, Senders, Topic};
use crate::{Cluster, ClusterError};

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
        let known = self.known_elsewhere(runtime, &import.flow, import.marks()).await?;
        Ok(runtime.windows().import_events(import, known).await?)
    }

    /// Returns which of some events or decisions each other member has.
    ///
    /// # Errors
    /// This node does not serve the flow, or a member that serves it does not respond.
    pub async fn known_elsewhere(
        &self,
        runtime: &Handle,
        flow: &str,
        marks: Vec<EventMark>,
    ) -> Result<Vec<KnownEvents>, ClusterError> {
        let mut others = self.check_importer(runtime, flow, self.node_id())?;
        others.retain(|node_id| *node_id != self.node_id());
        let request = &ImportRequest::Known { flow: flow.to_owned(), marks };
        let ask = |node_id| async move {
            self.request(node_id, request).await.map_err(|error| {
                if error.code == Code::RequestInvalid {
                    return error;
                }
                let detail = format!(
                    "node {node_id} may have some of these events, and cannot be asked: {}. Import \
                     again when it is back or removed",
                    error.detail
                );
                ClusterError { detail, ..error }
            })
        };
        join_all(others.into_iter().map(ask)).await.into_iter().collect()
    }
}
