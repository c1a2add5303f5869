//! Three nodes on this machine, started as operators start them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use verdict_harness::launcher::{self, Node};

use super::Common;
use super::http::Client;

/// Timeout of every wait.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Clock ticks per second in `/proc`. The kernel reports this value to programs on every
/// architecture.
const TICKS_PER_SECOND: f64 = 100.0;

/// A cluster. Dropping it stops the nodes and removes their state.
pub struct Cluster {
    pub nodes: Vec<Node>,
    /// The HTTP address of each node.
    pub addresses: Vec<SocketAddr>,
    pub key: String,
    program: PathBuf,
    dir: PathBuf,
}

impl Cluster {
    /// Starts three nodes, with the demo catalogue or empty.
    pub fn up(common: &Common, demo: bool) -> Result<Self> {
        let program = match &common.verdict {
            Some(program) => program.clone(),
            None => std::env::current_exe()?.with_file_name("verdict"),
        };
        let dir = std::path::absolute(&common.dir)?.join("verdict");
        if dir.exists() {
            std::fs::remove_dir_all(&dir)?;
        }
        let words: &[&str] = if demo { &["3"] } else { &["3", "--empty"] };
        let nodes = launcher::up(Command::new(&program), &dir, common.base_port, words)?;
        let addresses =
            nodes.iter().map(|node| node.address().parse()).collect::<Result<_, _>>()?;
        let key = nodes.first().context("a node")?.key.clone();
        Ok(Self { nodes, addresses, key, program, dir })
    }

    pub fn pid(&self, node: usize) -> Result<u32> {
        self.nodes[node].pid().context("the node does not run")
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(Node::pid).collect()
    }

    pub fn client(&self, node: usize) -> Client {
        Client::new(self.addresses[node], &self.key)
    }

    /// Returns the leader's position among the nodes, as reported by node `asked`.
    pub async fn leader(&self, asked: usize) -> Result<usize> {
        let mut client = self.client(asked);
        let until = Instant::now() + WAIT_MAX;
        while Instant::now() < until {
            if let Ok(members) = client.get("/v1/admin/members").await
                && let Some(leader) = members["leader"].as_u64()
                && let Some(place) = self.nodes.iter().position(|node| node.id == leader)
            {
                return Ok(place);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::bail!("no leader")
    }

    /// Starts a killed node, and waits until it can be used. Returns the time until it was ready.
    pub fn restart(&self, node: usize) -> Result<Duration> {
        let node = &self.nodes[node];
        let started = Instant::now();
        node.spawn(Command::new(&self.program))?;
        node.wait_ready()?;
        let took = started.elapsed();
        node.wait_usable()?;
        Ok(took)
    }

    /// Waits until all nodes serve the same revision, and returns it.
    pub async fn settled(&self) -> Result<u64> {
        let until = Instant::now() + WAIT_MAX;
        while Instant::now() < until {
            let mut revisions = Vec::new();
            for node in 0..self.nodes.len() {
                let status = self.client(node).get("/v1/status").await;
                revisions.push(status.ok().and_then(|status| status["revision"].as_u64()));
            }
            if let Some(Some(first)) = revisions.first()
                && revisions.iter().all(|revision| *revision == Some(*first))
            {
                return Ok(*first);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::bail!("the nodes do not come to one revision")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        drop(std::fs::remove_dir_all(&self.dir));
    }
}

/// Returns the processor time that a process has used, in seconds.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // A program's name may contain spaces. The fields after the last bracket do not.
    let fields: Vec<&str> =
        stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let field = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok());
    let ticks = field(11).zip(field(12)).map(|(user, system)| user + system);
    Ok(ticks.context("times of a process")? / TICKS_PER_SECOND)
}

/// Returns the resident memory of a process in MB (10^6 bytes).
pub fn resident_mb(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kib.context("VmRSS")? * 1.024 / 1_000.0)
}
