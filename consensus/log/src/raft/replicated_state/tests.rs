//! Tests that the replicated state is a pure function of the entries.

use std::collections::{BTreeMap, BTreeSet};

use openraft::Membership;
use proptest::prelude::*;
use verdict_config::{ObjectKind, TimestampMs};

use super::*;
use crate::command::{Author, BlobRef, Change, ChangeSet, Evidence, Propose};
use crate::raft::snapshot_file;
use crate::raft::types::EntryPayload;

fn entry(index: u64, command: EntryCommand) -> Entry {
    let log_id = openraft::testing::log_id(1, 1, index);
    Entry { log_id, payload: Content::Normal(command.encode().unwrap()) }
}

/// Creates a change set that puts one of five settings.
fn put(number: u64, value: u8) -> Vec<u8> {
    put_at(number, value, TimestampMs(1_000))
}

fn put_at(number: u64, value: u8, at: TimestampMs) -> Vec<u8> {
    let name = format!("s{}", number % 5);
    let change = Change::put(ObjectKind::Setting, name, format!("{{\"v\":{value}}}"));
    let change_set = ChangeSet::new(format!("r{number}"), "w", vec![change]).normalised().unwrap();
    Command::Propose(Propose { change_set, author: Author::named("a"), at }).encode().unwrap()
}

fn apply(state: &mut ReplicatedState, command: EntryCommand) -> EntryReply {
    let index = state.last_applied.map_or(0, |id| id.index + 1);
    state.apply(&entry(index, command), &Blobs::new()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 64, ..ProptestConfig::default() })]

    /// The state does not depend on how change sets are spread over entries, or on stale entries in
    /// between. A snapshot restores the same state.
    #[test]
    fn a_snapshot_between_any_two_entries_gives_the_same_state(
        values in prop::collection::vec(any::<u8>(), 1..40),
        cuts in prop::collection::btree_set(1usize..40, 0..10),
        wrong in prop::collection::vec(any::<u64>(), 0..6),
    ) {
        let commands: Vec<_> = (0..).zip(&values).map(|(number, value)| put(number, *value)).collect();
        let mut one = ReplicatedState::empty(Catalogue::default());
        for (base_revision, command) in (0..).zip(&commands) {
            let reply = apply(&mut one, EntryCommand::Changes { base_revision, commands: vec![command.clone()] });
            prop_assert_eq!(reply, EntryReply::Applied { revision: base_revision + 1 });
        }
        let mut other = ReplicatedState::empty(Catalogue::default());
        let mut wrong = wrong.into_iter();
        let mut rest = &commands[..];
        let mut done = 0;
        while !rest.is_empty() {
            if let Some(base) = wrong.next().filter(|base| *base != done as u64) {
                let before = other.catalogue.clone();
                let commands = vec![put(900, 9)];
                let reply = apply(&mut other, EntryCommand::Changes { base_revision: base, commands });
                prop_assert_eq!(reply, EntryReply::Stale { revision: done as u64 });
                prop_assert_eq!(&other.catalogue, &before);
            }
            let cut = cuts.iter().find(|cut| **cut > done).map_or(usize::MAX, |cut| cut - done);
            let (batch, behind) = rest.split_at(cut.min(rest.len()));
            let changes = EntryCommand::Changes { base_revision: done as u64, commands: batch.to_vec() };
            done += batch.len();
            prop_assert_eq!(apply(&mut other, changes), EntryReply::Applied { revision: done as u64 });
            rest = behind;
        }
        prop_assert_eq!(one.catalogue.state_hash(), other.catalogue.state_hash());
        let bytes = snapshot_file::encode(&other).unwrap();
        prop_assert_eq!(&snapshot_file::decode_state(&bytes).unwrap(), &other);
    }

    /// Corruption anywhere in a snapshot is detected without a panic.
    #[test]
    fn a_corrupted_snapshot_is_rejected(at in any::<prop::sample::Index>(), bit in 0u8..8) {
        let mut state = ReplicatedState::empty(Catalogue::default());
        apply(&mut state, EntryCommand::Changes { base_revision: 0, commands: vec![put(1, 1)] });
        let mut bytes = snapshot_file::encode(&state).unwrap();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        prop_assert!(snapshot_file::decode_state(&bytes).is_err());
        prop_assert!(snapshot_file::decode_state(&bytes[..at]).is_err());
    }
}

#[test]
fn a_batch_is_applied_whole_or_not_at_all() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    // The second change set reuses the request id of the first with other changes and is rejected.
    let commands = vec![put(1, 1), put(1, 2)];
    let reply = apply(&mut state, EntryCommand::Changes { base_revision: 0, commands });
    assert_eq!((reply, state.catalogue.revision()), (EntryReply::Stale { revision: 0 }, 0));
}

#[test]
fn each_node_id_is_allocated_once() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    state.cluster.next_node_id = 2;
    let ask = |state: &mut ReplicatedState, request: &str| {
        apply(state, EntryCommand::AllocateNode { request_id: request.to_owned() })
    };
    assert_eq!(ask(&mut state, "a"), EntryReply::Allocated { node_id: 2 });
    assert_eq!(ask(&mut state, "a"), EntryReply::Allocated { node_id: 2 });
    assert_eq!(ask(&mut state, "b"), EntryReply::Allocated { node_id: 3 });
    let set_members = |state: &mut ReplicatedState, index: u64, ids: &[u64]| {
        let node = |id: &u64| (*id, super::super::types::NodeAttributes::default());
        let nodes: BTreeMap<_, _> = ids.iter().map(node).collect();
        let members = Membership::new(vec![BTreeSet::from([2])], nodes);
        let log_id = openraft::testing::log_id(1, 1, index);
        let entry = Entry { log_id, payload: Content::Membership(members) };
        state.apply(&entry, &Blobs::new()).unwrap();
    };
    // After the node has joined, the same request id allocates a new id.
    set_members(&mut state, 9, &[2]);
    assert_eq!(ask(&mut state, "a"), EntryReply::Allocated { node_id: 4 });
    // The node with the highest id joins and is removed. Its id stays used.
    set_members(&mut state, 11, &[2, 4]);
    set_members(&mut state, 12, &[2]);
    assert_eq!(ask(&mut state, "c"), EntryReply::Allocated { node_id: 5 });
    for number in 0..PENDING_NODES_MAX {
        ask(&mut state, &format!("many-{number}"));
    }
    assert!(matches!(ask(&mut state, "one more"), EntryReply::Refused { .. }));
}

#[test]
fn unusable_node_ids_are_dropped_at_the_limit() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    state.cluster.next_node_id = 2;
    // The raise changes rule evaluation, so it makes a revision.
    apply(&mut state, EntryCommand::Migrate { version: 3, unit_key: None });
    let token = |id: &str, body: &str| Change::put(ObjectKind::Member, format!("join-{id}"), body);
    let (hash, open, expired) = ("0".repeat(64), 5_000, 900);
    let body = |expires: i64, used: &str| {
        let expires = serde_json::to_string(&TimestampMs(expires)).unwrap();
        format!(r#"{{"secret_sha256":"{hash}","expires":{expires},"voter":true{used}}}"#)
    };
    let tokens = vec![
        token("open", &body(open, "")),
        token("expired", &body(expired, "")),
        token("used", &body(expired, r#","used_by":[4,"k"]"#)),
    ];
    let change_set = ChangeSet::new("tokens", "w", tokens).normalised().unwrap();
    let propose = Propose { change_set, author: Author::named("a"), at: TimestampMs(1_000) };
    let commands = vec![Command::Propose(propose).encode().unwrap()];
    let reply = apply(&mut state, EntryCommand::Changes { base_revision: 1, commands });
    assert_eq!(reply, EntryReply::Applied { revision: 2 });
    let ask = |state: &mut ReplicatedState, request: &str| {
        apply(state, EntryCommand::AllocateNode { request_id: request.to_owned() })
    };
    ask(&mut state, "open");
    ask(&mut state, "expired");
    ask(&mut state, "used");
    for number in 3..PENDING_NODES_MAX {
        ask(&mut state, &format!("many-{number}"));
    }
    assert_eq!(state.cluster.pending.len(), PENDING_NODES_MAX);
    let next = state.cluster.next_node_id;
    // No id is allocated twice.
    assert_eq!(ask(&mut state, "one more"), EntryReply::Allocated { node_id: next });
    let pending: Vec<_> = state.cluster.pending.keys().copied().collect();
    assert_eq!(pending, [2, 4, next]);
    assert!(state.is_removed(3) && !state.is_removed(2));
}

#[test]
fn an_entry_of_a_newer_program_is_an_error() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    let log_id = openraft::testing::log_id(1, 1, 0);
    let payload = Content::Normal(EntryPayload(b"VDEC\x63\x00".as_slice().into()));
    assert!(state.apply(&Entry { log_id, payload }, &Blobs::new()).is_err());

    let migrate = EntryCommand::Migrate { version: crate::CLUSTER_VERSION + 1, unit_key: None };
    assert!(state.apply(&entry(0, migrate), &Blobs::new()).is_err());
    assert_eq!(state, ReplicatedState::empty(Catalogue::default()));
}

#[test]
fn an_entry_with_a_missing_blob_is_not_applied() {
    let body = format!("[{}1]", "1,".repeat(40_000)).into_bytes();
    let stored = BlobRef::of(&body);
    let mut change = Change::put(ObjectKind::Setting, "large", body.clone());
    change.blob = Some(stored);
    let evidence = vec![Evidence { model: stored.hash, node_id: 1, at: TimestampMs(5) }];
    let set = ChangeSet { evidence, ..ChangeSet::new("r", "w", vec![change]) };
    let propose = |change_set| {
        let at = TimestampMs(1_000);
        Command::Propose(Propose { change_set, author: Author::named("a"), at }).encode().unwrap()
    };
    let by_hash = propose(set.clone().normalised().unwrap());
    assert!(by_hash.len() < 200, "{} bytes", by_hash.len());
    let changes = EntryCommand::Changes { base_revision: 0, commands: vec![by_hash] };
    let mut state = ReplicatedState::empty(Catalogue::default());
    let waiting = state.apply(&entry(0, changes.clone()), &Blobs::new()).unwrap_err();
    assert_eq!(waiting, ApplyError::Missing([stored].into()));
    assert_eq!(state, ReplicatedState::empty(Catalogue::default()));
    let blobs = Blobs::from([(stored, body.clone())]);
    let reply = state.apply(&entry(0, changes), &blobs).unwrap();
    assert_eq!(reply, EntryReply::Applied { revision: 1 });

    // The state equals the one with an inline value, and a snapshot retains the evidence.
    let mut inline = set;
    inline.changes[0].blob = None;
    let commands = vec![propose(inline.normalised().unwrap())];
    let mut other = ReplicatedState::empty(Catalogue::default());
    apply(&mut other, EntryCommand::Changes { base_revision: 0, commands });
    assert_eq!(state.catalogue.state_hash(), other.catalogue.state_hash());
    let bytes = snapshot_file::encode(&state).unwrap();
    let restored = snapshot_file::decode_state(&bytes).unwrap();
    assert_eq!(restored, state);
    let history = restored.catalogue.history(&crate::HistoryQuery::default()).unwrap();
    assert_eq!(history.entries[0].head.evidence.len(), 1);
    assert_eq!(restored.catalogue.blob_hashes().collect::<Vec<_>>(), [stored.hash; 2]);
}

#[test]
fn a_new_evaluation_version_makes_a_revision() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    let raise = |state: &mut ReplicatedState, version| {
        let reply = apply(state, EntryCommand::Migrate { version, unit_key: None });
        assert_eq!(reply, EntryReply::Nothing);
        (state.catalogue.version, state.catalogue.revision())
    };
    assert_eq!(raise(&mut state, 2), (2, 0));
    apply(&mut state, EntryCommand::Changes { base_revision: 0, commands: vec![put(1, 1)] });
    let before = state.catalogue.clone();
    assert_eq!(raise(&mut state, 3), (3, 2));
    // A batch that was evaluated under the old version is rejected and must be evaluated again.
    let stale = EntryCommand::Changes { base_revision: 1, commands: vec![put(2, 2)] };
    assert_eq!(apply(&mut state, stale), EntryReply::Stale { revision: 2 });
    assert_eq!(raise(&mut state, 3), (3, 2));
    assert_eq!(raise(&mut state, 2), (3, 2));
    assert_eq!(raise(&mut state, 4), (4, 2));
    // The objects are unchanged, and a snapshot retains the version.
    assert_eq!(state.catalogue.objects_by_id(), before.objects_by_id());
    let bytes = snapshot_file::encode(&state).unwrap();
    let restored = snapshot_file::decode_state(&bytes).unwrap();
    assert_eq!(restored, state);
    apply(&mut state, EntryCommand::Migrate { version: 9, unit_key: Some(UnitKey([1; 16])) });
    assert_eq!(raise(&mut state, 10), (10, 2));
    assert_eq!(raise(&mut state, 11), (11, 3));
}

#[test]
fn raising_the_version_after_a_restore_ends_the_gap() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    apply(&mut state, EntryCommand::Migrate { version: 2, unit_key: None });
    apply(&mut state, EntryCommand::Changes { base_revision: 0, commands: vec![put(1, 1)] });
    let mut begun = Catalogue::clone(&state.catalogue);
    begun.skip_revisions_after_restore();
    state.catalogue = Arc::new(begun);
    let bytes = snapshot_file::encode(&state).unwrap();
    let mut state = snapshot_file::decode_state(&bytes).unwrap();
    apply(&mut state, EntryCommand::Migrate { version: 3, unit_key: None });
    assert_eq!(state.catalogue.revision(), 1_000_000);
    let changes = EntryCommand::Changes { base_revision: 1_000_000, commands: vec![put(2, 2)] };
    assert_eq!(apply(&mut state, changes), EntryReply::Applied { revision: 1_000_001 });
    let read = |revision| state.catalogue.at_revision(revision).map(|older| older.len());
    assert_eq!((read(1), read(1_000_000), read(1_000_001)), (Ok(1), Ok(1), Ok(2)));
    assert!(read(2).is_err());
}

#[test]
fn the_cluster_version_bounds_how_much_history_a_change_drops() {
    const DAYS_91_MS: i64 = 91 * 86_400_000;
    for (version, kept) in [(2, 1), (3, 101 - 64)] {
        let mut state = ReplicatedState::empty(Catalogue::default());
        apply(&mut state, EntryCommand::Migrate { version, unit_key: None });
        let change = |state: &mut ReplicatedState, command| {
            let base_revision = state.catalogue.revision();
            let commands = vec![command];
            let reply = apply(state, EntryCommand::Changes { base_revision, commands });
            assert_eq!(reply, EntryReply::Applied { revision: base_revision + 1 });
        };
        for number in 1..=100 {
            change(&mut state, put(number, 1));
        }
        change(&mut state, put_at(101, 2, TimestampMs(1_000 + DAYS_91_MS)));
        assert_eq!(state.catalogue.history_len(), kept, "version {version}");
    }
}

#[test]
fn a_checkpoint_applies_in_its_own_term_and_leaves_the_catalogue_alone() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    let catalogue = Arc::clone(&state.catalogue);
    let write = |term, before: Option<&[u8]>, value: Option<&[u8]>| EntryCommand::Checkpoints {
        term,
        before: before.map(ContentHash::of),
        writes: vec![("a".to_owned(), value.map(Arc::from))],
    };
    assert_eq!(apply(&mut state, write(1, None, Some(b"own"))), EntryReply::Nothing);
    for late in [write(0, Some(b"own"), None), write(1, None, Some(b"late"))] {
        assert_eq!(apply(&mut state, late), EntryReply::Stale { revision: 0 });
    }
    assert_eq!(&state.cluster.checkpoints.get("a").unwrap()[..], b"own");
    assert!(Arc::ptr_eq(&catalogue, &state.catalogue));
    let bytes = snapshot_file::encode(&state).unwrap();
    assert_eq!(snapshot_file::decode_state(&bytes).unwrap(), state);
    apply(&mut state, write(1, Some(b"own"), None));
    assert_eq!(state.cluster.checkpoints, Checkpoints::default());
}

#[test]
fn the_first_unit_key_stays_and_is_never_printed() {
    let mut state = ReplicatedState::empty(Catalogue::default());
    apply(&mut state, EntryCommand::Migrate { version: 7, unit_key: None });
    assert_eq!(state.catalogue.version, 0, "the version waits for the key");
    for byte in [171, 172] {
        let unit_key = Some(UnitKey([byte; 16]));
        apply(&mut state, EntryCommand::Migrate { version: 7, unit_key });
    }
    let state = snapshot_file::decode_state(&snapshot_file::encode(&state).unwrap()).unwrap();
    assert_eq!((state.catalogue.version, state.cluster.unit_key), (7, Some(UnitKey([171; 16]))));
    assert!(!format!("{state:?}").contains("171"));
}
