//! Rollouts: the plan that a releaser writes, and the state that the cluster writes.
//!
//! [`RolloutState::after`] is the only way from one state to the next. Verbs, the controller, the
//! leader's check and simulations share it.

mod check;
mod defaults;
mod life_cycle;
mod plan;
mod state;
mod time_window;
mod transition;

pub use check::{ROLLOUT_GUARDRAILS_MAX, ROLLOUT_SEGMENTS_MAX, ROLLOUT_STEPS_MAX};
pub use plan::*;
pub use state::*;
pub use transition::*;
