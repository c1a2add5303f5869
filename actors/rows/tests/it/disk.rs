//! Crashes, corruption and refused writes.

use std::fs;
use std::path::Path;

use verdict_config::Code;
use verdict_rows::RowStore;

use crate::support::*;

/// The size of the frame that follows each sync.
const MARK_BYTES: usize = 28;

fn change_file(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Returns a home with 20 units in the files of shards 0 and 1, and two batches of one in the log.
fn used_home() -> Home {
    let mut home = Home::new();
    home.fill(90..110);
    home.store.set_metadata(&[(0, vec![1]), (1, vec![2])]).unwrap();
    home.restart();
    home.fill([200]);
    home.fill([201]);
    home
}

#[test]
fn a_torn_tail_costs_only_the_batch_that_was_not_acknowledged() {
    for (cut, units) in [(1, 22), (MARK_BYTES, 22), (MARK_BYTES + 1, 21), (MARK_BYTES + 110, 21)] {
        let mut home = used_home();
        change_file(&home.files("log-")[0], |bytes| {
            bytes.truncate(bytes.len() - cut);
            bytes.extend([0xff; 100]);
        });
        change_file(&home.files("shard-00")[0], |bytes| bytes.extend(bytes.clone()));
        home.restart();
        assert_eq!((home.totals().0, home.store.corrupted_shards()), (units, vec![]));
        home.fill([0]);
        home.restart();
        home.restart();
        assert_eq!((home.totals().0, home.store.metadata(0)), (units + 1, vec![1]));
    }
}

#[test]
fn every_loss_of_acknowledged_bytes_is_reported_and_the_rest_is_kept() {
    let flip: fn(&Path) = |path| change_file(path, |bytes| bytes[60] ^= 1);
    let flip_last: fn(&Path) =
        |path| change_file(path, |bytes| *bytes.iter_mut().nth_back(MARK_BYTES).unwrap() ^= 1);
    let empty: fn(&Path) = |path| change_file(path, Vec::clear);
    let remove: fn(&Path) = |path| fs::remove_file(path).unwrap();
    for (file, fault, shards, units) in [
        ("shard-01", flip, 1, 12),
        ("shard-01", remove, 1, 12),
        ("log-", flip, 64, 21),
        ("log-", flip_last, 64, 21),
        ("log-", empty, 64, 20),
        ("log-", remove, 64, 20),
        ("manifest", flip, 0, 22),
        ("manifest", remove, 64, 22),
    ] {
        let mut home = used_home();
        fault(&home.files(file)[0]);
        home.restart();
        assert_eq!(
            (home.store.corrupted_shards().len(), home.totals().0),
            (shards, units),
            "{file}"
        );
        home.restart();
        assert_eq!((home.store.corrupted_shards().len(), home.totals().0), (0, units), "{file}");
        let are_empty = [0, 1].map(|shard| home.store.metadata(shard).is_empty());
        assert_eq!(are_empty, [shards == 64, shards > 0], "{file}");
    }
}

#[test]
fn a_newer_format_is_refused_and_left_alone() {
    let home = used_home();
    let mut frame =
        [&b"VROW"[..], &1_u64.to_le_bytes(), &crc32fast::hash(&[2]).to_le_bytes()].concat();
    frame.extend(crc32fast::hash(&frame).to_le_bytes());
    frame.push(2);
    fs::write(&home.files("manifest")[0], &frame).unwrap();
    let before = home.files("");
    let error = RowStore::open(home.folder.path(), &home.settings).unwrap_err();
    assert_eq!((error.code(), home.files("")), (Code::StateVersion, before));
}

#[test]
fn a_flush_that_fails_loses_nothing() {
    for crashes in [false, true] {
        let mut home = used_home();
        home.fill([111]);
        home.store.apply(&[erasure(90, 50)]).unwrap();
        home.store.drop_shard(2).unwrap();
        let obstacle = home.folder.path().join("manifest.next");
        fs::create_dir(&obstacle).unwrap();
        assert_eq!(home.store.maintain(100).unwrap_err().code(), Code::StorageFailed);
        home.fill([112]);
        fs::remove_dir(&obstacle).unwrap();
        if crashes {
            home.restart()
        } else {
            home.store.maintain(100).unwrap()
        }
        assert!(!home.disk_has(&unit(200).0) && home.files("log-").len() == 1);
        home.restart();
        assert_eq!((home.totals(), home.store.usage().rows), ((22, 22.0), 21));
        assert!(home.store.corrupted_shards().is_empty());
    }
}

#[test]
fn a_failure_with_an_unknown_effect_ends_the_store() {
    let home = used_home();
    let manifest = &home.files("manifest")[0];
    fs::remove_file(manifest).and_then(|()| fs::create_dir(manifest)).unwrap();
    home.store.drop_shard(2).unwrap();
    home.store.maintain(100).unwrap_err();
    assert!(home.store.failure().unwrap().contains("manifest"));
    assert_eq!(home.store.apply(&[paid(0, 0, 1.0, 0)]).unwrap_err().code(), Code::StorageFailed);
}

#[test]
fn writes_and_erasures_beside_flushes_count_once_after_a_crash() {
    let mut home = Home::new();
    for round in 0..4 {
        let write = |thread: u64| {
            for unit in (0..12).map(|step| step * 100 + round * 10 + thread) {
                home.fill([unit, unit + 50]);
                home.store.apply(&[erasure(unit, 50)]).unwrap();
            }
        };
        std::thread::scope(|scope| {
            let writers = [0, 1, 2].map(|thread| scope.spawn(move || write(thread)));
            while !writers.iter().any(|writer| writer.is_finished()) {
                home.store.maintain(100).unwrap();
            }
        });
        let before = home.summary(100);
        home.restart();
        assert_eq!(
            (before.units(ALL), home.store.usage().rows),
            (72 * (round + 1), 36 * (round + 1))
        );
        assert_eq!((home.summary(100), home.store.corrupted_shards()), (before, vec![]));
    }
}
