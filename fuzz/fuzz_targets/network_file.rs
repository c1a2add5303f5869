//! Fuzz target of network files: no bytes cause a panic, and an accepted network is bounded.
#![no_main]

use verdict_engines::{DataSizes, NetworkFile};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Ok(file) = NetworkFile::parse("network.txt", bytes) else { return };
    for vocabulary in [0, 100, 100_000] {
        let sizes = DataSizes { vocabulary, tokens: 1_024, features: 40, labels: 77 };
        assert!(file.count_weights(sizes).unwrap_or(0) <= 1 << 25);
    }
});
