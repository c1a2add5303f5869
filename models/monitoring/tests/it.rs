//! Tests of the crate's interface.
#![allow(clippy::unwrap_used, reason = "a test fails by a panic")]

#[path = "it/inputs.rs"]
mod inputs;
#[path = "it/measures.rs"]
mod measures;
#[path = "it/windows.rs"]
mod windows;
