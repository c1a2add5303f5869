//! Tests against other implementations.

#![allow(clippy::print_stdout, reason = "a test or a benchmark fails by panicking, and prints")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stderr)]

#[path = "it/calibration.rs"]
mod calibration;
#[path = "it/ensemble.rs"]
mod ensemble;
#[path = "it/extremes.rs"]
mod extremes;
#[path = "it/peeking.rs"]
mod peeking;
#[path = "it/published_values.rs"]
mod published_values;
#[path = "../benches/peeking/simulation.rs"]
mod simulation;
#[path = "it/testing_parity.rs"]
mod testing_parity;
