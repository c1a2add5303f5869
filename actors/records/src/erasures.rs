//! Erasure of a unit on every node.
//!
//! If some nodes are away, an erasure is acknowledged once a majority of the members of each region
//! will make sure that they perform it. So a node that starts learns of it within its own region. An
//! erasure can be repeated.

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::outbox::OutboxEntry;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::Order;
use verdict_cluster::orders::{invalid_proof, with_local_times};
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, holds};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Log;

use crate::Records;
use crate::erasure::Erasure;
use crate::handle::Incoming;

/// Result of an erasure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasureResult {
    /// Whether a journal had a key or a decision of the unit. Rows of tables do not count.
    pub found: bool,
    /// Members that are away.
    pub pending: Vec<u64>,
}

/// Responses of the other members to an erasure.
#[derive(Default)]
struct ErasureTally {
    found: bool,
    reached: Vec<u64>,
    pending: Vec<u64>,
    failure: Option<String>,
    /// A member that keeps data of the unit, because its last erasure has a later date.
    ahead: Option<u64>,
}

impl Records {
    /// Destroys a unit's key on every reachable node. For the others, a majority in each region
    /// stores the erasure, so that the loss of one node does not lose it.
    ///
    /// Call [`holds::check_erasure`] first. A voter signs the order before anything is erased.
    ///
    /// # Errors
    /// The person may not erase units, the unit has a hold, the journal failed, or too few members know
    /// of the erasure.
    pub async fn erase_unit(
        &self,
        runtime: &Handle,
        caller: &Caller,
        unit: &str,
    ) -> Result<ErasureResult, ClusterError> {
        self.check_legal_retention(runtime, unit).await?;
        let order = Order::EraseUnit { unit: unit.to_owned(), issued_ms: 0 };
        let sealed =
            self.request_signature(with_local_times(runtime, order), caller.proof()).await?;
        // The entry comes first, because an erasure that fails half-way has still destroyed keys.
        let subject = format!("unit/{}", holds::unit_hash(runtime, unit).unwrap_or_default());
        record_access(Some(self), runtime, caller, Access::Erasure { subject }).await?;
        let found_here = self.erase_with_notes(runtime, (unit, None)).await?;
        let placement = self.placement();
        let owners = placement.owners_of_unit(unit);
        let request = ErasureRequest::Erase { sealed: sealed.clone() };
        let others = owners.iter().copied().filter(|node_id| *node_id != self.node_id()).collect();
        let responses = self.erase_on_nodes(others, &request).await;
        let ErasureTally { found, reached, pending, failure, ahead } = responses;
        if let Some(node_id) = ahead {
            let detail = format!(
                "Node {node_id} still has data of the unit, because its last erasure there has a later date. \
                 Send the erasure to that node, and check the nodes' clocks."
            );
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }

        let result = ErasureResult { found: found_here | found, pending };
        if result.pending.is_empty() {
            return Ok(result);
        }
        let keepers = self.store_erasure(unit, sealed, &reached, &result.pending).await?;
        let short = placement.regions_without_majority(&keepers);
        let Some((region, count, members)) = short.first() else { return Ok(result) };
        let place =
            if placement.regions().len() > 1 { format!(" in {region}") } else { String::new() };
        let unconfirmed: Vec<_> =
            owners.iter().filter(|node_id| !keepers.contains(node_id)).collect();
        let detail = format!(
            "{} Only {count} of {members} members{place} know of the erasure. \
             The nodes {unconfirmed:?} have not confirmed it. Send it again.",
            failure.unwrap_or_default()
        );
        Err(ClusterError::new(Code::PeerUnreachable, detail, true))
    }

    async fn erase_on_nodes(&self, nodes: Vec<u64>, request: &ErasureRequest) -> ErasureTally {
        let requests =
            nodes.into_iter().map(|id| async move { (id, self.request(id, request).await) });
        let mut responses = ErasureTally::default();
        for (node_id, response) in join_all(requests).await {
            match response {
                Ok(ErasureResponse::Erased { found }) => {
                    responses.found |= found;
                    responses.reached.push(node_id);
                }
                Ok(_) => responses.pending.push(node_id),
                Err(error) if error.code == Code::ClockDoubtful && !error.retryable => {
                    responses.ahead = Some(node_id);
                }
                Err(error) => {
                    responses.failure = Some(format!("Node {node_id} is away: {error}."));
                    responses.pending.push(node_id);
                }
            }
        }
        responses
    }

    /// Stores an erasure for the nodes that are away, here and on the reached members. Returns the
    /// members that store it.
    async fn store_erasure(
        &self,
        unit: &str,
        sealed: Vec<u8>,
        reached: &[u64],
        pending: &[u64],
    ) -> Result<Vec<u64>, ClusterError> {
        let entry = OutboxEntry::order(unit.to_owned(), &sealed, self.erasure_time_ms(&sealed));
        self.store_for(pending.to_vec(), vec![entry]).await?;

        let request = ErasureRequest::Store { sealed, nodes: pending.to_vec() };
        let storing = join_all(reached.iter().map(|id| self.request(*id, &request))).await;
        let stored = reached.iter().zip(storing);
        let keepers = stored.filter(|(_, stored)| matches!(stored, Ok(ErasureResponse::Done)));
        Ok(keepers.map(|(node_id, _)| *node_id).chain([self.node_id()]).collect())
    }
}

/// The requests about erasures.
#[derive(Clone, Serialize, Deserialize)]
pub enum ErasureRequest {
    /// Destroys the key of a unit by an order that a voter signed.
    Erase {
        /// The signed order.
        sealed: Vec<u8>,
    },
    /// Stores a signed erasure for nodes that are offline, and delivers it later.
    Store {
        /// The signed order.
        sealed: Vec<u8>,
        /// The offline nodes.
        nodes: Vec<u64>,
    },
    /// Returns the signed erasures that the calling node has to perform.
    Pending {
        /// The number of the last received erasure, or 0 at first.
        after: u64,
    },
}

/// The responses of the topic `erasures`.
#[derive(Debug, Serialize, Deserialize)]
pub enum ErasureResponse {
    /// The request succeeded.
    Done,
    /// The unit's key is destroyed.
    Erased {
        /// Whether there was a key.
        found: bool,
    },
    /// Signed erasures, with increasing numbers.
    Orders(Vec<(u64, Vec<u8>)>),
}

impl Topic for ErasureRequest {
    type Feature = Records;
    const NAME: &'static str = "erasures";
    type Response = ErasureResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, .. } = incoming;
        let read_erasure = |sealed: &[u8]| match cluster.read_order(from, sealed)? {
            Order::EraseUnit { unit, issued_ms } => Ok((unit, issued_ms)),
            Order::ReadDecision { .. }
            | Order::ExportExperiment { .. }
            | Order::ReadBacktests { .. } => Err(invalid_proof("the order is not one to erase")),
        };
        match self {
            Self::Erase { sealed } => {
                let (unit, issued_ms) = read_erasure(&sealed)?;
                erase_for_peer(incoming, Erasure { unit, issued_ms }).await
            }
            Self::Store { sealed, nodes } => {
                let (unit, issued_ms) = read_erasure(&sealed)?;
                store_for_members(cluster, nodes, OutboxEntry::order(unit, &sealed, issued_ms))
                    .await
            }
            Self::Pending { after } => {
                cluster.pending_orders(from, after).await.map(ErasureResponse::Orders)
            }
        }
    }
}

async fn erase_for_peer(
    incoming: Incoming<'_>,
    erasure: Erasure,
) -> Result<ErasureResponse, ClusterError> {
    // The clock may be corrected during the erasure.
    let was_trusted = incoming.cluster.log().trusts_clock();
    let found = erasure.perform(incoming.cluster, incoming.runtime).await?;
    // If this node's clock is ahead, the unit's key may only seem to be newer than the order.
    // A key that was found in another journal says nothing about this one.
    let is_trusted = was_trusted && incoming.cluster.log().trusts_clock();
    if !is_trusted && (!found || incoming.runtime.outcomes().has_unit(&erasure.unit).await?) {
        let detail = "the clock of this node is in doubt: it erases the unit once it is not";
        return Err(ClusterError::new(Code::ClockDoubtful, detail, true));
    }

    // This node cannot tell an order from a slow clock from a replayed one, so only a new order helps.
    let outcomes = incoming.runtime.outcomes();
    if outcomes.has_later_erasure(&erasure.unit, TimestampMs(erasure.issued_ms))
        && outcomes.has_unit(&erasure.unit).await?
    {
        let detail = "the order is older than the last erasure of its unit";
        return Err(ClusterError::new(Code::ClockDoubtful, detail, false));
    }
    Ok(ErasureResponse::Erased { found })
}

/// Stores an erasure once for each member among `nodes`.
async fn store_for_members(
    cluster: &Records,
    nodes: Vec<u64>,
    entry: OutboxEntry,
) -> Result<ErasureResponse, ClusterError> {
    let members = cluster.log().members().members.into_iter().map(|member| member.node_id);
    let away = members.filter(|node_id| nodes.contains(node_id)).collect();
    cluster.store_for(away, vec![entry]).await?;
    Ok(ErasureResponse::Done)
}
