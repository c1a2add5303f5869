//! Inquiries to voters: whether they follow a leader, and whether a candidate is a voter.
//!
//! One inquiry runs at a time, and each voter has a second to respond. Results are cached for a
//! short time, because an unknown leader sends heartbeats continuously.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::super::messages::{RequestBody, Response};
use super::super::network::PeerNetwork;
use super::super::types::{NodeAttributes, NodeId};
use super::{Claim, MembershipView, is_majority};
use crate::transport::{Peer, PeerChannel};

/// The timeout of a voter's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which a confirmed candidate needs no new inquiry.
const CANDIDATE_CACHE_TIME: Duration = Duration::from_secs(5);
/// The time for which a confirmed leader of a term needs no new inquiry. It is long, because a term
/// has only one leader. A node that catches up also reads old memberships whose voters may be gone.
const LEADER_CACHE_TIME: Duration = Duration::from_secs(86_400);
/// The time for which a rejected sender causes no new inquiry.
const REJECTION_CACHE_TIME: Duration = Duration::from_millis(500);
/// The most cached senders. The oldest is dropped first.
const CACHED_MAX: usize = 32;

/// The cached result of an inquiry, with its expiry.
struct CachedResult {
    confirmed: bool,
    until: Instant,
}

/// The inquiries to voters, with a cache of their results.
#[derive(Default)]
pub struct Inquiry {
    cache: Mutex<BTreeMap<(NodeId, Claim), CachedResult>>,
    turn: tokio::sync::Mutex<()>,
    /// The last rejected sender, for the status display.
    refused: Mutex<Option<(NodeId, Instant)>>,
}

impl Inquiry {
    fn cached(&self, sender: NodeId, claim: Claim) -> Option<bool> {
        let (known, now) = (self.cache.lock(), Instant::now());
        if let Some(found) = known.get(&(sender, claim)).filter(|found| now < found.until) {
            return Some(found.confirmed);
        }
        // A rejected sender cannot cause an inquiry for each term that it names.
        let terms =
            (sender, Claim::Leader { term: 0 })..=(sender, Claim::Leader { term: u64::MAX });
        let refused = |one: &CachedResult| !one.confirmed && now < one.until;
        let leads = matches!(claim, Claim::Leader { .. });
        (leads && known.range(terms).any(|(_, one)| refused(one))).then_some(false)
    }

    fn cache_result(&self, sender: NodeId, claim: Claim, confirmed: bool) {
        let now = Instant::now();
        let until = now
            + match claim {
                _ if !confirmed => REJECTION_CACHE_TIME,
                Claim::Leader { .. } => LEADER_CACHE_TIME,
                Claim::Candidate => CANDIDATE_CACHE_TIME,
            };
        let mut known = self.cache.lock();
        known.retain(|_, one| one.until > now);
        if known.len() >= CACHED_MAX
            && let Some(oldest) = known.iter().min_by_key(|(_, one)| one.until).map(|(key, _)| *key)
        {
            known.remove(&oldest);
        }
        known.insert((sender, claim), CachedResult { confirmed, until });
    }

    /// Returns the sender whose claim to lead was rejected within a time span.
    pub fn rejected_within(&self, span: Duration) -> Option<NodeId> {
        self.refused.lock().filter(|(_, at)| at.elapsed() < span).map(|(sender, _)| sender)
    }

    /// Returns whether a majority of each set of voters confirms a sender's claim.
    pub async fn is_confirmed(
        &self,
        membership: &MembershipView,
        network: &Arc<PeerNetwork>,
        sender: NodeId,
        claim: Claim,
        sets: &[BTreeSet<NodeId>],
    ) -> bool {
        if let Some(known) = self.cached(sender, claim) {
            return known;
        }
        let _turn = self.turn.lock().await;
        // Another request of this sender may have completed the inquiry meanwhile.
        if let Some(known) = self.cached(sender, claim) {
            return known;
        }
        let confirmed = ask_voters(membership, network, sender, claim, sets).await;
        self.cache_result(sender, claim, confirmed);
        if confirmed {
            *self.refused.lock() = None;
            tracing::info!(
                sender,
                claim = claim.name(),
                "the voters confirm a node that is no voter here"
            );
        } else {
            if matches!(claim, Claim::Leader { .. }) {
                *self.refused.lock() = Some((sender, Instant::now()));
            }
            tracing::warn!(
                sender,
                claim = claim.name(),
                "a node is refused: it is no voter here, and the voters do not confirm it"
            );
        }
        confirmed
    }
}

/// Asks all voters at once and returns as soon as a majority confirms.
async fn ask_voters(
    membership: &MembershipView,
    network: &Arc<PeerNetwork>,
    sender: NodeId,
    claim: Claim,
    sets: &[BTreeSet<NodeId>],
) -> bool {
    let own = membership.own;
    let term = match claim {
        Claim::Leader { term } => Some(term),
        Claim::Candidate => None,
    };
    let mut requests = JoinSet::new();
    let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().collect();
    for node_id in voters.into_iter().filter(|id| *id != own && *id != sender) {
        let Some(peer) = peer_of_voter(membership, node_id) else { continue };
        let network = Arc::clone(network);
        requests.spawn(async move {
            let body = RequestBody::Confirm { node_id: sender, term };
            let response =
                network.send_request(&peer, PeerChannel::Forward, body, RESPONSE_TIMEOUT).await;
            matches!(response, Ok(Response::Confirmed { confirmed: true })).then_some(node_id)
        });
    }
    let mut confirming = BTreeSet::new();
    while let Some(response) = requests.join_next().await {
        confirming.extend(response.ok().flatten());
        if is_majority(sets, own, &confirming) {
            return true;
        }
    }
    false
}

/// Returns a voter with its address.
fn peer_of_voter(membership: &MembershipView, node_id: NodeId) -> Option<Peer> {
    let known = {
        let metrics = membership.metrics.borrow();
        metrics.membership_config.membership().get_node(&node_id).cloned()
    };
    let initial_attributes = || {
        let peer_address = membership.root.read().voters.get(&node_id)?.clone();
        Some(NodeAttributes { peer_address, ..NodeAttributes::default() })
    };
    let attributes = known.or_else(initial_attributes)?;
    Some(Peer { node_id, attributes: Arc::new(attributes) })
}
