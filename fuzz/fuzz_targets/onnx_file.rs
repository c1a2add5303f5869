//! Fuzz target of the ONNX importer, which also runs the graph: no file causes a panic or exceeds
//! the budget of memory. `models/training/tests/fixtures/imports` is a corpus to begin with.
#![no_main]

use verdict_engines::ModelFiles;
use verdict_training::import::{ImportOptions, import};

libfuzzer_sys::fuzz_target!(
    // The importer catches panics of `rten`. The fuzzer's hook would abort before that.
    init: { drop(std::panic::take_hook()); },
    |bytes: &[u8]| {
        let files = ModelFiles::from([("model.onnx".to_owned(), bytes.to_vec())]);
        drop(import(&files, &ImportOptions::default()));
    }
);
