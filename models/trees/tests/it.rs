//! Tests of trees and scorecards through the public interface.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

#[path = "it/boosting.rs"]
mod boosting;
#[path = "it/foreign.rs"]
mod foreign;
#[path = "it/forest.rs"]
mod forest;
#[path = "it/scorecard.rs"]
mod scorecard;
