//! Fuzz target of events and packed rows: no bytes cause a panic, and a snapshot loads again.
#![no_main]

use verdict_experiments::table::{Change, Table};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    for change in [Change::Events(bytes.to_vec()), Change::Rows(bytes.to_vec())] {
        let (mut table, mut copy) = (Table::new(4), Table::new(4));
        if table.replay(&change).is_ok() {
            table.maintain(0, 1_000);
            table.snapshot().iter().for_each(|change| copy.replay(change).unwrap());
            assert_eq!(copy.rows(), table.rows());
        }
    }
});
