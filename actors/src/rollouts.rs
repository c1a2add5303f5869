//! The part of a rollout that is local to a node.

mod status;

pub use status::{BreakerReport, OverlayStatus, TripCause};
