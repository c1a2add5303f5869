//! Experiments on real processes, from the draft to the shipped arm.

#[path = "experiments/assignment.rs"]
mod assignment;
#[path = "experiments/checkpoints.rs"]
mod checkpoints;
#[path = "experiments/demo.rs"]
mod demo;
#[path = "experiments/faults.rs"]
mod faults;
#[path = "experiments/homes.rs"]
mod homes;
#[path = "experiments/intake.rs"]
mod intake;
#[path = "experiments/life_cycle.rs"]
mod life_cycle;
#[path = "experiments/metrics.rs"]
mod metrics;
#[path = "experiments/results.rs"]
mod results;
#[path = "experiments/stats.rs"]
mod stats;
#[path = "experiments/steps.rs"]
mod steps;
#[path = "experiments/support.rs"]
pub mod support;
