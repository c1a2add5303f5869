//! Compatibility with the messages of cluster version 4 and before: one enum for all requests.
//!
//! ```text
//!  send:     request of a topic ─> NodeRequest ─> older program      below cluster version 5
//!  receive:  older program ─> NodeRequest ─> request of a topic      at every version
//! ```
//!
//! This module only translates. The topics check the sender and do the work, so both forms have the
//! same rules. `verdict-records` translates the requests about records. The messages get no new variants.

mod messages;
mod problem;
mod receive;
mod send;
#[cfg(test)]
mod tests;

pub use messages::{LimitedOutcomes, NodeRequest, NodeResponse};
pub use problem::to_problem;
pub use receive::is_about_proof;
pub(crate) use receive::serve;
pub use send::read_response;
