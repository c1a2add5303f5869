//! Fuzz target of summaries: none causes a panic when it is merged and read.
#![no_main]

use verdict_experiments::summary::{Selection, Summary};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let format = bincode::config::standard();
    if let Ok((summary, _)) = bincode::serde::decode_from_slice::<Summary, _>(bytes, format) {
        let mut total = summary.clone();
        total.merge(&summary).unwrap();
        let cell = total.metric(0, Selection::default());
        assert!(cell.capped(total.winsor_cap(0, 0.99)).variance_y() >= 0.0);
        std::hint::black_box(cell.histogram.quantile(0.5));
    }
});
