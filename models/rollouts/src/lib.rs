//! The rollout controller: evidence, guardrails and steps.
//!
//! [`step`] holds all policy. It reads a [`Rollout`], the [`evidence::Evidence`] and the time, and
//! returns a [`StepVerdict`]. The leader proposes [`StepVerdict::next_state`] with the expected
//! revision. That state contains a [`proof::Proof`], which [`proof::verify`] computes again.
//!
//! The crate is pure, so the leader, the simulations and the model checker run the same code.

mod controller;
mod differences;
pub mod evidence;
mod guardrails;
pub mod pace;
pub mod proof;
mod reviews;
mod rollout;
pub mod sequential;
mod verdict;

pub use controller::{find_late_harm, step};
pub use differences::wanted_reviews;
pub use guardrails::{Finding, Scope, Subject, findings};
pub use reviews::{ReviewLoad, review_load};
pub use rollout::Rollout;
pub use verdict::{Cause, StepVerdict, Wait, WaitKind};
