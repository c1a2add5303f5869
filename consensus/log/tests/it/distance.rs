//! The log over slow, flapping and cut links.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use verdict_consensus::{
    Log, NodeId, Peer, PeerChannel, PeerError, PeerFuture, PeerTransport, RaftLog, RaftLogOptions,
};

use super::cluster::{Cluster, options, propose, until};

/// The positions of requests in their enum.
const APPEND: u8 = 0;
const VOTE: u8 = 1;
const PRE_VOTE: u8 = 9;

/// What the nodes of a cluster have sent, and the faults that their requests meet.
#[derive(Default)]
struct Traffic {
    kinds: Mutex<BTreeSet<u8>>,
    pre_votes: AtomicU64,
    /// The node whose responses to entries are lost.
    unacknowledged: AtomicU64,
    /// The node that gets one request with entries, and no further one.
    starved: AtomicU64,
    has_starved_node_entries: AtomicBool,
    /// The node whose requests to append do not arrive. The first of them waits in `held`.
    paused: AtomicU64,
    held: Mutex<Option<(Peer, Vec<u8>)>>,
    are_snapshots_stuck: AtomicBool,
    stuck_snapshots: AtomicU64,
    appends_to_four: AtomicU64,
}

struct Observed(Arc<dyn PeerTransport>, Arc<Traffic>);

impl PeerTransport for Observed {
    fn call(
        &self,
        peer: Peer,
        on: PeerChannel,
        request: Vec<u8>,
        wait: Duration,
    ) -> PeerFuture<'_> {
        Box::pin(async move {
            // The kind follows the magic, the version, two node ids and the cluster's id `test`.
            let (traffic, kind, to) = (&self.1, request[13], peer.node_id);
            traffic.kinds.lock().insert(kind);
            traffic.pre_votes.fetch_add((kind == PRE_VOTE).into(), Ordering::Relaxed);
            traffic
                .appends_to_four
                .fetch_add((kind == APPEND && to == 4).into(), Ordering::Relaxed);
            if on == PeerChannel::Snapshot && traffic.are_snapshots_stuck.load(Ordering::Relaxed) {
                traffic.stuck_snapshots.fetch_add(1, Ordering::Relaxed);
                return std::future::pending().await;
            }
            if kind == APPEND && traffic.paused.load(Ordering::Relaxed) == to {
                traffic.held.lock().get_or_insert((peer, request));
                return Err(PeerError::NoAnswer("held".to_owned()));
            }
            let has_entries = kind == APPEND && request.len() > 60;
            let is_rationed = has_entries && traffic.starved.load(Ordering::Relaxed) == to;
            if is_rationed && traffic.has_starved_node_entries.load(Ordering::Relaxed) {
                return Err(PeerError::NoAnswer("lost".to_owned()));
            }
            let response = self.0.call(peer, on, request, wait).await;
            if is_rationed && response.is_ok() {
                traffic.has_starved_node_entries.store(true, Ordering::Relaxed);
            }
            if has_entries && traffic.unacknowledged.load(Ordering::Relaxed) == to {
                return Err(PeerError::NoAnswer("lost".to_owned()));
            }
            response
        })
    }
}

/// Starts voters whose requests are observed.
async fn observed(count: NodeId, options: RaftLogOptions) -> (Cluster, Arc<Traffic>) {
    let traffic = Arc::new(Traffic::default());
    let mut cluster = Cluster::alone(options);
    cluster.stop_all().await;
    let shared = Arc::clone(&traffic);
    cluster.wrap = Some(Arc::new(move |inner| Arc::new(Observed(inner, Arc::clone(&shared)))));
    cluster.open(1).unwrap();
    for _ in 1..count {
        let node_id = cluster.add_learner().await;
        cluster.promote(node_id).await;
    }
    (cluster, traffic)
}

/// Returns options under which a busy machine causes no election.
fn patient() -> RaftLogOptions {
    RaftLogOptions { election_timeout_max: Duration::from_secs(1), ..options() }
}

fn term(log: &RaftLog) -> u64 {
    log.cluster().unwrap().term
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flapping_link_does_not_depose_the_leader() {
    let (cluster, traffic) = observed(3, patient()).await;
    let (leader, flapping) = (cluster.leader().await, cluster.follower().await);
    let before = term(&cluster.nodes[&leader]);
    for round in 0..2 {
        // In the second round the node still reaches the third voter, which hears the leader.
        match round {
            0 => cluster.network.isolate(flapping),
            _ => cluster.network.cut(leader, flapping),
        }
        let asked = traffic.pre_votes.load(Ordering::Relaxed);
        until("it has tried twice", || traffic.pre_votes.load(Ordering::Relaxed) >= asked + 4)
            .await;
        until("it reports no leader", || cluster.nodes[&flapping].leader().is_none()).await;
        cluster.network.heal();
        cluster.agree(propose(&cluster.nodes[&flapping], round).await.unwrap().revision).await;
    }
    assert!(cluster.nodes.values().all(|log| term(log) == before && log.leader() == Some(leader)));
    assert!(!traffic.kinds.lock().contains(&VOTE));
}

#[tokio::test(flavor = "multi_thread")]
async fn timeouts_grow_with_links_that_are_slower_than_the_settings() {
    let (mut cluster, _) = observed(3, options()).await;
    let (one_way, configured) = (Duration::from_millis(50), cluster.options.timeouts());
    assert!(one_way * 2 > configured.heartbeat);
    for (one, other) in [(1, 2), (1, 3), (2, 3)] {
        cluster.network.delay(one, other, one_way);
    }
    cluster.agree(propose(&cluster.nodes[&2], 1).await.unwrap().revision).await;
    let has_grown = |log: &RaftLog| log.link_status().timeouts.lease >= one_way * 16;
    until("the leases are eight round trips", || cluster.nodes.values().all(has_grown)).await;
    cluster.kill(cluster.leader().await);
    let next = cluster.leader().await;
    cluster.agree(propose(&cluster.nodes[&next], 2).await.unwrap().revision).await;
    for (one, other) in [(1, 2), (1, 3), (2, 3)] {
        cluster.network.delay(one, other, Duration::ZERO);
    }
    until("they shrink again", || {
        cluster.nodes[&next].link_status().timeouts.lease == configured.lease
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_learner_gets_the_commit_before_its_acknowledgement_arrives() {
    let (mut cluster, traffic) = observed(1, options()).await;
    let learner = cluster.add_learner().await;
    cluster.network.delay(1, learner, Duration::from_millis(50));
    let leader = &cluster.nodes[&1];
    let round_trip = || leader.link_status().links.round_trip(learner);
    until("the link is measured", || round_trip() >= Some(Duration::from_millis(100))).await;
    cluster.agree(propose(leader, 1).await.unwrap().revision).await;
    assert_eq!(leader.link_status().timeouts, cluster.options.timeouts(), "learners do not count");
    traffic.unacknowledged.store(learner, Ordering::Relaxed);
    cluster.agree(propose(leader, 2).await.unwrap().revision).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_minority_of_a_cut_off_leader_loses_contact() {
    let (mut cluster, _) = observed(3, patient()).await;
    let (learner, leader) = (cluster.add_learner().await, cluster.leader().await);
    cluster.agree(propose(&cluster.nodes[&leader], 1).await.unwrap().revision).await;
    for inside in [leader, learner] {
        for outside in (1..=3).filter(|id| *id != leader) {
            cluster.network.cut(inside, outside);
            cluster.network.cut(outside, inside);
        }
    }
    let age = || cluster.nodes[&learner].time_since_contact();
    until("the learner hears no leader", || age() > Duration::from_secs(2)).await;
    cluster.network.heal();
    cluster.agree(propose(&cluster.nodes[&learner], 2).await.unwrap().revision).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_that_waited_through_a_pause_do_not_make_a_node_fresh() {
    let (mut cluster, traffic) = observed(1, options()).await;
    let paused = cluster.add_learner().await;
    cluster.agree(propose(&cluster.nodes[&1], 1).await.unwrap().revision).await;
    let age = || cluster.nodes[&paused].time_since_contact();
    until("it is in touch", || age() < Duration::from_secs(1)).await;
    traffic.paused.store(paused, Ordering::Relaxed);
    until("a heartbeat waits", || traffic.held.lock().is_some()).await;
    let revision = propose(&cluster.nodes[&1], 2).await.unwrap().revision;
    until("it is out of touch", || age() > Duration::from_secs(1)).await;

    let (before, (peer, heartbeat)) = (age(), traffic.held.lock().clone().unwrap());
    let leader = cluster.network.transport(1);
    for _ in 0..3 {
        let wait = Duration::from_secs(30);
        leader.call(peer.clone(), PeerChannel::Raft, heartbeat.clone(), wait).await.unwrap();
        assert!(age() >= before, "an old heartbeat made it fresh");
    }
    assert!(cluster.nodes[&paused].catalogue().revision() < revision);

    traffic.paused.store(0, Ordering::Relaxed);
    until("it is in touch again", || age() < Duration::from_secs(1)).await;
    assert_eq!(cluster.nodes[&paused].catalogue().revision(), revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_leads_when_its_log_is_open() {
    // The start races with openraft's task. With these timeouts, no timer makes up for a lost race.
    for start in 0..20 {
        let mut cluster = Cluster::alone(options().for_round_trip(Duration::from_secs(1)));
        assert!(cluster.nodes[&1].leading_term().is_some(), "start {start}");
        cluster.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_leader_is_out_of_touch_until_it_has_what_it_missed() {
    let (cluster, traffic) = observed(3, patient()).await;
    let lost = cluster.leader().await;
    cluster.agree(propose(&cluster.nodes[&lost], 1).await.unwrap().revision).await;
    cluster.network.isolate(lost);
    let age = || cluster.nodes[&lost].time_since_contact();
    let successor =
        || cluster.nodes.values().find(|log| log.node_id() != lost && log.leading_term().is_some());
    until("another node leads", || age() > Duration::from_secs(1) && successor().is_some()).await;
    // One request carries at most 300 entries.
    let (leader, mut revision) = (successor().unwrap(), 0);
    for number in 2..=310 {
        revision = propose(leader, number).await.unwrap().revision;
    }

    let before = age();
    traffic.starved.store(lost, Ordering::Relaxed);
    cluster.network.heal();
    let has_heard = || traffic.has_starved_node_entries.load(Ordering::Relaxed);
    until("it hears the new leader", has_heard).await;
    assert!(age() >= before, "contact alone made it fresh");
    assert!(cluster.nodes[&lost].catalogue().revision() < revision);

    traffic.starved.store(0, Ordering::Relaxed);
    until("it is in touch", || age() < before).await;
    assert_eq!(cluster.nodes[&lost].catalogue().revision(), revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nominee_of_five_voters_takes_over() {
    let (cluster, _) = observed(
        5,
        RaftLogOptions { election_timeout_min: Duration::from_millis(600), ..patient() },
    )
    .await;
    for nominee in [2, 3] {
        cluster.agree(propose(&cluster.nodes[&1], nominee).await.unwrap().revision).await;
        let log = &cluster.nodes[&nominee.unsigned_abs()];
        // A follower may publish a change before it reports the leader's term.
        let before = cluster.nodes.values().filter_map(RaftLog::leading_term).max().unwrap();
        log.elect().await.unwrap();
        let leads = |log: &&RaftLog| log.leading_term().is_some_and(|term| term > before);
        until("another node leads", || cluster.nodes.values().any(|log| leads(&log))).await;
        assert_eq!(cluster.nodes.values().find(leads).map(RaftLog::node_id), Some(log.node_id()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_nominee_takes_over_while_changes_keep_coming() {
    let (cluster, _) = observed(3, patient()).await;
    let (leader, nominee) = (cluster.leader().await, cluster.follower().await);
    cluster.network.delay(leader, nominee, Duration::from_millis(30));
    let (old, new) = (&cluster.nodes[&leader], &cluster.nodes[&nominee]);
    let (before, has_ended) = (term(old), AtomicBool::new(false));
    let writing = async {
        for number in (1..).take_while(|_| !has_ended.load(Ordering::Relaxed)) {
            propose(old, number).await.unwrap();
        }
    };
    let transferring = async {
        until("changes are committed", || old.catalogue().revision() > 3).await;
        let pause = old.pause_writes_for(nominee).await.unwrap();
        new.elect().await.unwrap();
        pause.end_with_term().await;
        let revision = old.catalogue().revision();
        until("changes go on", || old.catalogue().revision() > revision + 1).await;
        has_ended.store(true, Ordering::Relaxed);
    };
    tokio::join!(writing, transferring);
    assert!(new.leading_term() > Some(before));
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_pass_a_snapshot_that_is_stuck() {
    let short_log = RaftLogOptions { snapshot_entries: 4, entries_kept: 0, ..patient() };
    let (mut cluster, traffic) = observed(3, short_log).await;
    let mut number = 0;
    while cluster.nodes[&1].status().purged_index == 0 {
        number += 1;
        assert!(number < 1_000, "the log is never purged");
        propose(&cluster.nodes[&1], number).await.unwrap();
    }
    traffic.are_snapshots_stuck.store(true, Ordering::Relaxed);
    cluster.add_learner().await;
    until("the snapshot is on its way", || traffic.stuck_snapshots.load(Ordering::Relaxed) > 0)
        .await;
    let heartbeats = || traffic.appends_to_four.load(Ordering::Relaxed);
    let before = heartbeats();
    until("its receiver gets heartbeats", || heartbeats() > before + 5).await;
    propose(&cluster.nodes[&2], number + 1).await.unwrap();
}
