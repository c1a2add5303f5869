use verdict_blobs::BlobStore;
use verdict_config::settings::Settings;
use verdict_config::{Code, ObjectName, TimestampMs};
use verdict_consensus::{
    ChangeRejected, Command, DefinitionValidator, HistoryQuery, Member, MemberResponse,
    NodeAttributes, Op, Propose, apply, plan_rollback,
};

use super::*;
use crate::keys::KeyRing;
use crate::membership::member_objects::audit_entry;

const PROMOTE: MemberCommand = MemberCommand::Promote { node_id: 4 };

fn members(list: &[(u64, bool)]) -> Members {
    let member = |&(node_id, voter): &(u64, bool)| Member {
        node_id,
        voter,
        attributes: NodeAttributes::default(),
    };
    Members { members: list.iter().map(member).collect(), ..Members::default() }
}

/// Applies one more change set to a catalogue.
fn apply_changes(
    catalogue: &Catalogue,
    author: &str,
    why: &str,
    changes: Vec<Change>,
) -> Catalogue {
    let index = catalogue.revision() + 1;
    let set = ChangeSet::new(format!("r{index}"), why, changes).normalised().expect("a change set");
    let propose =
        Propose { change_set: set, author: Author::named(author), at: TimestampMs(1_000) };
    let applied = apply(catalogue, &Command::Propose(propose), index, &DefinitionValidator);
    applied.expect("it is applied").catalogue
}

fn after_command(catalogue: &Catalogue, command: &MemberCommand) -> Catalogue {
    apply_changes(
        catalogue,
        "alice",
        "more hands",
        missing_entries(catalogue, &required_entries(command, "c")),
    )
}

#[test]
fn audit_entries_are_written_once_and_match_the_members() {
    let asked = after_command(&Catalogue::default(), &PROMOTE);
    assert_eq!(missing_entries(&asked, &required_entries(&PROMOTE, "c")), []);
    let now = members(&[(1, true), (4, true)]);
    assert_eq!(find_mismatches(&asked, &now, "c"), []);

    let replace = MemberCommand::Replace { node_id: 1, by: 4 };
    let replaced = after_command(&asked, &replace);
    assert_eq!(replaced.revision(), asked.revision() + 1, "both in one entry");
    let (_, gone) = audit_entry(&replaced, 1);
    assert_eq!(
        gone.map(|one| (one.standing, one.replaced_by)),
        Some((MembershipState::Removed, Some(4)))
    );
    let (_, new) = audit_entry(&replaced, 4);
    assert_eq!(
        new.map(|one| (one.standing, one.in_place_of)),
        Some((MembershipState::Voter, Some(1)))
    );
    assert_eq!(find_mismatches(&replaced, &members(&[(4, true)]), "c"), []);
}

#[test]
fn an_entry_without_a_membership_change_is_corrected_once() {
    let asked = after_command(&Catalogue::default(), &PROMOTE);
    let now = members(&[(1, true), (4, false)]);
    let found = find_mismatches(&asked, &now, "c");
    let (mut mismatches, start) = (AuditMismatches::default(), Instant::now());
    let after_seconds = |seconds| start + Duration::from_secs(seconds);
    let grace = Duration::from_secs(30);
    assert_eq!(mismatches.due(found.clone(), after_seconds(0), grace), []);
    assert_eq!(mismatches.due(found.clone(), after_seconds(29), grace), []);
    // An entry that was correct in between starts a new period.
    assert_eq!(mismatches.due(Vec::new(), after_seconds(29), grace), []);
    assert_eq!(mismatches.due(found.clone(), after_seconds(31), grace), []);
    let due = mismatches.due(found, after_seconds(61), grace);
    let (changes, why) = plan_correction(&due);
    assert_eq!(why, "node 4 is a learner, not what revision 1 says");
    let corrected = apply_changes(&asked, "node-1", &why, changes);
    assert_eq!(
        audit_entry(&corrected, 4).1.map(|one| one.standing),
        Some(MembershipState::Learner)
    );
    assert_eq!(find_mismatches(&corrected, &now, "c"), []);
    // A node believed dead makes the change after all; the audit follows again.
    let (changes, why) = plan_correction(&find_mismatches(&corrected, &members(&[(4, true)]), "c"));
    assert_eq!((changes.len(), why.as_str()), (1, "node 4 is a voter, not what revision 2 says"));
}

#[test]
fn concurrent_edits_are_not_overwritten() {
    let asked = after_command(&Catalogue::default(), &PROMOTE);
    let (changes, _) = plan_correction(&find_mismatches(&asked, &members(&[(4, false)]), "c"));
    assert_eq!(changes[0].expected_revision, Some(1));
    let first = missing_entries(&Catalogue::default(), &required_entries(&PROMOTE, "c"));
    assert_eq!(first[0].expected_revision, Some(0));
}

#[test]
fn entries_of_the_cluster_before_a_restore_are_deleted() {
    let asked = after_command(&Catalogue::default(), &PROMOTE);
    let found = find_mismatches(&asked, &members(&[(4, true)]), "another");
    let due = AuditMismatches::default().due(found, Instant::now(), DISAGREEMENT_TIME_MAX);
    let (changes, why) = plan_correction(&due);
    assert_eq!(changes.iter().map(|change| change.op).collect::<Vec<_>>(), [Op::Delete]);
    assert_eq!(why, "node 4 is of the cluster before this one");
    assert_eq!(audit_entry(&apply_changes(&asked, "node-1", &why, changes), 4), (0, None));
}

#[test]
fn the_reason_of_a_correction_names_only_some_nodes() {
    let mut asked = Catalogue::default();
    for node_id in 1..=12 {
        asked = after_command(&asked, &MemberCommand::Promote { node_id });
    }
    let (changes, why) = plan_correction(&find_mismatches(&asked, &members(&[]), "c"));
    assert_eq!(changes.len(), 12);
    assert!(why.ends_with("; and 4 more") && why.contains("is no member"), "{why}");
}

#[test]
fn rollbacks_do_not_change_the_membership_audit() {
    let asked = after_command(&Catalogue::default(), &PROMOTE);
    let list = Change::put(ObjectKind::List, "l", r#"{"entries":[]}"#);
    let later = apply_changes(&asked, "bob", "", vec![list]);
    let planned = plan_rollback(&later, "back", "", 0, &[]).expect("a plan");
    let names: Vec<&str> = planned.changes.iter().map(|change| change.name.as_str()).collect();
    assert_eq!(names, ["l"]);
    let kind = ObjectKind::Member;
    let named = ObjectId { kind, name: ObjectName::new(kind, "standing-4").expect("a name") };
    match plan_rollback(&later, "back", "", 0, &[named]) {
        Err(ChangeRejected::Invalid(faults)) => {
            assert_eq!((faults.len(), faults[0].code), (1, Code::InvalidValue));
            assert!(faults[0].message.starts_with("member/standing-4 is what a node is"));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn changes_from_a_token_name_its_issuer_as_the_reason() {
    let token = |used_by| {
        let kept = StoredToken {
            secret_sha256: String::new(),
            expires: TimestampMs(0),
            voter: true,
            used_by,
            replaces: None,
        };
        let body = serde_json::to_string(&kept).expect("JSON");
        vec![Change::put(ObjectKind::Member, "join-x", body)]
    };
    let issued = apply_changes(&Catalogue::default(), "alice", "a token", token(None));
    let used = apply_changes(&issued, "node-1", "it joins", token(Some((4, String::new()))));
    let asked = origin_from_token(&used, 4, "node 4 votes");
    assert_eq!(asked.author.name, "duty:members");
    assert_eq!(asked.why, "node 4 votes: it joined by a token of alice and has caught up");
    let unknown = origin_from_token(&used, 5, "node 5 votes");
    assert_eq!(unknown.author.name, "duty:members");
}

/// Starts a single node.
async fn start_single_node(folder: &std::path::Path) -> Cluster {
    let mut settings = Settings::default();
    settings.node.data_dir = folder.display().to_string();
    let blobs = BlobStore::open(folder.join("blobs")).expect("a store");
    let http = "127.0.0.1:0".parse().expect("an address");
    let opened =
        crate::start::open(&settings, http, None, &blobs, &KeyRing::default(), &Default::default())
            .await;
    opened.map_err(|error| error.to_string()).expect("it opens").cluster
}

/// Adds an unreachable learner.
async fn with_learner(cluster: &Cluster) -> u64 {
    let allocate = MemberCommand::Allocate { request_id: "x".to_owned() };
    let Ok(MemberResponse::Allocated(node_id)) = cluster.change_members(allocate).await else {
        panic!("no id was given");
    };
    let attributes = NodeAttributes { peer_address: "127.0.0.1:1".to_owned(), ..<_>::default() };
    let add = MemberCommand::AddLearner { node_id, attributes };
    assert_eq!(cluster.change_members(add).await, Ok(MemberResponse::Done));
    node_id
}

fn origin(request_id: &str) -> ChangeOrigin {
    let request_id = Some(request_id.to_owned());
    ChangeOrigin { author: Author::named("alice"), why: "more hands".to_owned(), request_id }
}

async fn role_in_audit(cluster: &Cluster, node_id: u64) -> (u64, Option<MembershipState>) {
    let catalogue = cluster.log().linearizable().await.expect("a catalogue");
    let (_, standing) = audit_entry(&catalogue, node_id);
    (catalogue.revision(), standing.map(|one| one.standing))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_between_audit_entry_and_change_is_corrected() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = start_single_node(folder.path()).await;
    let node_id = with_learner(&cluster).await;
    let promote = MemberCommand::Promote { node_id };
    let recorded = cluster.record_change(&promote, &[], &origin("r")).await;
    assert_eq!(recorded.expect("an entry"), Some(1));
    cluster.log().drain().await;
    drop(cluster);

    let cluster = start_single_node(folder.path()).await;
    assert_eq!(role_in_audit(&cluster, node_id).await, (1, Some(MembershipState::Voter)));
    // The entry is not corrected at once, because the change may be in progress.
    let mut mismatches = AuditMismatches::default();
    cluster.correct_audit(&mut mismatches, DISAGREEMENT_TIME_MAX).await.expect("nothing to do");
    assert_eq!(role_in_audit(&cluster, node_id).await.0, 1);
    cluster.correct_audit(&mut mismatches, Duration::ZERO).await.expect("it is corrected");
    assert_eq!(role_in_audit(&cluster, node_id).await, (2, Some(MembershipState::Learner)));
    let newest = cluster.log().history(&HistoryQuery::default()).unwrap().entries[0].head.clone();
    assert_eq!(newest.author.name, "duty:members");
    assert_eq!(newest.why, format!("node {node_id} is a learner, not what revision 1 says"));
    // A retry with the same request id creates a new entry.
    assert_eq!(
        cluster.record_change(&promote, &[], &origin("r")).await.expect("an entry"),
        Some(3)
    );
    assert_eq!(cluster.record_change(&promote, &[], &origin("r")).await.expect("it is said"), None);
    cluster.log().drain().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_entry_of_a_rejected_change_is_corrected() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = start_single_node(folder.path()).await;
    let node_id = with_learner(&cluster).await;
    // The new node cannot be reached for the authority's key, so no entry is written.
    let promoted = cluster.promote(node_id, &origin("r")).await.expect_err("it is not reached");
    assert_eq!(promoted.code, Code::PeerUnreachable);
    assert_eq!(role_in_audit(&cluster, node_id).await, (0, None));

    let remove = MemberCommand::Remove { node_id };
    let recorded =
        cluster.record_change(&remove, &[], &origin("s")).await.expect("an entry").expect("new");
    let error = ClusterError::refused("another took it");
    cluster.correct_failed_change(recorded, &error, &origin("s")).await;
    assert_eq!(role_in_audit(&cluster, node_id).await, (2, Some(MembershipState::Learner)));
    let newest = cluster.log().history(&HistoryQuery::default()).unwrap().entries[0].head.clone();
    assert_eq!(newest.why, "not done for alice: another took it");

    cluster.remove(node_id, &origin("t")).await.expect("it goes");
    assert_eq!(role_in_audit(&cluster, node_id).await, (3, Some(MembershipState::Removed)));
    // The id of another request is rejected.
    let list = Change::put(ObjectKind::List, "l", r#"{"entries":[]}"#);
    let set = ChangeSet::new("u", "", vec![list]);
    cluster.log().propose(set, Author::named("bob")).await.expect("a list");
    let other = MemberCommand::Promote { node_id };
    let taken =
        cluster.record_change(&other, &[], &origin("u")).await.expect_err("the name is taken");
    assert_eq!(taken.code, Code::RequestIdConflict);
    let again = cluster.remove(node_id, &origin("t")).await;
    assert_eq!((again, role_in_audit(&cluster, node_id).await.0), (Ok(()), 4));
    let mut mismatches = AuditMismatches::default();
    cluster.correct_audit(&mut mismatches, Duration::ZERO).await.expect("nothing to do");
    assert_eq!(role_in_audit(&cluster, node_id).await.0, 4);
    cluster.log().drain().await;
}
