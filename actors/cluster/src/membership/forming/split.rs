//! Detection of peers that are in another cluster, and the choice of the side that leaves.
//!
//! Only the addresses of this node's own `cluster.peers` count. So a node that merely calls this one
//! changes nothing here.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_actors::Cause;

use crate::Agent;
use crate::membership::greeting::{Card, GreetingError};

/// The pause between two looks while a peer is silent, empty or in another cluster.
const PAUSE: Duration = Duration::from_secs(5);
/// The pause while all peers are members. A node that starts sends a greeting, which ends the pause.
const PAUSE_WHEN_WHOLE: Duration = Duration::from_secs(60);

fn cluster_of(card: &Card) -> Option<&str> {
    card.member.as_ref().map(|(cluster_id, _)| cluster_id.as_str())
}

/// Returns the cluster for which this node must leave the service, if there is one.
///
/// That is a cluster with most of the peers. Without one, only a cluster that is too small for the
/// peers leaves. It yields to a working cluster with more members, more changes or a greater age.
fn find_winner<'a>(own: &Card, cards: &'a [(String, Card)], expect: usize) -> Option<&'a str> {
    let rank = |card: &Card| (card.members, card.revision, Reverse(card.member.clone()));
    let all = cards.iter().map(|(_, card)| card).chain([own]);
    // A node may answer at several addresses.
    let nodes: BTreeSet<&(String, u64)> = all.filter_map(|card| card.member.as_ref()).collect();
    let total = nodes.len().max(expect);
    let wins = |card: &&Card| {
        let answering = nodes.iter().filter(|(id, _)| Some(id.as_str()) == cluster_of(card));
        let outranks = card.leader.is_some() && rank(card) > rank(own);
        answering.count() * 2 > total || (own.members * 2 <= total && outranks)
    };
    // Otherwise both sides could leave, each for the other.
    let others = cards.iter().map(|(_, card)| card).filter(|card| !card.has_yielded);
    others.filter(|card| cluster_of(card) != cluster_of(own)).find(wins).and_then(cluster_of)
}

/// Greets the peers, and reports a split. Returns whether all of them are members.
pub async fn check_for_split(agent: &Agent) -> bool {
    let Some(peers) = &agent.cluster.inner.peers else { return true };
    let own = agent.cluster.card();
    let (mut cards, failures) = peers.look(&own, &[]).await;
    let health = agent.runtime.health();
    let is_own = |card: &Card| cluster_of(card) == cluster_of(&own);
    let is_whole = failures.is_empty() && cards.iter().all(|(_, card)| is_own(card));

    // A node stays out while the cluster that it left for restarts.
    let mut winners = peers.sightings.winners.lock();
    let left_for = winners.first().and_then(|(_, card)| cluster_of(card)).map(str::to_owned);
    winners.retain(|(address, _)| cards.iter().all(|(answering, _)| answering != address));
    cards.append(&mut winners);
    let winner = find_winner(&own, &cards, peers.expect).map(str::to_owned).or(left_for);
    let of_winner = |card: &Card| winner.is_some() && cluster_of(card) == winner.as_deref();
    winners.extend(cards.iter().filter(|(_, card)| of_winner(card) && !card.has_yielded).cloned());

    let mut others: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (address, card) in cards.iter().filter(|(_, card)| !is_own(card)) {
        if let Some(cluster_id) = cluster_of(card) {
            others.entry(cluster_id).or_default().push(address);
        }
    }
    *peers.sightings.clusters.lock() = others.keys().map(|id| (*id).to_owned()).collect();
    if others.is_empty() {
        // Members also have other secrets while theirs is replaced.
        let lacks_peers = own.members < peers.expect;
        let has_other_secret =
            |failure: &&GreetingError| matches!(failure, GreetingError::OtherSecret { .. });
        match failures.iter().find(has_other_secret).filter(|_| lacks_peers) {
            Some(failure) => {
                let advice = "give all peers one cluster.secret";
                let detail = format!("a peer may be in another cluster: {failure}: {advice}");
                health.mark_decisions(Cause::OtherCluster, detail);
            }
            None => health.end_cause(Cause::OtherCluster),
        }
        return is_whole;
    }
    let places = others.iter().map(|(id, addresses)| format!("{id} at {}", addresses.join(", ")));
    let found = format!(
        "a peer is in another cluster ({}), and this node is in {}",
        Vec::from_iter(places).join("; "),
        agent.cluster.cluster_id()
    );
    if winners.is_empty() {
        let advice = "stop that peer, and start it with an empty state folder";
        health.mark_decisions(Cause::OtherCluster, format!("{found}: {advice}"));
    } else {
        let advice = "stop the nodes of the wrong cluster, and start them with empty state folders";
        health.leave_service(Cause::OtherCluster, format!("{found}: {advice}"));
    }
    false
}

/// Repeats [`check_for_split`], because a partition or a name server may hide a peer at the start.
pub async fn keep_checking_for_split(agent: Agent) {
    let Some(peers) = &agent.cluster.inner.peers else { return std::future::pending().await };
    let mut pause = PAUSE;
    while !agent.leave.is_cancelled() {
        let _ = tokio::time::timeout(pause, peers.sightings.new_cluster.notified()).await;
        pause = if check_for_split(&agent).await { PAUSE_WHEN_WHOLE } else { PAUSE };
        // Two nodes that wake each other must not spin.
        tokio::time::sleep(super::PAUSE).await;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn card(cluster: &str, node_id: u64, members: usize, revision: u64) -> Card {
        let (member, leader) = (Some((cluster.to_owned(), node_id)), Some(String::new()));
        Card { member, leader, members, revision, ..Card::default() }
    }

    fn leaves(own: &Card, others: &[&Card]) -> bool {
        let cards = Vec::from_iter(others.iter().map(|card| (String::new(), (*card).clone())));
        find_winner(own, &cards, 3).is_some()
    }

    #[test]
    fn a_single_node_takes_no_member_out_even_while_the_other_members_are_away() {
        let (member, single) = (card("b", 1, 3, 5), card("a", 1, 1, 900));
        assert!(!leaves(&member, &[&single, &single, &card("c", 1, 1, 900)]));
        assert!(!leaves(&Card { leader: None, ..member.clone() }, &[&single]));
        assert!(leaves(&single, &[&member, &Card::default()]));
    }

    #[test]
    fn of_two_single_nodes_the_one_with_fewer_changes_leaves_and_else_the_younger() {
        let (used, tried, younger) = (card("b", 1, 1, 9), card("a", 1, 1, 2), card("c", 1, 1, 9));
        assert!(leaves(&tried, &[&used]) && !leaves(&used, &[&tried]));
        assert!(leaves(&younger, &[&used]) && !leaves(&used, &[&younger]));
        assert!(!leaves(&tried, &[&Card { has_yielded: true, ..used }]));
    }

    #[test]
    fn a_recovered_node_yields_only_to_a_majority_of_the_cluster_before() {
        let recovered = card("b", 1, 1, 9);
        let [second, third] = [2, 3].map(|id| Card { leader: None, ..card("a", id, 3, 9) });
        assert!(!leaves(&recovered, &[&second]));
        assert!(leaves(&recovered, &[&second, &third]));
        assert!(leaves(&second, &[&card("b", 1, 2, 9), &card("b", 4, 2, 9)]));
    }
}
