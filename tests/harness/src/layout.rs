//! The places of a cluster's nodes, and the distance between their regions.

use crate::distance::Distance;
use crate::setup::Setup;
use crate::topology::{Place, Topology};

/// Everything that a cluster starts with.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The nodes in the order of their ids, from 1. The first one is a voter.
    pub places: Vec<Place>,
    /// The delay between nodes of different regions.
    pub distance: Option<Distance>,
    /// Whether nodes of one region connect without a proxy. No fault reaches these connections.
    pub is_direct: bool,
    /// The setting `cluster.stale_after_ms`.
    pub stale_after_ms: u64,
    /// Further settings.
    pub setup: Setup,
    /// Environment variables of the nodes. `VERDICT_SECTION_NAME` overrides a setting.
    pub variables: Vec<(String, String)>,
    /// The seed of the links' delays and faults.
    pub seed: u64,
}

impl Layout {
    /// Creates a layout without delays, whatever the regions are.
    #[must_use]
    pub fn near(places: &[Place]) -> Self {
        let setup = Setup {
            snapshot_entries: 1_000,
            entries_kept: 100,
            network: "lan",
            has_admin: true,
            sections: "",
        };
        Self {
            places: places.to_vec(),
            distance: None,
            is_direct: false,
            stale_after_ms: 2_000,
            setup,
            variables: Vec::new(),
            seed: 0,
        }
    }

    /// Creates a layout with [`Distance::REGIONS`] between regions, and timeouts for it.
    #[must_use]
    pub fn distant(places: &[Place]) -> Self {
        let near = Self::near(places);
        let setup = Setup { network: "wan", ..near.setup };
        Self { distance: Some(Distance::REGIONS), stale_after_ms: 3_000, setup, ..near }
    }

    /// Creates the layout of `verdict cluster up --topology`.
    #[must_use]
    pub fn of(topology: Topology) -> Self {
        let mut layout = Self::distant(topology.places);
        layout.setup.network = topology.network();
        layout
    }

    /// Adds an environment variable.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Returns the place of a node.
    #[must_use]
    pub fn place(&self, id: u64) -> Option<Place> {
        self.places.get(usize::try_from(id.checked_sub(1)?).ok()?).copied()
    }

    /// Returns whether two nodes are in the same region.
    #[must_use]
    pub fn is_near(&self, one: u64, other: u64) -> bool {
        self.place(one).zip(self.place(other)).is_some_and(|(a, b)| a.region == b.region)
    }
}
