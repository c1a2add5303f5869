//! Tests of experiments.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod classes;
mod results;
