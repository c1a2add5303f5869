//! Tests of snapshot folders after crashes, disk failures and writes of newer programs.

use std::sync::Arc;

use super::super::state_machine;
use super::*;
use crate::catalogue::Catalogue;
use crate::digest::ContentHash;
use crate::error::LogError;

type Files = BTreeMap<String, Vec<u8>>;

/// Creates a state with entries up to an index.
fn state(index: u64) -> ReplicatedState {
    let mut state = ReplicatedState::empty(Catalogue::default());
    let mut catalogue = Catalogue::clone(&state.catalogue);
    catalogue.revision = index;
    state.catalogue = Arc::new(catalogue);
    state.last_applied = Some(openraft::testing::log_id(1, 1, index));
    state
}

fn bytes_of(index: u64) -> Vec<u8> {
    snapshot_file::encode(&state(index)).unwrap()
}

fn corrupted(index: u64) -> Vec<u8> {
    let mut bytes = bytes_of(index);
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bytes
}

/// Creates a valid snapshot in which the envelope with this magic has another version.
fn of_version(index: u64, magic: &[u8; 4], version: u16) -> Vec<u8> {
    let mut bytes = bytes_of(index);
    let at = bytes.windows(4).position(|window| window == magic).unwrap() + 4;
    bytes[at..at + 2].copy_from_slice(&version.to_le_bytes());
    let hash = ContentHash::of(&bytes[40..]).0;
    bytes[8..40].copy_from_slice(&hash);
    bytes
}

fn snapshot(index: u64) -> String {
    snapshot_file::name(index)
}

fn copy(index: u64) -> String {
    snapshot_file::copy_name(index)
}

fn aside(index: u64) -> String {
    format!("{}.corrupted", snapshot(index))
}

fn folder(files: &[(String, Vec<u8>)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        fs::write(folder.path().join(name), bytes).unwrap();
    }
    folder
}

fn files(folder: &tempfile::TempDir) -> Files {
    let entries = fs::read_dir(folder.path()).unwrap().map(Result::unwrap);
    let read = |entry: fs::DirEntry| {
        (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap_or_default())
    };
    entries.map(read).collect()
}

/// Opens the folder. Returns the revision and the number of corrupted snapshots.
fn start(folder: &tempfile::TempDir, purged: Option<u64>) -> Result<(u64, u64), LogError> {
    let purged = purged.map(|index| openraft::testing::log_id(1, 1, index));
    let (_, shared) = state_machine::open(folder.path(), Catalogue::default(), purged)?;
    let found = (shared.state().catalogue.revision(), shared.corrupted_snapshots());
    Ok(found)
}

fn refused(folder: &tempfile::TempDir, purged: Option<u64>) -> Code {
    start(folder, purged).unwrap_err().code()
}

#[test]
fn files_of_a_newer_program_are_never_changed() {
    let newer = |index| of_version(index, b"VDCS", 99);
    let folders = [
        vec![(snapshot(5), bytes_of(5)), (snapshot(9), newer(9))],
        vec![(snapshot(5), bytes_of(5)), (snapshot(9), of_version(9, b"VDRS", 99))],
        vec![(snapshot(9), newer(9)), (copy(9), bytes_of(9))],
        vec![(snapshot(9), corrupted(9)), (copy(9), newer(9))],
        vec![(snapshot(5), newer(5)), (snapshot(9), corrupted(9))],
        vec![(copy(9), newer(9)), ("incoming-0.part".to_owned(), vec![1])],
    ];
    for contents in folders {
        let folder = folder(&contents);
        let before = files(&folder);
        for _ in 0..2 {
            let refused = start(&folder, Some(5)).unwrap_err();
            assert!(matches!(refused, LogError::Newer { found: 99, .. }), "{refused}");
            assert_eq!(refused.code(), Code::StateVersion);
            assert_eq!(files(&folder), before);
        }
    }
}

#[test]
fn an_unknown_version_is_not_corruption() {
    // Versions begin at 1. The SHA-256 proves that the bytes are intact.
    let folder = folder(&[
        (snapshot(5), bytes_of(5)),
        (snapshot(9), of_version(9, b"VDCS", 0)),
        (copy(9), bytes_of(9)),
    ]);
    let before = files(&folder);
    assert_eq!(refused(&folder, None), Code::StateVersion);
    assert_eq!(files(&folder), before);
}

#[test]
fn a_copy_replaces_its_snapshot_after_any_interruption() {
    let stops = [
        // Before the repair.
        vec![(snapshot(9), corrupted(9))],
        // During the write of the copy.
        vec![(snapshot(9), corrupted(9)), (format!("{}.tmp", snapshot(9)), vec![1, 2])],
        // After the write.
        vec![(snapshot(9), bytes_of(9))],
        // After an interrupted repair of an older program, which renamed first.
        vec![(aside(9), corrupted(9))],
        // The disk lost the file.
        vec![],
    ];
    for (number, mut contents) in stops.into_iter().enumerate() {
        contents.push((copy(9), bytes_of(9)));
        let folder = folder(&contents);
        let expected = u64::from(number != 2);
        assert_eq!(start(&folder, Some(9)).unwrap(), (9, expected), "stop {number}");
        let left = files(&folder);
        assert_eq!(left[&snapshot(9)], bytes_of(9), "stop {number}");
        assert_eq!(left[&copy(9)], bytes_of(9), "stop {number}");
        assert_eq!(start(&folder, Some(9)).unwrap(), (9, 0), "stop {number}");
    }
}

#[test]
fn a_failed_repair_loses_no_snapshot() {
    let folder = folder(&[(snapshot(9), corrupted(9)), (copy(9), bytes_of(9))]);
    // Blocks the creation of the temporary file.
    let blocked = folder.path().join(format!("{}.tmp", snapshot(9)));
    fs::create_dir(&blocked).unwrap();
    let before = files(&folder);
    assert_eq!(refused(&folder, Some(9)), Code::StorageFailed);
    assert_eq!(files(&folder), before);
    fs::remove_dir(&blocked).unwrap();
    assert_eq!(start(&folder, Some(9)).unwrap(), (9, 1));
}

#[test]
fn a_snapshot_is_set_aside_only_if_another_replaces_it() {
    let folder = folder(&[
        (snapshot(5), bytes_of(5)),
        (snapshot(7), corrupted(7)),
        (snapshot(9), corrupted(9)),
        (copy(9), corrupted(9)),
    ]);
    let before = files(&folder);
    // The log does not reach back to the older snapshot.
    for _ in 0..2 {
        assert_eq!(refused(&folder, Some(6)), Code::StateDamaged);
        assert_eq!(files(&folder), before);
    }
    // The process stops between the choice and the renames, and between two renames.
    let mut choice = choose(folder.path()).unwrap();
    assert_eq!((choice.last_index(), choice.corrupted), (Some(5), 2));
    assert_eq!(files(&folder), before);
    choice.unusable.truncate(1);
    choice.repair(folder.path()).unwrap();
    assert!(files(&folder).contains_key(&aside(9)));
    assert_eq!(start(&folder, Some(5)).unwrap(), (5, 2));
    let left = files(&folder);
    assert!(left.contains_key(&aside(7)) && left.contains_key(&aside(9)), "{left:?}");
    assert!(!left.contains_key(&snapshot(7)) && !left.contains_key(&snapshot(9)), "{left:?}");
}

#[test]
fn a_log_with_only_corrupted_snapshots_does_not_start_empty() {
    for contents in [
        vec![(snapshot(1), corrupted(1))],
        vec![(snapshot(1), corrupted(1)), (copy(1), corrupted(1))],
        vec![(copy(1), corrupted(1))],
        vec![(aside(1), corrupted(1))],
    ] {
        let folder = folder(&contents);
        let before = files(&folder);
        for _ in 0..2 {
            assert_eq!(refused(&folder, None), Code::StateDamaged);
            assert_eq!(files(&folder), before);
        }
    }
    assert_eq!(start(&folder(&[]), None).unwrap(), (0, 0));
}

#[test]
fn several_deliveries_of_one_snapshot_are_stored_at_once() {
    let folder = folder(&[]);
    let (_, shared) = state_machine::open(folder.path(), Catalogue::default(), None).unwrap();
    let (state, bytes) = (state(7), bytes_of(7));
    let start = std::sync::Barrier::new(4);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                start.wait();
                (0..5).for_each(|_| shared.write_received_snapshot(&state, &bytes).unwrap());
            });
        }
    });
    assert_eq!(fs::read(folder.path().join(snapshot(7))).unwrap(), bytes);
}
