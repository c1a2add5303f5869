//! Experiments on real processes, from the draft to the shipped arm.

#[path = "experiments/support.rs"]
mod support;
