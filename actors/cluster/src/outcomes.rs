//! Recording of outcomes on the node that holds their decision.
//!
//! An acknowledged outcome is durable, either at its destination or in this node's outbox until the
//! destination is back. Outcomes count once by their id. If a metric reads an outcome, the rows of
//! two nodes have it too.

mod rows;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_config::{Code, Faults};
use verdict_journal::OutcomeState;

pub(crate) use rows::Arrival;

use crate::topic::{Incoming, Senders, TOPICS_VERSION, Topic};
use crate::{Cluster, ClusterError};

/// What became of a reported outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeReceipt {
    /// The client's id.
    pub id: String,
    /// The state of the outcome.
    pub state: ReceiptState,
}

/// State of a reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiptState {
    /// It is recorded.
    Recorded,
    /// It was recorded before.
    Repeated,
    /// Its id belongs to another outcome.
    Conflict,
    /// It waits in the outbox for the node of its decision.
    Pending,
}

impl From<OutcomeState> for ReceiptState {
    fn from(state: OutcomeState) -> Self {
        match state {
            OutcomeState::Recorded => Self::Recorded,
            OutcomeState::Repeated => Self::Repeated,
            OutcomeState::Conflict => Self::Conflict,
        }
    }
}

/// Outcomes for one node, with their positions in the request.
type NodeOutcomes = Vec<(usize, NewOutcomeInput)>;

/// Records outcomes of this node's decisions and of units. `flows` are those that the reporter's
/// key is limited to.
///
/// # Errors
/// An outcome is invalid, or the journal cannot store it.
pub async fn record_here(
    runtime: &Handle,
    flows: Option<&[String]>,
    outcomes: Vec<NewOutcomeInput>,
) -> Result<Vec<OutcomeReceipt>, ClusterError> {
    if let Some(flows) = flows {
        runtime.outcomes().check_outcome_flows(&outcomes, flows).await?;
    }
    let ids: Vec<String> = outcomes.iter().map(|outcome| outcome.id.clone()).collect();
    let states = runtime.outcomes().record_outcomes(outcomes).await?;
    let receipt = |(id, state): (String, OutcomeState)| OutcomeReceipt { id, state: state.into() };
    Ok(ids.into_iter().zip(states).map(receipt).collect())
}

impl Cluster {
    /// Records outcomes on the nodes of their decisions. Returns the receipts in the order of the
    /// request. `flows` are those that the reporter's key is limited to.
    ///
    /// # Errors
    /// An outcome is invalid, or neither its node nor this one can store it.
    pub async fn record_outcomes(
        &self,
        runtime: &Handle,
        flows: Option<&[String]>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        runtime.outcomes().check_outcomes(&outcomes)?;
        self.check_deciding_nodes(runtime, &outcomes)?;
        let placement = self.placement();
        let mut groups: BTreeMap<Option<u64>, NodeOutcomes> = BTreeMap::new();
        for (position, outcome) in outcomes.into_iter().enumerate() {
            let decision = outcome.decision_id.as_deref();
            let owner = decision.and_then(|id| self.deciding_member(&placement, id));
            groups.entry(owner).or_default().push((position, outcome));
        }
        let mut receipts = BTreeMap::new();
        // This node comes last, so that outcomes of units are not recorded if another node refuses.
        for (owner, group) in groups.into_iter().rev() {
            let (positions, outcomes): (Vec<usize>, Vec<_>) = group.into_iter().unzip();
            let recorded = match owner {
                Some(node_id) => self.record_on_node(runtime, node_id, flows, outcomes).await,
                None => self.record_with_rows(runtime, Arrival::Request(flows), outcomes).await,
            };
            let recorded = recorded.map_err(|error| with_request_positions(error, &positions))?;
            receipts.extend(positions.into_iter().zip(recorded));
        }
        Ok(receipts.into_values().collect())
    }

    /// Records outcomes on the node of their decisions. If it is away or earlier outcomes are still
    /// waiting for it, they are stored in this node's outbox. Outcomes of a key that is limited to
    /// flows are rejected then, because only that node can check them.
    async fn record_on_node(
        &self,
        runtime: &Handle,
        node_id: u64,
        flows: Option<&[String]>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        // Below this version, a member may run a program that cannot read the limit.
        let flows = flows.filter(|_| self.log().needs_proof());
        if !self.outbox().waits_for(node_id) {
            match self.send_outcomes(node_id, flows, &outcomes).await {
                // The node may be stopping or its disk may be full, so delivery is tried again
                // later.
                Err(error) if !is_refusal(&error) && error.code != Code::Overloaded => {
                    tracing::debug!(node_id, %error, "outcomes wait for their node");
                }
                recorded => return recorded,
            }
        }
        if flows.is_some() {
            let detail =
                format!("Node {node_id} made the decision and is away. Send the outcome again.");
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        self.store_pending(runtime, node_id, outcomes).await
    }

    /// Sends outcomes to the node of their decisions.
    ///
    /// # Errors
    /// A refusal ([`is_refusal`]) if the node rejects them. After any other error, it may take them
    /// later.
    pub(crate) async fn send_outcomes(
        &self,
        node_id: u64,
        flows: Option<&[String]>,
        outcomes: &[NewOutcomeInput],
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        let (flows, outcomes) = (flows.map(<[String]>::to_vec), outcomes.to_vec());
        self.request(node_id, &OutcomeRequest::Record { flows, outcomes }).await
    }
}

/// Returns whether a node rejected outcomes, so that waiting would not help.
pub(crate) const fn is_refusal(error: &ClusterError) -> bool {
    matches!(error.code, Code::OutcomeInvalid | Code::UnitFull | Code::RowsFull)
}

/// Converts fault positions from a part of the request to the whole request.
fn with_request_positions(mut error: ClusterError, positions: &[usize]) -> ClusterError {
    let whole_path = |path: &str| {
        let (number, rest) = path.strip_prefix("outcomes[")?.split_once(']')?;
        let position = positions.get(number.parse::<usize>().ok()?)?;
        Some(format!("outcomes[{position}]{rest}"))
    };
    let faults: &mut Faults = &mut error.faults;
    for fault in faults {
        if let Some(path) = whole_path(&fault.path) {
            fault.path = path;
        }
    }
    error
}

/// The requests about outcomes. The response has a receipt for each outcome.
#[derive(Clone, Serialize, Deserialize)]
pub enum OutcomeRequest {
    /// Records outcomes of decisions that the called node made.
    Record {
        /// The flows that the reporter's key is limited to.
        flows: Option<Vec<String>>,
        /// The outcomes.
        #[serde(with = "crate::wire::as_json")]
        outcomes: Vec<NewOutcomeInput>,
    },
    /// Records acknowledged outcomes in spite of the limits of rows. It follows a refusal for such
    /// a limit, so no program from before experiments receives it.
    RecordAcknowledged(#[serde(with = "crate::wire::as_json")] Vec<NewOutcomeInput>),
}

impl Topic for OutcomeRequest {
    const NAME: &'static str = "outcomes";
    const VERSION: u16 = 1;
    const SINCE: u16 = TOPICS_VERSION;
    type Response = Vec<OutcomeReceipt>;

    fn senders(&self) -> Senders {
        match self {
            Self::Record { .. } | Self::RecordAcknowledged(_) => Senders::Members,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let (arrival, outcomes) = match self {
            Self::Record { ref flows, outcomes } => (Arrival::Request(flows.as_deref()), outcomes),
            Self::RecordAcknowledged(outcomes) => (Arrival::Outbox, outcomes),
        };
        incoming.cluster.record_with_rows(incoming.runtime, arrival, outcomes).await
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::Fault;

    use super::*;

    #[test]
    fn faults_name_positions_in_the_whole_request() {
        let code = Code::OutcomeInvalid;
        let fault = |path: &str| Fault::new(code, path, "wrong");
        let faults = vec![fault("outcomes[1].id"), fault("outcomes[9]"), fault("other")];
        let error = ClusterError { faults, ..ClusterError::new(code, "", false) };
        let paths = with_request_positions(error, &[4, 7]).faults.into_iter().map(|f| f.path);
        assert_eq!(paths.collect::<Vec<_>>(), ["outcomes[7].id", "outcomes[9]", "other"]);
    }

    #[test]
    fn receipts_keep_their_json() {
        let receipt = OutcomeReceipt { id: "a".to_owned(), state: ReceiptState::Repeated };
        let json = serde_json::to_string(&receipt).unwrap();
        assert_eq!(json, r#"{"id":"a","state":"repeated"}"#);
    }
}
