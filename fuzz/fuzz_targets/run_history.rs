//! Fuzz target of the histories in checkpoints: one that loads also loads after it is stored.
#![no_main]

use verdict_experiments::history::History;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(history) = History::decode(&String::from_utf8_lossy(bytes)) {
        History::decode(&history.encode()).unwrap();
    }
});
