//! A simulation of 50 nodes in 5 regions in one process, over simulated links and time.
//!
//! A seed determines the distances, the clocks, the load and the faults, so a run can be repeated
//! exactly. [`run`] returns the figures of a seed, or its first [`Violation`].
//!
//! | part | real code | model |
//! |---|---|---|
//! | windows | `WindowStore` (buckets, batches, cursors, doubles, snapshots), `link::Pace`, `lag` | the loop of requests, the journal |
//! | placement | `Placement` (regions, holders of shards), `exact::home_of` | which members count as live |
//! | elections | `election` (round trips, timeouts, timer, pre-vote, transfers) | openraft's votes, leases and log |
//!
//! openraft itself does not run, because its tasks read the clock and choose at random. The protocol
//! of exact windows, membership changes, disks and TLS do not run either.

mod elections;
mod network;
mod report;
mod scenario;
mod windows;

pub use report::{Check, Report, Violation};
pub use scenario::{Fault, run};
pub use windows::Bug;
