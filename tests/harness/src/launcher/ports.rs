//! Reserved ports for nodes, which need the same port after a restart.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

use parking_lot::Mutex;
use tokio::net::TcpSocket;

use super::turns;

/// Ports in a block. The first port reserves the block.
const BLOCK: u16 = 100;
/// Ports of a block that are free to use.
pub const USABLE_PORTS: u16 = BLOCK - 1;

/// Below the range from which systems assign ports, so that no connection takes a node's port
/// between two of its runs.
const LOWEST: u16 = 10_000;
const BLOCKS: u16 = 220;

/// A block of a hundred ports, reserved while this value lives.
///
/// The value listens on the first port, which keeps other processes and threads from claiming the
/// block. The other ports were free when the block was claimed.
#[derive(Debug)]
pub struct PortBlock {
    _held: TcpListener,
    first: u16,
}

impl PortBlock {
    /// Claims a block of ports. A test first waits while another one runs alone.
    ///
    /// # Errors
    /// No block is free.
    pub fn claim() -> std::io::Result<Self> {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        turns::share();
        // Each process starts at a different block, so that collisions are rare.
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap_or(0);
        for _ in 0..BLOCKS {
            let index = start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % BLOCKS;
            let first = LOWEST + index * BLOCK;
            let Ok(held) = TcpListener::bind((Ipv4Addr::LOCALHOST, first)) else { continue };
            if (first + 1..first + BLOCK).all(|port| check_free(port).is_ok()) {
                return Ok(Self { _held: held, first });
            }
        }
        Err(std::io::Error::new(std::io::ErrorKind::AddrInUse, "no block of free ports"))
    }

    /// Returns the first port, which this value uses itself. The ports after it are free to use.
    #[must_use]
    pub const fn first(&self) -> u16 {
        self.first
    }
}

/// Binds a port without listening. A process that another thread starts at this moment has a copy
/// of the socket for a while, and a listening one would keep the port from a node.
fn check_free(port: u16) -> std::io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}

/// Returns three neighbouring addresses that stay reserved until this program ends.
///
/// # Errors
/// No block is free.
pub fn reserve_addresses() -> std::io::Result<[String; 3]> {
    const NODES_PER_BLOCK: u16 = USABLE_PORTS / 3;
    static BLOCKS: Mutex<(Vec<PortBlock>, u16)> = Mutex::new((Vec::new(), 0));
    // Before the lock, which a test that runs alone needs too.
    turns::share();
    let (blocks, nodes) = &mut *BLOCKS.lock();
    if nodes.is_multiple_of(NODES_PER_BLOCK) {
        blocks.push(PortBlock::claim()?);
    }
    let block = &blocks[usize::from(*nodes / NODES_PER_BLOCK)];
    let first = block.first() + 1 + *nodes % NODES_PER_BLOCK * 3;
    *nodes += 1;
    Ok([0, 1, 2].map(|next| format!("127.0.0.1:{}", first + next)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_claims_share_a_port() {
        let blocks: Vec<PortBlock> = (0..20).filter_map(|_| PortBlock::claim().ok()).collect();
        let firsts: BTreeSet<u16> = blocks.iter().map(PortBlock::first).collect();
        assert!(!blocks.is_empty());
        assert_eq!(firsts.len(), blocks.len());
        for block in &blocks {
            assert!(TcpListener::bind((Ipv4Addr::LOCALHOST, block.first())).is_err());
        }
    }
}
