//! Rollouts on real processes.

#[path = "rollouts/controller.rs"]
pub mod controller;
#[path = "rollouts/evidence.rs"]
mod evidence;
#[path = "rollouts/masks.rs"]
mod masks;
#[path = "rollouts/serving.rs"]
mod serving;
#[path = "rollouts/story.rs"]
mod story;
#[path = "rollouts/support.rs"]
pub mod support;
#[path = "rollouts/verbs.rs"]
mod verbs;
