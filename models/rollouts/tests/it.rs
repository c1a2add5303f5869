//! Tests of the controller.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../benches/simulations/cluster.rs"]
mod cluster;
#[path = "../benches/simulations/error_rate.rs"]
mod error_rate;
#[path = "../benches/simulations/quiet.rs"]
mod quiet;
#[path = "../benches/simulations/traffic.rs"]
mod traffic;

#[path = "it/advances.rs"]
mod advances;
#[path = "it/classes.rs"]
mod classes;
#[path = "it/fraud.rs"]
mod fraud;
#[path = "it/model_check.rs"]
mod model_check;
#[path = "it/proofs.rs"]
mod proofs;
#[path = "it/properties.rs"]
mod properties;
#[path = "it/rollbacks.rs"]
mod rollbacks;
#[path = "it/sequential.rs"]
mod sequential;
#[path = "it/simulations.rs"]
mod simulations;
#[path = "it/support.rs"]
mod support;
