use std::collections::BTreeSet;
use std::time::Duration;

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const LAN: Timeouts =
    Timeouts { heartbeat: ms(150), lease: ms(500), delay_min: ms(200), delay_max: ms(500) };

fn links_with(round_trips_ms: &[(u64, u64)]) -> Links {
    let mut links = Links::default();
    for (peer, round_trip) in round_trips_ms {
        (0..5).for_each(|_| links.record(*peer, ms(0), ms(*round_trip), None));
    }
    links
}

#[test]
fn late_responses_do_not_move_the_round_trip() {
    let mut links = Links::default();
    links.record(2, ms(0), ms(600), None);
    assert_eq!(links.round_trip(2), None, "the first probe opens the connection");
    for (sample, expected) in [(150, None), (160, Some(160)), (350, Some(160)), (140, Some(160))] {
        links.record(2, ms(0), ms(sample), None);
        assert_eq!(links.round_trip(2), expected.map(ms));
    }
}

#[test]
fn the_quorum_round_trip_counts_reachable_voters_only() {
    let mut links = links_with(&[(2, 1), (3, 80), (4, 150), (5, 900), (6, 1)]);
    let voters = BTreeSet::from([1, 2, 3, 4, 5]);
    assert_eq!(links.quorum_round_trip(1, &voters, ms(0)), Some(ms(80)));
    assert_eq!(links.election_round_trip(1, &voters, Some(2), ms(0)), ms(80));
    assert_eq!(links.election_round_trip(1, &voters, Some(4), ms(0)), ms(150));
    links.record(2, ms(9_000), ms(1), Some(ms(7)));
    assert_eq!(links.quorum_round_trip(1, &voters, ms(9_000)), None);
    links.record(4, ms(9_000), ms(150), None);
    assert_eq!(links.quorum_round_trip(1, &voters, ms(9_000)), Some(ms(150)));
    assert_eq!((links.reported(2, ms(9_000)), links.reported(2, ms(20_000))), (Some(ms(7)), None));
    assert_eq!(links.quorum_round_trip(1, &BTreeSet::from([1]), ms(0)), Some(ms(0)));
}

#[test]
fn measured_timeouts_stay_within_their_bounds() {
    assert_eq!(LAN.measured(ms(1)), LAN);
    let far =
        Timeouts { heartbeat: ms(500), lease: ms(1_200), delay_min: ms(300), delay_max: ms(900) };
    assert_eq!(LAN.measured(ms(150)), far);
    assert_eq!(far.measured(ms(1)), far, "the settings are the lower bound");
    let longest = LAN.measured(Duration::MAX);
    assert_eq!((longest.heartbeat, longest.lease), (LAN.lease, ms(8_000)));
}

#[test]
fn the_timeout_for_entries_follows_the_link_and_doubles_after_a_failure() {
    assert_eq!(LAN.append_timeout(Some(ms(1)), ms(2)), LAN.heartbeat);
    assert_eq!(LAN.append_timeout(Some(ms(150)), ms(150)), ms(500));
    let retry = |last: &Duration| Some(LAN.append_timeout(None, *last));
    let timeouts: Vec<_> = std::iter::successors(Some(ms(150)), retry).take(6).collect();
    assert_eq!(timeouts, [150, 300, 600, 1_200, 2_000, 2_000].map(ms));
}

/// Returns a voter that heard its leader at 10 s.
const fn follower(now_ms: u64) -> ElectionState {
    ElectionState {
        now: ms(now_ms),
        role: Role::Voter,
        timeouts: LAN,
        leader_contact: Some(ms(10_000)),
        voted: None,
        nominated: None,
        saw_longer_log: false,
    }
}

#[test]
fn a_pre_vote_needs_a_lost_leader_and_a_complete_log() {
    assert!(!follower(10_499).grants_pre_vote(&7, &7));
    assert!(follower(10_500).grants_pre_vote(&7, &7));
    assert!(!follower(10_500).grants_pre_vote(&7, &6));
    let voted = ElectionState { voted: Some(ms(10_900)), ..follower(11_000) };
    assert!(!voted.grants_pre_vote(&7, &7) && !voted.may_stand());
    let started = ElectionState { leader_contact: None, ..follower(100) };
    assert!(!started.grants_pre_vote(&7, &7));
    let leader =
        |age| ElectionState { role: Role::Leader { quorum_age: ms(age) }, ..follower(20_000) };
    assert!(!leader(100).grants_pre_vote(&7, &7) && leader(600).grants_pre_vote(&7, &7));
    assert!(!follower(10_100).may_stand() && follower(10_700).may_stand());
}

#[test]
fn each_attempt_has_a_new_delay_after_the_lease() {
    let mut elector = Elector::new(ms(0), LAN);
    assert_eq!(elector.due(&follower(10_000), || 100_000), ms(10_800));
    assert!(!elector.attempts(&follower(10_799), || unreachable!()));
    assert!(elector.attempts(&follower(10_800), || unreachable!()));
    assert_eq!(elector.due(&follower(10_800), || 0), ms(11_000));
    let learner = ElectionState { role: Role::Bystander, ..follower(60_000) };
    assert!(!elector.attempts(&learner, || 0));
}

#[test]
fn a_nominee_tries_before_all_others() {
    let nominee = |now_ms| ElectionState { nominated: Some(ms(10_050)), ..follower(now_ms) };
    let mut elector = Elector::new(ms(0), LAN);
    assert!(elector.attempts(&nominee(10_250), || 0) && nominee(10_250).may_stand());
    assert_eq!(elector.due(&nominee(10_250), || 0), ms(10_300));
    let overtaken = ElectionState { leader_contact: Some(ms(10_600)), ..nominee(10_600) };
    assert_eq!(elector.due(&overtaken, || 0), ms(11_300));
    let voting = |at_ms| ElectionState { voted: Some(ms(at_ms)), ..nominee(10_600) };
    assert!(voting(10_000).is_nominee() && !voting(10_500).is_nominee());
}

fn voter(node_id: u64, is_preferred: bool, round_trip_ms: u64) -> Successor {
    let quorum_round_trip = Some(ms(round_trip_ms));
    Successor { node_id, is_preferred, quorum_round_trip, matched_index: 9 }
}

/// Returns the first transfer within a minute, with its second.
fn first_transfer(
    leader: impl Fn(u64) -> Successor,
    others: &[Successor],
) -> Option<(u64, u64, TransferReason)> {
    let mut succession = Succession::default();
    (0..60).find_map(|second| {
        let now = Duration::from_secs(second);
        let transfer = succession.step(now, now, &leader(second), others)?;
        Some((second, transfer.to, transfer.reason))
    })
}

#[test]
fn a_leader_that_stays_slow_gives_way_to_the_fastest_voter() {
    let others = [voter(2, false, 170), voter(3, false, 150)];
    let slow_from_ten = |second| voter(1, false, if second < 10 { 150 } else { 450 });
    assert_eq!(first_transfer(slow_from_ten, &others), Some((15, 3, TransferReason::SlowLinks)));
    let spikes = |second| voter(1, false, if second % 5 == 0 { 150 } else { 900 });
    assert_eq!(first_transfer(spikes, &others), None);
    assert_eq!(first_transfer(|_| voter(1, false, 390), &others), None);
    let all_slow = [voter(2, false, 800), voter(3, false, 800)];
    assert_eq!(first_transfer(|_| voter(1, false, 900), &all_slow), None);
}

#[test]
fn the_preference_accepts_distance_but_no_slow_links() {
    let near = voter(3, false, 20);
    let preferred = Some((5, 2, TransferReason::PreferredRegion));
    assert_eq!(first_transfer(|_| voter(1, false, 20), &[voter(2, true, 250), near]), preferred);
    assert_eq!(first_transfer(|_| voter(1, false, 20), &[voter(2, true, 350), near]), None);
    assert_eq!(first_transfer(|_| voter(1, true, 350), &[near]), None);
    let slow = |to| Some((5, to, TransferReason::SlowLinks));
    assert_eq!(first_transfer(|_| voter(1, true, 500), &[voter(2, true, 500), near]), slow(3));
    assert_eq!(first_transfer(|_| voter(1, true, 500), &[voter(2, true, 90), near]), slow(2));
    // A voter without a report reaches no majority.
    let silent = [Successor { quorum_round_trip: None, ..voter(2, true, 0) }];
    assert_eq!(first_transfer(|_| voter(1, false, 20), &silent), None);
}

#[test]
fn steady_links_never_move_the_leadership_in_a_circle() {
    let round_trips = [1, 60, 110, 290, 310, 410, 900];
    for case in 0..7_usize.pow(3) * 8 {
        let voters = [0, 1, 2].map(|index: u32| {
            let round_trip = round_trips[case / 8 / 7_usize.pow(index) % 7];
            voter(index.into(), (case >> index) & 1 == 1, round_trip)
        });
        let next = |leader: u64| {
            let others: Vec<_> = voters.into_iter().filter(|it| it.node_id != leader).collect();
            first_transfer(|_| voters[usize::try_from(leader).unwrap()], &others).map(|it| it.1)
        };
        assert_eq!(next(0).and_then(next), None, "{voters:?}");
    }
}

#[test]
fn the_pause_between_transfers_grows() {
    let mut succession = Succession::default();
    let mut transfers = |second| {
        let now = Duration::from_secs(100 + second);
        succession.step(now, now, &voter(1, false, 1), &[voter(2, true, 1)]).is_some()
    };
    let seconds: Vec<u64> = (0..100).filter(|second| transfers(*second)).collect();
    assert_eq!(seconds, [0, 10, 30, 70]);
    assert!(transfers(2_000) && transfers(2_010), "after a long time the pause is short again");
}
