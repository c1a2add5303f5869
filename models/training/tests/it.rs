//! Tests of models from data to predictions, through the public interface.

#![allow(clippy::print_stdout, reason = "a test or a benchmark fails by panicking, and prints")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stderr)]

#[path = "it/answers.rs"]
mod answers;
#[path = "it/cards.rs"]
mod cards;
#[path = "it/compression.rs"]
mod compression;
#[path = "it/data_checks.rs"]
mod data_checks;
#[path = "it/encoder_faults.rs"]
mod encoder_faults;
#[path = "it/encoder_settings.rs"]
mod encoder_settings;
#[path = "it/encoders.rs"]
mod encoders;
#[path = "it/ensembles.rs"]
mod ensembles;
#[path = "it/folders.rs"]
mod folders;
#[path = "it/heads.rs"]
mod heads;
#[path = "it/hosts.rs"]
mod hosts;
#[path = "it/import_options.rs"]
mod import_options;
#[path = "it/imports.rs"]
mod imports;
#[path = "it/layer_folders.rs"]
mod layer_folders;
#[path = "it/layer_training.rs"]
mod layer_training;
#[path = "it/real_data.rs"]
mod real_data;
#[path = "it/retraining.rs"]
mod retraining;
#[path = "it/samples.rs"]
mod samples;
#[path = "it/training.rs"]
mod training;
#[path = "it/trees.rs"]
mod trees;
