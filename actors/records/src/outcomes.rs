//! Recording of outcomes on the node that holds their decision.
//!
//! An acknowledged outcome is on two disks if another member can be reached: in a journal and its
//! copy, or in two outboxes until the journal's owner is back. Outcomes count once by their id. If a
//! metric reads an outcome, the rows of two nodes have it too.

mod doubles;
mod own_ids;
mod partial;
mod routing;
mod rows;

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use verdict_actors::outbox::OutboxEntry;
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::{Code, Faults};
use verdict_journal::{JournalRole, OutcomeState};

pub(crate) use own_ids::IdRequest;
pub use own_ids::resolve_ids;
pub use partial::{ItemResult, record_each};
pub(crate) use rows::Arrival;

use crate::Records;
use crate::handle::Incoming;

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

type Receipts = Result<Vec<OutcomeReceipt>, ClusterError>;

/// Records outcomes in groups with one destination each, and returns the receipts in their order.
/// Those without a destination come last, so that outcomes of units are not recorded after a refusal.
async fn record_in_groups<'a, T: Copy + PartialEq>(
    outcomes: Vec<NewOutcomeInput>,
    destination_of: impl Fn(&NewOutcomeInput) -> Option<T>,
    record: impl Fn(Option<T>, Vec<NewOutcomeInput>) -> BoxFuture<'a, Receipts>,
) -> Receipts {
    let mut groups: Vec<(Option<T>, Vec<usize>, Vec<NewOutcomeInput>)> = Vec::new();
    for (position, outcome) in outcomes.into_iter().enumerate() {
        let destination = destination_of(&outcome);
        match groups.iter_mut().find(|group| group.0 == destination) {
            Some((_, positions, outcomes)) => {
                positions.push(position);
                outcomes.push(outcome);
            }
            None => groups.push((destination, vec![position], vec![outcome])),
        }
    }
    groups.sort_by_key(|group| group.0.is_none());
    let mut receipts = BTreeMap::new();
    for (destination, positions, outcomes) in groups {
        let recorded = record(destination, outcomes).await;
        let recorded = recorded.map_err(|error| with_request_positions(error, &positions))?;
        receipts.extend(positions.into_iter().zip(recorded));
    }
    Ok(receipts.into_values().collect())
}

/// Checks and records the outcomes of a request, with or without a cluster. `flows` are those that
/// the reporter's key is limited to.
///
/// # Errors
/// Those of [`Records::record_outcomes`].
pub async fn record_all(
    cluster: Option<&Records>,
    runtime: &Handle,
    flows: Option<&[String]>,
    outcomes: Vec<NewOutcomeInput>,
) -> Result<Vec<OutcomeReceipt>, ClusterError> {
    if let Some(cluster) = cluster {
        return cluster.record_outcomes(runtime, flows, outcomes).await;
    }
    runtime.outcomes().check_outcomes(&outcomes)?;
    record_here(runtime, flows, outcomes).await
}

/// Records outcomes on a node without a cluster, each in the journal of its decision. `flows` are
/// those that the reporter's key is limited to.
///
/// # Errors
/// An outcome is invalid, or the journal cannot store it.
pub async fn record_here(
    runtime: &Handle,
    flows: Option<&[String]>,
    outcomes: Vec<NewOutcomeInput>,
) -> Result<Vec<OutcomeReceipt>, ClusterError> {
    let mut inherited = Vec::new();
    for journal in runtime.journals().owned().into_iter().skip(1) {
        let opened = runtime.journals().open(journal.id()).await?;
        inherited.push((opened.outcomes().absent_decisions(&outcomes).await?, opened));
    }
    let journal_of = |outcome: &NewOutcomeInput| {
        let id = outcome.decision()?.0;
        inherited.iter().position(|(absent, _)| absent.binary_search(&id).is_err())
    };
    record_in_groups(outcomes, journal_of, |journal, outcomes| {
        Box::pin(record_in_journal(journal.map_or(runtime, |at| &inherited[at].1), flows, outcomes))
    })
    .await
}

async fn record_in_journal(
    runtime: &Handle,
    flows: Option<&[String]>,
    outcomes: Vec<NewOutcomeInput>,
) -> Receipts {
    if let Some(flows) = flows {
        runtime.outcomes().check_outcome_flows(&outcomes, flows).await?;
    }
    let ids: Vec<String> = outcomes.iter().map(|outcome| outcome.id.clone()).collect();
    let states = runtime.outcomes().record_outcomes(outcomes).await?;
    let receipt = |(id, state): (String, OutcomeState)| OutcomeReceipt { id, state: state.into() };
    Ok(ids.into_iter().zip(states).map(receipt).collect())
}

impl Records {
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
        self.check_deciding_nodes(runtime, &outcomes).await?;
        let placement = self.placement();
        let member_of = |outcome: &NewOutcomeInput| {
            self.deciding_member(&placement, outcome.decision_id.as_deref()?)
        };
        record_in_groups(outcomes, member_of, |member, outcomes| match member {
            Some(node_id) => Box::pin(self.record_on_node(runtime, node_id, flows, outcomes)),
            None => Box::pin(self.record_routed(runtime, Arrival::Request(flows), outcomes, None)),
        })
        .await
    }

    /// Records outcomes on the node of their decisions, unless it is away or earlier outcomes are
    /// still waiting for it.
    async fn record_on_node(
        &self,
        runtime: &Handle,
        node_id: u64,
        flows: Option<&[String]>,
        outcomes: Vec<NewOutcomeInput>,
    ) -> Result<Vec<OutcomeReceipt>, ClusterError> {
        if !self.outbox().waits_for(node_id) && !self.is_known_away(node_id).await {
            match self.send_outcomes(node_id, flows, &outcomes).await {
                // The node may be stopping or its disk may be full, so delivery is tried again
                // later.
                Err(error) if !is_refusal(&error) && error.code != Code::Overloaded => {
                    tracing::debug!(node_id, %error, "outcomes wait for their node");
                }
                recorded => return recorded,
            }
        }
        self.record_routed(runtime, Arrival::Request(flows), outcomes, Some(node_id)).await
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
        self.request(node_id, &OutcomeRequest::of(Arrival::Request(flows), outcomes.to_vec())).await
    }
}

/// Returns whether a node rejected outcomes, so that waiting would not help.
pub const fn is_refusal(error: &ClusterError) -> bool {
    matches!(error.code, Code::OutcomeInvalid | Code::UnitFull | Code::RowsFull)
}

/// Returns the position of the outcome that the path of a fault names, and the rest of the path.
fn split_position(path: &str) -> Option<(usize, &str)> {
    let (number, rest) = path.strip_prefix("outcomes[")?.split_once(']')?;
    Some((number.parse().ok()?, rest))
}

/// Converts fault positions from a part of the request to the whole request.
fn with_request_positions(mut error: ClusterError, positions: &[usize]) -> ClusterError {
    let whole_path = |path: &str| {
        let (in_part, rest) = split_position(path)?;
        let position = positions.get(in_part)?;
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
        #[serde(with = "verdict_cluster::wire::as_json")]
        outcomes: Vec<NewOutcomeInput>,
    },
    /// Records acknowledged outcomes in spite of the limits of rows.
    RecordAcknowledged(#[serde(with = "verdict_cluster::wire::as_json")] Vec<NewOutcomeInput>),
    /// Compares outcomes with a copy, and stores nothing.
    Check {
        /// The flows that the reporter's key is limited to.
        flows: Option<Vec<String>>,
        /// The outcomes.
        #[serde(with = "verdict_cluster::wire::as_json")]
        outcomes: Vec<NewOutcomeInput>,
    },
    /// Stores outcomes in the called node's outbox, without receipts.
    Keep {
        /// The node for which they wait.
        node_id: u64,
        /// The outcomes.
        #[serde(with = "verdict_cluster::wire::as_json")]
        outcomes: Vec<NewOutcomeInput>,
    },
}

impl OutcomeRequest {
    fn of(arrival: Arrival<'_>, outcomes: Vec<NewOutcomeInput>) -> Self {
        match arrival {
            Arrival::Request(flows) => Self::Record { flows: flows.map(<[_]>::to_vec), outcomes },
            Arrival::Outbox => Self::RecordAcknowledged(outcomes),
        }
    }
}

impl Topic for OutcomeRequest {
    type Feature = Records;
    const NAME: &'static str = "outcomes";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Vec<OutcomeReceipt>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { cluster, runtime, .. } = incoming;
        let (arrival, outcomes) = match self {
            Self::Record { ref flows, outcomes } => (Arrival::Request(flows.as_deref()), outcomes),
            Self::RecordAcknowledged(outcomes) => (Arrival::Outbox, outcomes),
            Self::Check { flows, outcomes } => {
                return cluster.check_at_copy(runtime, flows.as_deref(), outcomes).await;
            }
            Self::Keep { node_id, .. } if node_id == cluster.node_id() => {
                return Err(ClusterError::refused("no outcome waits for this node itself"));
            }
            Self::Keep { node_id, outcomes } => {
                let entries = outcomes.into_iter().map(OutboxEntry::Outcome).collect();
                return cluster.store_for(vec![node_id], entries).await.map(|()| Vec::new());
            }
        };
        if runtime.journals().current().role() == JournalRole::Copy {
            return Err(ClusterError::refused("a copy records no outcome"));
        }
        cluster.record_routed(runtime, arrival, outcomes, None).await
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
