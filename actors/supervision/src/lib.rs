//! The supervision tree: supervisors, worker pools, tracked tasks, admission and the node's clock.
//!
//! A supervisor restarts a failed child alone. **No mailbox holds work**: queues are bounded and
//! shared, and survive a worker's failure, so that a panic costs one request.

pub mod admission;
pub mod clock;
pub mod cpu_time;
pub mod pace;
pub mod pool;
pub mod spawn;
pub mod supervisor;
