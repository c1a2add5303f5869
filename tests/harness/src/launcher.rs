//! The launcher of nodes: their settings, ports and processes, for every test and benchmark.
//!
//! [`Node::start`] returns when the node can be used. A caller that starts a node without a
//! majority, or expects it to fail, uses [`Node::spawn`] and waits for what it needs.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use serde_json::Value as Json;
use sha2::{Digest, Sha256};

pub mod ports;
mod process;
mod turns;

pub use process::Process;
pub use turns::run_alone;

/// Timeout of every wait. It is generous, because only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Pause after a check that costs the leader a request to every member.
const REACH_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout of one check. A paused process accepts connections, and never responds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Lines of a log that a failure shows.
const LOG_LINES: usize = 15;
/// Lines of a log that hold the reason why a process ended.
const REASON_LINES: usize = 3;

/// Returns a command that runs a program, for [`Node::start`] or [`up`].
///
/// The nodes of a test that runs alone get a session of their own. Linux can share the processor
/// between sessions first, so a job with the lowest priority goes on beside other busy programs.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    if !turns::is_test_alone() {
        return Command::new(program);
    }
    let mut command = Command::new("setsid");
    command.arg(program);
    command
}

/// Returns an HTTP client that treats no status as an error.
#[must_use]
pub fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    config.timeout_global(Some(REQUEST_TIMEOUT)).build().new_agent()
}

/// Runs `verdict cluster up` with these arguments in a folder. Returns its nodes once each can be
/// used.
///
/// # Errors
/// The cluster does not start.
pub fn up(mut command: Command, dir: &Path, base_port: u16, words: &[&str]) -> Result<Vec<Node>> {
    command.args(["--json", "cluster", "up"]).args(words).arg("--dir").arg(dir);
    command.args(["--base-port", &base_port.to_string()]).stdin(Stdio::null());
    let output = command.output().with_context(|| format!("{:?}", command.get_program()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let cluster: Json = serde_json::from_slice(&output.stdout)?;
    let key = cluster["api_key"].as_str().context("a key")?;
    let adopt = |described: &Json| {
        let text = |field: &str| described[field].as_str().context("a field of a node");
        let id = described["id"].as_u64().context("an id")?;
        let address = text("http")?.trim_start_matches("http://");
        let node = Node::new(id, text("dir")?.as_ref(), address, key);
        let pid = described["pid"].as_u64().context("a process")?;
        *node.process.lock() = Some(Process::Adopted(pid.try_into()?));
        Ok(node)
    };
    let described = cluster["nodes"].as_array().context("nodes")?;
    let nodes = described.iter().map(adopt).collect::<Result<Vec<_>>>()?;
    nodes.iter().try_for_each(Node::wait_usable)?;
    Ok(nodes)
}

/// The parts of a node's settings that differ between tests, as TOML.
#[derive(Debug, Default)]
pub struct Settings<'a> {
    /// Further lines of the section `node`.
    pub node: &'a str,
    /// The name of the node's API key, which has the role operator. Without it the settings have no key.
    pub key_name: Option<&'a str>,
    /// Further sections.
    pub sections: &'a str,
}

/// A node with its folder, and its process while it runs. Dropping it kills the process.
pub struct Node {
    /// The setting `node.id`.
    pub id: u64,
    /// The folder with `node.toml`, `node.log` and `data`.
    pub dir: PathBuf,
    /// The URL of its HTTP port, such as `http://127.0.0.1:7700`.
    pub http: String,
    /// An API key that the node and its leader accept.
    pub key: String,
    /// A client that has a connection to the node once the node is ready.
    pub agent: ureq::Agent,
    process: Mutex<Option<Process>>,
}

impl Node {
    /// Creates a node that does not run yet.
    #[must_use]
    pub fn new(id: u64, dir: &Path, address: &str, key: &str) -> Self {
        Self {
            id,
            dir: dir.to_owned(),
            http: format!("http://{address}"),
            key: key.to_owned(),
            agent: agent(),
            process: Mutex::default(),
        }
    }

    /// Returns the address of its HTTP port, such as `127.0.0.1:7700`.
    #[must_use]
    pub fn address(&self) -> &str {
        self.http.trim_start_matches("http://")
    }

    /// Writes `node.toml`.
    ///
    /// # Errors
    /// A disk error.
    pub fn write_settings(&self, settings: &Settings<'_>) -> Result<()> {
        let Settings { node, key_name, sections } = settings;
        let hash = hex::encode(Sha256::digest(&self.key));
        let key = key_name.map(|name| {
            format!("[[keys]]\nname = {name:?}\nrole = \"operator\"\nsha256 = {hash:?}")
        });
        let text = format!(
            "[node]\nid = {id}\ndata_dir = {data:?}\n{node}\n\
             [http]\naddress = {address:?}\n{key}\n{sections}\n",
            id = self.id,
            data = self.dir.join("data"),
            address = self.address(),
            key = key.unwrap_or_default(),
        );
        std::fs::create_dir_all(&self.dir)?;
        Ok(std::fs::write(self.dir.join("node.toml"), text)?)
    }

    /// Starts the node as [`spawn`](Self::spawn) does, and waits until it can be used.
    ///
    /// # Errors
    /// The node ends, or cannot be used in time.
    pub fn start(&self, command: Command) -> Result<()> {
        self.spawn(command)?;
        self.wait_usable()
    }

    /// Starts the process, and waits for nothing. The command gets `node --config` as arguments.
    ///
    /// # Errors
    /// The program does not start.
    pub fn spawn(&self, mut command: Command) -> Result<()> {
        self.kill();
        let log = self.dir.join("node.log");
        let log = std::fs::File::options().create(true).append(true).open(log)?;
        command.args(["node", "--config"]).arg(self.dir.join("node.toml"));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("{:?}", command.get_program()))?;
        *self.process.lock() = Some(Process::Child(child));
        Ok(())
    }

    /// Waits until `/readyz` is 200. A member is ready also without a majority.
    ///
    /// # Errors
    /// The node ends, or is not ready in time.
    pub fn wait_ready(&self) -> Result<()> {
        self.wait(POLL_INTERVAL, || self.get(self.address(), "/readyz").map(drop))
    }

    /// Waits until the node is ready, is not stale, and its leader reaches it.
    ///
    /// # Errors
    /// The node ends, or cannot be used in time.
    pub fn wait_usable(&self) -> Result<()> {
        self.wait_ready()?;
        self.wait(REACH_INTERVAL, || self.check_reached())
    }

    fn check_reached(&self) -> Result<()> {
        let status = self.get(self.address(), "/v1/status")?;
        ensure!(status["stale"] == false, "it has no contact with a majority");
        let cluster = &status["cluster"];
        if cluster["leader"] == cluster["node_id"] {
            return Ok(());
        }
        let peers = cluster["peers"].as_array().into_iter().flatten();
        let mut members = peers.map(|peer| &peer["member"]);
        let leader = members.find(|member| member["node_id"] == cluster["leader"]);
        let address = leader.and_then(|leader| leader["attributes"]["http_address"].as_str());
        // Heartbeats prove too little. Other requests have a connection of their own, which the
        // leader opens again only after a pause. This route uses it.
        let blobs = self.get(address.context("it knows no leader")?, "/v1/admin/blobs")?;
        let mut reached = blobs["nodes"].as_array().into_iter().flatten();
        let is_reached = reached.any(|node| node["node_id"] == cluster["node_id"]);
        ensure!(is_reached, "the leader does not reach it: {}", blobs["not_asked"]);
        Ok(())
    }

    fn get(&self, address: &str, path: &str) -> Result<Json> {
        let request = self.agent.get(format!("http://{address}{path}"));
        let request = request.header("X-API-Key", &self.key);
        let mut response = request.config().timeout_global(Some(CHECK_TIMEOUT)).build().call()?;
        let text = response.body_mut().read_to_string()?;
        ensure!(response.status() == 200, "{address}{path} gives {}: {text}", response.status());
        Ok(serde_json::from_str(&text)?)
    }

    fn wait(&self, interval: Duration, check: impl Fn() -> Result<()>) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) = check() {
            if let Some(end) = self.find_end() {
                bail!("node {} ended: {end}", self.id);
            }
            ensure!(self.pid().is_some(), "node {} does not run", self.id);
            ensure!(Instant::now() < deadline, "node {}: {error:#}", self.id);
            std::thread::sleep(interval);
        }
        Ok(())
    }

    /// Returns the id of the process, from its start until [`kill`](Self::kill) or
    /// [`wait_end`](Self::wait_end).
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.lock().as_ref().map(Process::id)
    }

    /// Returns the exit status and the end of the log, if the process has ended by itself.
    #[must_use]
    pub fn find_end(&self) -> Option<String> {
        let mut process = self.process.lock();
        let process = process.as_mut()?;
        let status = process.has_ended().then(|| process.status())?;
        let status = status.map(|status| status.to_string()).unwrap_or_default();
        Some(format!("{status}\n{}", self.log_tail(REASON_LINES)))
    }

    /// Sends a signal such as `-STOP`, if the node runs.
    ///
    /// # Errors
    /// `kill` fails.
    pub fn signal(&self, name: &str) -> Result<()> {
        self.process.lock().as_mut().map_or(Ok(()), |process| process.signal(name))
    }

    /// Kills the process with SIGKILL, and waits until its ports are free.
    pub fn kill(&self) {
        *self.process.lock() = None;
    }

    /// Stops the process with SIGTERM, as [`wait_end`](Self::wait_end) waits for it.
    ///
    /// # Errors
    /// The process does not end in time.
    pub fn terminate(&self) -> Result<Option<ExitStatus>> {
        self.signal("-TERM")?;
        self.wait_end()
    }

    /// Waits until the process has ended. Returns its exit status, unless [`up`] started it.
    ///
    /// # Errors
    /// The process does not end in time.
    pub fn wait_end(&self) -> Result<Option<ExitStatus>> {
        let has_ended = || self.process.lock().as_mut().is_none_or(Process::has_ended);
        ensure!(process::holds_in_time(has_ended), "node {} does not end", self.id);
        Ok(self.process.lock().take().and_then(|mut process| process.status()))
    }

    /// Returns the log of all its runs.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("node.log")).unwrap_or_default()
    }

    fn log_tail(&self, count: usize) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }
}

impl Drop for Node {
    #[expect(clippy::print_stderr, reason = "a failed test shows the logs of its nodes")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("node {}:\n{}", self.id, self.log_tail(LOG_LINES));
        }
    }
}
