//! Reading of decisions. The id of a decision names the node that made it, and only that node has
//! its record.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_actors::placement::Placement;
use verdict_actors::{Explained, Handle, ReplayReport};
use verdict_api::{self as api, ExplainedDecision, ReplayedDecision};
use verdict_config::Code;
use verdict_consensus::{EXPERIMENTS_SINCE, Log, Proof};
use verdict_decisions::ExplainOptions;

use crate::order_format::{DecisionRead, Order};
use crate::orders::{invalid_proof, with_local_times};
use crate::topic::{Incoming, Senders, TOPICS_VERSION, Topic};
use crate::{Cluster, ClusterError};

/// Reads a decision made by this node, as JSON.
///
/// # Errors
/// The decision is unknown, its unit was erased, or it cannot be replayed.
pub async fn read_here(
    runtime: &Handle,
    id: &str,
    read: DecisionRead,
) -> Result<Vec<u8>, ClusterError> {
    let body = match read {
        DecisionRead::Explain { sees_sensitive } => {
            let options = ExplainOptions { may_see_sensitive: sees_sensitive };
            serde_json::to_vec(&explained_decision(runtime.records().explain(id, options).await?))
        }
        DecisionRead::Replay { recompute } => {
            let ReplayReport { revision, replayed } =
                runtime.records().replay(id, recompute).await?;
            serde_json::to_vec(&ReplayedDecision { revision, replayed })
        }
        DecisionRead::Exposure { sees_sensitive } => {
            serde_json::to_vec(&runtime.experiments().exposure(id, sees_sensitive).await?)
        }
    };
    body.map_err(|_| ClusterError::new(Code::Internal, Code::Internal.advice(), false))
}

/// Returns an explained decision as clients receive it.
fn explained_decision(explained: Explained) -> ExplainedDecision {
    let Explained { decision, explanation, models, observed } = explained;
    let models = models.into_iter().map(|model| api::ModelContributions {
        model: model.model.to_string(),
        stage: model.stage.to_string(),
        engine: Some(model.engine.to_string()),
        label: model.label.map(|label| label.to_string()),
        contributions: model.contributions,
        unavailable: model.unavailable,
    });
    ExplainedDecision {
        decision: match decision {
            Json::Object(decision) => decision,
            _ => Map::new(),
        },
        explanation,
        models: models.collect(),
        observed: observed.into_iter().filter_map(|one| serde_json::from_value(one).ok()).collect(),
    }
}

impl Cluster {
    /// Returns the member that made a decision, or `None` if it is this node or no member.
    pub(crate) fn deciding_member(&self, placement: &Placement, id: &str) -> Option<u64> {
        let owner = placement.owner_of_decision(id.parse().ok()?);
        owner.filter(|node_id| *node_id != self.node_id())
    }

    /// Reads a decision, on this node or on the member that made it, as JSON.
    ///
    /// # Errors
    /// Those of [`read_here`]; the member cannot be reached, or the person may not read it.
    pub async fn read_decision(
        &self,
        runtime: &Handle,
        proof: Option<&Proof>,
        id: &str,
        read: DecisionRead,
    ) -> Result<Vec<u8>, ClusterError> {
        // Older programs have no exposure records, and cannot decode a request for one.
        let may_forward = !matches!(read, DecisionRead::Exposure { .. })
            || self.log().command_version() >= EXPERIMENTS_SINCE;
        let Some(node_id) = self.deciding_member(&self.placement(), id).filter(|_| may_forward)
        else {
            return read_here(runtime, id, read).await;
        };
        let request = self.request_to_read(runtime, proof, id, read).await?;
        let response = self.request(node_id, &request).await;
        response.map_err(|error| from_deciding_node(node_id, error))
    }

    /// Builds the request to the node that made a decision. Once reading needs proof, a voter signs
    /// it.
    async fn request_to_read(
        &self,
        runtime: &Handle,
        proof: Option<&Proof>,
        id: &str,
        read: DecisionRead,
    ) -> Result<DecisionRequest, ClusterError> {
        let id = id.to_owned();
        if !self.log().needs_proof() {
            return Ok(DecisionRequest::ReadUnsigned { id, read });
        }
        let order = Order::ReadDecision { id, read, reader: self.node_id(), expires_ms: 0 };
        let sealed = self.request_signature(with_local_times(runtime, order), proof).await?;
        Ok(DecisionRequest::Read { sealed })
    }

    /// Reads a decision for another node. Until this node has fetched its pending erasures, it
    /// returns nothing.
    async fn read_for_peer(
        &self,
        runtime: &Handle,
        id: &str,
        read: DecisionRead,
    ) -> Result<Vec<u8>, ClusterError> {
        if !self.may_read() {
            let detail = "The node is starting. Try again.";
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        read_here(runtime, id, read).await
    }
}

/// Adds the deciding node to an error about that node. An error about the decision stays as it is,
/// so that all nodes give the same response.
fn from_deciding_node(node_id: u64, error: ClusterError) -> ClusterError {
    match error.code {
        Code::PeerUnreachable
        | Code::PeerTopicUnknown
        | Code::PeerMessageInvalid
        | Code::MembershipRefused
        | Code::ProofMissing
        | Code::ProofInvalid => {
            let detail = format!("Node {node_id} made it: {}.", error.detail.trim_end_matches('.'));
            ClusterError { detail, ..error }
        }
        _ => error,
    }
}

/// The requests for a decision of the called node. The response is the explanation or the replay,
/// as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub enum DecisionRequest {
    /// Reads a decision by an order that a voter signed.
    Read {
        /// The signed order.
        sealed: Vec<u8>,
    },
    /// Reads a decision without an order.
    ReadUnsigned {
        /// The decision's id.
        id: String,
        /// The requested view.
        read: DecisionRead,
    },
}

impl Topic for DecisionRequest {
    const NAME: &'static str = "decisions";
    const VERSION: u16 = 1;
    const SINCE: u16 = TOPICS_VERSION;
    type Response = Vec<u8>;

    fn senders(&self) -> Senders {
        match self {
            Self::Read { .. } => Senders::Members,
            Self::ReadUnsigned { .. } => Senders::MembersUntilProofsApply,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let (id, read) = match self {
            Self::Read { sealed } => match cluster.read_order(from, &sealed)? {
                Order::ReadDecision { id, read, .. } => (id, read),
                Order::EraseUnit { .. } | Order::ExportExperiment { .. } => {
                    return Err(invalid_proof("the order is not one to read"));
                }
            },
            Self::ReadUnsigned { id, read } => (id, read),
        };
        runtime.regions().check_record_receiver(&id, from).await?;
        cluster.read_for_peer(runtime, &id, read).await
    }
}
