//! The name and address of a node, where all nodes have the same settings.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use futures::future::join_all;
use verdict_config::settings::Settings;
use verdict_consensus::NodeAttributes;

use super::{Obstacle, PAUSE, report};
use crate::membership::greeting::resolve;

/// Gives the attributes a name, and a host that others can reach. It waits for names to resolve.
pub(crate) async fn find_place(
    settings: &Settings,
    bound: SocketAddr,
    attributes: &mut NodeAttributes,
    obstacle: &Obstacle,
) {
    let (address, is_lasting) = loop {
        match find_address(settings, bound).await {
            Ok(found) => break found,
            Err(cause) => report(obstacle, &format!("this node seeks its own address: {cause}")),
        }
        tokio::time::sleep(PAUSE).await;
    };
    let given = Some(settings.node.name.clone()).filter(|name| !name.is_empty());
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").ok().filter(|_| !is_lasting);
    let machine = machine.map(|name| name.trim().to_owned());
    attributes.name = given.or(machine).unwrap_or_else(|| address.clone());
    let host = address.rsplit_once(':').map_or("", |(host, _)| host);
    for other in [&mut attributes.http_address, &mut attributes.admin_address] {
        if let Ok(listening) = other.parse::<SocketAddr>()
            && listening.ip().is_unspecified()
        {
            *other = format!("{host}:{}", listening.port());
        }
    }
    attributes.peer_address = address;
}

/// Returns the address, and whether it stays the same when the node gets another machine.
async fn find_address(settings: &Settings, bound: SocketAddr) -> Result<(String, bool), String> {
    let (peers, is_bound) = (&settings.cluster.peers, !bound.ip().is_unspecified());
    if !settings.cluster.peer_advertise.is_empty() {
        return Ok((settings.cluster.peer_advertise.clone(), true));
    }
    let is_own = |address: &SocketAddr| match is_bound {
        true => *address == bound,
        false => address.port() == bound.port() && UdpSocket::bind((address.ip(), 0)).is_ok(),
    };
    let found = join_all(peers.iter().map(|entry| resolve(entry))).await;
    let mut entries = peers.iter().zip(&found);
    let own = entries.find(|(_, found)| found.as_ref().is_ok_and(|it| it.iter().any(is_own)));
    // A single entry stands for all nodes.
    if let Some((entry, _)) = own.filter(|_| peers.len() > 1) {
        return Ok((entry.clone(), true));
    }
    if is_bound {
        return Ok((bound.to_string(), true));
    }
    // An entry without an address may be this node's.
    let found = found.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    let ip = found.into_iter().find_map(|peer| source_towards(peer, bound.ip()));
    let ip = ip.ok_or("no route leads to cluster.peers: set cluster.peer_advertise")?;
    Ok((SocketAddr::new(ip, bound.port()).to_string(), false))
}

/// Returns this machine's address on the route to a peer. Nothing is sent.
fn source_towards(peer: SocketAddr, any: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}
