//! The handle for rollouts.

pub(crate) mod evidence;
pub(crate) mod overlays;
