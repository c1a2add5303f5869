//! The links between the nodes of a cluster. Those of a node open when it joins.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use parking_lot::Mutex;

use super::NODES_MAX;
use crate::distance::Distance;
use crate::launcher::ports::{PortBlock, USABLE_PORTS};
use crate::links::{Corruption, Direction, Links, Mode};

/// The links between all nodes so far. A fault does not apply to a node that joins later.
pub struct Mesh {
    /// For each node, the links to and from the nodes before it.
    links: Mutex<Vec<Links>>,
    /// A node reads its routes at its start, so the ports of later nodes are reserved from the first.
    ports: Vec<PortBlock>,
    seed: u64,
}

impl Mesh {
    pub(super) fn new(seed: u64) -> Result<Self> {
        let blocks = (NODES_MAX * NODES_MAX).div_ceil(USABLE_PORTS.into());
        let ports = (0..blocks).map(|_| PortBlock::claim()).collect::<Result<_, _>>()?;
        Ok(Self { links: Mutex::default(), ports, seed })
    }

    /// Returns the address at which one node reaches another.
    pub(super) fn route(&self, (from, to): Direction) -> SocketAddr {
        let index = ((from - 1) * NODES_MAX + to - 1) as u16;
        let block = &self.ports[usize::from(index / USABLE_PORTS)];
        (Ipv4Addr::LOCALHOST, block.first() + 1 + index % USABLE_PORTS).into()
    }

    /// Opens the links of a new node. `target` returns the real address of a node.
    pub(super) async fn open(&self, id: u64, target: impl Fn(u64) -> SocketAddr) -> Result<()> {
        let directions = (1..id).flat_map(|other| [(id, other), (other, id)]);
        let ports: BTreeMap<_, _> =
            directions.map(|direction| (direction, self.route(direction).port())).collect();
        let links = Links::open_at(&ports, self.seed ^ (id << 32)).await?;
        (1..=id).for_each(|node| links.set_target(node, target(node)));
        self.links.lock().push(links);
        Ok(())
    }

    /// Sets the delay that a direction has beside its fault.
    pub fn set_distance(&self, direction: Direction, distance: Distance) {
        self.links.lock().iter().for_each(|links| links.set_distance(direction, distance));
    }

    /// Sets the fault of the direction from one node to another.
    pub fn set(&self, direction: Direction, mode: Mode) {
        self.links.lock().iter().for_each(|links| links.set(direction, mode));
    }

    /// Lets all bytes pass again.
    pub fn heal(&self) {
        self.links.lock().iter().for_each(Links::heal);
    }

    /// Corrupts the open connections in one direction, and returns their number.
    pub fn corrupt(&self, direction: Direction, corruption: Corruption) -> usize {
        self.links.lock().iter().map(|links| links.corrupt(direction, corruption)).sum()
    }

    /// Returns the bytes that all links have delivered.
    pub fn carried(&self) -> u64 {
        self.links.lock().iter().map(Links::carried).sum()
    }

    /// Returns the number of bytes that were changed.
    pub fn corrupted(&self) -> u64 {
        self.links.lock().iter().map(Links::corrupted).sum()
    }
}
