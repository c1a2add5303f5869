//! Tests of the store through its public interface.

#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

#[path = "it/adoption.rs"]
mod adoption;
#[path = "it/batches.rs"]
mod batches;
#[path = "it/convergence.rs"]
mod convergence;
#[path = "it/doubles.rs"]
mod doubles;
#[path = "it/ending.rs"]
mod ending;
#[path = "it/journals.rs"]
mod journals;
#[path = "it/late.rs"]
mod late;
#[path = "it/outage.rs"]
mod outage;
#[path = "it/room.rs"]
mod room;
#[path = "it/snapshots.rs"]
mod snapshots;
#[path = "it/support.rs"]
mod support;
#[path = "it/valkey.rs"]
mod valkey;
