use proptest::prelude::*;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{
    Author, Change, ChangeSet, Command, DefinitionValidator, NodeAttributes, Propose, apply,
};

use super::*;

fn member(node_id: NodeId, voter: bool, region: &str) -> Member {
    let attributes = NodeAttributes { region: region.to_owned(), ..NodeAttributes::default() };
    Member { node_id, voter, attributes }
}

/// Returns a catalogue that moves a member to another region.
fn moving(node_id: NodeId, region: &str) -> Catalogue {
    let body = serde_json::json!({ "region": region }).to_string();
    let change = Change::put(ObjectKind::Member, format!("node-{node_id}"), body);
    let change_set = ChangeSet::new("r", "", vec![change]).normalised().unwrap();
    let command =
        Command::Propose(Propose { change_set, author: Author::named("a"), at: TimestampMs(1) });
    apply(&Catalogue::default(), &command, 1, &DefinitionValidator).unwrap().catalogue
}

prop_compose! {
    fn any_members()(
        members in prop::collection::btree_map(1..40u64, (any::<bool>(), "[a-c]?"), 1..9)
    ) -> Vec<Member> {
        let member = |(node_id, (voter, region)): (u64, (bool, String))| member(node_id, voter, &region);
        members.into_iter().map(member).collect()
    }
}

fn any_progress() -> impl Strategy<Value = Vec<Progress>> {
    let one = prop_oneof![Just(Progress::Ready), Just(Progress::Behind), Just(Progress::Away)];
    prop::collection::vec(one, 40)
}

fn any_quorum() -> impl Strategy<Value = ReadinessQuorum> {
    prop_oneof![
        Just(ReadinessQuorum::EveryLiveNode),
        (0..6usize, prop::option::of(1..40u64))
            .prop_map(|(count, leader)| ReadinessQuorum::Replicas { count, leader }),
    ]
}

proptest! {
    /// Nodes may list the members in another order.
    #[test]
    fn every_node_has_the_same_placement(members in any_members(), turn in 0..9usize) {
        let catalogue = Catalogue::default();
        let mut elsewhere = members.clone();
        elsewhere.rotate_left(turn % members.len());
        prop_assert_eq!(Placement::new(&members, &catalogue), Placement::new(&elsewhere, &catalogue));
    }

    #[test]
    fn one_region_changes_no_answer(
        members in any_members(), progress in any_progress(), quorum in any_quorum(),
    ) {
        let moved: Vec<Member> = members.iter().map(|m| member(m.node_id, m.voter, "eu")).collect();
        let placement = Placement::new(&moved, &Catalogue::default());
        let found = |node_id: NodeId| progress[usize::try_from(node_id).unwrap()];
        prop_assert_eq!(placement.is_ready_in(&[], quorum, found), placement.is_ready(quorum, found));
    }

    #[test]
    fn regions_of_members_move_no_shared_shard(members in any_members(), shard in 0..64u16) {
        let moved: Vec<Member> = members.iter().map(|m| member(m.node_id, m.voter, "eu")).collect();
        let holders = |members| Placement::new(members, &Catalogue::default()).holders_of_shard(shard);
        prop_assert_eq!(holders(&members), holders(&moved));
    }

    #[test]
    fn a_blob_is_asked_of_every_other_member_once(members in any_members(), asking in 1..40u64) {
        let holders = Placement::new(&members, &Catalogue::default()).holders_of_blob(asking);
        let expected: BTreeSet<NodeId> =
            members.iter().map(|m| m.node_id).filter(|id| *id != asking).collect();
        prop_assert_eq!(holders.len(), expected.len());
        prop_assert_eq!(holders.into_iter().collect::<BTreeSet<_>>(), expected);
    }

    /// A change must not wait for more when another member becomes ready.
    #[test]
    fn readiness_only_grows(
        members in any_members(), progress in any_progress(), quorum in any_quorum(), next in 1..40u64,
    ) {
        let placement = Placement::new(&members, &Catalogue::default());
        let found = |node_id: NodeId| progress[usize::try_from(node_id).unwrap()];
        let later = |id: NodeId| if id == next { Progress::Ready } else { found(id) };
        prop_assert!(!placement.is_ready(quorum, found) || placement.is_ready(quorum, later));
    }
}

#[test]
fn the_catalogue_moves_members_to_other_regions() {
    let members = [member(2, true, "east"), member(1, true, "east")];
    let placement = Placement::new(&members, &moving(2, "west"));
    let regions = placement.members().iter().map(|m| (m.node_id, m.region.as_str()));
    assert_eq!(regions.collect::<Vec<_>>(), [(1, "east"), (2, "west")]);
}

#[test]
fn nodes_begin_at_their_successor() {
    let members = [1, 2, 5].map(|node_id| member(node_id, true, ""));
    let placement = Placement::new(&members, &Catalogue::default());
    assert_eq!(placement.holders_of_blob(2), [5, 1]);
    assert_eq!(placement.holders_of_blob(5), [1, 2]);
    assert_eq!(placement.holders_of_blob(3), [5, 1, 2]);
}

/// Checks members whose progress is given by letters: ready, behind, away.
fn check(quorum: ReadinessQuorum, voters: u64, learners: u64, progress: &str, expected: bool) {
    let members: Vec<Member> =
        (1..=voters + learners).map(|node_id| member(node_id, node_id <= voters, "")).collect();
    let placement = Placement::new(&members, &Catalogue::default());
    let found =
        |node_id: NodeId| match progress.as_bytes().get(usize::try_from(node_id - 1).unwrap()) {
            Some(b'r') => Progress::Ready,
            Some(b'b') => Progress::Behind,
            _ => Progress::Away,
        };
    let ready = placement.is_ready(quorum, found);
    assert_eq!(ready, expected, "{quorum:?}, {voters} voters, {learners} learners: {progress}");
}

#[test]
fn a_model_waits_for_a_majority_and_every_live_node() {
    let quorum = ReadinessQuorum::EveryLiveNode;
    check(quorum, 1, 0, "r", true);
    check(quorum, 3, 0, "rrr", true);
    check(quorum, 3, 0, "rra", true);
    check(quorum, 3, 0, "raa", false);
    check(quorum, 3, 0, "rrb", false);
    check(quorum, 3, 1, "rrrb", false);
    check(quorum, 3, 1, "rrra", true);
    check(quorum, 3, 2, "raarr", false);
    // A node without a response counts as unreachable.
    check(quorum, 3, 0, "rr", true);
    check(quorum, 3, 0, "r", false);
}

#[test]
fn a_value_waits_for_its_replicas_a_majority_and_the_leader() {
    let replicas = |count, leader| ReadinessQuorum::Replicas { count, leader: Some(leader) };
    check(replicas(3, 1), 5, 0, "rrrbb", true);
    check(replicas(1, 1), 5, 0, "rrbbb", false);
    check(replicas(4, 1), 5, 0, "rrrbb", false);
    check(replicas(4, 1), 5, 0, "rrraa", true);
    check(replicas(3, 4), 5, 0, "rrrbb", false);
    check(replicas(3, 4), 5, 0, "rrbrb", true);
}

#[test]
fn holders_of_shards_never_change_between_versions() {
    let members = [member(1, true, ""), member(2, true, ""), member(3, false, "")];
    let placement = Placement::new(&members, &Catalogue::default());
    let holders: Vec<_> = (0..64).map(|shard| placement.holders_of_shard(shard)).collect();
    assert_eq!(holders[..4], [[3, 1], [3, 2], [3, 1], [1, 3]]);
    let share = |node_id| holders.iter().filter(|nodes| nodes.contains(&node_id)).count();
    assert_eq!([1, 2, 3].map(share), [45, 45, 38]);
}

/// Returns voters 1 to 3 in `us`, and learners 4 and 5 in `eu`.
fn two_regions() -> Placement {
    let members: Vec<Member> =
        (1..=5).map(|id| member(id, id <= 3, if id <= 3 { "us" } else { "eu" })).collect();
    Placement::new(&members, &Catalogue::default())
}

#[test]
fn a_change_waits_for_the_regions_that_it_concerns_and_for_no_other() {
    let is_ready = |regions: &[&str], quorum, states: &str| {
        let regions: Vec<String> = regions.iter().map(|region| (*region).to_owned()).collect();
        two_regions().is_ready_in(&regions, quorum, |id| match states.as_bytes()[id as usize - 1] {
            b'r' => Progress::Ready,
            b'b' => Progress::Behind,
            _ => Progress::Away,
        })
    };
    let models = ReadinessQuorum::EveryLiveNode;
    assert!(is_ready(&["eu"], models, "bb-r-") && is_ready(&["us"], models, "rrrbb"));
    assert!(!is_ready(&["eu"], models, "rrrrb") && !is_ready(&["eu"], models, "rrr--"));
    assert!(is_ready(&[], models, "rrr--") && !is_ready(&[], models, "rrrrb"));
    let values = ReadinessQuorum::Replicas { count: 3, leader: Some(1) };
    assert!(is_ready(&["us"], values, "rrrbb") && is_ready(&["eu"], values, "rrbrb"));
    assert!(!is_ready(&["eu"], values, "rrrbb") && !is_ready(&[], values, "rrrbb"));
    assert!(!is_ready(&["eu"], values, "rbbrr"));
}

#[test]
fn an_erasure_needs_a_majority_in_each_region() {
    let placement = two_regions();
    assert_eq!(placement.regions_without_majority(&[1, 2, 3, 4]), [("eu", 1, 2)]);
    assert!(placement.regions_without_majority(&[1, 2, 4, 5]).is_empty());
}

#[test]
fn a_node_asks_its_own_region_for_a_blob_first() {
    assert_eq!(two_regions().holders_of_blob(5), [4, 1, 2, 3]);
    assert_eq!(two_regions().holders_of_blob(3), [1, 2, 4, 5]);
}
