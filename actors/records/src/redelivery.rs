//! The search for requests that a queue delivers again: the topic `redelivery`.
//!
//! Nodes remember a `request_id` for a day at most, and Kafka keeps a message for a week. So a batch of
//! old messages first asks every journal that may have the flow.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::observation::Durations;
use verdict_actors::retries::Retry;
use verdict_actors::{DecisionResponse, Handle};
use verdict_cluster::ClusterError;
use verdict_cluster::reading::AskPart;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::definition::Outcome;

use crate::Records;
use crate::handle::Incoming;

/// Requests with their positions in a batch. Only who knows a body gets its decision.
#[derive(Serialize, Deserialize)]
pub(crate) struct RedeliveryRequest(Vec<(usize, Retry)>);

#[derive(Serialize, Deserialize)]
pub(crate) struct FirstDecision {
    position: usize,
    decision_id: String,
    revision: u64,
    outcome: Outcome,
    json: Vec<u8>,
}

impl Topic for RedeliveryRequest {
    type Feature = Records;
    const NAME: &'static str = "redelivery";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Vec<FirstDecision>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let found = incoming.runtime.find_redelivered(self.0).await?;
        let decisions = found.into_iter().map(|(position, response)| FirstDecision {
            position,
            decision_id: response.decision_id.to_string(),
            revision: response.revision,
            outcome: response.outcome,
            json: response.json,
        });
        Ok(decisions.collect())
    }
}

/// The requests of a batch that have a decision already.
#[derive(Default)]
pub struct Redelivered {
    /// The first responses, by position.
    pub responses: BTreeMap<usize, DecisionResponse>,
    /// Whether a journal did not respond, so that other requests may have one too.
    pub is_incomplete: bool,
}

impl Redelivered {
    /// Adds a decision. Of two for one request, the earlier one counts.
    fn add(&mut self, first: FirstDecision) {
        let FirstDecision { position, decision_id, revision, outcome, json } = first;
        if self.responses.get(&position).is_some_and(|known| *known.decision_id < *decision_id) {
            return;
        }

        let response = DecisionResponse {
            decision_id: decision_id.into(),
            revision,
            outcome,
            json,
            repeated: true,
            durations: Durations::default(),
        };
        self.responses.insert(position, response);
    }
}

impl Records {
    /// Searches the journals of some regions. Each has `timeout` for its response.
    pub async fn find_redelivered(
        &self,
        runtime: &Handle,
        regions: &[String],
        requests: &[(usize, Retry)],
        timeout: Duration,
    ) -> Redelivered {
        let mut asking = Vec::new();
        for part in self.record_parts(runtime, regions).await {
            let request = RedeliveryRequest(requests.to_vec());
            asking.push(tokio::time::timeout(timeout, self.ask_part(runtime, part, request)));
        }

        let mut found = Redelivered::default();
        for response in join_all(asking).await {
            match response {
                Ok(Ok(decisions)) => decisions.into_iter().for_each(|first| found.add(first)),
                _ => found.is_incomplete = true,
            }
        }
        found
    }
}
