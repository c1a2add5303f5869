//! Delivery of outcomes and erasures to nodes that were away.
//!
//! If a node cannot be reached, its outcomes and erasures wait in this node's outbox. This node
//! sends them in order, with pauses, until they are delivered. Repeated delivery is harmless:
//! outcomes count once by their id, and a key is destroyed once. A starting node fetches its
//! pending erasures from the others before it serves requests.

use std::sync::Arc;

use futures::future::join_all;
use verdict_actors::outbox::{OutboxEntry, OutboxError};
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_cluster::ClusterError;
use verdict_cluster::order_format::Order;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Log;
use verdict_supervision::spawn;

use crate::Records;
use crate::erasure::Erasure;
use crate::erasures::{ErasureRequest, ErasureResponse};
use crate::outcomes::{Arrival, OutcomeReceipt, OutcomeRequest, ReceiptState, is_refusal};

/// Maximum number of entries, and of their bytes, in one batch.
const BATCH_MAX: usize = 500;
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of units in one response.
pub(crate) const ERASURES_MAX: usize = 1_000;

impl Records {
    /// Stores entries for other nodes. Returns when they are durable.
    ///
    /// # Errors
    /// The outbox is full, or a disk error.
    pub(crate) async fn store_for(
        &self,
        nodes: Vec<u64>,
        entries: Vec<OutboxEntry>,
    ) -> Result<(), ClusterError> {
        let (outbox, at) = (Arc::clone(self.outbox()), verdict_supervision::clock::now());
        let put =
            move || nodes.into_iter().try_for_each(|node_id| outbox.put(node_id, &entries, at));
        let put = spawn::blocking("outbox", put).await;
        let failed = |error: OutboxError| {
            let full = matches!(error, OutboxError::Full { .. });
            ClusterError {
                code: error.code(),
                detail: error.to_string(),
                retryable: full,
                faults: Vec::new(),
            }
        };
        put.map_err(|error| storage_error(&error))?.map_err(failed)
    }

    /// Returns the signed erasures for a node, from entries after the given number.
    pub(crate) async fn pending_orders(
        &self,
        node_id: u64,
        after: u64,
    ) -> Result<Vec<(u64, Vec<u8>)>, ClusterError> {
        let entries = self.stored_erasures(node_id, after).await?.into_iter();
        let signed = entries.filter_map(|(sequence, entry)| {
            let since = self.outbox().arrived_at(node_id, sequence);
            Some((sequence, self.signed_order(entry, since)?))
        });
        Ok(signed.collect())
    }

    async fn stored_erasures(
        &self,
        node_id: u64,
        after: u64,
    ) -> Result<Vec<(u64, OutboxEntry)>, ClusterError> {
        let outbox = Arc::clone(self.outbox());
        let read = move || outbox.erasures(node_id, after, ERASURES_MAX);
        let read = spawn::blocking("outbox", read).await;
        read.map_err(|error| storage_error(&error))?.map_err(|error| storage_error(&error))
    }

    /// Returns the signed order of a stored erasure. A voter signs it again, because the first
    /// signer may be gone; the order keeps its time. A learner returns `None` for an erasure that
    /// nobody signed.
    fn signed_order(&self, entry: OutboxEntry, came_in: Option<TimestampMs>) -> Option<Vec<u8>> {
        let (unit, sealed, issued_ms) = match entry {
            OutboxEntry::Outcome(_) => return None,
            // Older entries have no time of their own. The time they arrived is the latest possible
            // time of the order.
            OutboxEntry::Erasure(unit) => (unit, None, came_in?.0),
            OutboxEntry::Order { unit, sealed, issued_ms } => {
                (unit, hex::decode(sealed).ok(), issued_ms)
            }
        };
        if !self.is_voter() {
            return sealed;
        }
        match self.sign_order(&Order::EraseUnit { unit, issued_ms }) {
            Ok(anew) => Some(anew),
            Err(error) => {
                tracing::error!(
                    %error,
                    "an erasure cannot be signed again by the voters: it is sent with the \
                     signatures it has"
                );
                sealed
            }
        }
    }

    async fn next_entries(
        &self,
        node_id: u64,
        count: usize,
    ) -> Result<Vec<(u64, OutboxEntry)>, ClusterError> {
        let outbox = Arc::clone(self.outbox());
        let read = move || outbox.next(node_id, count, BATCH_BYTES_MAX);
        let read = spawn::blocking("outbox", read).await;
        read.map_err(|error| storage_error(&error))?.map_err(|error| storage_error(&error))
    }

    async fn mark_delivered(&self, node_id: u64, through: u64) -> Result<(), ClusterError> {
        let outbox = Arc::clone(self.outbox());
        let done = spawn::blocking("outbox", move || outbox.done(node_id, through)).await;
        done.map_err(|error| storage_error(&error))?.map_err(|error| storage_error(&error))
    }
}

fn storage_error(error: &dyn std::fmt::Display) -> ClusterError {
    ClusterError {
        code: Code::StorageFailed,
        detail: error.to_string(),
        retryable: false,
        faults: Vec::new(),
    }
}

/// Delivers the oldest entries of one node.
pub(crate) async fn deliver_to(
    cluster: &Records,
    runtime: &Handle,
    node_id: u64,
) -> Result<(), ClusterError> {
    let entries = cluster.next_entries(node_id, BATCH_MAX).await?;
    let member = cluster.log().members().get(node_id).is_some();
    let mut outcomes: Vec<NewOutcomeInput> = Vec::new();
    let mut last = 0;
    for (sequence, entry) in entries {
        match entry {
            OutboxEntry::Outcome(outcome) => outcomes.push(outcome),
            OutboxEntry::Erasure(_) | OutboxEntry::Order { .. } if !outcomes.is_empty() => break,
            entry => {
                if member {
                    deliver_erasure(cluster, node_id, sequence, entry).await?;
                } else {
                    tracing::warn!(
                        node_id,
                        "a node was removed before it erased a unit: destroy its state folder"
                    );
                }
                return cluster.mark_delivered(node_id, sequence).await;
            }
        }
        last = sequence;
    }
    if outcomes.is_empty() {
        return Ok(());
    }
    if !member {
        cluster.keep_with_doubles(runtime, &mut outcomes).await?;
    }

    let whole = outcomes.is_empty()
        || deliver_outcomes(cluster, runtime, node_id, member, &outcomes).await?;
    if !whole {
        // A rejected outcome must not delay the others.
        for outcome in outcomes.chunks(1) {
            if !deliver_outcomes(cluster, runtime, node_id, member, outcome).await? {
                if outcome.iter().all(|outcome| outcome.is_forwarded) {
                    cluster.count_at_doubles(runtime, outcome).await?;
                }

                metrics::counter!("verdict_outbox_refused_total").increment(1);
                tracing::warn!(
                    node_id,
                    "an outcome that waited is refused by the node of its decision: report \
                         it again with a decision that is known"
                );
            }
        }
    }
    cluster.mark_delivered(node_id, last).await
}

/// Records outcomes on their node, or at its heir if it was removed. Returns `false` if they
/// are rejected.
async fn deliver_outcomes(
    cluster: &Records,
    runtime: &Handle,
    node_id: u64,
    member: bool,
    outcomes: &[NewOutcomeInput],
) -> Result<bool, ClusterError> {
    // The heir of a double's journal may have made the first decision itself.
    let recorded = if member && node_id != cluster.node_id() {
        match cluster.send_outcomes(node_id, None, outcomes).await {
            Err(error) if matches!(error.code, Code::UnitFull | Code::RowsFull) => {
                cluster
                    .request(node_id, &OutcomeRequest::RecordAcknowledged(outcomes.to_vec()))
                    .await
            }
            recorded => recorded,
        }
    } else {
        cluster.record_routed(runtime, Arrival::Outbox, outcomes.to_vec(), None).await
    };
    let receipts = match recorded {
        Ok(receipts) => receipts,
        Err(error) if is_refusal(&error) => return Ok(false),
        Err(error) => return Err(error),
    };
    let is_conflict = |receipt: &&OutcomeReceipt| receipt.state == ReceiptState::Conflict;
    let conflicts = receipts.iter().filter(is_conflict).count();
    if conflicts > 0 {
        tracing::warn!(
            node_id,
            conflicts,
            "outcomes that waited are refused: their ids belong to other outcomes"
        );
    }
    metrics::counter!("verdict_outbox_delivered_total").increment(outcomes.len() as u64);
    Ok(true)
}

async fn deliver_erasure(
    cluster: &Records,
    node_id: u64,
    sequence: u64,
    entry: OutboxEntry,
) -> Result<(), ClusterError> {
    let arrived_at = cluster.outbox().arrived_at(node_id, sequence);
    let Some(sealed) = cluster.signed_order(entry, arrived_at) else {
        // The erasure is from before erasures were signed, and the target accepts nothing
        // unsigned from a learner. Most members have also stored the erasure.
        tracing::error!(node_id, "an erasure is given up: no voter signed it; ask for it again");
        return Ok(());
    };

    match cluster.request(node_id, &ErasureRequest::Erase { sealed }).await? {
        ErasureResponse::Erased { .. } => {
            metrics::counter!("verdict_outbox_delivered_total").increment(1);
            Ok(())
        }
        _ => Err(ClusterError::unexpected_response()),
    }
}

/// Fetches this node's pending erasures from the other members and performs them, before the node
/// serves its decisions. Members that cannot be reached deliver theirs later.
pub async fn fetch_erasures(cluster: &Records, runtime: &Handle) {
    let others = cluster.log().members().members.into_iter().map(|member| member.node_id);
    let others = others.filter(|node_id| *node_id != cluster.node_id());
    join_all(others.map(|node_id| async move {
        match perform_erasures_from(cluster, runtime, node_id).await {
            Ok(0) => {}
            Ok(units) => {
                tracing::info!(node_id, units, "units were erased while this node was away")
            }
            Err(error) => {
                tracing::warn!(
                    node_id,
                    %error,
                    "a node does not name the units to erase: it is asked again when the node \
                     restarts"
                );
            }
        }
    }))
    .await;
    cluster.allow_reads();
}

/// Fetches the units that another node has for this node to erase. Each has a voter's signature.
async fn request_erasures(
    cluster: &Records,
    node_id: u64,
    after: u64,
) -> Result<Vec<(u64, Erasure)>, ClusterError> {
    let response = cluster.request(node_id, &ErasureRequest::Pending { after }).await?;
    let ErasureResponse::Orders(orders) = response else {
        return Err(ClusterError::unexpected_response());
    };
    let unit = |(sequence, sealed): (u64, Vec<u8>)| match cluster.read_order(node_id, &sealed)? {
        Order::EraseUnit { unit, issued_ms } => Ok((sequence, Erasure { unit, issued_ms })),
        Order::ReadDecision { .. }
        | Order::ExportExperiment { .. }
        | Order::ReadBacktests { .. } => Err(ClusterError::unexpected_response()),
    };
    orders.into_iter().map(unit).collect()
}

async fn perform_erasures_from(
    cluster: &Records,
    runtime: &Handle,
    node_id: u64,
) -> Result<usize, ClusterError> {
    let (mut after, mut count) = (0, 0);
    loop {
        let units = request_erasures(cluster, node_id, after).await?;
        let more = units.len() == ERASURES_MAX;
        for (sequence, erasure) in units {
            // A response that does not advance would lead to an endless loop.
            if sequence <= after {
                return Err(ClusterError::refused("the answer goes back"));
            }
            let erased = erasure.perform(cluster, runtime).await;
            erased.map_err(|error| storage_error(&error))?;
            (after, count) = (sequence, count + 1);
        }
        if !more {
            return Ok(count);
        }
    }
}
