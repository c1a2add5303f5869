//! The topologies of `docs/internals/regions.md`.
//!
//! Their settings files for separate machines are in `docs/examples/regions`. A test compares them
//! with this table.

/// The location and role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The setting `node.region`.
    pub region: &'static str,
    /// The setting `node.zone`.
    pub zone: &'static str,
    /// Whether the node votes. Otherwise it is a learner.
    pub is_voter: bool,
}

impl Place {
    /// Creates the place of a voter.
    #[must_use]
    pub const fn voter(region: &'static str, zone: &'static str) -> Self {
        Self { region, zone, is_voter: true }
    }

    /// Creates the place of a learner.
    #[must_use]
    pub const fn learner(region: &'static str, zone: &'static str) -> Self {
        Self { region, zone, is_voter: false }
    }

    /// Returns the setting `node.learning`. A witness must get no training rows.
    #[must_use]
    pub fn may_train(self) -> bool {
        self.region != WITNESS
    }
}

/// The region of a voter that only completes majorities.
pub const WITNESS: &str = "witness";

/// A named arrangement of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Topology {
    /// The name on the command line, and of the folder with its settings files.
    pub name: &'static str,
    /// The nodes in the order of their ids, from 1. The first one is a voter.
    pub places: &'static [Place],
}

impl Topology {
    /// Three voters in the zones of one region.
    pub const ONE_REGION: Self = Self {
        name: "one-region",
        places: &[Place::voter("eu", "a"), Place::voter("eu", "b"), Place::voter("eu", "c")],
    };
    /// A voter and a learner in each of three regions.
    pub const THREE_REGIONS: Self = Self {
        name: "three-regions",
        places: &[
            Place::voter("eu", "a"),
            Place::voter("us", "a"),
            Place::voter("ap", "a"),
            Place::learner("eu", "b"),
            Place::learner("us", "b"),
            Place::learner("ap", "b"),
        ],
    };
    /// Two voters in each of two regions, and a fifth one at a third site.
    pub const TWO_REGIONS_WITNESS: Self = Self {
        name: "two-regions-witness",
        places: &[
            Place::voter("eu", "a"),
            Place::voter("eu", "b"),
            Place::voter("us", "a"),
            Place::voter("us", "b"),
            Place::voter(WITNESS, "a"),
        ],
    };
    /// Three voters in one region, and a learner in each of two others.
    pub const EDGE_LEARNERS: Self = Self {
        name: "edge-learners",
        places: &[
            Place::voter("eu", "a"),
            Place::voter("eu", "b"),
            Place::voter("eu", "c"),
            Place::learner("us", "a"),
            Place::learner("ap", "a"),
        ],
    };
    /// All topologies.
    pub const ALL: [Self; 4] =
        [Self::ONE_REGION, Self::THREE_REGIONS, Self::TWO_REGIONS_WITNESS, Self::EDGE_LEARNERS];

    /// Returns the topology of a name.
    ///
    /// # Errors
    /// The name is unknown. The text lists the known ones.
    pub fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|topology| topology.name == name);
        found.ok_or_else(|| format!("name one of {}", Self::ALL.map(|it| it.name).join(", ")))
    }

    /// Returns the setting `cluster.network` of every node.
    #[must_use]
    pub fn network(self) -> &'static str {
        if self.places.windows(2).all(|pair| pair[0].region == pair[1].region) {
            "lan"
        } else {
            "wan"
        }
    }
}
