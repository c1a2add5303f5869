//! The requests about records in the messages of cluster version 4 and before.
//!
//! [`verdict_cluster::legacy`] has those messages, and translates the other requests.

mod receive;
mod send;
#[cfg(test)]
mod tests;

pub(crate) use receive::serve;
