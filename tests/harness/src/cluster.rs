//! A cluster of real processes whose nodes connect through fault-injecting links.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use serde_json::Value as Json;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::http::{ApiRequest, ApiResponse, RequestError, ask};
use crate::layout::Layout;
use crate::links::Links;
use crate::ports::PortBlock;
use crate::setup::{Setup, setup};
use crate::topology::Place;

mod addresses;
mod members;
mod regions;
mod successors;

/// Maximum nodes over a cluster's life, including removed ones.
pub const NODES_MAX: u64 = 24;
/// Milliseconds after which a node without a majority marks its responses as stale.
pub const STALE_AFTER_MS: u64 = 1_000;
/// API key of every client.
pub const KEY: &str = "a key for one run on loopback";
/// Environment variable with the path of the file that adjusts a node's clock.
pub const CLOCK_FILE: &str = "UNDER_TEST_CLOCK";
/// Timeout until a node is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node of the cluster.
struct Node {
    child: Option<Child>,
    dir: PathBuf,
    /// Whether the size of its files is limited.
    limited: bool,
}

/// The cluster. Dropping it kills every node.
pub struct Cluster {
    /// The links between the nodes.
    pub links: Links,
    /// The program of the nodes that start next.
    program: Mutex<PathBuf>,
    /// The places of all nodes so far, and the environment of those that start next.
    layout: Mutex<Layout>,
    folder: PathBuf,
    ports: PortBlock,
    nodes: Mutex<BTreeMap<u64, Node>>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.lock().values_mut() {
            if let Some(mut child) = node.child.take() {
                let _ = (child.kill(), child.wait());
            }
        }
    }
}

impl Cluster {
    /// Starts a cluster of `nodes` nodes in a folder.
    ///
    /// # Errors
    /// A node does not start.
    pub async fn start(program: &Path, folder: &Path, nodes: u64, seed: u64) -> Result<Self> {
        Self::start_with(program, folder, nodes, seed, setup(seed)).await
    }

    /// Starts a cluster with the given settings. The seed is that of the links' faults.
    ///
    /// # Errors
    /// A node does not start.
    pub async fn start_with(
        program: &Path,
        folder: &Path,
        nodes: u64,
        seed: u64,
        setup: Setup,
    ) -> Result<Self> {
        let places = vec![Place::voter("local", "local"); usize::try_from(nodes)?];
        let layout =
            Layout { seed, setup, stale_after_ms: STALE_AFTER_MS, ..Layout::near(&places) };
        Self::start_in(program, folder, layout).await
    }

    /// Starts a cluster whose nodes have regions and zones.
    ///
    /// # Errors
    /// A node does not start.
    pub async fn start_in(program: &Path, folder: &Path, layout: Layout) -> Result<Self> {
        let places = layout.places.clone();
        let cluster = Self::create(program, folder, layout).await?;
        cluster.spawn(1)?;
        cluster.wait_ready(1).await?;
        for (id, place) in (1..).zip(&places).skip(1) {
            let joined = cluster.join_at(1, *place).await?;
            ensure!(joined == id, "node {id} became node {joined}");
        }
        let voters: Vec<u64> =
            (1..).zip(&places).filter(|(_, place)| place.is_voter).map(|(id, _)| id).collect();
        let until = Instant::now() + READY_TIMEOUT;
        while cluster.voters(1).await.unwrap_or_default().len() < voters.len() {
            ensure!(Instant::now() < until, "not every node votes");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if let [_, .., last] = voters[..] {
            // The last voter is listed while its promotion still needs every earlier voter. The
            // leader plans another change only once the promotion is complete.
            cluster.change_member(last, "remove?dry_run=true").await?;
        }
        Ok(cluster)
    }

    /// Opens the links, and writes the settings of the first node.
    async fn create(program: &Path, folder: &Path, layout: Layout) -> Result<Self> {
        let cluster = Self {
            links: Links::open(NODES_MAX, layout.seed).await?,
            program: Mutex::new(std::path::absolute(program)?),
            layout: Mutex::new(layout),
            folder: folder.to_owned(),
            ports: PortBlock::claim()?,
            nodes: Mutex::default(),
        };
        cluster.write_settings(1, "")?;
        Ok(cluster)
    }

    /// Starts a cluster of one node from a backup.
    ///
    /// # Errors
    /// The backup is rejected, or the node does not start.
    pub async fn restored(program: &Path, folder: &Path, backup: &Path) -> Result<Self> {
        let layout = Layout::near(&[Place::voter("local", "local")]);
        let layout = Layout { setup: setup(0), stale_after_ms: STALE_AFTER_MS, ..layout };
        Self::restored_in(program, folder, layout, Some(backup)).await
    }

    /// Starts the first node of a layout from a backup, or from the newest one in its store.
    ///
    /// # Errors
    /// The backup is rejected, or the node does not start.
    pub async fn restored_in(
        program: &Path,
        folder: &Path,
        layout: Layout,
        backup: Option<&Path>,
    ) -> Result<Self> {
        let cluster = Self::create(program, folder, layout).await?;
        let restoring = Command::new(cluster.program())
            .arg("restore")
            .args(backup)
            .arg("--config")
            .arg(cluster.dir(1).join("node.toml"))
            .stdin(Stdio::null())
            .output()?;
        let reported = String::from_utf8_lossy(&restoring.stderr);
        ensure!(restoring.status.success(), "the backup is refused: {reported}");
        cluster.spawn(1)?;
        cluster.wait_ready(1).await?;
        Ok(cluster)
    }

    const fn port(&self, id: u64) -> u16 {
        self.ports.first() + 2 * (id as u16)
    }

    /// Returns the HTTP address of a node.
    #[must_use]
    pub fn address(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.port(id))
    }

    /// Returns the folder of a node, with its settings, its log and `data`.
    #[must_use]
    pub fn dir(&self, id: u64) -> PathBuf {
        self.folder.join(format!("node-{id}"))
    }

    /// Returns the ids of all members, including stopped ones.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.lock().keys().copied().collect()
    }

    fn write_settings(&self, id: u64, join: &str) -> Result<()> {
        let dir = self.dir(id);
        std::fs::create_dir_all(&dir)?;
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, self.port(id) + 1));
        self.links.set_target(id, peer);
        let layout = self.layout.lock().clone();
        let place = layout.place(id).context("a place for the node")?;
        let is_direct = |to| layout.is_direct && layout.is_near(id, to);
        let routes = self.links.routes(id).into_iter().filter(|(to, _)| !is_direct(*to));
        let routes: Vec<String> =
            routes.map(|(to, address)| format!("\"{to}\" = \"{address}\"")).collect();
        let Setup { snapshot_entries, entries_kept, network, has_admin, sections } = layout.setup;
        let admin = if has_admin && id == 1 {
            let key = self.folder.join("operator.key");
            format!("address = {:?}\nfirst_key_file = {key:?}", self.address(NODES_MAX + 1))
        } else {
            "address = \"off\"".to_owned()
        };
        let text = format!(
            "[node]\nid = {id}\ndata_dir = {data:?}\n\
             region = {region:?}\nzone = {zone:?}\nlearning = {learning}\n\
             [http]\naddress = \"{http}\"\n\
             [admin]\n{admin}\n\n\
             [cluster]\npeer_address = \"{peer}\"\njoin = {join:?}\n\
             stale_after_ms = {stale_after_ms}\nsnapshot_entries = {snapshot_entries}\n\
             entries_kept = {entries_kept}\nnetwork = {network:?}\n\
             peer_routes = {{ {routes} }}\n\
             [[keys]]\nname = \"chaos\"\nrole = \"operator\"\nsha256 = \"{hash}\"\n{sections}",
            data = dir.join("data"),
            region = place.region,
            zone = place.zone,
            learning = place.may_train(),
            stale_after_ms = layout.stale_after_ms,
            http = self.address(id),
            routes = routes.join(", "),
            hash = hex::encode(Sha256::digest(KEY)),
        );
        Ok(std::fs::write(dir.join("node.toml"), text)?)
    }

    fn spawn(&self, id: u64) -> Result<()> {
        self.spawn_limited(id, None)
    }

    /// Starts a node with a maximum file size. Writes beyond it fail as on a full disk.
    fn spawn_limited(&self, id: u64, file_bytes_max: Option<u64>) -> Result<()> {
        let dir = self.dir(id);
        let log = std::fs::File::options().create(true).append(true).open(dir.join("node.log"))?;
        let (program, variables) = (self.program(), self.layout.lock().variables.clone());
        let mut command = Command::new(&program);
        if let Some(bytes) = file_bytes_max {
            // The shell ignores the limit's signal, so that the write itself fails.
            let limit = format!("trap '' XFSZ; ulimit -f {}; exec \"$@\"", bytes.div_ceil(512));
            command = Command::new("sh");
            command.arg("-c").arg(limit).arg("sh").arg(&program);
        }
        let child = command
            .args(["node", "--config"])
            .arg(dir.join("node.toml"))
            .envs(variables)
            .env(CLOCK_FILE, dir.join("clock"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| program.display().to_string())?;
        let node = Node { child: Some(child), dir, limited: file_bytes_max.is_some() };
        self.nodes.lock().insert(id, node);
        Ok(())
    }

    /// Restarts a killed node with a limit on the size of its files.
    ///
    /// # Errors
    /// The node does not start.
    pub fn restart_limited(&self, id: u64, file_bytes_max: u64) -> Result<()> {
        self.spawn_limited(id, Some(file_bytes_max))
    }

    /// Returns whether a node runs with a limit on the size of its files.
    #[must_use]
    pub fn is_limited(&self, id: u64) -> bool {
        self.nodes.lock().get(&id).is_some_and(|node| node.limited)
    }

    /// Sets a node's clock ahead of the system's, or back if negative.
    ///
    /// # Errors
    /// A disk error.
    pub fn set_clock(&self, id: u64, ahead_ms: i64) -> Result<()> {
        let (file, new) = (self.dir(id).join("clock"), self.dir(id).join("clock.new"));
        std::fs::write(&new, ahead_ms.to_string())?;
        Ok(std::fs::rename(new, file)?)
    }

    /// Restarts a killed node without waiting until it is ready.
    ///
    /// # Errors
    /// The node does not start.
    pub fn restart(&self, id: u64) -> Result<()> {
        self.spawn(id)
    }

    /// Returns whether a node's process was started and not killed by this harness.
    #[must_use]
    pub fn is_running(&self, id: u64) -> bool {
        self.nodes.lock().get(&id).is_some_and(|node| node.child.is_some())
    }

    /// Returns a node that ended by itself, with the end of its log.
    #[must_use]
    pub fn find_ended(&self) -> Option<(u64, String)> {
        for (id, node) in self.nodes.lock().iter_mut() {
            let status = node.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
            if let Some(status) = status {
                let log = std::fs::read_to_string(node.dir.join("node.log")).unwrap_or_default();
                let last: Vec<&str> = log.lines().rev().take(3).collect();
                return Some((*id, format!("{status}: {}", last.join(" | "))));
            }
        }
        None
    }

    /// Kills a node with `kill -9`.
    pub fn kill(&self, id: u64) {
        if let Some(node) = self.nodes.lock().get_mut(&id)
            && let Some(mut child) = node.child.take()
        {
            let _ = (child.kill(), child.wait());
        }
    }

    /// Stops a node with SIGTERM, and waits until it has ended.
    ///
    /// # Errors
    /// The node does not end in time, or fails.
    pub async fn terminate(&self, id: u64) -> Result<()> {
        self.signal(id, "-TERM")?;
        let until = Instant::now() + READY_TIMEOUT;
        loop {
            let status = {
                let mut nodes = self.nodes.lock();
                let Some(node) = nodes.get_mut(&id) else { return Ok(()) };
                let ended = node.child.as_mut().map(Child::try_wait).transpose()?.flatten();
                if ended.is_some() {
                    node.child = None;
                }
                ended
            };
            match status {
                Some(status) if status.success() => return Ok(()),
                Some(status) => bail!("node {id}, signalled to stop, ended with {status}"),
                None => ensure!(Instant::now() < until, "node {id} does not stop"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills a removed member's process and forgets the node.
    pub fn remove_node(&self, id: u64) {
        self.kill(id);
        self.nodes.lock().remove(&id);
    }

    /// Pauses a process (`-STOP`) or resumes it (`-CONT`).
    ///
    /// # Errors
    /// `kill` fails.
    pub fn signal(&self, id: u64, name: &str) -> Result<()> {
        let pid = self.nodes.lock().get(&id).and_then(|node| node.child.as_ref().map(Child::id));
        if let Some(pid) = pid {
            let status = Command::new("kill").args([name, &pid.to_string()]).status()?;
            ensure!(status.success(), "kill {name} {pid}: {status}");
        }
        Ok(())
    }

    /// Sends a request to a node.
    ///
    /// # Errors
    /// There is no response.
    pub async fn ask(
        &self,
        id: u64,
        api_request: ApiRequest<'_>,
    ) -> Result<ApiResponse, RequestError> {
        ask(&self.address(id), KEY, api_request).await
    }

    /// Waits until a node is ready.
    ///
    /// # Errors
    /// The node ended, or is not ready in time.
    pub async fn wait_ready(&self, id: u64) -> Result<()> {
        let until = Instant::now() + READY_TIMEOUT;
        loop {
            if self
                .ask(id, ApiRequest::get("/readyz"))
                .await
                .is_ok_and(|answer| answer.status == 200)
            {
                return Ok(());
            }
            if let Some((ended, log)) = self.find_ended().filter(|(ended, _)| *ended == id) {
                bail!("node {ended} ended: {log}");
            }
            ensure!(Instant::now() < until, "node {id} is not ready within {READY_TIMEOUT:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the catalogue's whole history from a node, oldest first.
    ///
    /// # Errors
    /// There is no response.
    pub async fn history(&self, at: u64) -> Result<Vec<Json>> {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/history?limit=1000{cursor}");
            let answer = self.ask(at, ApiRequest::get(&path).within(Duration::from_secs(30))).await;
            let page = answer.map_err(|error| anyhow::anyhow!("{error:?}"))?.body;
            let found = page["entries"].as_array().context("entries")?;
            entries.extend(found.iter().cloned());
            match page["next"].as_str() {
                Some(next) => cursor = format!("&cursor={next}"),
                None => break,
            }
        }
        entries.reverse();
        // Pages are newest first, also within a revision. Restore the order of the change set.
        entries.sort_by_key(|entry| entry["revision"].as_u64());
        Ok(entries)
    }
}
