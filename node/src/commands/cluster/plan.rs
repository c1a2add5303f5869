//! The places and ports of a local cluster's nodes.

use std::collections::BTreeMap;
use std::path::Path;

use verdict_cli::{Failure, data};
use verdict_links::links::Direction;
use verdict_links::topology::Topology;

/// File with the options that a cluster with a topology was created with.
const OPTIONS: &str = "topology";
/// The first port of the links to a node, counted from its HTTP port.
const FIRST_LINK_PORT: u16 = 3;

/// The place and role of a node.
pub struct PlannedNode {
    pub region: String,
    pub zone: &'static str,
    pub is_voter: bool,
    pub may_train: bool,
}

/// The nodes of a cluster. Their ids count from 1.
pub struct Plan {
    pub topology: Option<Topology>,
    pub base_port: u16,
    nodes: Vec<PlannedNode>,
}

impl Plan {
    /// Plans voters without delays, which get the regions in turn.
    pub fn voters(count: u16, regions: &[String], base_port: u16) -> Self {
        let mut regions = regions.iter().cycle();
        let nodes = (0..count).map(|_| PlannedNode {
            region: regions.next().map_or("local", String::as_str).to_owned(),
            zone: "local",
            is_voter: true,
            may_train: true,
        });
        Self { topology: None, base_port, nodes: nodes.collect() }
    }

    /// Plans the nodes of a topology.
    pub fn of(topology: Topology, base_port: u16) -> Self {
        let nodes = topology.places.iter().map(|place| PlannedNode {
            region: place.region.to_owned(),
            zone: place.zone,
            is_voter: place.is_voter,
            may_train: place.may_train(),
        });
        Self { topology: Some(topology), base_port, nodes: nodes.collect() }
    }

    pub fn ids(&self) -> std::ops::RangeInclusive<u16> {
        1..=u16::try_from(self.nodes.len()).unwrap_or_default()
    }

    /// Returns a node. The id must be one of [`ids`](Self::ids).
    pub fn node(&self, id: u16) -> &PlannedNode {
        &self.nodes[usize::from(id - 1)]
    }

    pub fn voter_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_voter).count()
    }

    /// Returns a node's HTTP port. Peers and operators use the next two ports.
    pub const fn port(&self, id: u16) -> u16 {
        self.base_port + 10 * id
    }

    pub fn network(&self) -> &'static str {
        self.topology.map_or("lan", Topology::network)
    }

    /// Returns the port of each link between two regions. It is among the receiver's ten ports, so
    /// the settings of a node stay valid when the cluster starts again.
    pub fn link_ports(&self) -> BTreeMap<Direction, u16> {
        let mut ports = BTreeMap::new();
        for to in self.ids().filter(|_| self.topology.is_some()) {
            let distant = self.ids().filter(|from| self.node(*from).region != self.node(to).region);
            for (from, port) in distant.zip(self.port(to) + FIRST_LINK_PORT..) {
                ports.insert((from.into(), to.into()), port);
            }
        }
        ports
    }

    /// Returns the setting `cluster.peer_routes` of a node, in TOML.
    pub fn routes(&self, id: u16) -> String {
        let own = self.link_ports().into_iter().filter(|((from, _), _)| *from == u64::from(id));
        let routes: Vec<String> =
            own.map(|((_, to), port)| format!("\"{to}\" = \"127.0.0.1:{port}\"")).collect();
        format!("{{{}}}", routes.join(", "))
    }

    /// Stores the topology in a new folder, and refuses a folder that was made for another one.
    pub fn claim(&self, dir: &Path) -> Result<(), Failure> {
        let options = self
            .topology
            .map(|topology| format!("--topology {} --base-port {}", topology.name, self.base_port));
        let stored = std::fs::read_to_string(dir.join(OPTIONS)).ok();
        if stored == options {
            return Ok(());
        }
        if !dir.join("node-1").exists() {
            drop(std::fs::remove_file(dir.join(OPTIONS)));
            return options
                .map_or(Ok(()), |text| data::write_bytes(&dir.join(OPTIONS), text.as_bytes()));
        }
        let made = stored.map_or("without --topology".to_owned(), |text| format!("with {text}"));
        Err(Failure::new(format!(
            "the cluster in {} was created {made}: start it in the same way, name another folder \
             with --dir, or delete this one",
            dir.display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_link_between_regions_has_its_own_port_beside_those_of_the_nodes() {
        for (topology, count) in Topology::ALL.into_iter().zip([0, 24, 16, 14]) {
            let links = Plan::of(topology, 7_700).link_ports();
            let ports: BTreeSet<u16> = links.values().copied().collect();
            assert_eq!((links.len(), ports.len()), (count, count), "{}", topology.name);
            for ((from, to), port) in &links {
                assert!(links.contains_key(&(*to, *from)));
                assert!(u64::from(port - 7_700) / 10 == *to && port % 10 >= FIRST_LINK_PORT);
            }
        }
        let regions = ["eu".to_owned(), "us".to_owned()];
        assert_eq!(Plan::voters(3, &regions, 7_700).routes(1), "{}");
    }
}
