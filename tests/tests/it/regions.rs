//! Windows, placement and elections across nodes and regions, on real processes.

#[path = "regions/support.rs"]
mod support;
