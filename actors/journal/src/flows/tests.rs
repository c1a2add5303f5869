//! Tests of the flow store: lifetimes of flows, shared chunks and corruption.

use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};

use super::*;

fn open(folder: &Path, newest_segment: u64) -> (FlowStore, Vec<CorruptedRange>) {
    let mut corrupted = Vec::new();
    (FlowStore::open(folder, Some(newest_segment), &mut corrupted).unwrap(), corrupted)
}

/// Stores a flow that consists of one list.
fn store(store: &FlowStore, value: &str) -> (ContentHash, Arc<FlowLease>) {
    let kind = ObjectKind::List;
    let id = ObjectId { kind, name: ObjectName::new(kind, "cards").unwrap() };
    let objects = [Arc::new(Object::new(id, value.as_bytes().into(), 7))];
    let flow = NewFlow { compiled: objects[0].hash, template: b"common".into(), objects: &objects };
    let lease = store.store(flow).unwrap();
    (ContentHash(lease.template.flow), lease)
}

fn value_of(store: &FlowStore, hash: ContentHash) -> Option<String> {
    Some(String::from_utf8(store.objects(hash).ok()?[0].body.to_vec()).unwrap())
}

fn bytes_on_disk(store: &FlowStore) -> u64 {
    let names = files::names(&store.folder).unwrap();
    names.iter().map(|name| store.folder.join(name).metadata().unwrap().len()).sum()
}

/// Flips a bit in the only file with this suffix. `position` gets the file's length.
fn corrupt(store: &FlowStore, suffix: &str, position: fn(usize) -> usize) {
    let names = files::names(&store.folder).unwrap();
    let path = store.folder.join(names.iter().find(|name| name.ends_with(suffix)).unwrap());
    let mut bytes = std::fs::read(&path).unwrap();
    let position = position(bytes.len());
    bytes[position] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn a_flow_stays_while_it_has_a_lease_or_a_record() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let (unused, _) = store(&flows, "unused");
    let (served, _lease) = store(&flows, "served");
    let (replaced, lease) = store(&flows, "replaced");
    lease.extend_to(3);
    drop(lease);
    flows.collect(3).unwrap();
    let exist =
        |flows: &FlowStore| [unused, served, replaced].map(|hash| flows.objects(hash).is_ok());
    assert_eq!(exist(&flows), [false, true, true]);

    // A second lease without a record does not forget the records of the first one.
    store(&flows, "replaced");
    flows.collect(3).unwrap();
    assert_eq!(exist(&flows), [false, true, true]);

    // After a crash, the served flow may have records up to the newest segment.
    let (flows, _) = open(folder.path(), 9);
    flows.collect(9).unwrap();
    assert_eq!(exist(&flows), [false, true, false]);
    flows.collect(10).unwrap();
    assert_eq!((flows.bytes(), bytes_on_disk(&flows)), (0, 0));
}

#[test]
fn a_held_record_keeps_no_version_of_another_flow() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let versions = [("onboarding", 2_u64), ("onboarding", 3), ("payment", 7), ("payment", 8)];
    let hashes = versions.map(|(name, last_segment)| {
        let kind = ObjectKind::Flow;
        let id = ObjectId { kind, name: ObjectName::new(kind, name).unwrap() };
        let objects = [Arc::new(Object::new(id, name.as_bytes().into(), last_segment))];
        let flow =
            NewFlow { compiled: objects[0].hash, template: b"common".into(), objects: &objects };

        let lease = flows.store(flow).unwrap();
        lease.extend_to(last_segment);
        ContentHash(lease.template.flow)
    });
    let (nameless, lease) = store(&flows, "nameless");
    lease.extend_to(2);
    drop(lease);
    flows.collect(1).unwrap();

    let (flows, _) = open(folder.path(), 9);
    flows.collect_unheld(8, &HashMap::from([("onboarding".to_owned(), 3)])).unwrap();
    assert_eq!(hashes.map(|hash| flows.objects(hash).is_ok()), [false, true, false, true]);
    assert!(flows.objects(nameless).is_ok());
    assert_eq!(flows.bytes(), bytes_on_disk(&flows));
}

#[test]
fn versions_of_a_long_list_share_their_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let entry = |number: u32| ContentHash::of(&number.to_le_bytes()).to_hex();
    let mut list: String = (0..40_000).map(entry).collect();
    let (first, _) = store(&flows, &list);
    let one_version = flows.bytes();
    list.insert_str(500_000, "a new card");
    let (second, _lease) = store(&flows, &list);
    assert!(flows.bytes() < one_version + one_version / 8, "{}", flows.bytes());
    assert_eq!(flows.bytes(), bytes_on_disk(&flows));
    flows.collect(1).unwrap();
    assert_eq!((value_of(&flows, first), value_of(&flows, second)), (None, Some(list)));
    assert_eq!(flows.bytes(), bytes_on_disk(&flows));
}

#[test]
fn corruption_is_survived_or_reported_and_a_served_flow_is_repaired() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let (hash, _) = store(&flows, "cards");
    corrupt(&flows, ".flow", |_| 5);
    corrupt(&flows, ".chunk", |_| 0);
    let (flows, corrupted) = open(folder.path(), 1);
    assert_eq!(corrupted, []);
    assert_eq!(flows.template(hash).unwrap(), RecordTemplate::new(hash.0, b"common".to_vec()));
    assert_eq!(flows.objects(hash).unwrap_err().code(), Code::StateDamaged);

    corrupt(&flows, ".flow", |length| length - 5);
    let (flows, corrupted) = open(folder.path(), 1);
    assert_eq!(corrupted.len(), 1);
    assert_eq!(flows.template(hash).unwrap_err().code(), Code::StateDamaged);
    assert_eq!(store(&flows, "cards").0, hash);
    assert_eq!(value_of(&flows, hash).as_deref(), Some("cards"));
    assert_eq!(flows.bytes(), bytes_on_disk(&flows));
}

#[test]
fn a_missing_flow_is_damage_and_no_failure_of_the_disk() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);

    assert_eq!(flows.template(ContentHash([7; 32])).unwrap_err().code(), Code::StateDamaged);
}

#[test]
fn a_manifest_of_a_newer_program_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let json = br#"{"version":2}"#;
    let path = flows.folder.join(file_name(ContentHash::of(json), None));
    std::fs::write(&path, json.repeat(2)).unwrap();
    let error = FlowStore::open(folder.path(), Some(1), &mut Vec::new()).unwrap_err();
    assert_eq!((error.code(), path.exists()), (Code::StateVersion, true));
}

#[test]
fn a_truncated_manifest_is_read_from_its_first_copy() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let (hash, _lease) = store(&flows, "cards");
    let path = flows.folder.join(file_name(hash, None));
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(path, &bytes[..bytes.len() - 9]).unwrap();
    assert_eq!(value_of(&flows, hash).as_deref(), Some("cards"));
}

#[test]
fn a_check_takes_no_collected_flow_for_lost() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    flows.inventory.lock().deleted.resize(DELETED_MAX - 1, ContentHash::of(b"earlier"));
    store(&flows, "first");
    store(&flows, "second");

    let names = flows.needed_names();
    assert_eq!(flows.read_needed(&names[0], 1, |_| flows.inventory.is_locked()), Some(true));

    flows.collect(1).unwrap();
    assert!(names.iter().all(|name| flows.needed_name(name, 1).is_none()));
}

#[test]
fn an_heir_does_not_list_a_flow_that_the_writer_has_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (flows, _) = open(folder.path(), 1);
    let (deleted, _) = store(&flows, "deleted");
    let (served, _lease) = store(&flows, "served");
    flows.collect(1).unwrap();

    let (heir, _) = open(folder.path(), 1);
    let is_unlisted = |hash| heir.is_unlisted(&format!("flows/{}", file_name(hash, None)));
    assert_eq!([deleted, served].map(is_unlisted), [true, false]);
}
