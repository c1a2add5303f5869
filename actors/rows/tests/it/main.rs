//! Tests of rows, from events to summaries and files.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod deletion;
mod disk;
mod limits;
mod metrics;
mod mutations;
mod numbers;
mod properties;
mod support;
