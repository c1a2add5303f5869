//! The transfer of a removed member's counts from a member that still has them.
//!
//! Without it, a cluster whose nodes are replaced one by one would lose all counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::{Handle, RuntimeError};
use verdict_config::Code;
use verdict_config::definition::allows_region;
use verdict_supervision::clock;
use verdict_windows::lag::{Departure, Holding};
use verdict_windows::{Relay, RelayCursor, Scope};

use super::key::{self, Fingerprint};
use super::{WindowRequest, WindowResponse, departures};
use crate::duty::{Agent, Duty, DutyResult, Next, report_failed_step};
use crate::{Cluster, ClusterError};

const PAGE_BYTES: usize = 64 << 10;
/// The most pages of one transfer. It ends a member that never sends the last one.
const PAGES_MAX: usize = 1 << 20;

/// A request for one page of a removed member's parts.
#[derive(Serialize, Deserialize)]
pub(crate) struct RelayRequest {
    key: Fingerprint,
    removed: u64,
    flows: BTreeSet<String>,
    from: RelayCursor,
}

/// A page, and the flows that it covers with what the sender holds of each.
#[derive(Serialize, Deserialize)]
pub(crate) struct RelayResponse {
    flows: BTreeMap<String, Holding>,
    page: Relay,
}

/// Returns the page, or `None` if this node has none of the flows that the member may get.
pub(super) async fn respond(
    cluster: Cluster,
    runtime: Handle,
    from: u64,
    request: RelayRequest,
) -> Option<RelayResponse> {
    key::in_use(&cluster, &runtime).filter(|key| *key == request.key)?;
    let (peers, state) = (runtime.windows().window_peers(), runtime.serving());
    let (roster, departures) = (peers.roster(), peers.departures());
    let region = &roster.iter().find(|peer| peer.node_id == from)?.region;
    let departure = departures.iter().find(|gone| gone.node_id == request.removed)?;
    let mut flows = departure.flows.clone();
    flows.retain(|flow, holding| {
        *holding != Holding::Absent
            && request.flows.contains(flow)
            && state.regions_of_flow(flow).is_some_and(|regions| allows_region(regions, region))
    });
    if flows.is_empty() {
        return None;
    }

    let mut scopes: BTreeSet<Scope> = flows.keys().map(|flow| Scope::of_flow(flow)).collect();
    if served_flows(&runtime).is_subset(&flows_of_region(&runtime, region)) {
        scopes.insert(Scope::REQUESTS);
    }

    let (windows, allows) =
        (runtime.windows().window_journal().windows(), |scope: Scope| scopes.contains(&scope));
    let page = windows.relay(request.removed, request.from, &allows, PAGE_BYTES)?;
    let micros = page.size() as u64 * 1_000_000 / peers.settings().bytes_per_second_max.max(1);
    tokio::time::sleep(Duration::from_micros(micros)).await;
    Some(RelayResponse { flows, page })
}

/// The duty that fetches the counts of members that were removed before this node had them.
pub(crate) struct FetchRemovedWindows;

impl Duty for FetchRemovedWindows {
    type Feature = Cluster;
    const NAME: &'static str = "removed_windows";
    const PERIOD: Duration = Duration::from_secs(5);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (peers, state) = (agent.runtime.windows().window_peers(), agent.runtime.serving());
        let region = agent.runtime.regions().region_in(&state).unwrap_or_default();
        let mut sources = Vec::clone(&peers.roster());
        // Near members come first, and silent ones last.
        sources.sort_by_key(|peer| {
            (peers.lag_of(peer.node_id).is_none_or(|lag| lag > Self::PERIOD), peer.region != region)
        });
        for departure in peers.departures().iter() {
            let mut wanted = absent_flows(&agent.runtime, departure);
            for source in &sources {
                if wanted.is_empty() {
                    break;
                }
                match fetch(agent, source.node_id, departure, &wanted).await {
                    Ok(fetched) => wanted.retain(|flow| !fetched.contains_key(flow)),
                    Err(error) => {
                        report_failed_step("fetching the windows of a removed member", &error);
                    }
                }
            }
        }
        Ok(Next::Period)
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.cluster.inner.windows.departure_reported.notified().await;
    }
}

/// Returns the flows that this node's region serves.
pub(super) fn served_flows(runtime: &Handle) -> BTreeSet<String> {
    let state = runtime.serving();
    let region = runtime.regions().region_in(&state).unwrap_or_default();
    flows_of_region(runtime, region)
}

/// Returns the flows that a region serves.
pub(super) fn flows_of_region(runtime: &Handle, region: &str) -> BTreeSet<String> {
    let state = runtime.serving();
    let flows = state.flows.iter();
    let served =
        flows.filter(|(_, served)| allows_region(&served.flow.definition().regions, region));
    served.map(|(name, _)| name.clone()).collect()
}

/// Returns the served flows of which this node has none of a removed member's counts.
pub(super) fn absent_flows(runtime: &Handle, departure: &Departure) -> BTreeSet<String> {
    let mut flows = served_flows(runtime);
    flows.retain(|flow| departure.flows.get(flow) == Some(&Holding::Absent));
    flows
}

/// Ends the marks of a removed member whose records all have an heir, or are an accepted loss.
///
/// If the member was silent, any other member may have a later batch of it, so this node asks all.
///
/// # Errors
/// A member does not respond, or the disk fails.
pub async fn settle_departure(
    cluster: &Cluster,
    runtime: &Handle,
    mut gone: Departure,
) -> Result<(), ClusterError> {
    // An entry without flows does not show whether the member was silent.
    let may_lack_batches =
        gone.flows.is_empty() || gone.flows.values().any(|holding| *holding == Holding::Partial);

    if may_lack_batches {
        copy_from_all(cluster, runtime, &mut gone).await?;
    }

    let node_id = gone.node_id;
    let runtime = runtime.clone();
    let settle = move || runtime.windows().settle(gone, may_lack_batches);
    cluster.inner.windows.run_blocking(settle).await??;

    tracing::info!(node_id, "the windows follow the records of a removed member");
    Ok(())
}

/// Copies a removed member's parts from all members, and adds the flows that have arrived to `gone`.
pub(super) async fn copy_from_all(
    cluster: &Cluster,
    runtime: &Handle,
    gone: &mut Departure,
) -> Result<(), ClusterError> {
    let wanted = served_flows(runtime);
    for peer in runtime.windows().window_peers().roster().iter() {
        let flows = copy_parts(cluster, runtime, peer.node_id, gone.node_id, &wanted).await?;
        gone.merge(Departure { flows, ..*gone });
    }
    Ok(())
}

/// Copies and stores a removed member's parts. Returns the flows that have arrived whole.
async fn fetch(
    Agent { cluster, runtime, .. }: &Agent,
    source: u64,
    departure: &Departure,
    wanted: &BTreeSet<String>,
) -> Result<BTreeMap<String, Holding>, ClusterError> {
    let held = copy_parts(cluster, runtime, source, departure.node_id, wanted).await?;
    if held.is_empty() {
        return Ok(held);
    }

    let fetched = Departure { flows: held.clone(), ..departure.clone() };
    let runtime = runtime.clone();
    let store = move || {
        let stored = runtime.windows().window_journal().checkpoint_windows();
        stored.map(|()| departures::update(&runtime, fetched))
    };
    cluster.inner.windows.run_blocking(store).await?.map_err(RuntimeError::from)?;
    Ok(held)
}

/// Copies a removed member's parts from one source. Returns the flows that have arrived whole.
async fn copy_parts(
    cluster: &Cluster,
    runtime: &Handle,
    source: u64,
    removed: u64,
    wanted: &BTreeSet<String>,
) -> Result<BTreeMap<String, Holding>, ClusterError> {
    let Some(key) = key::in_use(cluster, runtime) else { return Ok(BTreeMap::new()) };
    let (mut flows, mut from) = (wanted.clone(), RelayCursor::default());
    for _ in 0..PAGES_MAX {
        let request = RelayRequest { key, removed, flows: flows.clone(), from };
        let response = cluster.request(source, &WindowRequest::Relay(request)).await?;
        let WindowResponse::Relay(Some(response)) = response else { return Ok(BTreeMap::new()) };
        let RelayResponse { flows: mut held, page } = *response;
        // A flow counts only if every page has covered it.
        held.retain(|flow, _| flows.contains(flow));
        flows.retain(|flow| held.contains_key(flow));
        let applied =
            runtime.windows().window_journal().windows().apply_relay(removed, &page, clock::now());
        applied.map_err(|error| {
            ClusterError::new(Code::PeerMessageInvalid, error.to_string(), true)
        })?;
        let Some(next) = page.next else { return Ok(held) };
        from = next;
    }
    Err(ClusterError::unexpected_response())
}
