//! Tests of keys with an index on the disk, which begins at 16 units here.

use std::fs;

use super::{KeyLookup, KeyRef, Keys, SLOT_BYTES};

const UNITS: u64 = 2_000;

fn key_of(keys: &Keys, unit: u64, segment: u64) -> KeyRef {
    keys.for_unit(Some(&unit.to_string()), segment).unwrap().reference
}

fn ids(keys: &Keys) -> Vec<u64> {
    (0..UNITS).map(|unit| key_of(keys, unit, 1).id).collect()
}

fn is_live(keys: &Keys, key: &KeyRef) -> bool {
    matches!(keys.find(key).unwrap(), KeyLookup::Key(_))
}

#[test]
fn a_unit_has_one_key_whatever_happens_to_the_index() {
    let damages: [fn(&std::path::Path); 5] = [
        |_| {},
        |index| fs::write(index, []).unwrap(),
        |index| fs::write(index, vec![0; 1 << 20]).unwrap(),
        |index| fs::remove_file(index).unwrap(),
        // The next index cannot be written.
        |index| fs::remove_file(index).and_then(|()| fs::create_dir(index)).unwrap(),
    ];
    for damage in damages {
        let folder = tempfile::tempdir().unwrap();
        let (keys, _) = Keys::open(folder.path(), 0).unwrap();
        let made = ids(&keys);
        let erased = key_of(&keys, UNITS, 1);
        let index = folder.path().join("keys/units.index");
        assert!(index.metadata().unwrap().len() > UNITS * 12);
        damage(&index);
        assert!(keys.erase(&UNITS.to_string(), None).unwrap());
        // The first keys stay open, as after a kill, and as the reader of a copy does.
        let (reopened, corrupted) = Keys::open(folder.path(), 1).unwrap();
        for keys in [&keys, &reopened] {
            assert_eq!(ids(keys), made);
            assert_eq!((keys.units(), corrupted), (UNITS, 0));
            assert!(!is_live(keys, &erased) && !keys.has_unit(&UNITS.to_string()));
        }
    }
}

#[test]
fn slots_that_return_from_a_copy_are_found_again() {
    let folder = tempfile::tempdir().unwrap();
    let made = ids(&Keys::open(folder.path(), 0).unwrap().0);
    let file = folder.path().join("keys/units");
    let copy = fs::read(&file).unwrap();
    fs::write(&file, vec![0; copy.len()]).unwrap();
    let (keys, corrupted) = Keys::open(folder.path(), 1).unwrap();
    assert_eq!((keys.units(), corrupted), (0, UNITS));
    keys.restore(0, &copy).unwrap();
    assert_eq!(ids(&keys), made);
}

#[test]
fn a_key_lasts_as_long_as_its_segments_and_its_slot_is_used_again() {
    const KEPT: u64 = 64;
    let folder = tempfile::tempdir().unwrap();
    let (keys, _) = Keys::open(folder.path(), 0).unwrap();
    let regular = key_of(&keys, UNITS, 0);
    let mut made = Vec::new();
    // The stamps of generations wrap around.
    for segment in 0..UNITS {
        made.push(key_of(&keys, segment, segment));
        if segment % KEPT == 0 {
            assert_eq!(key_of(&keys, UNITS, segment).id, regular.id);
        }
        let oldest = segment.saturating_sub(KEPT);
        keys.collect(oldest).unwrap();
        assert!(is_live(&keys, &made[oldest as usize]), "{segment}");
    }
    assert!(keys.file_bytes() <= (KEPT + 8) * SLOT_BYTES as u64);
    keys.collect(UNITS).unwrap();
    assert_eq!(keys.units(), 0);
    assert!(!made.iter().any(|key| is_live(&keys, key)));
}
