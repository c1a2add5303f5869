//! The newest cluster version that this process announces to other nodes.
//!
//! The program of the tests can lower it, so that an upgrade is tested without a second build. The
//! released program never does.

use std::sync::atomic::{AtomicU16, Ordering};

use verdict_consensus::CLUSTER_VERSION;

static VERSION: AtomicU16 = AtomicU16::new(CLUSTER_VERSION);

/// Lowers the version for nodes that this process starts afterwards.
pub fn limit(version: u16) {
    VERSION.fetch_min(version, Ordering::Relaxed);
}

/// Returns the version.
pub(crate) fn get() -> u16 {
    VERSION.load(Ordering::Relaxed)
}
