//! Fuzz target of the reader of XGBoost's JSON: no file causes a panic or an endless loop.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = verdict_trees::foreign::Format::XgboostJson.read(bytes);
});
