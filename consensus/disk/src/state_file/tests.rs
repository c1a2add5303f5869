//! Tests of every row of the table. Other tests corrupt the files of real nodes.

use serde_json::{Value as Json, json};

use super::*;
use crate::state_files::{ALL, RAFT_TRUST, RETENTION, WINDOWS_GAPS};

fn assert_detected(file: &StateFile, folder: &Path, bytes: &[u8]) {
    fs::write(file.path(folder), bytes).unwrap();

    match (file.on_damage, file.try_read(folder, parse_json::<Json>)) {
        (OnDamage::Stop, Err(StateError::Corrupted { .. }))
        | (OnDamage::Continue(_), Ok(Stored::Corrupted)) => {}
        (_, result) => panic!("{}: {result:?}", file.name),
    }
    assert_eq!(fs::read(file.path(folder)).unwrap(), bytes, "a read changes nothing");
}

#[test]
fn each_file_reacts_to_corruption_as_its_row_says() {
    for file in ALL {
        let folder = tempfile::tempdir().unwrap();
        let read = || file.try_read(folder.path(), parse_json::<Json>).unwrap();
        assert_eq!(read(), Stored::Absent);

        let value = json!({ "version": file.version, "count": 12 });
        file.write_json(folder.path(), &value).unwrap();
        assert_eq!(read(), Stored::Intact(value));

        let intact = fs::read(file.path(folder.path())).unwrap();
        for offset in 0..intact.len() {
            let mut changed = intact.clone();
            changed[offset] ^= 1;
            assert_detected(file, folder.path(), &changed);
            assert_detected(file, folder.path(), &intact[..offset]);
        }
    }
}

#[test]
fn an_unknown_version_and_an_oversized_file_are_not_parsed() {
    let folder = tempfile::tempdir().unwrap();
    assert_detected(&WINDOWS_GAPS, folder.path(), br#"{"version":2}"#);

    let padded = " ".repeat(RAFT_TRUST.bytes_max as usize) + "{}";
    assert_detected(&RAFT_TRUST, folder.path(), padded.as_bytes());
}

#[test]
fn an_unreadable_file_never_counts_as_absent() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(RETENTION.path(folder.path())).unwrap();

    let strict = RETENTION.try_read(folder.path(), parse_json::<Json>);
    assert!(matches!(strict, Err(StateError::Io { .. })));
    assert!(RETENTION.read(folder.path(), parse_json::<Json>).is_corrupted());
}

#[test]
fn the_manual_has_every_row() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/internals/formats.md");
    let page = fs::read_to_string(page).unwrap();

    for file in ALL {
        let path = file.path(Path::new(file.folder));
        let check = match file.check {
            Check::VersionedJson => "CRC-32, version",
            Check::Text | Check::Json | Check::Crc32 => "CRC-32",
            Check::Sha256 => "SHA-256",
        };
        let start = format!("| `{}` |", path.display());
        let end = format!("| {} | {check} | {} |", file.version, file.effect());

        let is_listed = page.lines().any(|line| line.starts_with(&start) && line.ends_with(&end));
        assert!(is_listed, "docs/internals/formats.md lacks: {start} ... {end}");
    }
}
