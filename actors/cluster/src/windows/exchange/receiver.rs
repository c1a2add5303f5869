//! The duty that pulls the windows of every other member.
//!
//! Each member has a task of its own, so a slow or silent one delays no other. The duty itself
//! follows the members, and removes duplicates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use verdict_backoff::BackOff;
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_window_counts::peers::{Quiet, WindowPeer};
use verdict_windows::{Batch, Origin, lag};

use super::absence::Absence;
use super::origin::{BatchRequest, BatchResponse};
use super::{WindowRequest, WindowResponse, departures, key};
use crate::ClusterError;
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::windows::links::RegionFlows;

/// The first and the longest pause after a failed request.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The time between two runs of the duty while the exchange is idle.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// The largest batch that the pulling task applies itself. It takes the locks that decisions take on
/// the same threads, and the change to a blocking thread would cost as much as the work.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The duty that keeps one task for each other member.
pub(crate) struct ExchangeWindows {
    tasks: JoinSet<()>,
    pulling: BTreeMap<u64, AbortHandle>,
    /// The flows of this node's region.
    flows: Arc<RegionFlows>,
    /// The log index of the membership, and the revision, from which the roster was made.
    placed: Option<(u64, u64)>,
    revisions: watch::Receiver<u64>,
}

impl Duty for ExchangeWindows {
    type Feature = crate::Cluster;
    const NAME: &'static str = "windows";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        let peers = agent.runtime.windows().window_peers();
        agent.runtime.windows().set_first_decisions(Arc::new(agent.cluster.clone()));
        agent.cluster.outbox().report_to(peers);

        Self {
            tasks: JoinSet::new(),
            pulling: BTreeMap::new(),
            flows: Arc::default(),
            placed: None,
            revisions: agent.runtime.watch_revision(),
        }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        while let Some(ended) = self.tasks.try_join_next() {
            // The supervisor of this duty counts the panic, and starts it again.
            if let Some(panic) = ended.err().and_then(|error| error.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            }
        }
        self.follow_members(agent).await?;
        self.follow_regions(agent);
        let peers = agent.runtime.windows().window_peers();
        for node_id in self.pulling.keys() {
            let unknown = Duration::from_millis(lag::LAG_UNKNOWN_MS);
            set_lag_metric(*node_id, peers.lag_of(*node_id).unwrap_or(unknown));
        }

        // A node that is left alone, or restored, still has duplicates and the others' request ids.
        if self.pulling.is_empty() && !agent.runtime.windows().window_journal().shares_windows() {
            return Ok(Next::Change);
        }

        remove_duplicates(agent).await?;
        forget_old_requests(agent);
        Ok(if peers.is_idle() { Next::After(IDLE_PERIOD) } else { Next::Period })
    }

    async fn woken(&mut self, agent: &Agent) {
        let (mut members, placed) = (agent.cluster.log().watch_members(), self.placed);
        let Some((log_index, _)) = placed else { return std::future::pending().await };
        tokio::select! {
            Some(_) = members.changed(log_index) => {}
            Ok(()) = self.revisions.changed() => {}
            else => std::future::pending().await,
        }
    }
}

impl ExchangeWindows {
    /// Renews the roster, records removals, and starts and ends tasks.
    async fn follow_members(&mut self, agent: &Agent) -> Result<(), ClusterError> {
        let Agent { cluster, runtime, .. } = agent;
        let (log, peers) = (cluster.log(), runtime.windows().window_peers());
        let placed = Some((log.members().log_index, log.catalogue().revision()));
        if placed != self.placed {
            let placement = cluster.placement();
            // A removed member stays in the roster until its gap is recorded.
            let (roster, gone) = (peers.roster(), peers.departures());
            let handle = runtime.clone();
            let listing =
                cluster.inner.windows.run_blocking(move || handle.windows().known_origins());
            let stored = listing.await?.into_iter();
            // After a start, the log may not have reached the entry that added a stored origin.
            let stored = stored.filter(|id| log.is_removed(*id));
            let known = roster.iter().map(|peer| peer.node_id).chain(stored);
            let removed: BTreeSet<u64> = known
                .filter(|id| placement.get(*id).is_none())
                .filter(|id| gone.iter().all(|gone| gone.node_id != *id))
                .collect();
            let limit = peers.last_counts_wait();
            for node_id in removed {
                let peer = roster.iter().find(|peer| peer.node_id == node_id);
                let counted_until = peer.and_then(WindowPeer::counted_until);
                let is_current = counted_until.is_some_and(|at| peers.now() < at + limit);
                let is_cut_off = !is_current && cluster.inner.sightings.is_cut_off(node_id);
                let unseen = match peer.filter(|_| is_cut_off) {
                    Some(peer) => departures::shared_flows(runtime, peer),
                    None => BTreeSet::new(),
                };

                let runtime = runtime.clone();
                let record =
                    move || departures::record_removal(&runtime, node_id, is_current, &unseen);
                cluster.inner.windows.run_blocking(record).await?;
            }
            let others = placement.members().iter().filter(|it| it.node_id != cluster.node_id());
            let others = others.map(|member| (member.node_id, member.region.as_str()));
            peers.set_roster(others, self.joined_after(agent));
            if peers.roster().len() != roster.len() {
                runtime.windows().exact_windows().request_round();
            }
            self.placed = placed;
        }
        let roster = peers.roster();
        self.pulling.retain(|node_id, task| {
            let stays = roster.iter().any(|peer| peer.node_id == *node_id);
            if !stays {
                task.abort();
                cluster.inner.windows.links.lock().remove(node_id);
                set_lag_metric(*node_id, Duration::ZERO);
            }
            stays
        });
        for peer in roster.iter() {
            let node_id = peer.node_id;
            let start = || self.tasks.spawn(pull(agent.clone(), node_id, Arc::clone(&peer.quiet)));
            self.pulling.entry(node_id).or_insert_with(start);
        }
        Ok(())
    }

    /// Returns a time at which the cluster had no member beyond the present roster.
    fn joined_after(&self, Agent { cluster, runtime, .. }: &Agent) -> Option<Duration> {
        self.placed?;

        let peers = runtime.windows().window_peers();
        let roster = peers.roster();
        if roster.is_empty() {
            return (cluster.log().leader() == Some(cluster.node_id())).then(|| peers.now());
        }

        // A batch counts as complete only while its origin has no member that this node lacks.
        let oldest = roster.iter().map(WindowPeer::counted_until).min().flatten();
        oldest.map(|at| at.min(peers.now()))
    }

    /// Makes the lags unknown when this region gets a flow that earlier batches left out.
    fn follow_regions(&mut self, Agent { runtime, .. }: &Agent) {
        let state = runtime.serving();
        let region = runtime.regions().region_in(&state).unwrap_or_default();
        let flows = RegionFlows::renew(&self.flows, &state, region);
        if self.flows.withheld.iter().any(|scope| flows.served.contains(scope)) {
            runtime.windows().window_peers().reset_lags();
        }

        // A new revision may have made the lags of other members unknown, too.
        if flows.has_windows && !Arc::ptr_eq(&self.flows, &flows) {
            runtime.windows().window_peers().note_activity();
        }
        self.flows = flows;
    }
}

fn set_lag_metric(node_id: u64, lag: Duration) {
    metrics::gauge!("verdict_windows_lag_seconds", "node" => node_id.to_string()).set(lag);
}

async fn remove_duplicates(Agent { cluster, runtime, .. }: &Agent) -> Result<(), ClusterError> {
    if runtime.windows().window_journal().windows().doubles(1).is_empty() {
        // A rate in Prometheus needs the zero.
        metrics::counter!("verdict_window_doubles_total").increment(0);
        return Ok(());
    }

    let runtime = runtime.clone();
    let taken =
        cluster.inner.windows.run_blocking(move || runtime.windows().remove_duplicates()).await?;
    metrics::counter!("verdict_window_doubles_total").increment(taken?);
    Ok(())
}

/// Drops expired request ids, unless a member that lags may have decided them too.
fn forget_old_requests(Agent { cluster, runtime, .. }: &Agent) {
    if !cluster.log().trusts_clock() {
        return;
    }

    let peers = runtime.windows().window_peers();
    let lag_max = Duration::from_millis(peers.settings().partial_after_ms);
    let mut confirmed = u64::MAX;
    for peer in peers.roster().iter() {
        if peers.lag_of(peer.node_id).is_none_or(|lag| lag > lag_max) {
            return;
        }
        confirmed = confirmed.min(cluster.inner.windows.link(peer.node_id, |link| link.confirmed));
    }

    let now = verdict_supervision::clock::now();
    runtime.windows().window_journal().windows().forget_old_requests(now, confirmed);
}

/// The receiver's side of a link.
struct Receiver {
    agent: Agent,
    node_id: u64,
    is_current: bool,
    departures_seen: u64,
    quiet: Arc<Quiet>,
    /// Whether the member's coverage announces its stop, as of this version of all coverages.
    announces_stop: bool,
    coverage_seen: Option<u64>,
    flows: Arc<RegionFlows>,
}

/// Asks a member for batches until the task is aborted.
async fn pull(agent: Agent, node_id: u64, quiet: Arc<Quiet>) {
    let cluster = agent.cluster.clone();
    let exchange = &cluster.inner.windows;
    let mut absence = Absence::new(node_id, Arc::clone(&quiet));
    let mut receiver = Receiver {
        agent,
        node_id,
        is_current: false,
        departures_seen: 0,
        quiet,
        announces_stop: false,
        coverage_seen: None,
        flows: Arc::default(),
    };
    let mut pauses = BackOff::new(PAUSE_MIN, PAUSE_MAX);
    let mut reported = None;
    loop {
        let returned = exchange.member_returned.notified();
        let sent = receiver.agent.runtime.windows().window_peers().now();
        let failure = receiver.pull_once().await.err();
        let code = failure.as_ref().map(|error| error.code);
        let is_absent = absence.follow(&receiver.agent, sent, failure.as_ref()).await;
        exchange.link(node_id, |link| {
            link.is_unreachable = code == Some(Code::PeerUnreachable);
            link.is_absent = is_absent;
        });
        let Some(error) = failure else {
            pauses.reset();
            reported = None;
            continue;
        };
        // A member that has just joined has neither the members nor the key yet.
        let is_starting = matches!(error.code, Code::NotReady | Code::MembershipRefused);
        if reported != code && !is_starting {
            tracing::info!(node_id, code = %error.code, %error, "the windows of a member do not arrive");
            reported = code;
        }
        tokio::time::sleep(PAUSE_MIN).await;
        let _ = tokio::time::timeout(pauses.next_pause().saturating_sub(PAUSE_MIN), returned).await;
    }
}

impl Receiver {
    async fn pull_once(&mut self) -> Result<(), ClusterError> {
        let Agent { cluster, runtime, .. } = self.agent.clone();
        let (peers, is_current) =
            (runtime.windows().window_peers(), std::mem::take(&mut self.is_current));
        let no_key = || ClusterError::new(Code::NotReady, "this node has no window key yet", true);
        let key = key::in_use(&cluster, &runtime).ok_or_else(no_key)?;
        cluster.inner.windows.start_sharing(&runtime).await?;
        let cursor = runtime.windows().window_journal().windows().cursor(self.node_id);
        let request =
            BatchRequest { key, cursor, is_current, departures_seen: self.departures_seen };
        let sent = peers.now();
        let response = cluster.request(self.node_id, &WindowRequest::Batch(request)).await?;
        let WindowResponse::Batch { response, readings, pending } = response else {
            return Err(ClusterError::unexpected_response());
        };

        // Both must be here before the batch, which makes requests known and ends the lag.
        peers.readings.receive(self.node_id, readings);
        peers.set_pending_outcomes(Origin::Member(self.node_id), pending);

        let BatchResponse { batch, held_us, withheld, newest_member, departures } = *response;
        let complete_at = lag::complete_at(sent, Duration::from_micros(held_us), peers.now());
        if key::in_use(&cluster, &runtime) != Some(key) {
            return Err(no_key());
        }
        self.merge_departures(departures).await?;
        let Some(batch) = batch else { return Ok(()) };

        // The origin decides, so it needs a low lag behind this node.
        if self.flows.has_windows && !batch.is_empty() {
            peers.note_activity();
        }

        let is_end = self.apply(batch).await?;
        // An origin at an older revision may withhold a flow that this region already serves.
        let state = runtime.serving();
        let region = runtime.regions().region_in(&state).unwrap_or_default();
        self.flows = RegionFlows::renew(&self.flows, &state, region);
        let lacks_flow = withheld.iter().any(|scope| self.flows.served.contains(scope));
        // A node whose log is behind pulls nothing from a member that it has not heard of.
        let knows_members = newest_member <= cluster.node_id()
            || peers.roster().iter().any(|peer| peer.node_id >= newest_member)
            || cluster.log().is_removed(newest_member);
        if is_end && !lacks_flow && knows_members {
            self.follow_stop(complete_at);
            peers.record_complete(self.node_id, complete_at);
            self.is_current = true;
        }
        Ok(())
    }

    /// Begins or ends the member's quiet time after a complete batch.
    fn follow_stop(&mut self, complete_at: Duration) {
        let windows = self.agent.runtime.windows();
        let version = windows.window_journal().windows().coverage_version();
        if self.coverage_seen.replace(version) != Some(version) {
            self.announces_stop = windows.has_announced_stop(self.node_id);
        }

        if self.announces_stop {
            self.quiet.note_stop(complete_at);
            // The member waits for this node's next batch.
            windows.window_peers().note_activity();
        } else {
            self.quiet.end(windows.window_peers().now());
        }
    }

    /// Applies a batch, and returns whether it ends the origin's changes.
    async fn apply(&self, batch: Batch) -> Result<bool, ClusterError> {
        let (journal, origin) =
            (self.agent.runtime.windows().window_journal().clone(), self.node_id);
        let is_brief =
            batch.is_empty() || (!batch.may_be_transfer() && batch.size() <= INLINE_BYTES_MAX);
        let apply = move || journal.apply_window_batch(origin, &batch);
        let exchange = &self.agent.cluster.inner.windows;
        let applied = if is_brief { apply() } else { exchange.run_blocking(apply).await? };
        let invalid = |error| ClusterError::new(Code::PeerMessageInvalid, format!("{error}"), true);
        let applied = applied.map_err(invalid)?;
        if applied.doubles > 0 {
            remove_duplicates(&self.agent).await?;
        }
        Ok(applied.is_end)
    }

    /// Stores the removed members that the origin reports.
    async fn merge_departures(
        &mut self,
        mut reported: Vec<lag::Departure>,
    ) -> Result<(), ClusterError> {
        if reported.is_empty() {
            return Ok(());
        }
        let Agent { cluster, runtime, .. } = self.agent.clone();
        let (digest, count) = (departures::digest(&reported), reported.len());
        // This node judges a member of its own roster itself, once its log has the removal.
        let roster = runtime.windows().window_peers().roster();
        reported.retain(|gone| {
            cluster.log().is_removed(gone.node_id)
                && roster.iter().all(|it| it.node_id != gone.node_id)
        });
        let has_all = reported.len() == count;
        cluster.inner.windows.run_blocking(move || departures::merge(&runtime, reported)).await?;
        if has_all {
            self.departures_seen = digest;
        }
        Ok(())
    }
}
