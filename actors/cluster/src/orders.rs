//! Orders of operators and clients to nodes other than the leader. A voter checks the proof once
//! and signs the order.
//!
//! ```text
//!  person ─proof─> voter: signs ────────────────────────────┐
//!         └proof─> learner ───Sign────> voter: signs ───────┴─> signed order ─> any node
//! ```
//!
//! An outbox stores the signed order, never the API key or the signed request. A voter signs a
//! stored order again when it delivers it to a node that was away. So the order stays valid when
//! the first signer or its certificate authority is gone.

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_admin::{NodeSigner, Trust};
use verdict_config::Code;
use verdict_consensus::{Denied, Log, Proof, ProofV1};

use crate::order_format::Order;
use crate::proof::Sender;
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// Validity of an order to read a decision, in milliseconds. The clocks of two nodes may differ by
/// almost as much. The order shows one decision to a node that has already read it. An order
/// for backtests lasts as long, because a job may wait and then read slowly beside decisions.
const READ_ORDER_VALIDITY_MS: i64 = 7_200_000;
/// Validity of an order to export, in milliseconds. It is short, because it covers new records too.
const EXPORT_ORDER_VALIDITY_MS: i64 = 300_000;

/// Returns the error for an order or a proof that does not hold.
pub fn invalid_proof(error: impl std::fmt::Display) -> ClusterError {
    ClusterError {
        code: Code::ProofInvalid,
        detail: error.to_string(),
        retryable: false,
        faults: Vec::new(),
    }
}

/// Sets the times of an order from this node's clock, so that the requesting node cannot date it in
/// the future.
pub fn with_local_times(runtime: &Handle, mut order: Order) -> Order {
    match &mut order {
        Order::EraseUnit { unit, issued_ms } => {
            *issued_ms = runtime.outcomes().next_erasure_time(unit).0
        }
        Order::ReadDecision { expires_ms, .. } | Order::ReadBacktests { expires_ms, .. } => {
            *expires_ms =
                verdict_supervision::clock::now().0.saturating_add(READ_ORDER_VALIDITY_MS);
        }
        Order::ExportExperiment { expires_ms, .. } => {
            *expires_ms =
                verdict_supervision::clock::now().0.saturating_add(EXPORT_ORDER_VALIDITY_MS);
        }
    }
    order
}

impl Cluster {
    /// Has an order signed for a person, by this node or by a voter.
    ///
    /// # Errors
    /// The person lacks the permission, or no voter responds.
    pub async fn request_signature(
        &self,
        order: Order,
        proof: Option<&Proof>,
    ) -> Result<Vec<u8>, ClusterError> {
        if self.is_voter() && self.can_date_orders() && self.is_locally_authorised(proof, &order) {
            // The gateway has already checked the person's permission.
            return self.sign_order(&order);
        }
        let absent = || {
            let detail = "this node asks a voter, which needs a person's proof: send an API key";
            ClusterError::from(Denied::new(Code::ProofMissing, detail))
        };
        let proof = proof.ok_or_else(absent)?.into();
        let request = OrderRequest::Sign { order, proof };
        let mut last = ClusterError::from(verdict_consensus::ReadError::NoLeader);
        for voter in self.other_voters() {
            match self.request(voter, &request).await {
                Ok(sealed) => return Ok(sealed),
                // Another voter would also reject it, unless its catalogue is newer.
                Err(error) if !error.retryable && error.code != Code::ClockDoubtful => {
                    return Err(error);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Returns whether the gateway's check is sufficient. A key from this node's settings counts on
    /// other nodes only if the leader knows it too.
    fn is_locally_authorised(&self, proof: Option<&Proof>, order: &Order) -> bool {
        let Some(proof @ Proof::ApiKey(_)) = proof else { return true };
        let (from, catalogue) = (self.node_id(), &self.log().catalogue());
        self.log().leader() == Some(from)
            || self
                .authoriser()
                .with_catalogue_keys_only()
                .check_order(Sender { from, proof, catalogue }, order)
                .is_ok()
    }

    /// Returns whether this node can date an order. Other nodes keep a key that is newer than an
    /// erasure, so an erasure dated by a slow clock would have no effect. A single node needs no
    /// agreement.
    fn can_date_orders(&self) -> bool {
        self.log().trusts_clock() || self.log().members().members.len() < 2
    }

    /// Returns the other voters, the leader first.
    fn other_voters(&self) -> Vec<u64> {
        let (leader, own) = (self.log().leader(), self.node_id());
        let members = self.log().members().members.into_iter();
        let mut voters: Vec<u64> = members
            .filter(|member| member.voter && member.node_id != own)
            .map(|member| member.node_id)
            .collect();
        voters.sort_by_key(|node_id| (Some(*node_id) != leader, *node_id));
        voters
    }

    /// Signs an order as this node.
    ///
    /// # Errors
    /// This node's key cannot be used.
    pub fn sign_order(&self, order: &Order) -> Result<Vec<u8>, ClusterError> {
        let parts = self.tls_identity();
        let chain = [parts.previous_chain, parts.chain].concat();
        let signer = NodeSigner::new(&parts.key_pkcs8, chain).map_err(invalid_proof)?;
        let body = order.encode().map_err(invalid_proof)?;
        signer.sign_statement(&parts.cluster_id, self.node_id(), body).map_err(invalid_proof)
    }

    /// Returns the time of an erasure that a voter signed for this node.
    pub fn erasure_time_ms(&self, sealed: &[u8]) -> i64 {
        match self.read_order(self.node_id(), sealed) {
            Ok(Order::EraseUnit { issued_ms, .. }) => issued_ms,
            Ok(
                Order::ReadDecision { .. }
                | Order::ExportExperiment { .. }
                | Order::ReadBacktests { .. },
            )
            | Err(_) => verdict_supervision::clock::now().0,
        }
    }

    /// Checks a person's proof that another node forwards, and signs the order.
    ///
    /// # Errors
    /// This node is not a voter, or the person lacks the permission.
    pub(crate) fn sign_order_for(
        &self,
        from: u64,
        order: &Order,
        proof: &Proof,
    ) -> Result<Vec<u8>, ClusterError> {
        if !self.is_voter() {
            return Err(ClusterError::refused("only voters sign orders"));
        }
        if !self.can_date_orders() {
            let detail = format!("the clock of node {} is in doubt", self.node_id());
            return Err(ClusterError {
                code: Code::ClockDoubtful,
                detail,
                retryable: true,
                faults: Vec::new(),
            });
        }
        let catalogue = &self.log().catalogue();
        self.authoriser().check_order(Sender { from, proof, catalogue }, order)?;
        self.sign_order(order)
    }

    /// Checks that a known person requested the preparation that a learner asks for. The leader
    /// checks the change itself.
    ///
    /// # Errors
    /// The proof does not identify a person known to this node.
    pub(crate) fn require_known_person(&self, from: u64, proof: &Proof) -> Result<(), Denied> {
        let catalogue = &self.log().catalogue();
        self.authoriser().check_viewer(Sender { from, proof, catalogue })
    }

    /// Reads an order signed by a voter.
    ///
    /// # Errors
    /// The signer is not a voter, the order has expired, or it is for a node other than `from`.
    pub fn read_order(&self, from: u64, sealed: &[u8]) -> Result<Order, Denied> {
        let parts = self.tls_identity();
        let now = verdict_supervision::clock::now();
        let trust = Trust { cluster_id: &parts.cluster_id, authorities: &parts.authorities, now };
        let statement = trust.read_statement(sealed);
        let statement = statement.map_err(|fault| Denied::new(Code::ProofInvalid, fault.detail))?;
        let members = self.log().members();
        if !members.get(statement.node_id).is_some_and(|member| member.voter) {
            let detail =
                format!("node {}, which signed the order, does not vote", statement.node_id);
            return Err(Denied::new(Code::ProofInvalid, detail));
        }
        let order = Order::decode(&statement.body)
            .map_err(|error| Denied::new(Code::ProofInvalid, error.to_string()))?;
        if let Order::ReadDecision { reader, expires_ms, .. }
        | Order::ReadBacktests { reader, expires_ms, .. }
        | Order::ExportExperiment { reader, expires_ms, .. } = &order
            && (*reader != from || now.0 >= *expires_ms)
        {
            let detail = "the order to read has expired, or is for another node";
            return Err(Denied::new(Code::ProofInvalid, detail));
        }
        Ok(order)
    }
}

/// The requests for a voter's signature. The response is the signed order.
#[derive(Clone, Serialize, Deserialize)]
pub enum OrderRequest {
    /// Checks a person's proof and signs an order. Members send it to voters.
    Sign {
        /// The order.
        order: Order,
        /// The person's proof.
        proof: ProofV1,
    },
}

impl Topic for OrderRequest {
    type Feature = Cluster;
    const NAME: &'static str = "orders";
    type Response = Vec<u8>;

    fn senders(&self) -> Senders {
        match self {
            Self::Sign { .. } => Senders::Members,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let Self::Sign { order, proof } = self;
        let order = with_local_times(runtime, order);
        let sealed = cluster.sign_order_for(from, &order, &proof.into())?;
        if let Order::EraseUnit { unit, .. } = &order {
            crate::holds::check_erasure(runtime, unit).await?;
        }
        Ok(sealed)
    }
}
