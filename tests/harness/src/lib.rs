//! Clusters of real processes behind links that can fail.
//!
//! The crate uses no code of a serving node. So its checks are independent, and it builds in seconds.

pub mod cluster;
pub mod http;
pub mod launcher;
pub mod layout;
pub mod setup;
pub mod story;
pub mod tally;

pub use launcher::ports;
pub use verdict_links::{distance, links, topology};
