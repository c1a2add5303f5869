//! The topic `rows`. A node sends the same requests to itself, without the network.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::NodeId;
use verdict_experiments::event::{self, Event, EventKind};
use verdict_experiments::summary::Summary;
use verdict_experiments::table::Admission;
use verdict_rows::ExportCursor;

use super::gather::{Flushed, SummaryQuery};
use super::regional::RegionalRequest;
use super::replication::Found;
use crate::Experiments;
use crate::handle::Incoming;
use crate::home::Home;
use crate::home::rows_error;
use crate::ledger::plan::Ledgers;
use crate::ledger::{Ledger, Receipt, Span, holders};

/// Size of a piece of a shard. Other requests share the connection.
const PIECE_BYTES: usize = 1 << 20;
/// Maximum nodes that another ledger may name before this node has seen them join.
const UNSEEN_NODES_MAX: u64 = 256;
/// Timeout for a member whose last delivery failed.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(500);

/// The requests about rows. Events have the bytes of [`event::encode`].
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum RowRequest {
    /// Stores a part of the sender's journal.
    Deliver { span: Span, events: Vec<u8> },
    /// Returns what would become of events.
    Check(Vec<u8>),
    /// Stores events ahead of their delivery.
    Store(Vec<u8>),
    /// Returns the units of decisions.
    Find(Vec<u128>),
    /// Returns the ledger.
    Ledger,
    /// Returns a piece of a copy, to a holder of its shard.
    Export { shard: u16, generation: u64, after: Option<ExportCursor> },
    /// Waits briefly until the holders have the called node's events.
    Flush,
    /// Returns the summary of some copies.
    Summarise(SummaryQuery),
    /// Delivers what only the called node has, because it is about to be removed from these members.
    PrepareRemoval(Vec<NodeId>),
}

/// The responses of the topic `rows`.
#[derive(Serialize, Deserialize)]
pub(crate) enum RowResponse {
    Receipt(Receipt),
    Admissions(Vec<Admission>),
    Found(Found),
    Ledger(Ledger),
    Piece {
        bytes: Vec<u8>,
        next: Option<ExportCursor>,
    },
    Flushed(Flushed),
    /// A summary, and the units of each of its shards.
    Summary(Box<Summary>, Vec<u64>),
    /// What a removal would lose now, if anything.
    AtRisk(Option<String>),
}

impl Topic for RowRequest {
    type Feature = Experiments;
    const NAME: &'static str = "rows";
    type Response = RowResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<RowResponse, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        match self {
            Self::Find(ids) => cluster.search(runtime, from, ids).await.map(RowResponse::Found),
            Self::Flush => Ok(RowResponse::Flushed(cluster.flush(runtime).await)),
            Self::Summarise(query) => cluster.summarise(runtime, query).await,
            Self::PrepareRemoval(members) => {
                cluster.prepare_removal(runtime, &members).await.map(RowResponse::AtRisk)
            }
            Self::Export { shard, .. }
                if !holders(&cluster.hosts(runtime), shard).contains(&from) =>
            {
                Err(ClusterError::refused(format!("node {from} does not hold shard {shard}")))
            }
            request => {
                let may_erase = cluster.takes_erasures_from(from);
                cluster.with_home(runtime, move |home| request.apply(home, from, may_erase)).await
            }
        }
    }
}

impl RowRequest {
    /// Handles a request that needs only the rows. This call blocks.
    fn apply(
        self,
        home: &Home,
        from: NodeId,
        may_erase: bool,
    ) -> Result<RowResponse, ClusterError> {
        Ok(match self {
            Self::Deliver { span, events } => {
                RowResponse::Receipt(home.receive(from, &span, &decode(&events, may_erase)?)?)
            }
            Self::Check(events) => RowResponse::Admissions(
                home.store.check(&decode(&events, false)?).map_err(rows_error)?,
            ),
            Self::Store(events) => {
                let events = decode(&events, false)?;
                RowResponse::Admissions(match home.store_events(from, &events)? {
                    0 => vec![Admission::Repeated; events.len()],
                    _ => home.store.check(&events).map_err(rows_error)?,
                })
            }
            Self::Ledger => RowResponse::Ledger(home.read_ledger(Ledger::clone)),
            Self::Export { shard, generation, after } => {
                let piece = home.read_copy(shard, generation, |store| {
                    store.export_shard(shard, after, PIECE_BYTES)
                })?;
                RowResponse::Piece { bytes: piece.bytes, next: piece.next }
            }
            Self::Find(_) | Self::Flush | Self::Summarise(_) | Self::PrepareRemoval(_) => {
                return Err(ClusterError::unexpected_response());
            }
        })
    }
}

pub(super) fn encode<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<u8> {
    let mut bytes = Vec::new();
    events.for_each(|event| event::encode(event, &mut bytes));
    bytes
}

fn decode(bytes: &[u8], may_erase: bool) -> Result<Vec<Event>, ClusterError> {
    let mut events = event::decode(bytes)
        .map_err(|error| ClusterError::new(Code::PeerMessageInvalid, error.to_string(), false))?;
    let count = events.len();
    events.retain(|event| may_erase || event.kind != EventKind::Erasure);
    let unproven = (count - events.len()) as u64;
    metrics::counter!("verdict_rows_events_total", "result" => "unproven").increment(unproven);
    Ok(events)
}

impl Experiments {
    /// Sends a request to a member, which may be this node.
    pub(super) fn send<'a>(
        &'a self,
        runtime: &'a Handle,
        node_id: NodeId,
        request: RowRequest,
    ) -> BoxFuture<'a, Result<RowResponse, ClusterError>> {
        Box::pin(async move {
            if node_id == self.node_id() {
                return request.handle(Incoming { from: node_id, cluster: self, runtime }).await;
            }
            let Some(run) = self.home().run_id() else {
                return self.request(node_id, &request).await;
            };
            let revision = runtime.serving().revision;
            self.request(node_id, &RegionalRequest { run, revision, request }).await
        })
    }

    /// Returns whether the last delivery to another member failed.
    pub(super) fn is_suspect(&self, node_id: NodeId) -> bool {
        node_id != self.node_id()
            && self.home().progress.borrow().get(&node_id).is_some_and(|progress| progress.fails)
    }

    /// Sends a request like [`Self::send`], but waits only briefly for a suspect member.
    pub(super) async fn ask(
        &self,
        runtime: &Handle,
        node_id: NodeId,
        request: RowRequest,
    ) -> Result<RowResponse, ClusterError> {
        let sending = self.send(runtime, node_id, request);
        if !self.is_suspect(node_id) {
            return sending.await;
        }
        tokio::time::timeout(SUSPECT_TIMEOUT, sending).await.unwrap_or_else(|_| {
            Err(ClusterError::new(Code::PeerUnreachable, format!("node {node_id} is away"), true))
        })
    }

    /// Sends a request to several members at once, and returns the responses that arrive.
    pub(super) async fn ask_each(
        &self,
        runtime: &Handle,
        nodes: &[NodeId],
        request: &RowRequest,
    ) -> Vec<(NodeId, RowResponse)> {
        let asking = nodes.iter().copied().map(|node_id| async move {
            Some((node_id, self.ask(runtime, node_id, request.clone()).await.ok()?))
        });
        join_all(asking).await.into_iter().flatten().collect()
    }

    pub(super) async fn own_ledger(&self, runtime: &Handle) -> Result<Ledger, ClusterError> {
        self.with_home(runtime, |home| Ok(home.read_ledger(Ledger::clone))).await
    }

    pub(super) async fn fetch_ledgers(&self, runtime: &Handle, nodes: &[NodeId]) -> Ledgers {
        let responses = self.ask_each(runtime, nodes, &RowRequest::Ledger).await;
        let members = self.member_ids();
        let id_max = members.last().map_or(0, |id| id.saturating_add(UNSEEN_NODES_MAX));
        let ledger = |(node_id, response)| {
            let RowResponse::Ledger(mut ledger) = response else { return None };
            // Invented nodes must not fill this node's ledger.
            ledger.origins.retain(|id, _| members.contains(id) || self.log().is_removed(*id));
            for copy in ledger.copies.values_mut() {
                copy.marks.retain(|id, _| *id <= id_max || self.log().is_removed(*id));
            }
            Some((node_id, ledger))
        };
        responses.into_iter().filter_map(ledger).collect()
    }
}

#[cfg(test)]
mod tests {
    use verdict_experiments::event::UnitId;

    use super::*;

    #[test]
    fn only_a_trusted_sender_erases() {
        let erasure = [Event { unit: UnitId([1; 16]), at_ms: 1, kind: EventKind::Erasure }];
        let bytes = encode(erasure.iter());
        assert_eq!(decode(&bytes, true).unwrap(), erasure);
        assert_eq!(decode(&bytes, false).unwrap(), []);
        assert_eq!(decode(&bytes[..3], true).unwrap_err().code, Code::PeerMessageInvalid);
    }
}
