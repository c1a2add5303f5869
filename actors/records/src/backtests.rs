//! Backtests across the cluster: the topic `backtests`.
//!
//! A job runs on the node that received it, and its id names that node. Records and results go to
//! another node only by an order that a voter has signed for a person, and within that person's flows.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use verdict_actors::backtests::{BacktestOrder, Grant, refusal};
use verdict_actors::{Handle, RuntimeError};
use verdict_backtests::{Backtests, Page, PageQuery, Peers};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::Order;
use verdict_cluster::orders::{invalid_proof, with_local_times};
use verdict_cluster::reading::{AskPart, Part, has_records_of, open_journal};
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, Feature};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Log;
use verdict_experiment_runs::exports::removed_since;
use verdict_journal::JournalRole;

use crate::Records;
use crate::handle::Incoming;

/// Starts a backtest on this node, and returns the job as JSON.
///
/// # Errors
/// Those of [`Backtests::start`], or no voter confirms the person's permission.
pub async fn start(
    cluster: Option<&Records>,
    runtime: &Handle,
    caller: &Caller,
    order: BacktestOrder,
) -> Result<Vec<u8>, ClusterError> {
    let sealed = match cluster.filter(|it| it.log().members().members.len() > 1) {
        Some(cluster) => cluster.order_backtests(runtime, caller).await?,
        None => Vec::new(),
    };
    let parts = match cluster {
        Some(cluster) => cluster.record_parts(runtime, &[]).await,
        None => {
            let found = verdict_cluster::journals::sources(None, runtime).await.found.into_iter();
            found.filter(|it| it.role != JournalRole::Own).map(Part::Other).collect()
        }
    };
    let peers = Members { cluster: cluster.cloned(), sealed, parts, runtime: runtime.clone() };
    to_json(&Backtests::new(runtime).start(order, Arc::new(peers)).await?)
}

/// A request about a job.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum JobCall {
    /// Returns the job.
    Status,
    /// Cancels the job, and returns it.
    Cancel,
    /// Returns the rows from an offset on.
    Rows(u64),
}

/// Passes a request to the node of a job, and returns the response as JSON.
///
/// # Errors
/// The job is unknown, the person may not read it, or its node cannot be reached.
pub async fn call(
    cluster: Option<&Records>,
    runtime: &Handle,
    caller: &Caller,
    id: &str,
    call: JobCall,
) -> Result<Vec<u8>, ClusterError> {
    let owner = cluster.and_then(|cluster| cluster.deciding_member(&cluster.placement(), id));
    let Some((cluster, node)) = cluster.zip(owner) else {
        return call_here(runtime, id, call, &caller.grant(), None);
    };
    let sealed = cluster.order_backtests(runtime, caller).await?;
    let request = BacktestRequest::Job { sealed, id: id.to_owned(), call };
    match cluster.request(node, &request).await? {
        BacktestResponse::Json(json) => Ok(json),
        BacktestResponse::Page(_) => Err(ClusterError::unexpected_response()),
    }
}

fn call_here(
    runtime: &Handle,
    id: &str,
    call: JobCall,
    grant: &Grant,
    reader: Option<u64>,
) -> Result<Vec<u8>, ClusterError> {
    let backtests = Backtests::new(runtime);
    match call {
        JobCall::Status => to_json(&backtests.status(id, grant, reader)?),
        JobCall::Cancel => to_json(&backtests.cancel(id, grant, reader)?),
        JobCall::Rows(offset) => to_json(&backtests.rows(id, offset, grant, reader)?),
    }
}

fn to_json(value: &impl Serialize) -> Result<Vec<u8>, ClusterError> {
    serde_json::to_vec(value)
        .map_err(|error| ClusterError::new(Code::Internal, error.to_string(), false))
}

impl Records {
    /// Has a voter sign the order to read records and backtests for a person.
    async fn order_backtests(
        &self,
        runtime: &Handle,
        caller: &Caller,
    ) -> Result<Vec<u8>, ClusterError> {
        let order =
            Order::ReadBacktests { grant: caller.grant(), reader: self.node_id(), expires_ms: 0 };
        self.request_signature(with_local_times(runtime, order), caller.proof()).await
    }
}

/// The journals of a job, with the signed order for other members. A single node needs no order.
struct Members {
    cluster: Option<Records>,
    sealed: Vec<u8>,
    parts: Vec<Part>,
    runtime: Handle,
}

impl Members {
    fn part(&self, key: u64) -> Part {
        self.parts.iter().copied().find(|part| part.key() == key).unwrap_or(Part::Member(key))
    }

    async fn read(&self, part: Part, query: PageQuery) -> Result<Page, ClusterError> {
        if let Some(cluster) = self.cluster.as_ref().filter(|it| it.node_id() != part.member()) {
            let request = BacktestRequest::Page { sealed: self.sealed.clone(), query };
            return match cluster.ask_part(&self.runtime, part, request).await? {
                BacktestResponse::Page(page) => Ok(page),
                BacktestResponse::Json(_) => Err(ClusterError::unexpected_response()),
            };
        }
        let Part::Other(source) = part else { return Err(ClusterError::unexpected_response()) };
        let opened = open_journal(
            self.cluster.as_ref().map(Feature::cluster),
            &self.runtime,
            source.journal,
        )
        .await?;
        Ok(Backtests::new(&opened).read_page(query).await?)
    }
}

impl Peers for Members {
    fn nodes(&self, regions: &[String]) -> Vec<u64> {
        let is_wanted = |part: &&Part| {
            self.cluster.as_ref().is_none_or(|cluster| {
                **part != Part::Member(cluster.node_id())
                    && cluster.placement().may_receive(regions, part.member())
            })
        };
        self.parts.iter().filter(is_wanted).map(|part| part.key()).collect()
    }

    fn absent_owner(&self, key: u64) -> Option<u64> {
        let part = self.part(key);
        Some(part.owner()).filter(|owner| *owner != part.member())
    }

    fn removed_since(&self, since: TimestampMs) -> Vec<u64> {
        let gaps = removed_since(&self.runtime.log().catalogue(), since.0).into_iter();
        gaps.map(|gap| gap.node_id).filter(|node| !has_records_of(&self.parts, *node)).collect()
    }

    fn read_page(&self, key: u64, query: PageQuery) -> BoxFuture<'_, Result<Page, RuntimeError>> {
        Box::pin(async move {
            let part = self.part(key);
            self.read(part, query).await.map_err(|ClusterError { code, detail, .. }| {
                let node = part.owner();
                refusal(code, format!("the records of node {node} cannot be read: {detail}"))
            })
        })
    }
}

/// The requests of a backtest's node, and those about its jobs. Each has a signed order.
#[derive(Serialize, Deserialize)]
pub(crate) enum BacktestRequest {
    Page {
        sealed: Vec<u8>,
        #[serde(with = "verdict_cluster::wire::as_json")]
        query: PageQuery,
    },
    Job {
        sealed: Vec<u8>,
        id: String,
        call: JobCall,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum BacktestResponse {
    Page(Page),
    Json(Vec<u8>),
}

impl Topic for BacktestRequest {
    type Feature = Records;
    const NAME: &'static str = "backtests";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = BacktestResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let (Self::Page { sealed, .. } | Self::Job { sealed, .. }) = &self;
        let Order::ReadBacktests { grant, .. } = cluster.read_order(from, sealed)? else {
            return Err(invalid_proof("the order is not one for backtests"));
        };
        if !cluster.may_read() {
            let detail = "The node is starting and may have missed erasures. Try again.";
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        Ok(match self {
            Self::Page { query, .. } => {
                let page = Backtests::new(runtime).serve_page(query, &grant, from).await?;
                BacktestResponse::Page(page)
            }
            Self::Job { id, call, .. } => {
                BacktestResponse::Json(call_here(runtime, &id, call, &grant, Some(from))?)
            }
        })
    }
}
