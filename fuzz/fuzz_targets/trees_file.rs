//! Fuzz target of the reader of `trees.bin`: no file causes a panic or an endless loop.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = verdict_trees::Forest::from_bytes(bytes);
});
