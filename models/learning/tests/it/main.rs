//! Tests of `learn` with real models.

#![allow(clippy::unwrap_used, reason = "a helper of a test may panic")]

mod checks;
mod classifiers;
mod decisions;
mod gates;
mod payments;
mod replay;
mod stream;
mod suspicions;
mod titles;
