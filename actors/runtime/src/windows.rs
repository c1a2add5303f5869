//! Velocity windows on this node: other members' counts, exact windows, labels and filling.

pub(crate) mod causes;
pub mod exact;
pub(crate) mod filling;
pub(crate) mod labels;
pub mod peers;
pub mod readings;
pub(crate) mod reserved;
pub(crate) mod running;
pub(crate) mod valkey;
