//! Velocity windows on this node: other members' counts, exact windows, labels and filling.

pub(crate) mod ages;
pub(crate) mod causes;
pub mod exact;
pub(crate) mod filling;
pub(crate) mod labels;
pub mod peers;
pub mod readings;
pub(crate) mod reserved;
pub(crate) mod valkey;

/// The alert of a node whose Valkey cannot be used, or lacks events.
pub const VALKEY_ALERT: &str = "valkey_failing";
/// The alert of a node to which no Sentinel names Valkey's primary.
pub const SENTINELS_ALERT: &str = "sentinels_failing";
