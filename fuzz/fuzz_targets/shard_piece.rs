//! Fuzz target of the pieces of shards: a store opens again after any piece that it took.
#![no_main]

use verdict_config::settings::ExperimentsSettings;
use verdict_rows::RowStore;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // A hostile member computes valid checksums.
    let mut piece = [&b"VROW"[..], &(bytes.len() as u64).to_le_bytes()].concat();
    piece.extend(crc32fast::hash(bytes).to_le_bytes());
    piece.extend(crc32fast::hash(&piece).to_le_bytes());
    piece.extend(bytes);
    let folder = tempfile::tempdir().unwrap();
    let open = || RowStore::open(folder.path(), &ExperimentsSettings::default()).unwrap();
    if open().import(0, &piece, true).is_ok() {
        assert!(open().corrupted_shards().is_empty());
    }
});
