//! Links between nodes: one listener per ordered pair, with separate faults for each direction.
//!
//! A connection from node 1 to node 2 carries bytes in both directions. A fault applies to one
//! direction: bytes from 1 to 2, whichever node opened the connection. So a one-way cut leaves
//! connections that can receive but not send, as a broken route does.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{broadcast, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

mod corruption;

use corruption::StreamCorruption;

use crate::distance::Distance;

/// Maximum size of a read in bytes.
const PIECE_BYTES: usize = 16 << 10;
/// Maximum pieces in transit in one direction of a connection. More stay with the sender.
const PIECES_MAX: usize = 64;
/// Maximum open connections per link. Further ones are closed.
const CONNECTIONS_MAX: usize = 256;

/// Fault of one direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum Mode {
    /// Bytes pass.
    #[default]
    Pass,
    /// Nothing passes. Connections stay open, and the bytes arrive after the repair.
    Cut,
    /// Connections are reset, including new ones.
    Reset,
    /// Each piece is delayed by `ms` plus or minus `jitter_ms`.
    Delay {
        /// Mean delay in milliseconds.
        ms: u64,
        /// Maximum deviation in milliseconds.
        jitter_ms: u64,
    },
    /// Some pieces are lost. They arrive later, as after a TCP retransmission, or the connection
    /// breaks.
    Loss {
        /// Percentage of lost pieces.
        percent: u8,
    },
    /// Some pieces have one flipped bit.
    Corrupt {
        /// Changed pieces in a thousand.
        permille: u16,
    },
}

/// Corruption of the currently open connections. Later connections are intact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Corruption {
    /// From now on, bytes are read and dropped. The connection stays open.
    Swallow,
    /// The header of the next TLS record gets a longer length, so that the receiver waits for the
    /// end.
    LongerRecord,
}

/// Direction of bytes: sender, receiver.
pub type Direction = (u64, u64);

struct LinkState {
    modes: BTreeMap<Direction, watch::Sender<Mode>>,
    corruptions: BTreeMap<Direction, broadcast::Sender<Corruption>>,
    targets: Mutex<BTreeMap<u64, SocketAddr>>,
    distances: Mutex<BTreeMap<Direction, Distance>>,
    /// Bytes that have arrived.
    carried: AtomicU64,
    seeds: AtomicU64,
    /// Bytes that were changed.
    corrupted: AtomicU64,
}

impl LinkState {
    fn distance(&self, direction: Direction) -> Option<Distance> {
        self.distances.lock().get(&direction).copied()
    }
}

/// All links of a cluster. Dropping this closes them.
pub struct Links {
    shared: Arc<LinkState>,
    addresses: BTreeMap<Direction, SocketAddr>,
    /// Tasks of the links and their connections, stopped on drop.
    _tasks: JoinSet<()>,
}

impl Links {
    /// Opens a listener for every ordered pair of nodes `1..=nodes`, on ports that the system
    /// chooses.
    ///
    /// # Errors
    /// No port is available.
    pub async fn open(nodes: u64, seed: u64) -> io::Result<Self> {
        let pairs = (1..=nodes).flat_map(|from| (1..=nodes).map(move |to| (from, to)));
        let ports = pairs.filter(|(from, to)| from != to).map(|direction| (direction, 0));
        Self::open_at(&ports.collect(), seed).await
    }

    /// Opens a listener on loopback for each direction, at its port. A link carries connections
    /// only if both of its directions are given.
    ///
    /// # Errors
    /// A port is in use.
    pub async fn open_at(ports: &BTreeMap<Direction, u16>, seed: u64) -> io::Result<Self> {
        let directions = || ports.keys().copied();
        let shared = Arc::new(LinkState {
            modes: directions()
                .map(|direction| (direction, watch::Sender::new(Mode::Pass)))
                .collect(),
            corruptions: directions()
                .map(|direction| (direction, broadcast::Sender::new(1)))
                .collect(),
            targets: Mutex::default(),
            distances: Mutex::default(),
            carried: AtomicU64::new(0),
            seeds: AtomicU64::new(seed),
            corrupted: AtomicU64::new(0),
        });
        let (mut addresses, mut listeners) = (BTreeMap::new(), JoinSet::new());
        for (&direction, &port) in ports {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
            let listener = listener
                .map_err(|error| io::Error::new(error.kind(), format!("port {port}: {error}")))?;
            addresses.insert(direction, listener.local_addr()?);
            listeners.spawn(listen(Arc::clone(&shared), direction, listener));
        }
        Ok(Self { shared, addresses, _tasks: listeners })
    }

    /// Returns the addresses of the other nodes for `from`.
    #[must_use]
    pub fn routes(&self, from: u64) -> BTreeMap<u64, SocketAddr> {
        let own = self.addresses.iter().filter(|((source, _), _)| *source == from);
        own.map(|((_, to), address)| (*to, *address)).collect()
    }

    /// Sets the real address of a node.
    pub fn set_target(&self, node: u64, address: SocketAddr) {
        self.shared.targets.lock().insert(node, address);
    }

    /// Sets the delay that a direction has beside its fault, also for open connections.
    pub fn set_distance(&self, direction: Direction, distance: Distance) {
        self.shared.distances.lock().insert(direction, distance);
    }

    /// Returns the bytes that all links have delivered.
    #[must_use]
    pub fn carried(&self) -> u64 {
        self.shared.carried.load(Ordering::Relaxed)
    }

    /// Sets the fault of the direction from one node to another.
    pub fn set(&self, direction: Direction, mode: Mode) {
        if let Some(sender) = self.shared.modes.get(&direction) {
            sender.send_replace(mode);
        }
    }

    /// Corrupts the open connections in one direction. A repair does not restore them, so the nodes
    /// must replace them. Returns the number of affected connections.
    pub fn corrupt(&self, direction: Direction, corruption: Corruption) -> usize {
        let sender = self.shared.corruptions.get(&direction);
        sender.map_or(0, |sender| sender.send(corruption).unwrap_or(0))
    }

    /// Lets all bytes pass again.
    pub fn heal(&self) {
        for sender in self.shared.modes.values() {
            sender.send_replace(Mode::Pass);
        }
    }

    /// Returns the number of bytes that were changed.
    #[must_use]
    pub fn corrupted(&self) -> u64 {
        self.shared.corrupted.load(Ordering::Relaxed)
    }
}

async fn listen(shared: Arc<LinkState>, direction: Direction, listener: TcpListener) {
    let mut carried = JoinSet::new();
    loop {
        while carried.try_join_next().is_some() {}
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        if carried.len() < CONNECTIONS_MAX {
            let shared = Arc::clone(&shared);
            carried.spawn(async move { carry(&shared, direction, stream).await });
        }
    }
}

/// Carries one connection until one end closes it or it is reset.
async fn carry(shared: &Arc<LinkState>, direction: Direction, client: TcpStream) {
    let target = shared.targets.lock().get(&direction.1).copied();
    let back = (direction.1, direction.0);
    let faults_of =
        |direction| Some((shared.modes.get(&direction)?, shared.corruptions.get(&direction)?));
    let (Some((forth_mode, forth_corruption)), Some((back_mode, back_corruption)), Some(target)) =
        (faults_of(direction), faults_of(back), target)
    else {
        return;
    };
    let (mut forth_mode, mut back_mode) = (forth_mode.subscribe(), back_mode.subscribe());
    let (forth_corruption, back_corruption) =
        (forth_corruption.subscribe(), back_corruption.subscribe());
    // If the direction is cut, the packet that opens a connection does not arrive.
    let open = |mode: &Mode| !matches!(mode, Mode::Cut);
    if forth_mode.wait_for(open).await.is_err() || back_mode.wait_for(open).await.is_err() {
        return;
    }
    if let Some(distance) = shared.distance(direction) {
        // TCP's handshake takes one round trip before the first byte leaves.
        tokio::time::sleep(distance.round_trip()).await;
    }
    let Ok(server) = TcpStream::connect(target).await else { return };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let (client_read, client_write) = client.into_split();
    let (server_read, server_write) = server.into_split();
    let seed = || shared.seeds.fetch_add(1, Ordering::Relaxed);
    let faults = |direction, mode, corruption| Faults {
        direction,
        mode,
        corruption: StreamCorruption::new(corruption),
        seed: seed(),
    };
    tokio::select! {
        () = pump(shared, faults(direction, forth_mode, forth_corruption), client_read, server_write) => {}
        () = pump(shared, faults(back, back_mode, back_corruption), server_read, client_write) => {}
    }
}

/// Faults of one direction of one connection.
struct Faults {
    direction: Direction,
    mode: watch::Receiver<Mode>,
    corruption: StreamCorruption,
    seed: u64,
}

/// Carries bytes in one direction until the connection ends.
async fn pump(
    shared: &LinkState,
    Faults { direction, mode, mut corruption, seed }: Faults,
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
) {
    let (pieces, mut due) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let mut sent_mode = mode.clone();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let reading = async {
        let mut buffer = vec![0; PIECE_BYTES];
        loop {
            let read = from.read(&mut buffer).await;
            let distance = shared.distance(direction);
            let Ok(count @ 1..) = read else {
                if distance.is_some() {
                    // The end of the stream arrives behind the bytes in transit.
                    drop(pieces);
                    std::future::pending::<()>().await;
                }
                return;
            };
            let mut piece = buffer[..count].to_vec();
            if corruption.swallows(&mut piece) {
                continue;
            }
            let mut at = Instant::now();
            at += distance.map(|distance| distance.draw(count, &mut rng)).unwrap_or_default();
            let now = *mode.borrow();
            match now {
                Mode::Pass | Mode::Cut => {}
                Mode::Reset => return,
                Mode::Delay { ms, jitter_ms } => {
                    let least = ms.saturating_sub(jitter_ms);
                    at += Duration::from_millis(rng.random_range(least..=ms + jitter_ms));
                }
                Mode::Loss { percent } => {
                    if rng.random_range(0..100) < percent {
                        // The piece arrives after a retransmission timeout. One lost piece in eight
                        // breaks the connection.
                        if rng.random_range(0..8) == 0 {
                            return;
                        }
                        at += Duration::from_millis(rng.random_range(200..=600));
                    }
                }
                Mode::Corrupt { permille } => {
                    if rng.random_range(0..1000) < permille {
                        let place = rng.random_range(0..count);
                        piece[place] ^= 1 << rng.random_range(0..8);
                        shared.corrupted.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
            if pieces.send((at, piece)).await.is_err() {
                return;
            }
        }
    };
    let writing = async {
        while let Some((at, piece)) = due.recv().await {
            tokio::time::sleep_until(at).await;
            // Bytes in transit at the time of a cut wait until the repair.
            if sent_mode.wait_for(|mode| !matches!(mode, Mode::Cut)).await.is_err() {
                return;
            }
            if to.write_all(&piece).await.is_err() {
                return;
            }
            shared.carried.fetch_add(piece.len() as u64, Ordering::Relaxed);
        }
    };
    let mut reset_mode = mode.clone();
    let reset = async {
        let _ = reset_mode.wait_for(|mode| matches!(mode, Mode::Reset)).await;
    };
    // When one part ends, the connection ends, because nodes do not use half-open connections.
    tokio::select! {
        () = reading => {}
        () = writing => {}
        () = reset => {}
    }
}

#[cfg(test)]
mod tests;
