//! Fuzz target of the MLflow importer: neither `MLmodel` nor CatBoost's binary file causes a panic.
//! An input replaces one file of a real folder, so the folder's files are a corpus to begin with.
#![no_main]

use verdict_engines::ModelFiles;
use verdict_training::import::{ImportOptions, import};

const DESCRIPTION: &[u8] =
    include_bytes!("../../models/training/tests/fixtures/imports/mlflow_catboost/MLmodel");
const MODEL: &[u8] =
    include_bytes!("../../models/training/tests/fixtures/imports/mlflow_catboost/model.cb");

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let (description, model) =
        if bytes.starts_with(b"CBM1") { (DESCRIPTION, bytes) } else { (bytes, MODEL) };
    let files = ModelFiles::from([
        ("MLmodel".to_owned(), description.to_vec()),
        ("model.cb".to_owned(), model.to_vec()),
    ]);
    drop(import(&files, &ImportOptions::default()));
});
