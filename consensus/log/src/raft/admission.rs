//! Admission of Raft messages: which nodes may lead or be candidates, and which were removed.
//!
//! A certificate proves the sender's node id. It does not grant a role, and it outlives the
//! membership. Therefore a node accepts votes, entries and snapshots from voters only:
//!
//! ```text
//!   sender is a voter of the effective or of the committed membership ─> admitted
//!   sender was a member once and is none now                          ─> rejected everywhere
//!   any other sender: this node's log may be behind                   ─> a majority of the voters
//!                                                                        it names must confirm
//! ```
//!
//! [`decide`] is pure. [`Inquiry`] asks the voters and caches their responses for a short time.

mod inquiry;
mod root;

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::RaftMetrics;
use tokio::sync::watch;

pub(super) use inquiry::Inquiry;
pub(super) use root::TrustRoot;
pub use root::trust_leader;

use super::network::Rejections;
use super::state_machine::SharedState;
use super::types::{NodeAttributes, NodeId};

/// The role that a sender claims with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// Leader of a term, for entries and snapshots.
    Leader {
        /// The term.
        term: u64,
    },
    /// Candidate in an election.
    Candidate,
}

impl Claim {
    /// Returns the name for logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader { .. } => "lead",
            Self::Candidate => "stand for election",
        }
    }
}

/// The data that an admission decision depends on.
#[derive(Debug, Clone, Default)]
pub struct AdmissionFacts {
    /// The id of this node.
    pub own: NodeId,
    /// Sets of voters: one, or two during a membership change. Empty while the log is empty.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// The voters of the last committed membership.
    pub committed: BTreeSet<NodeId>,
    /// Whether the membership contains this node. Until then, the log of a joining node is older
    /// than its join and may name voters that are long gone.
    pub is_member: bool,
    /// The voters in the response to the join request.
    pub root: BTreeSet<NodeId>,
    /// The leader that an operator set.
    pub named: Option<NodeId>,
}

/// The decision about a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    Admit,
    /// Reject the request for a reason.
    Refuse(&'static str),
    /// Accept the request after a majority of each set of voters has confirmed the sender.
    Confirm(Vec<BTreeSet<NodeId>>),
}

impl AdmissionFacts {
    /// Returns whether this node has joined and its log does not contain it yet.
    fn is_joining(&self) -> bool {
        !self.root.is_empty() && !self.is_member
    }

    /// Returns the voters to ask: the leader that an operator set, or the voters in the join
    /// response, or the voters in the log.
    fn voters_to_ask(&self) -> Vec<BTreeSet<NodeId>> {
        match self.named {
            Some(named) => vec![BTreeSet::from([named])],
            None if self.is_joining() => vec![self.root.clone()],
            // While Raft starts, its membership may still be empty.
            None if self.voters.iter().all(BTreeSet::is_empty) => vec![self.committed.clone()],
            None => self.voters.clone(),
        }
    }
}

/// Returns whether the nodes are a majority in each set of voters. As in an election, this node
/// counts in sets where it is a voter. At least one other node must agree.
pub fn is_majority(sets: &[BTreeSet<NodeId>], own: NodeId, nodes: &BTreeSet<NodeId>) -> bool {
    let agrees = |id: &&NodeId| nodes.contains(*id) || **id == own;
    let others = nodes.iter().any(|id| *id != own && sets.iter().any(|set| set.contains(id)));
    others && sets.iter().all(|set| set.iter().filter(agrees).count() > set.len() / 2)
}

/// Returns whether rejections show that this node is no longer a member.
///
/// That is so if a majority of each set of voters, counting this node where it votes, reports the
/// removal. It is also so if a majority without this node (or all others, if there are fewer)
/// rejects it, and some of them do so because they do not trust its CA.
///
/// A TLS failure proves nothing about the peer, because any process may listen at its address. It
/// therefore counts only if no majority is left that this node could reach.
pub fn is_removed_by_voters(
    sets: &[BTreeSet<NodeId>],
    own: NodeId,
    rejections: &Rejections,
) -> bool {
    let refuses =
        |id: &NodeId| rejections.removed.contains(id) || rejections.distrusting.contains(id);
    let majority_rejects = |set: &BTreeSet<NodeId>| {
        let others: Vec<&NodeId> = set.iter().filter(|id| **id != own).collect();
        let needed = (set.len() / 2 + 1).min(others.len());
        needed > 0 && others.into_iter().filter(|id| refuses(id)).count() >= needed
    };
    is_majority(sets, own, &rejections.removed)
        || (!sets.is_empty() && sets.iter().all(majority_rejects))
}

/// Decides about votes, entries or a snapshot of `sender` that carry the vote of `candidate`.
pub fn decide(facts: &AdmissionFacts, sender: NodeId, candidate: NodeId) -> Admission {
    if sender != candidate {
        return Admission::Refuse("the vote is another node's");
    }
    let votes = facts.voters.iter().any(|set| set.contains(&sender));
    let known = facts.named == Some(sender)
        || match facts.is_joining() {
            true => facts.root.contains(&sender),
            false => votes || facts.committed.contains(&sender),
        };
    let voters_to_ask = facts.voters_to_ask();
    let knows_no_voter = voters_to_ask.iter().all(BTreeSet::is_empty);
    if known || knows_no_voter {
        // A node knows no voter if an older program joined it and its log is still empty.
        return Admission::Admit;
    }
    let others = voters_to_ask.iter().flatten().any(|id| *id != facts.own);
    if others {
        Admission::Confirm(voters_to_ask)
    } else {
        Admission::Refuse("this node votes alone")
    }
}

type Metrics = RaftMetrics<NodeId, NodeAttributes>;

/// A live view of the membership. Each decision reads it again.
#[derive(Clone)]
pub struct MembershipView {
    pub(super) own: NodeId,
    pub(super) metrics: watch::Receiver<Metrics>,
    pub(super) shared: Arc<SharedState>,
    pub(super) root: Arc<parking_lot::RwLock<TrustRoot>>,
}

impl MembershipView {
    /// Returns the current data for a decision.
    pub fn facts(&self) -> AdmissionFacts {
        let (voters, is_member) = {
            let metrics = self.metrics.borrow();
            let members = metrics.membership_config.membership();
            (members.get_joint_config().clone(), members.get_node(&self.own).is_some())
        };
        let root = self.root.read();
        AdmissionFacts {
            own: self.own,
            voters,
            committed: self.shared.committed_voters(),
            is_member,
            root: root.voters.keys().copied().collect(),
            named: root.named,
        }
    }

    /// Returns whether a higher vote from a node may depose a leader. A learner's vote may not.
    pub fn may_depose(&self, node_id: NodeId) -> bool {
        let AdmissionFacts { voters, committed, .. } = self.facts();
        committed.contains(&node_id) || voters.iter().any(|set| set.contains(&node_id))
    }

    /// Returns whether a node is a voter in this node's membership.
    pub fn is_voter(&self, node_id: NodeId) -> bool {
        self.metrics.borrow().membership_config.membership().voter_ids().any(|id| id == node_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[NodeId]) -> BTreeSet<NodeId> {
        ids.iter().copied().collect()
    }

    fn facts(voters: &[&[NodeId]]) -> AdmissionFacts {
        AdmissionFacts {
            own: 3,
            voters: voters.iter().map(|ids| set(ids)).collect(),
            is_member: true,
            ..AdmissionFacts::default()
        }
    }

    #[test]
    fn only_voters_may_lead_and_only_with_their_own_vote() {
        let known = facts(&[&[1, 2, 3]]);
        assert_eq!(decide(&known, 1, 1), Admission::Admit);
        assert!(matches!(decide(&known, 1, 2), Admission::Refuse(_)), "another node's vote");
        assert!(matches!(decide(&known, 4, 1), Admission::Refuse(_)), "a learner for a voter");
        assert_eq!(decide(&known, 4, 4), Admission::Confirm(vec![set(&[1, 2, 3])]));
    }

    #[test]
    fn a_leader_may_commit_its_own_removal() {
        let appended = AdmissionFacts { committed: set(&[1, 2, 3]), ..facts(&[&[2, 3]]) };
        assert_eq!(decide(&appended, 1, 1), Admission::Admit);
        let committed = AdmissionFacts { committed: set(&[2, 3]), ..facts(&[&[2, 3]]) };
        assert_eq!(decide(&committed, 1, 1), Admission::Confirm(vec![set(&[2, 3])]));
    }

    #[test]
    fn a_joining_node_follows_the_voters_of_the_join_response() {
        let empty = AdmissionFacts { is_member: false, root: set(&[1, 2]), ..facts(&[]) };
        assert_eq!(decide(&empty, 1, 1), Admission::Admit);
        assert_eq!(decide(&empty, 9, 9), Admission::Confirm(vec![set(&[1, 2])]));
        // The beginning of the log names old voters.
        let begun = AdmissionFacts { voters: vec![set(&[8])], committed: set(&[8]), ..empty };
        assert_eq!(decide(&begun, 1, 1), Admission::Admit);
        assert_eq!(decide(&begun, 8, 8), Admission::Confirm(vec![set(&[1, 2])]));
        // A folder of an older program names no voters.
        assert_eq!(decide(&facts(&[]), 9, 9), Admission::Admit);
        // The committed membership counts until Raft has loaded its own.
        let begins = AdmissionFacts { committed: set(&[1, 2, 3]), ..facts(&[]) };
        assert_eq!(decide(&begins, 1, 1), Admission::Admit);
        assert_eq!(decide(&begins, 9, 9), Admission::Confirm(vec![set(&[1, 2, 3])]));
        // Once the log contains this node, the join response no longer counts.
        let knows = AdmissionFacts { root: set(&[1, 2]), ..facts(&[&[5, 6]]) };
        assert_eq!(decide(&knows, 1, 1), Admission::Confirm(vec![set(&[5, 6])]));
    }

    #[test]
    fn an_operator_sets_a_leader_if_all_known_voters_are_gone() {
        let named = AdmissionFacts { named: Some(9), ..facts(&[&[1, 2, 3]]) };
        assert_eq!(decide(&named, 9, 9), Admission::Admit);
        // That leader must confirm its successor.
        assert_eq!(decide(&named, 8, 8), Admission::Confirm(vec![set(&[9])]));
        // The same applies if all voters of the join response are gone.
        let joining = AdmissionFacts { root: set(&[1, 2]), is_member: false, ..named };
        assert_eq!(decide(&joining, 9, 9), Admission::Admit);
        assert_eq!(decide(&joining, 8, 8), Admission::Confirm(vec![set(&[9])]));
        assert!(matches!(decide(&facts(&[&[3]]), 9, 9), Admission::Refuse(_)));
    }

    #[test]
    fn only_a_majority_of_rejections_means_removal() {
        let check = |sets: &[&[NodeId]], removed: &[NodeId], distrusting: &[NodeId], expected| {
            let sets: Vec<_> = sets.iter().map(|ids| set(ids)).collect();
            let rejections = Rejections { removed: set(removed), distrusting: set(distrusting) };
            assert_eq!(
                is_removed_by_voters(&sets, 3, &rejections),
                expected,
                "{sets:?} {rejections:?}"
            );
        };
        check(&[&[1, 2, 3]], &[], &[], false);
        check(&[&[1, 2, 3]], &[], &[1], false);
        check(&[&[1, 2, 3]], &[], &[1, 2], true);
        check(&[&[1, 2, 3]], &[1], &[], true);
        check(&[&[1, 2, 3]], &[1], &[2], true);
        check(&[&[1, 2, 3]], &[8], &[9], false);
        // A removed learner has no vote of its own.
        check(&[&[1, 2, 4]], &[1], &[], false);
        check(&[&[1, 2, 4]], &[1, 2], &[], true);
        check(&[&[1, 2, 4]], &[], &[1, 2], true);
        check(&[&[1, 2, 3, 4, 5]], &[], &[1, 2], false);
        check(&[&[1, 2, 3, 4, 5]], &[], &[1, 2, 4], true);
        // In a cluster of two, only the other node could confirm.
        check(&[&[1, 3]], &[], &[1], true);
        check(&[&[3]], &[], &[1], false);
        check(&[], &[1], &[2], false);
    }

    #[test]
    fn a_majority_of_each_voter_set_is_needed() {
        let check = |sets: &[&[NodeId]], own, nodes: &[NodeId], expected| {
            let sets: Vec<_> = sets.iter().map(|ids| set(ids)).collect();
            assert_eq!(is_majority(&sets, own, &set(nodes)), expected, "{sets:?} {nodes:?}");
        };
        check(&[&[1, 2, 3]], 3, &[2], true);
        check(&[&[1, 2, 3]], 3, &[], false);
        check(&[&[1, 2, 3]], 3, &[3], false);
        check(&[&[1, 2, 3]], 4, &[2], false);
        check(&[&[1, 2, 3]], 4, &[1, 2], true);
        check(&[&[1, 2, 3, 4, 5]], 5, &[1], false);
        check(&[&[1, 2, 3, 4, 5]], 5, &[1, 2], true);
        check(&[&[1, 2, 3, 4, 5]], 5, &[8, 9], false);
        check(&[&[1, 2, 3], &[3, 4, 5]], 3, &[1], false);
        check(&[&[1, 2, 3], &[3, 4, 5]], 3, &[1, 4], true);
    }
}
