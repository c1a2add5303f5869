//! Tests against other implementations, and of behaviour on simulated data.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

#[path = "it/alarm.rs"]
mod alarm;
#[path = "it/behaviour.rs"]
mod behaviour;
#[path = "it/hostile.rs"]
mod hostile;
#[path = "it/parity.rs"]
mod parity;
#[path = "../benches/false_alarms/simulation.rs"]
mod simulation;
