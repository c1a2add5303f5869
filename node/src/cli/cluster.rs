//! The commands `cluster up` and `cluster down`: a local cluster of several nodes, for trials and
//! tests.
//!
//! The first node creates a cluster and the others join it with one-time tokens, as on separate
//! machines. Each node has its own folder, settings file and log, which are kept for the next
//! start.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_admin::{AdminAddress, KeyFile, Request};
use verdict_api::{IssuedToken, MembersResponse};
use verdict_config::settings::Role;

use super::client::{Client, HttpClient};
use super::connect::Target;
use super::objects::{self, ApplyArgs};
use super::{CommandResult, EXIT_OK, Failure, data};
use crate::http::keys::digest;
use crate::output::{GOOD, Output};
use crate::process;

/// Interval between checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for the start of a node.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the stop of a node.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// Commands for a cluster on this machine.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Start a cluster and wait until every node is ready. Node N listens on 7700 + 10 N.
    #[command(after_help = "Example: verdict cluster up 3")]
    Up(UpArgs),
    /// Stop the cluster and keep its state.
    #[command(after_help = "Example: verdict cluster down")]
    Down(DownArgs),
}

/// Arguments of `cluster up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    /// Number of nodes.
    #[arg(value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Folder of the cluster's state.
    #[arg(long, value_name = "DIR", default_value = "verdict-cluster")]
    dir: PathBuf,
    /// Regions that are assigned to the nodes in turn.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    regions: Vec<String>,
    /// Base port: node N listens on this port plus 10 N.
    #[arg(long, value_name = "PORT", default_value_t = 7700, value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    base_port: u16,
    /// Start with an empty catalogue instead of the demo.
    #[arg(long)]
    empty: bool,
}

/// Arguments of `cluster down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    /// Folder of the cluster's state.
    #[arg(long, value_name = "DIR", default_value = "verdict-cluster")]
    dir: PathBuf,
}

/// A node of the cluster.
struct Member {
    id: u16,
    /// HTTP port. Peers and operators use the next two ports.
    port: u16,
    dir: PathBuf,
    region: String,
    child: Child,
}

impl Member {
    fn http(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn description(&self) -> NodeDescription {
        let port = self.port;
        NodeDescription {
            id: self.id,
            http: self.http(),
            peer: Some(format!("127.0.0.1:{}", port + 1)),
            admin: Some(format!("127.0.0.1:{}", port + 2)),
            pid: Some(self.child.id()),
            dir: Some(self.dir.clone()),
            region: Some(self.region.clone()),
            others: Map::new(),
        }
    }
}

/// Description of a cluster, stored as `cluster.json` in its folder.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterDescription {
    /// The nodes.
    pub nodes: Vec<NodeDescription>,
    /// An API key with the role operator.
    pub api_key: Option<String>,
    /// Key file of the operator.
    #[serde(default)]
    pub operator_key: Option<PathBuf>,
    /// Certificate of the certificate authority that signed the nodes' certificates.
    pub ca: Option<PathBuf>,
    /// Members that other programs added.
    #[serde(flatten)]
    others: Map<String, Json>,
}

/// A node of a cluster in its description.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeDescription {
    /// Id of the node.
    #[serde(default)]
    id: u16,
    /// URL of the HTTP port.
    #[serde(default)]
    pub http: String,
    /// Address for other nodes.
    peer: Option<String>,
    /// Address for operators.
    pub admin: Option<String>,
    /// Process id; absent if the node is stopped.
    pid: Option<u32>,
    dir: Option<PathBuf>,
    region: Option<String>,
    #[serde(flatten)]
    others: Map<String, Json>,
}

struct ClusterStart<'a> {
    dir: PathBuf,
    key: String,
    regions: &'a [String],
    base_port: u16,
    output: &'a Output,
}

/// Runs a cluster command.
pub fn run(command: &ClusterCommand, output: &Output) -> CommandResult {
    match command {
        ClusterCommand::Up(arguments) => up(arguments, output),
        ClusterCommand::Down(arguments) => down(&arguments.dir, output),
    }
}

fn up(arguments: &UpArgs, output: &Output) -> CommandResult {
    let dir = std::path::absolute(&arguments.dir).map_err(anyhow::Error::from)?;
    if let Some(running) =
        read_description(&dir)?.filter(|cluster| pids(cluster).into_iter().any(runs_here))
    {
        let text = format!(
            "a cluster runs already in {}: stop it first with `verdict cluster down`",
            dir.display()
        );
        drop(running);
        return Err(Failure::new(text));
    }
    std::fs::create_dir_all(&dir)
        .map_err(|error| Failure::new(super::data::unwritable(&dir, &error)))?;
    let (key, _) = process::key_file(&dir.join("api-key"), "cluster", Role::Operator)
        .map_err(|error| Failure::new(error.to_string()))?;
    let starting = ClusterStart {
        dir,
        key,
        regions: &arguments.regions,
        base_port: arguments.base_port,
        output,
    };
    let mut members = Vec::new();
    let started = starting.start(arguments, &mut members);
    if started.is_err() {
        // After a failure, all started nodes are stopped.
        for member in &mut members {
            drop(member.child.kill());
            drop(member.child.wait());
        }
    }
    let cluster = started?;
    if output.is_json() {
        output.json(&cluster);
        return Ok(EXIT_OK);
    }
    let rows = members.iter().map(|member| {
        vec![
            member.id.to_string(),
            member.http(),
            member.region.clone(),
            member.child.id().to_string(),
        ]
    });
    output.table(&["node", "http", "region", "pid"], rows.collect());
    let file = starting.dir.join("cluster.json");
    output.print(format!("{} {}", output.styled(GOOD, "Ready."), file.display()));
    Ok(EXIT_OK)
}

impl ClusterStart<'_> {
    fn start(
        &self,
        arguments: &UpArgs,
        members: &mut Vec<Member>,
    ) -> Result<ClusterDescription, Failure> {
        let fresh = !self.node_dir(1).join("data/identity/identity.json").exists();
        members.push(self.spawn(1)?);
        if fresh {
            self.wait_ready(&mut members[0])?;
        }
        for id in 2..=arguments.nodes {
            let joins = !self.node_dir(id).join("data/identity/identity.json").exists();
            if joins {
                if !fresh {
                    self.wait_majority(members)?;
                }
                self.write_settings(id, &self.token(&members[0])?)?;
            }
            members.push(self.spawn(id)?);
            // Nodes join one after the other, because ids are assigned in that order.
            if joins && let Some(member) = members.last_mut() {
                self.wait_ready(member)?;
            }
        }
        for member in members.iter_mut() {
            self.wait_ready(member)?;
        }
        self.wait_voters(members)?;
        if fresh && !arguments.empty {
            self.put_demo(&members[0])?;
        }
        self.wait_same_revision(members)?;
        let nodes = members.iter().map(Member::description).collect();
        // The operator's key is for admin requests; the API key also has the role operator.
        let (operator_key, ca) = self.write_operator(members)?;
        let api_key = Some(self.key.clone());
        let cluster = ClusterDescription { nodes, api_key, operator_key, ca, others: Map::new() };
        write(&self.dir, &cluster)?;
        Ok(cluster)
    }

    /// Writes the nodes' addresses to the operator's key file, and the certificate authority's
    /// certificate next to it. Returns both paths.
    fn write_operator(
        &self,
        members: &[Member],
    ) -> Result<(Option<PathBuf>, Option<PathBuf>), Failure> {
        let (key, ca) = (self.dir.join("operator.key"), self.dir.join("ca.pem"));
        if !key.is_file() {
            return Ok((None, None));
        }
        let failure = |error: verdict_admin::KeyFileError| Failure::new(error.to_string());
        let mut file = KeyFile::load(&key).map_err(failure)?;
        let address = |member: &Member| AdminAddress {
            node_id: u64::from(member.id),
            address: format!("127.0.0.1:{}", member.port + 2),
        };
        file.addresses = members.iter().map(address).collect();
        file.save(&key).map_err(failure)?;
        data::write_bytes(&ca, file.authorities_pem().as_bytes())?;
        Ok((Some(key), Some(ca)))
    }

    fn node_dir(&self, id: u16) -> PathBuf {
        self.dir.join(format!("node-{id}"))
    }

    const fn port(&self, id: u16) -> u16 {
        self.base_port + 10 * id
    }

    fn region(&self, id: u16) -> String {
        let named = self.regions.get(usize::from(id - 1) % self.regions.len().max(1));
        named.cloned().unwrap_or_else(|| "local".to_owned())
    }

    fn write_settings(&self, id: u16, join: &str) -> Result<(), Failure> {
        let (dir, port) = (self.node_dir(id), self.port(id));
        // The first node creates the cluster and enrols the first operator.
        let first_key = if id == 1 { self.dir.join("operator.key") } else { PathBuf::new() };
        let text = format!(
            "[node]\nid = {id}\nregion = {region:?}\ndata_dir = {data:?}\n\n\
             [http]\naddress = \"127.0.0.1:{port}\"\n\n\
             [cluster]\npeer_address = \"127.0.0.1:{peer}\"\njoin = {join:?}\n\n\
             [admin]\naddress = \"127.0.0.1:{admin}\"\nfirst_key_file = {first_key:?}\n\n\
             [[keys]]\nname = \"cluster\"\nrole = \"operator\"\nsha256 = \"{hash}\"\n",
            region = self.region(id),
            data = dir.join("data"),
            peer = port + 1,
            admin = port + 2,
            first_key = first_key,
            hash = hex::encode(digest(&self.key)),
        );
        std::fs::create_dir_all(&dir)
            .map_err(|error| Failure::new(super::data::unwritable(&dir, &error)))?;
        data::write_bytes(&dir.join("node.toml"), text.as_bytes())
    }

    fn spawn(&self, id: u16) -> Result<Member, Failure> {
        use std::os::unix::process::CommandExt;
        let dir = self.node_dir(id);
        if !dir.join("node.toml").exists() {
            self.write_settings(id, "")?;
        }
        let log = OpenOptions::new().create(true).append(true).open(dir.join("node.log"));
        let log = log.map_err(anyhow::Error::from)?;
        let program = std::env::current_exe().map_err(anyhow::Error::from)?;
        let child = Command::new(program)
            .arg("node")
            .arg("--config")
            .arg(dir.join("node.toml"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(anyhow::Error::from)?)
            .stderr(log)
            // Ctrl-C stops this command, but not the nodes.
            .process_group(0)
            .spawn()
            .map_err(anyhow::Error::from)?;
        Ok(Member { id, port: self.port(id), dir, region: self.region(id), child })
    }

    fn client(&self, member: &Member) -> Result<HttpClient, Failure> {
        HttpClient::new(member.http(), Some(self.key.clone()), None)
    }

    fn token(&self, member: &Member) -> Result<String, Failure> {
        let request = Request::Token { valid_s: 3_600, voter: true, why: None, dry_run: false };
        let IssuedToken { token, .. } = self.client(member)?.call(&request)?.read()?;
        Ok(token)
    }

    fn wait_ready(&self, member: &mut Member) -> Result<(), Failure> {
        let client = self.client(member)?;
        wait_until(&format!("node {} is not ready", member.id), || {
            if let Some(status) = member.child.try_wait().map_err(anyhow::Error::from)? {
                let log = member.dir.join("node.log");
                let text = format!("node {} ended ({status}): see {}", member.id, log.display());
                return Err(Failure::new(text));
            }
            Ok(client.is_ready())
        })
    }

    fn wait_majority(&self, members: &mut [Member]) -> Result<(), Failure> {
        members.iter_mut().try_for_each(|member| self.wait_ready(member))
    }

    fn wait_voters(&self, members: &[Member]) -> Result<(), Failure> {
        let bar = self.output.progress(0, "nodes become voters");
        let mut client = self.client(&members[0])?;
        wait_until("not every node votes", || {
            let MembersResponse { cluster, .. } = client.call(&Request::Members {})?.read()?;
            let voters = cluster.peers.iter().filter(|peer| peer.member.voter);
            Ok(voters.count() >= members.len())
        })?;
        bar.finish_and_clear();
        Ok(())
    }

    fn put_demo(&self, member: &Member) -> Result<(), Failure> {
        let catalogue = self.dir.join("catalogue");
        if !catalogue.exists() {
            super::node::write_demo(&catalogue)?;
            objects::write_schemas(&catalogue)?;
        }
        let target = Target {
            url: Some(member.http()),
            key: None,
            api_key: Some(self.key.clone()),
            ca: None,
        };
        let quiet = Output::silent();
        objects::apply(&ApplyArgs::new(catalogue, "the demo", target), &quiet).map(|_| ())
    }

    fn wait_same_revision(&self, members: &[Member]) -> Result<(), Failure> {
        let revision = served_revision(&mut self.client(&members[0])?)?;
        for member in members {
            let mut client = self.client(member)?;
            wait_until(&format!("node {} does not serve the newest revision", member.id), || {
                Ok(served_revision(&mut client)? >= revision)
            })?;
        }
        Ok(())
    }
}

fn served_revision(client: &mut dyn Client) -> Result<u64, Failure> {
    #[derive(Deserialize)]
    struct Served {
        revision: u64,
    }
    let Served { revision } = client.call(&Request::Status {})?.read()?;
    Ok(revision)
}

fn wait_until(what: &str, mut done: impl FnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
    let deadline = Instant::now() + READY_TIMEOUT;
    while !done()? {
        if Instant::now() >= deadline {
            return Err(Failure::new(format!("{what} after {} s", READY_TIMEOUT.as_secs())));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn down(dir: &Path, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Stopped {
        stopped: Vec<u32>,
    }
    let dir = std::path::absolute(dir).map_err(anyhow::Error::from)?;
    let cluster = read_description(&dir)?;
    let mut cluster =
        cluster.ok_or_else(|| Failure::new(format!("there is no cluster in {}: name its folder with --dir, or start one with `verdict cluster up`", dir.display())))?;
    let running: Vec<u32> = pids(&cluster).into_iter().filter(|pid| runs_here(*pid)).collect();
    for pid in &running {
        signal(*pid, "-TERM")?;
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    for pid in &running {
        while !has_ended(*pid) {
            if Instant::now() >= deadline {
                return Err(Failure::new(format!("process {pid} does not stop")));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    for node in &mut cluster.nodes {
        node.pid = None;
    }
    write(&dir, &cluster)?;
    if output.is_json() {
        output.json(&Stopped { stopped: running });
    } else {
        output.print(format!("{} {} nodes", output.styled(GOOD, "Stopped"), running.len()));
    }
    Ok(EXIT_OK)
}

/// Reads the description of the cluster in a folder, if there is one.
///
/// # Errors
/// The file cannot be read.
pub fn read_description(dir: &Path) -> Result<Option<ClusterDescription>, Failure> {
    let file = dir.join("cluster.json");
    if !file.is_file() {
        return Ok(None);
    }
    let parsed = serde_json::from_slice(&data::read_bytes(&file)?);
    parsed.map(Some).map_err(|error| {
        Failure::new(format!("{}: {}", file.display(), crate::error_text::json(&error)))
    })
}

/// Writes `cluster.json`. Only the owner can read it, because it contains the API key.
fn write(dir: &Path, cluster: &ClusterDescription) -> Result<(), Failure> {
    use std::os::unix::fs::PermissionsExt;
    let file = dir.join("cluster.json");
    let text = serde_json::to_vec_pretty(cluster).map_err(anyhow::Error::from)?;
    data::write_bytes(&file, &text)?;
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600))
        .map_err(|error| anyhow::Error::from(error).into())
}

fn pids(cluster: &ClusterDescription) -> Vec<u32> {
    cluster.nodes.iter().filter_map(|node| node.pid).collect()
}

/// Returns whether a process is one of the nodes, because the system reuses process ids.
fn runs_here(pid: u32) -> bool {
    let command = std::fs::read(format!("/proc/{pid}/cmdline"));
    command.is_ok_and(|command| {
        let command = String::from_utf8_lossy(&command);
        command.contains("node.toml") && command.contains("--config")
    })
}

/// Returns whether a process has closed its ports and files. It loses its command line earlier, and
/// frees its memory in between.
fn has_ended(pid: u32) -> bool {
    let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    status.contains("State:\tZ") && status.contains("Threads:\t1\n")
}

fn signal(pid: u32, name: &str) -> Result<(), Failure> {
    let status = Command::new("kill").arg(name).arg(pid.to_string()).status();
    match status {
        Ok(_) => Ok(()),
        Err(error) => {
            let reason = crate::error_text::io(&error);
            Err(Failure::new(format!(
                "process {pid} cannot be sent a signal with `kill`: {reason}"
            )))
        }
    }
}
