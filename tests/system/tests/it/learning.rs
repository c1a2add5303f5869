//! Continuous learning on real processes.

#[path = "learning/control.rs"]
mod control;
#[path = "learning/demo.rs"]
mod demo;
#[path = "learning/jobs.rs"]
mod jobs;
#[path = "learning/labels.rs"]
mod labels;
#[path = "learning/lineage.rs"]
mod lineage;
#[path = "learning/story.rs"]
mod story;
#[path = "learning/support.rs"]
pub mod support;
#[path = "learning/titles.rs"]
mod titles;
