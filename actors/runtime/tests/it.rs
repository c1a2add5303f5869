//! Integration tests of the actors.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test or a benchmark fails by panicking, and prints"
)]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests are tests too")]

#[path = "it/archive.rs"]
mod archive;
#[path = "it/backtests.rs"]
mod backtests;
#[path = "it/bucket.rs"]
mod bucket;
#[path = "it/changes.rs"]
mod changes;
#[path = "it/deciding.rs"]
mod deciding;
#[path = "it/filling.rs"]
mod filling;
#[path = "it/flow_guards.rs"]
mod flow_guards;
#[path = "it/incremental.rs"]
mod incremental;
#[path = "it/models.rs"]
mod models;
#[path = "it/observations.rs"]
mod observations;
#[path = "it/outbox.rs"]
mod outbox;
#[path = "it/personal.rs"]
mod personal;
#[path = "it/search.rs"]
mod search;
#[path = "it/sets.rs"]
mod sets;
#[path = "it/slow_models.rs"]
mod slow_models;
#[path = "it/stored_flows.rs"]
mod stored_flows;
#[path = "it/support.rs"]
mod support;
