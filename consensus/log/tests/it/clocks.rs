//! Tests of logs that are opened with a wrong clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{
    Applied, Author, Change, ChangeSet, Limits, Log, ProposeError, RaftLog, RaftLogOptions,
};

use super::cluster::{Cluster, bootstrap, open_alone, options, propose, until};

const DAY: i64 = 86_400_000;
const BEGUN: i64 = 20_000 * DAY;

/// Returns options with a clock that is off by the given number of days.
fn at(days: i64) -> RaftLogOptions {
    let now = AtomicI64::new(BEGUN + days * DAY);
    let clock = move || TimestampMs(now.fetch_add(1, Ordering::Relaxed));
    RaftLogOptions { clock: Arc::new(clock), ..options() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_voter_with_a_wrong_clock_stamps_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("raft");
    bootstrap(&folder);
    let log = open_alone(&folder, at(0)).unwrap();
    for number in 1..=100 {
        propose(&log, number).await.unwrap();
    }
    let kept = log.catalogue().history_len();
    log.drain().await;
    for days in [730, -730] {
        let log = open_alone(&folder, at(days)).unwrap();
        assert!(log.clock_doubt().is_some() && !log.trusts_clock(), "{days}");
        let refused = propose(&log, 101).await.unwrap_err();
        assert!([Code::ClockDoubtful, Code::NoLeader].contains(&refused.code()), "{refused}");
        assert_eq!(log.catalogue().history_len(), kept);
        log.drain().await;
    }
    // A month causes no doubt. Two years do, until an operator confirms the clock.
    let log = open_alone(&folder, at(31)).unwrap();
    propose(&log, 101).await.unwrap();
    log.drain().await;
    let log = open_alone(&folder, at(730)).unwrap();
    assert!(log.confirm_clock() && !log.confirm_clock());
    until("it leads", || log.leader() == Some(1)).await;
    propose(&log, 102).await.unwrap();
    // All history is too old now, but one change drops only part of it.
    let most = Limits::default().history_entries_max;
    assert!(log.catalogue().history_len() as u64 <= most);
    assert!(log.catalogue().history_len() >= kept + 2 - 64, "{}", log.catalogue().history_len());
}

#[tokio::test(flavor = "multi_thread")]
async fn most_voters_decide_about_a_clock() {
    let mut cluster = Cluster::of(3, at(0)).await;
    let mut revision = 0;
    for number in 1..=20 {
        revision = propose(&cluster.nodes[&1], number).await.unwrap().revision;
    }
    cluster.agree(revision).await;
    let leader = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    cluster.kill(leader);
    cluster.options = at(730);
    cluster.open(leader).unwrap();
    let next = propose(&cluster.nodes[&others[0]], 21).await.unwrap().revision;
    cluster.agree(next).await;
    assert!(cluster.nodes[&leader].clock_doubt().is_some());
    assert!(cluster.nodes[&leader].elect().await.is_err(), "it stands for no election");
    assert!(cluster.nodes[&leader].catalogue().at().0 < BEGUN + DAY);
    // All nodes were switched off for 100 days.
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.options = at(100);
    for id in 1..=3 {
        cluster.open(id).unwrap();
    }
    let last = propose(&cluster.nodes[&1], 22).await.unwrap().revision;
    cluster.agree(last).await;
    assert!(cluster.nodes[&1].catalogue().at().0 > BEGUN + 99 * DAY);
}

/// Returns options with a clock that the test sets.
fn moved(now: &Arc<AtomicI64>) -> RaftLogOptions {
    let now = Arc::clone(now);
    let clock = move || TimestampMs(now.fetch_add(1, Ordering::Relaxed));
    RaftLogOptions { clock: Arc::new(clock), ..options() }
}

/// Proposes an operator's time reset.
async fn bring_back(log: &RaftLog, id: &str, to: i64) -> Result<Applied, ProposeError> {
    let from = log.linearizable().await.unwrap().at();
    let body = format!(r#"{{"from":"{from}","to":"{}"}}"#, TimestampMs(to));
    let change = Change::put(ObjectKind::Member, "time", body);
    log.propose(ChangeSet::new(id, "w", vec![change]), Author::named("operator")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_resets_a_time_that_ran_ahead() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("raft");
    bootstrap(&folder);
    // A new cluster has no evidence that its clock is wrong.
    let now = Arc::new(AtomicI64::new(BEGUN + 730 * DAY));
    let log = open_alone(&folder, moved(&now)).unwrap();
    for number in 1..=20 {
        propose(&log, number).await.unwrap();
    }
    let ahead = log.catalogue().at();
    until("the time is written down", || folder.join("clock").exists()).await;
    // The clock is corrected, but timestamps do not go back.
    now.store(BEGUN, Ordering::Relaxed);
    assert!(!log.trusts_clock(), "a clock that jumped lets nothing expire");
    propose(&log, 21).await.unwrap();
    assert!(log.catalogue().at() >= ahead);
    let (kept, revision) = (log.catalogue().history_len(), log.catalogue().revision());
    // The reset is rejected if this node's clock shows another time.
    let refused = bring_back(&log, "wrong", BEGUN + 500 * DAY).await.unwrap_err();
    assert_eq!(refused.code(), Code::ChangeInvalid);
    assert_eq!(bring_back(&log, "right", BEGUN).await.unwrap().revision, revision + 1);
    assert!(log.trusts_clock());
    assert!(log.catalogue().at().0 < BEGUN + DAY, "{}", log.catalogue().at());
    assert_eq!(log.catalogue().history_len(), kept + 1);
    propose(&log, 22).await.unwrap();
    assert!(log.catalogue().at().0 < BEGUN + DAY, "{}", log.catalogue().at());
    // The time is no longer ahead.
    let refused = bring_back(&log, "again", BEGUN).await.unwrap_err();
    assert_eq!(refused.code(), Code::ChangeInvalid);
    // A retry of a change that was stamped ahead still gets its result.
    assert!(propose(&log, 20).await.unwrap().repeated);
    let hash = log.catalogue().state_hash();
    log.drain().await;
    // The time written by the last run no longer counts, and a clock with the time ahead is in
    // doubt.
    std::fs::write(folder.join("clock"), format!("{} 0", ahead.0)).unwrap();
    let log = open_alone(&folder, moved(&now)).unwrap();
    assert_eq!(log.catalogue().state_hash(), hash);
    propose(&log, 23).await.unwrap();
    log.drain().await;
    now.store(ahead.0, Ordering::Relaxed);
    let log = open_alone(&folder, moved(&now)).unwrap();
    assert!(log.clock_doubt().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_follows_a_time_reset() {
    let now = Arc::new(AtomicI64::new(BEGUN + 730 * DAY));
    let mut cluster = Cluster::of(3, moved(&now)).await;
    let revision = propose(&cluster.nodes[&1], 1).await.unwrap().revision;
    cluster.agree(revision).await;
    now.store(BEGUN, Ordering::Relaxed);
    let leader = cluster.leader().await;
    let revision = bring_back(&cluster.nodes[&leader], "back", BEGUN).await.unwrap().revision;
    cluster.agree(revision).await;
    // The next leader had trusted the old time.
    cluster.kill(leader);
    let other = *cluster.nodes.keys().next().unwrap();
    let revision = propose(&cluster.nodes[&other], 2).await.unwrap().revision;
    assert!(revision > 0 && cluster.nodes[&other].catalogue().at().0 < BEGUN + DAY);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joining_node_with_a_wrong_clock_is_not_trusted() {
    let mut cluster = Cluster::of(2, at(0)).await;
    let revision = propose(&cluster.nodes[&1], 1).await.unwrap().revision;
    cluster.agree(revision).await;
    cluster.options = at(730);
    let joined = cluster.add_learner().await;
    cluster.agree(revision).await;
    cluster.promote(joined).await;
    let node = &cluster.nodes[&joined];
    until("its clock is in doubt", || node.clock_doubt().is_some() && !node.trusts_clock()).await;
    assert!(node.elect().await.is_err(), "it stands for no election");
    let file = cluster.folder(joined).join("clock");
    assert!(!file.exists(), "what it shows is no evidence for its next start");
    let next = propose(node, 2).await.unwrap().revision;
    cluster.agree(next).await;
    assert!(cluster.nodes[&1].catalogue().at().0 < BEGUN + DAY);
}
