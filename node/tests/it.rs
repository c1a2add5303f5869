//! Tests of the node inside one process: settings, routes, errors, limits, the catalogue folder.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test or a benchmark fails by panicking, and prints"
)]

#[path = "it/access.rs"]
mod access;
#[path = "it/backtest.rs"]
mod backtest;
#[path = "it/encoders.rs"]
mod encoders;
#[path = "it/flag_events.rs"]
mod flag_events;
#[path = "it/folder.rs"]
mod folder;
#[path = "it/gateway.rs"]
mod gateway;
#[path = "it/harms.rs"]
mod harms;
#[path = "it/heads.rs"]
mod heads;
#[path = "it/hub.rs"]
mod hub;
#[path = "it/init.rs"]
mod init;
#[path = "it/keys.rs"]
mod keys;
#[path = "it/model_import.rs"]
mod model_import;
#[path = "it/models.rs"]
mod models;
#[path = "it/networks.rs"]
mod networks;
#[path = "it/replay.rs"]
mod replay;
#[path = "it/routes.rs"]
mod routes;
#[path = "it/sampling.rs"]
mod sampling;
#[path = "it/settings.rs"]
mod settings;
#[path = "it/training.rs"]
mod training;
#[path = "it/trees.rs"]
mod trees;

// With its features, `cargo test -p verdict-node` reuses the libraries of `cargo run`.
use verdict_test_support as _;
