//! The task that starts elections, by the rules of [`crate::election`].
//!
//! openraft has no pre-vote. It also draws one election timeout at its start, so two nodes that split
//! the votes once keep splitting them. This task replaces its timer.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinSet;

use super::admission::is_majority;
use super::core::{Leadership, RaftCore};
use super::messages::{RequestBody, Response};
use super::types::LogId;
use super::wire::LogIdV1;
use crate::election::{ElectionState, Elector, PROBE_TIMEOUT, Role};
use crate::transport::Peer;

/// The shortest and the longest time between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(5);
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Runs until the log is drained.
pub async fn run(core: Arc<RaftCore>) {
    let mut elector = Elector::new(core.network.now(), core.options.timeouts());
    // The standard library seeds each `RandomState` randomly.
    let random = || RandomState::new().hash_one(core.node_id);
    while !core.draining.load(Ordering::SeqCst) {
        let state = election_state(&core);
        // A nomination outlasts a lost election: a lease can end between a pre-vote and a vote.
        if matches!(state.role, Role::Leader { .. }) {
            core.network.set_nominated(false);
        }
        if !elector.attempts(&state, random) {
            let left = elector.due(&state, random).saturating_sub(state.now);
            let pause = left.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                // A term can be shorter than the pause. Its leader would stay a nominee, and compete
                // with its successor.
                true = becomes_leader(&core), if state.role == Role::Voter && state.is_nominee() => {}
            }
            continue;
        }
        core.network.forget_longer_log();
        if !wins_pre_vote(&core, &state).await {
            tracing::debug!("no election: a majority hears a leader, or cannot be reached");
            continue;
        }
        tracing::info!("election started: no leader is heard");
        if core.raft.trigger().elect().await.is_err() {
            // Raft has ended. Other code reports it.
            return;
        }
    }
}

/// Waits until this node leads. Returns `false` if Raft ends first.
async fn becomes_leader(core: &RaftCore) -> bool {
    let mut metrics = core.raft.metrics();
    let own = Some(core.node_id);
    metrics.wait_for(|it| it.state.is_leader() && it.current_leader == own).await.is_ok()
}

/// Returns whether this node would vote for a candidate whose log ends with `last`.
pub fn grants_pre_vote(core: &RaftCore, last: Option<LogIdV1>, is_nominee: bool) -> bool {
    let state = election_state(core);
    let state = if is_nominee { state.toward_nominee(core.options.timeouts()) } else { state };
    state.grants_pre_vote(&core.store.last(), &last.map(LogId::from))
}

fn election_state(core: &RaftCore) -> ElectionState {
    let is_voter = || core.network.voters().contains(&core.node_id);
    let role = match core.leadership() {
        Leadership::Local(_) if core.network.sends_heartbeats() => {
            Role::Leader { quorum_age: core.network.quorum_age() }
        }
        Leadership::Local(_) | Leadership::Stopped(_) => Role::Bystander,
        _ if is_voter() && core.reason_not_to_lead().is_none() => Role::Voter,
        _ => Role::Bystander,
    };
    core.network.election_state(role)
}

/// Asks the voters whether they would elect this node. That changes no term and no vote.
async fn wins_pre_vote(core: &RaftCore, state: &ElectionState) -> bool {
    let (timeout, is_nominee) = (state.timeouts.delay_max, state.is_nominee());
    let sets = core.membership.facts().voters;
    let last = core.store.last().as_ref().map(LogIdV1::from);
    let mut requests = JoinSet::new();
    for member in core.members().members {
        if member.voter && member.node_id != core.node_id {
            let network = Arc::clone(&core.network);
            let peer = Peer { node_id: member.node_id, attributes: Arc::new(member.attributes) };
            requests.spawn(async move {
                let response =
                    network.call(&peer, RequestBody::PreVote { last, is_nominee }, PROBE_TIMEOUT);
                matches!(response.await, Ok(Response::PreVote { granted: true }))
                    .then_some(peer.node_id)
            });
        }
    }
    let is_alone = requests.is_empty();
    let counting = async {
        let mut granted = BTreeSet::new();
        while let Some(voter) = requests.join_next().await {
            granted.extend(voter.ok().flatten());
            if is_majority(&sets, core.node_id, &granted) {
                return true;
            }
        }
        is_alone
    };
    tokio::time::timeout(timeout, counting).await.unwrap_or(false)
        && election_state(core).may_stand()
}
