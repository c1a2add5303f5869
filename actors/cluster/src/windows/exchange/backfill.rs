//! The backfill from the replicas of a member that is away.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_journal::JournalRole;
use verdict_window_counts::backfill::{ReplicaPage, ReplicaQuery};
use verdict_window_counts::peers::WindowPeer;

use super::key::{self, Fingerprint};
use super::{WindowRequest, WindowResponse};
use crate::duty::{Agent, Duty, DutyResult, Next, report_failed_step};
use crate::journals::{Source, sources};
use crate::topic::Incoming;
use crate::{Cluster, ClusterError};

/// The time for which one run reads a replica, before the others have their turn.
const TURN_TIME: Duration = Duration::from_secs(10);

/// A request for the next events that a replica adds to a window.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReplicaRequest {
    key: Fingerprint,
    query: ReplicaQuery,
}

/// Returns the events, or `None` if the member may not get them yet.
pub(super) async fn respond(
    Incoming { from, cluster, runtime }: Incoming<'_>,
    request: ReplicaRequest,
) -> Result<Option<ReplicaPage>, ClusterError> {
    let has_key = key::in_use(cluster, runtime) == Some(request.key);
    let region = cluster.placement().get(from).map(|member| member.region.clone());
    let Some(region) = region.filter(|_| has_key) else { return Ok(None) };

    Ok(runtime.windows().read_replica(request.query, region).await?)
}

/// The duty that lets a backfill read the journals of members that are away.
pub(crate) struct BackfillFromMembers;

impl Duty for BackfillFromMembers {
    type Feature = Cluster;
    const NAME: &'static str = "window_backfill";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        let Some(key) = key::in_use(cluster, runtime) else { return Ok(Next::Period) };

        let peers = runtime.windows().window_peers();
        let mut away = Vec::clone(&peers.roster());
        away.retain(|peer| {
            peers.lag_of(peer.node_id).is_none_or(|lag| lag > peers.last_counts_wait())
        });
        away.retain(|peer| runtime.windows().has_window_new_to(peer));
        if away.is_empty() {
            return Ok(Next::Period);
        }

        for source in sources(Some(cluster), runtime).await.found {
            let owner = away.iter().find(|peer| peer.node_id == source.owner);
            if let Some(owner) = owner
                && source.role == JournalRole::Copy
                && source.is_complete
                && let Err(error) = read_replica(agent, key, owner, source).await
            {
                report_failed_step("backfilling windows from a replica", &error);
            }
        }
        Ok(Next::Period)
    }
}

/// Counts the events of a replica, for one turn. The windows advance together.
async fn read_replica(
    agent: &Agent,
    key: Fingerprint,
    owner: &WindowPeer,
    source: Source,
) -> Result<(), ClusterError> {
    let started = Instant::now();
    let mut has_advanced = true;

    while std::mem::take(&mut has_advanced) && started.elapsed() < TURN_TIME {
        for gap in agent.runtime.windows().replica_gaps(owner, source.journal) {
            let request = ReplicaRequest { key, query: gap.query };
            if let Some(page) = fetch_page(agent, source.member, request).await? {
                has_advanced |= agent.runtime.windows().add_from_replica(gap, page).await?;
            }
        }
    }
    Ok(())
}

async fn fetch_page(
    Agent { cluster, runtime, .. }: &Agent,
    holder: u64,
    request: ReplicaRequest,
) -> Result<Option<ReplicaPage>, ClusterError> {
    if holder == cluster.node_id() {
        return respond(Incoming { from: holder, cluster, runtime }, request).await;
    }

    match cluster.request(holder, &WindowRequest::Replica(request)).await? {
        WindowResponse::Replica(page) => Ok(page),
        _ => Err(ClusterError::unexpected_response()),
    }
}
