//! Fuzz target of the reader of LightGBM's text: no file causes a panic or an endless loop.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = verdict_trees::foreign::Format::Lightgbm.read(bytes);
});
