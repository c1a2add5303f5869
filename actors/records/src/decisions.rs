//! Reading of decisions. The id of a decision names the node that made it. If that node is away or
//! lacks the record, a copy or an inherited journal may have it.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_actors::journals::JournalInfo;
use verdict_actors::placement::Placement;
use verdict_actors::{Explained, Handle, ReplayReport};
use verdict_api::{self as api, ExplainedDecision, ReplayedDecision};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::{Source, listings};
use verdict_cluster::order_format::{DecisionRead, Order};
use verdict_cluster::orders::{invalid_proof, with_local_times};
use verdict_cluster::reading::{AskPart, Part, candidates, open_journal};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::Proof;
use verdict_decisions::ExplainOptions;
use verdict_journal::{DecisionId, JournalRole};

use crate::Records;
use crate::handle::Incoming;

/// Reads a decision from the journals that this node writes, as JSON.
///
/// # Errors
/// The decision is unknown, its unit was erased, or it cannot be replayed.
pub async fn read_here(
    runtime: &Handle,
    id: &str,
    read: DecisionRead,
) -> Result<Vec<u8>, ClusterError> {
    let mut body = read_record(runtime, id, read).await;
    for journal in runtime.journals().owned().into_iter().skip(1) {
        if body.as_ref().is_err_and(|error| error.code == Code::DecisionNotFound) {
            body = read_record(&runtime.journals().open(journal.id()).await?, id, read).await;
        }
    }
    body
}

async fn read_record(
    runtime: &Handle,
    id: &str,
    read: DecisionRead,
) -> Result<Vec<u8>, ClusterError> {
    let body = match read {
        DecisionRead::Explain { sees_sensitive } => {
            let options = ExplainOptions { may_see_sensitive: sees_sensitive };
            serde_json::to_vec(&explained_decision(runtime.records().explain(id, options).await?))
        }
        DecisionRead::Summary { sees_sensitive } => {
            serde_json::to_vec(&runtime.records().summary(id.to_owned(), sees_sensitive).await?)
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
    let Explained { decision, explanation, models, observed, double_of, unit_alias, aliases } =
        explained;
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
        double_of,
        unit_alias,
        aliases,
    }
}

impl Records {
    /// Returns the member that made a decision, or `None` if it is this node or no member.
    pub(crate) fn deciding_member(&self, placement: &Placement, id: &str) -> Option<u64> {
        let owner = placement.owner_of_decision(id.parse().ok()?);
        owner.filter(|node_id| *node_id != self.node_id())
    }

    /// Reads a decision as JSON, at the member that made it or else from another journal of its node.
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
        let named = self.deciding_member(&self.placement(), id);
        let named = named.unwrap_or_else(|| self.node_id());
        let first = if self.is_known_away(named).await {
            Err(away_error(named))
        } else {
            self.read_part(runtime, proof, Part::Member(named), id, read).await
        };
        let node = id.parse().ok().map(DecisionId::node);
        let (mut failure, node) = match (first, node) {
            (Err(error), Some(node))
                if is_away(&error) || is_absent(&error) || is_corrupted(&error) =>
            {
                (error, node)
            }
            (response, _) => return response,
        };
        let away = Some(named).filter(|_| is_away(&failure));
        let sources = self.sources_without(runtime, away).await;
        for source in candidates(&sources, node).collect::<Vec<_>>() {
            match self.read_part(runtime, proof, Part::Other(source), id, read).await {
                Err(error) if is_absent(&error) => {}
                // Another journal may still have the record.
                Err(error) if is_corrupted(&error) => failure = error,
                Err(error) if error.retryable || error.code == Code::RequestInvalid => {
                    failure = ClusterError::new(Code::PeerUnreachable, error.detail, true);
                }
                response => return response,
            }
        }
        let is_lacking = |it: &Source| {
            it.role != JournalRole::Copy && !it.is_complete && it.journal.node() == node
        };
        let lacking = sources.found.iter().copied().find(is_lacking);
        if is_corrupted(&failure) || lacking.is_some() {
            for copy in self.copies_of(runtime, node).await {
                match self.read_part(runtime, proof, Part::Other(copy), id, read).await {
                    Err(error) if error.code != Code::UnitErased => {}
                    response => return response,
                }
            }
        }
        if let Some(Source { member, .. }) = lacking.filter(|_| is_absent(&failure)) {
            let detail = format!("Node {member} waits for the repair of its journal. Try again.");
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        let silent = self.silent_keeper(&sources, node).filter(|_| is_absent(&failure));
        Err(silent.map_or(failure, away_error))
    }

    /// Returns the copies of a node's journals, also of those whose owner responds.
    async fn copies_of(&self, runtime: &Handle, node: u16) -> Vec<Source> {
        let mut copies = Vec::new();
        for (member, listing) in listings(Some(self), runtime).await {
            for info in listing.into_iter().flat_map(|it| it.journals) {
                let JournalInfo { id: journal, role, owner, is_complete, .. } = info;
                if role == JournalRole::Copy && journal.node() == node {
                    copies.push(Source { journal, member, role, owner, is_complete });
                }
            }
        }
        copies
    }

    async fn read_part(
        &self,
        runtime: &Handle,
        proof: Option<&Proof>,
        part: Part,
        id: &str,
        read: DecisionRead,
    ) -> Result<Vec<u8>, ClusterError> {
        if part.member() != self.node_id() {
            let request = self.request_to_read(runtime, proof, id, read).await?;
            let response = self.ask_part(runtime, part, request).await;
            return response.map_err(|error| from_deciding_node(part.member(), error));
        }
        let Part::Other(source) = part else { return read_record(runtime, id, read).await };
        read_record(&open_journal(Some(self), runtime, source.journal).await?, id, read).await
    }

    /// Builds the request to the node that made a decision. A voter signs it.
    async fn request_to_read(
        &self,
        runtime: &Handle,
        proof: Option<&Proof>,
        id: &str,
        read: DecisionRead,
    ) -> Result<DecisionRequest, ClusterError> {
        let id = id.to_owned();
        let order = Order::ReadDecision { id, read, reader: self.node_id(), expires_ms: 0 };
        let sealed = self.request_signature(with_local_times(runtime, order), proof).await?;
        Ok(DecisionRequest { sealed })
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
        read_record(runtime, id, read).await
    }
}

const fn is_away(error: &ClusterError) -> bool {
    matches!(error.code, Code::PeerUnreachable | Code::Draining)
}

const fn is_absent(error: &ClusterError) -> bool {
    matches!(error.code, Code::DecisionNotFound)
}

const fn is_corrupted(error: &ClusterError) -> bool {
    matches!(error.code, Code::StateDamaged | Code::StorageFailed)
}

fn away_error(node_id: u64) -> ClusterError {
    let detail = format!("Node {node_id} is away, and no other member has the record. Try again.");
    ClusterError::new(Code::PeerUnreachable, detail, true)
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
            let detail =
                format!("Node {node_id} has the record: {}.", error.detail.trim_end_matches('.'));
            ClusterError { detail, ..error }
        }
        _ => error,
    }
}

/// The request for a decision of the called node. The response is the explanation or the replay,
/// as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub struct DecisionRequest {
    /// The order that a voter signed.
    pub sealed: Vec<u8>,
}

impl Topic for DecisionRequest {
    type Feature = Records;
    const NAME: &'static str = "decisions";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Vec<u8>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let Order::ReadDecision { id, read, .. } = cluster.read_order(from, &self.sealed)? else {
            return Err(invalid_proof("the order is not one to read"));
        };

        runtime.regions().check_record_receiver(&id, from).await?;
        cluster.read_for_peer(runtime, &id, read).await
    }
}
