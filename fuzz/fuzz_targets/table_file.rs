//! Fuzz target of the reader of tables: no bytes cause a panic, and a table that opens gives as many
//! rows as its survey counted, each as wide as the header.
#![no_main]

use verdict_tables::{ReadOptions, TableReader};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let opened = TableReader::from_stream(bytes, "rows", &ReadOptions::default(), &mut |_, _| {});
    let Ok(mut reader) = opened else { return };
    let rows = reader.read_rows(usize::MAX).expect("the survey has found all faults");
    assert_eq!(rows.len() as u64, reader.rows());
    assert!(rows.iter().all(|row| row.cells.len() == reader.header().len()));
});
