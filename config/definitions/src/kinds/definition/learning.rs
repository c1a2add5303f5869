//! Continuous learning: what people configure, and what the cluster records.

mod data;
mod gates;
mod job;
mod labels;
mod lineage;
mod manifest;
mod method;
mod plan;
mod schedule;
mod thresholds;

pub use data::*;
pub use gates::*;
pub use job::*;
pub use labels::*;
pub use lineage::*;
pub use manifest::*;
pub use method::*;
pub use plan::*;
pub use schedule::*;
pub use thresholds::*;
