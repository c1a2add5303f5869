//! A cluster of real processes whose nodes connect through fault-injecting links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::Value as Json;
use tokio::time::Instant;

use crate::http::{ApiRequest, ApiResponse, RequestError, ask};
use crate::launcher::{self, Node, Settings};
use crate::layout::Layout;
use crate::ports::PortBlock;
use crate::setup::{Setup, setup};
use crate::topology::Place;

mod addresses;
mod members;
mod mesh;
mod regions;
mod stalls;
mod successors;

pub use mesh::Mesh;

/// Maximum nodes over a cluster's life, including removed ones.
pub const NODES_MAX: u64 = 24;
/// Milliseconds after which a node without a majority marks its responses as stale.
pub const STALE_AFTER_MS: u64 = 1_000;
/// API key of every client.
pub const KEY: &str = "a key for one run on loopback";
/// Environment variable with the path of the file that adjusts a node's clock.
pub const CLOCK_FILE: &str = "UNDER_TEST_CLOCK";
/// Timeout of a change of the members.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The cluster. Dropping it kills every node.
pub struct Cluster {
    /// The links between the nodes.
    pub links: Mesh,
    program: PathBuf,
    /// The places of all nodes so far, and the environment of those that start next.
    layout: Mutex<Layout>,
    folder: PathBuf,
    ports: PortBlock,
    nodes: Mutex<BTreeMap<u64, Arc<Node>>>,
    /// The nodes whose files have a maximum size.
    limited: Mutex<BTreeSet<u64>>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A thread that waits for a node still shares it.
        self.nodes.lock().values().for_each(|node| node.kill());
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
        cluster.restart(1).await?;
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

    /// Creates a cluster with the settings of its first node.
    async fn create(program: &Path, folder: &Path, layout: Layout) -> Result<Self> {
        let cluster = Self {
            links: Mesh::new(layout.seed)?,
            program: std::path::absolute(program)?,
            layout: Mutex::new(layout),
            folder: folder.to_owned(),
            ports: PortBlock::claim()?,
            nodes: Mutex::default(),
            limited: Mutex::default(),
        };
        cluster.add_node(1).await?;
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
        cluster.restart(1).await?;
        Ok(cluster)
    }

    const fn port(&self, id: u64) -> u16 {
        self.ports.first() + 2 * (id as u16)
    }

    fn peer_address(&self, id: u64) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port(id) + 1).into()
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

    fn node(&self, id: u64) -> Result<Arc<Node>> {
        self.nodes.lock().get(&id).cloned().with_context(|| format!("there is no node {id}"))
    }

    /// Adds a node that does not run yet, and opens its links.
    async fn add_node(&self, id: u64) -> Result<()> {
        self.links.open(id, |node| self.peer_address(node)).await?;
        let node = Node::new(id, &self.dir(id), &self.address(id), KEY);
        self.nodes.lock().insert(id, Arc::new(node));
        Ok(())
    }

    fn write_settings(&self, id: u64, join: &str) -> Result<()> {
        let layout = self.layout.lock().clone();
        let place = layout.place(id).context("a place for the node")?;
        let is_direct = |to| layout.is_direct && layout.is_near(id, to);
        let routed = (1..=NODES_MAX).filter(|to| *to != id && !is_direct(*to));
        let routes: Vec<String> =
            routed.map(|to| format!("\"{to}\" = \"{}\"", self.links.route((id, to)))).collect();
        let Setup { snapshot_entries, entries_kept, network, has_admin, sections } = layout.setup;
        let admin = if has_admin && id == 1 {
            let key = self.folder.join("operator.key");
            format!("address = {:?}\nfirst_key_file = {key:?}", self.address(NODES_MAX + 1))
        } else {
            "address = \"off\"".to_owned()
        };
        let node = format!(
            "region = {:?}\nzone = {:?}\nlearning = {}",
            place.region,
            place.zone,
            place.may_train()
        );
        let sections = format!(
            "[admin]\n{admin}\n\n\
             [cluster]\npeer_address = \"{peer}\"\njoin = {join:?}\n\
             stale_after_ms = {stale_after_ms}\nsnapshot_entries = {snapshot_entries}\n\
             entries_kept = {entries_kept}\nnetwork = {network:?}\n\
             peer_routes = {{ {routes} }}\n{sections}",
            peer = self.peer_address(id),
            stale_after_ms = layout.stale_after_ms,
            routes = routes.join(", "),
        );
        let settings = Settings { node: &node, key_name: Some("chaos"), sections: &sections };
        self.node(id)?.write_settings(&settings)
    }

    /// Starts a stopped node, and waits until it is ready and its leader reaches it.
    ///
    /// # Errors
    /// The node ends, or cannot be used in time.
    pub async fn restart(&self, id: u64) -> Result<()> {
        self.spawn(id)?;
        self.wait(id, Node::wait_usable).await
    }

    /// Starts a stopped node, and waits for nothing. It may lack a majority, or fail.
    ///
    /// # Errors
    /// The program does not start.
    pub fn spawn(&self, id: u64) -> Result<()> {
        self.limited.lock().remove(&id);
        self.spawn_by(id, launcher::command(self.program()))
    }

    /// Spawns a node with a maximum file size. Writes beyond it fail as on a full disk.
    ///
    /// # Errors
    /// The program does not start.
    pub fn spawn_limited(&self, id: u64, file_bytes_max: u64) -> Result<()> {
        // The shell ignores the limit's signal, so that the write itself fails.
        let blocks = file_bytes_max.div_ceil(512);
        let script = format!("trap '' XFSZ; ulimit -S -f {blocks}; exec \"$@\"");
        let mut command = launcher::command("sh");
        command.args(["-c", &script, "sh"]).arg(self.program());
        self.limited.lock().insert(id);
        self.spawn_by(id, command)
    }

    fn spawn_by(&self, id: u64, mut command: Command) -> Result<()> {
        command.envs(self.layout.lock().variables.clone());
        command.env(CLOCK_FILE, self.dir(id).join("clock"));
        command.env(stalls::STALL_FILE, self.dir(id).join("stall"));
        self.node(id)?.spawn(command)
    }

    /// Changes the maximum file size of a running node from [`spawn_limited`](Self::spawn_limited).
    ///
    /// # Errors
    /// The node does not run, or `prlimit` fails.
    pub fn change_limit(&self, id: u64, file_bytes_max: u64) -> Result<()> {
        let pid = self.node(id)?.pid().context("the node does not run")?;
        let arguments = [format!("--pid={pid}"), format!("--fsize={file_bytes_max}:")];
        let output = Command::new("prlimit").args(arguments).output().context("prlimit")?;

        ensure!(output.status.success(), "node {id}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Frees the disk of a node that runs with a maximum file size.
    ///
    /// # Errors
    /// `prlimit` fails.
    pub fn lift_limit(&self, id: u64) -> Result<()> {
        let was_limited = self.limited.lock().remove(&id);
        if was_limited && self.is_running(id) { self.change_limit(id, u64::MAX) } else { Ok(()) }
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

    /// Returns whether a node's process was started and not killed by this harness.
    #[must_use]
    pub fn is_running(&self, id: u64) -> bool {
        self.node(id).is_ok_and(|node| node.pid().is_some())
    }

    /// Returns a node that ended by itself, with the end of its log.
    #[must_use]
    pub fn find_ended(&self) -> Option<(u64, String)> {
        self.nodes.lock().values().find_map(|node| Some((node.id, node.find_end()?)))
    }

    /// Kills a node with `kill -9`.
    pub fn kill(&self, id: u64) {
        if let Ok(node) = self.node(id) {
            node.kill();
        }
    }

    /// Stops a node with SIGTERM, and waits until it has ended.
    ///
    /// # Errors
    /// The node does not end in time, or fails.
    pub async fn terminate(&self, id: u64) -> Result<()> {
        let status = self.wait(id, Node::terminate).await?.context("the node does not run")?;
        ensure!(status.success(), "node {id}, signalled to stop, ended with {status}");
        Ok(())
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
        self.node(id)?.signal(name)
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

    /// Waits until a node is ready, with or without a majority.
    ///
    /// # Errors
    /// The node ended, or is not ready in time.
    pub async fn wait_ready(&self, id: u64) -> Result<()> {
        self.wait(id, Node::wait_ready).await
    }

    /// Runs a blocking wait of the launcher on another thread, so that links and clients go on.
    async fn wait<T: Send + 'static>(&self, id: u64, wait: fn(&Node) -> Result<T>) -> Result<T> {
        let node = self.node(id)?;
        tokio::task::spawn_blocking(move || wait(&node)).await?
    }

    /// Returns the catalogue's whole history from a node, oldest first.
    ///
    /// # Errors
    /// There is no response.
    pub async fn history(&self, at: u64) -> Result<Vec<Json>> {
        self.filtered_history(at, "").await
    }

    /// Returns the history with the stored texts of YAML files, which come last in a change set.
    ///
    /// # Errors
    /// There is no response.
    pub async fn history_with_sources(&self, at: u64) -> Result<Vec<Json>> {
        let mut entries = self.history(at).await?;
        entries.extend(self.filtered_history(at, "&kind=source").await?);
        entries.sort_by_key(|entry| entry["revision"].as_u64());
        Ok(entries)
    }

    async fn filtered_history(&self, at: u64, filter: &str) -> Result<Vec<Json>> {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        loop {
            let path = format!("/v1/history?limit=1000{filter}{cursor}");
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
