//! The topic `retries`: the first decision of a request that a client has repeated at another node.

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use verdict_actors::DecisionResponse;
use verdict_actors::observation::Durations;
use verdict_actors::placement::regions_of_flow;
use verdict_actors::retries::{FirstDecisions, FirstResponse, Retry};
use verdict_config::Code;
use verdict_config::definition::Outcome;
use verdict_consensus::{Log, PeerChannel};
use verdict_supervision::spawn;

use crate::topic::{Incoming, Senders, Topic};
use crate::windows::links::task_error;
use crate::{Cluster, ClusterError};

/// The requests of the topic `retries`.
#[derive(Serialize, Deserialize)]
pub(crate) enum RetryRequest {
    /// Asks for the response that the client of the first request got.
    First(Retry),
}

/// A [`FirstResponse`] between nodes.
#[derive(Serialize, Deserialize)]
pub(crate) enum RetryResponse {
    Found { decision_id: String, revision: u64, outcome: Outcome, json: Vec<u8> },
    Conflict,
    Unknown,
}

impl Topic for RetryRequest {
    type Feature = Cluster;
    const NAME: &'static str = "retries";
    // A client waits, so the response must not queue behind the pages of a backlog.
    const CHANNEL: PeerChannel = PeerChannel::Exact;
    type Response = RetryResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<RetryResponse, ClusterError> {
        let (Self::First(retry), Incoming { from, cluster, runtime }) = (self, incoming);
        let regions = regions_of_flow(&cluster.log().catalogue(), &retry.flow);
        if !regions.is_some_and(|regions| cluster.placement().may_receive(&regions, from)) {
            let detail = format!("node {from} is in no region of the flow");
            return Err(ClusterError::new(Code::WrongRegion, detail, false));
        }
        let runtime = runtime.clone();
        let reading = async move { runtime.windows().first_response(&retry).await };
        Ok(
            match spawn::task_on(&cluster.inner.windows.threads, "windows", reading)
                .await
                .map_err(task_error)??
            {
                FirstResponse::Found(first) => RetryResponse::Found {
                    decision_id: first.decision_id.to_string(),
                    revision: first.revision,
                    outcome: first.outcome,
                    json: first.json,
                },
                FirstResponse::Conflict => RetryResponse::Conflict,
                FirstResponse::Unknown => RetryResponse::Unknown,
            },
        )
    }
}

impl FirstDecisions for Cluster {
    fn fetch(&self, node_id: u64, retry: Retry) -> BoxFuture<'_, Result<FirstResponse, String>> {
        Box::pin(async move {
            let response = self.request(node_id, &RetryRequest::First(retry)).await;
            Ok(match response.map_err(|error| error.detail)? {
                RetryResponse::Found { decision_id, revision, outcome, json } => {
                    FirstResponse::Found(Box::new(DecisionResponse {
                        decision_id: decision_id.into(),
                        revision,
                        outcome,
                        json,
                        repeated: true,
                        durations: Durations::default(),
                    }))
                }
                RetryResponse::Conflict => FirstResponse::Conflict,
                RetryResponse::Unknown => FirstResponse::Unknown,
            })
        })
    }
}
