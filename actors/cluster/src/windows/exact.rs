//! The topic `exact`: round trips to the homes of exact windows, and the claims that choose homes.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use verdict_actors::Handle;
use verdict_config::Code;
use verdict_consensus::{Log, PeerChannel};
use verdict_window_counts::exact::{ExactValues, ExactWindows, HomeTransport, Reservation};
use verdict_windows::Ticket;
use verdict_windows::exact::{Claim, ClaimResponse, Presence};

use crate::cluster::Inner;
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The most windows or tickets in one request. A home handles them under one lock.
const READS_MAX: usize = 4_096;
/// Time between two rounds of claims while homes move.
const MOVE_INTERVAL: Duration = Duration::from_millis(30);
/// The longest time between two rounds, and the longest wait for a response in one.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// Rounds at [`MOVE_INTERVAL`]. A move that takes longer waits for a member's buckets.
const MOVE_ROUNDS_MAX: u32 = 50;
/// The longest wait of a starting or draining node for each step with its region.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait of a starting node for the first responses. A member that is away gives none.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after which a member takes its homes back if its removal has failed.
const VACANCY: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A request about exact windows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ExactRequest {
    /// Reads windows at their home, and adds the decision's events.
    Reserve(Reservation),
    /// Ends the reservations of a failed decision.
    Release(Vec<(u128, Ticket)>),
    /// States the slots for which the sender uses this home.
    Claim(Claim),
    /// Asks for the member's progress and homes, for operators.
    Status,
    /// Asks a member to move its homes, because it is about to be removed.
    Vacate,
}

/// The response to an [`ExactRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ExactResponse {
    Values(ExactValues),
    Done,
    Claim(ClaimResponse),
    Status(HomeStatus),
}

/// A member's report for operators.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct HomeStatus {
    pub last_index: u64,
    pub slots: u32,
    pub slots_exact: u32,
}

impl Topic for ExactRequest {
    type Feature = Cluster;
    const NAME: &'static str = "exact";
    const CHANNEL: PeerChannel = PeerChannel::Exact;
    type Response = ExactResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<ExactResponse, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let exact = runtime.windows().exact_windows();
        let refuse = |detail: &str| ClusterError::new(Code::PeerMessageInvalid, detail, false);
        Ok(match self {
            Self::Status => ExactResponse::Status(cluster.home_status(runtime)),
            Self::Vacate => {
                exact.vacate(VACANCY);
                wait_for_move(runtime).await;
                ExactResponse::Done
            }
            // Otherwise a member could read windows that must stay in this region.
            _ if from == cluster.node_id() || !exact.is_in_region(from) => {
                return Err(refuse("the sender is no other member of this node's region"));
            }
            Self::Reserve(reservation) if reservation.reads.len() <= READS_MAX => {
                ExactResponse::Values(runtime.windows().reserve_exact(from, &reservation))
            }
            Self::Release(tickets) if tickets.len() <= READS_MAX => {
                exact.receive_release(from, &tickets);
                ExactResponse::Done
            }
            Self::Reserve(_) | Self::Release(_) => {
                return Err(refuse("too many windows"));
            }
            Self::Claim(claim) => {
                let complete_at = runtime.windows().window_peers().complete_at(from);
                ExactResponse::Claim(exact.receive_claim(from, claim, complete_at))
            }
        })
    }
}

/// The runtime's connection to other homes. It does not keep the cluster alive.
struct ClusterHomes(Weak<Inner>);

impl ClusterHomes {
    fn cluster(&self) -> Option<Cluster> {
        self.0.upgrade().map(|inner| Cluster { inner, term: None })
    }

    fn send(&self, home: u64, request: ExactRequest) -> BoxFuture<'static, Option<ExactResponse>> {
        let cluster = self.cluster();
        Box::pin(async move { cluster?.request(home, &request).await.ok() })
    }
}

impl HomeTransport for ClusterHomes {
    fn reserve(
        &self,
        home: u64,
        reservation: Reservation,
    ) -> BoxFuture<'static, Option<ExactValues>> {
        let response = self.send(home, ExactRequest::Reserve(reservation));
        Box::pin(async move {
            match response.await? {
                ExactResponse::Values(values) => Some(values),
                _ => None,
            }
        })
    }

    fn release(&self, home: u64, tickets: Vec<(u128, Ticket)>) -> BoxFuture<'static, ()> {
        let response = self.send(home, ExactRequest::Release(tickets));
        Box::pin(async move { drop(response.await) })
    }
}

/// Sends claims to the members of this node's region, and chooses the homes among those that respond.
/// While no decision needs a home, it only keeps its choice current, and lets its claims expire.
pub(crate) struct ChooseHomes {
    /// Rounds since the homes were last steady.
    unsteady_rounds: u32,
}

impl Duty for ChooseHomes {
    type Feature = Cluster;
    const NAME: &'static str = "window_homes";
    const PERIOD: Duration = Duration::from_millis(200);

    fn new(agent: &Agent) -> Self {
        let transport = ClusterHomes(Arc::downgrade(&agent.cluster.inner));
        agent.runtime.windows().exact_windows().connect(Arc::new(transport));
        Self { unsteady_rounds: 0 }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (cluster, exact) = (&agent.cluster, agent.runtime.windows().exact_windows());
        let (own, placement) = (cluster.node_id(), cluster.placement());
        let members = placement.region_of(own).map(|region| placement.in_region(region));
        let members = members.unwrap_or_default();
        exact.set_members(&members);
        let peers = agent.runtime.windows().window_peers();
        for peer in peers.roster().iter().filter(|peer| peer.quiet.proof(peers.now()).is_some()) {
            exact.assume_stopped(peer.node_id);
        }

        // A lease begins a round before its claim, so it must outlast two rounds.
        let round_max = (exact.lease() / 3).min(ROUND_MAX);
        let started = Instant::now();
        let others = members.iter().copied().filter(|member| *member != own);
        join_all(others.map(|member| async move {
            let claim = exact.claim(member);
            let request = ExactRequest::Claim(claim);
            let response = timeout(round_max, cluster.request(member, &request)).await;
            if let Ok(Ok(ExactResponse::Claim(response))) = response {
                exact.receive_response(member, &claim, response);
            }
        }))
        .await;
        exact.end_round();

        let is_needed = exact.is_activating() || agent.runtime.windows().has_exact_window();
        exact.set_claims_paused(!is_needed);
        if !is_needed {
            self.unsteady_rounds = 0;
            return Ok(if exact.has_proposal() { Next::Period } else { Next::Change });
        }

        self.unsteady_rounds =
            if is_settled(exact) { 0 } else { self.unsteady_rounds.saturating_add(1) };
        let is_moving = (1..=MOVE_ROUNDS_MAX).contains(&self.unsteady_rounds);
        if is_moving {
            // A home confirms a claim only with a later batch of this node.
            peers.note_activity();
        }

        let interval = if is_moving {
            MOVE_INTERVAL
        } else if peers.is_idle() {
            round_max
        } else {
            Self::PERIOD
        };
        Ok(Next::After(interval.min(round_max).saturating_sub(started.elapsed())))
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.runtime.windows().exact_windows().wait_for_round().await;
    }
}

/// Returns whether further rounds of claims would change nothing.
fn is_settled(exact: &ExactWindows) -> bool {
    exact.is_steady() && (exact.is_exact() || !exact.reaches_all())
}

impl Cluster {
    /// Lets a member move its homes before its removal. A member that is away has none to move.
    pub async fn move_homes_of(&self, runtime: &Handle, node_id: u64) {
        if !runtime.windows().has_exact_window() || self.log().members().get(node_id).is_none() {
            return;
        }
        if node_id == self.node_id() {
            runtime.windows().exact_windows().vacate(VACANCY);
            wait_for_move(runtime).await;
        } else if let Err(error) = self.request(node_id, &ExactRequest::Vacate).await {
            tracing::warn!(node_id, %error, "a member did not move its homes: the removal continues");
        }
    }

    pub(crate) fn home_status(&self, runtime: &Handle) -> HomeStatus {
        let (slots, confirmed) = runtime.windows().exact_windows().own_slots();

        // Without an exact window, expired claims make no decision inexact.
        let slots_exact = if runtime.windows().has_exact_window() { confirmed } else { slots };
        HomeStatus { last_index: self.log().status().last_index, slots, slots_exact }
    }
}

/// Makes a starting node a home, and waits briefly for its slots if a flow has an exact window.
pub async fn take_homes(runtime: &Handle) {
    let exact = runtime.windows().exact_windows();
    if !runtime.windows().has_exact_window() {
        return exact.set_presence(Presence::Serving);
    }

    // A node that serves before it knows the homes in use would make them inexact.
    exact.request_round();
    _ = timeout(GREETING_TIMEOUT, wait_until(|| exact.reaches_all())).await;
    wait_until(|| exact.is_steady()).await;

    exact.set_presence(Presence::Serving);
    wait_until(|| is_settled(exact)).await;
}

/// Moves the homes of a draining node to the other members of its region, while it still decides.
pub async fn move_homes(runtime: &Handle) {
    runtime.windows().exact_windows().set_presence(Presence::Draining);
    wait_for_move(runtime).await;
}

async fn wait_for_move(runtime: &Handle) {
    let exact = runtime.windows().exact_windows();
    if runtime.windows().has_exact_window()
        && !wait_until(|| !exact.has_other_home() || exact.has_moved_homes()).await
    {
        tracing::warn!("the homes of exact windows did not move in time: the drain continues");
    }
}

/// Reports that this node decides no more, and waits briefly until its region has its last events.
/// The region's windows then stay exact while the node is away.
pub async fn leave_homes(runtime: &Handle) {
    let exact = runtime.windows().exact_windows();
    exact.set_presence(Presence::Stopped);
    if runtime.windows().has_exact_window()
        && !wait_until(|| !exact.has_other_home() || exact.is_steady()).await
    {
        tracing::warn!(
            "the region did not confirm this node's last events: its decisions say \
             windows_inexact until this node is back or removed"
        );
    }
}

async fn wait_until(condition: impl Fn() -> bool) -> bool {
    let waiting = async {
        while !condition() {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(STEP_TIMEOUT, waiting).await.is_ok()
}
