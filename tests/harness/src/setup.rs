//! Settings of a cluster.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Settings of an episode's cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    /// Entries after which a snapshot is made.
    pub snapshot_entries: u64,
    /// Entries that are kept before it.
    pub entries_kept: u64,
    /// The settings' network profile.
    pub network: &'static str,
    /// Whether the first node has an admin port. It then writes `operator.key` to the cluster's
    /// folder.
    pub has_admin: bool,
    /// Further sections of each node's settings, in TOML.
    pub sections: &'static str,
}

/// Returns the settings for a seed: frequent, occasional or rare snapshots, and timeouts for one
/// site or several.
#[must_use]
pub fn setup(seed: u64) -> Setup {
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x5E7);
    let sizes = [(20, 2), (50, 5), (200, 20), (1_000, 100)];
    let (snapshot_entries, entries_kept) = sizes[rng.random_range(0..sizes.len())];
    let network = if rng.random_range(0..4) == 0 { "wan" } else { "lan" };
    Setup { snapshot_entries, entries_kept, network, has_admin: false, sections: "" }
}
