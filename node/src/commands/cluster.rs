//! The commands `cluster up` and `cluster down`: a local cluster of several nodes, for trials and
//! tests.
//!
//! The first node creates a cluster and the others join it with one-time tokens, as on separate
//! machines. Each node has its own folder, settings file and log, which are kept for the next
//! start.

mod links;
mod plan;
mod processes;

use std::path::{Path, PathBuf};
use std::process::Child;

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::Map;
use verdict_admin::{AdminAddress, KeyFile};
use verdict_api::{IssuedToken, MAKE_TOKEN, MEMBERS, MembersResponse, NodeStatus, TokenRequest};
use verdict_cli::client::{Client, HttpClient};
use verdict_cli::connect::Target;
use verdict_cli::objects::{self, ApplyArgs};
use verdict_cli::output::{GOOD, Output};
use verdict_cli::{CommandResult, EXIT_OK, Failure, data};
use verdict_cluster::keys::digest;
use verdict_config::settings::Role;
use verdict_links::topology::Topology;

use self::plan::Plan;
use self::processes::wait_until;
use crate::process;
use verdict_cli::local_cluster::write;
use verdict_cli::local_cluster::{ClusterDescription, NodeDescription, read_description};

/// Commands for a cluster on this machine.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Start a cluster and wait until every node is ready. Node N listens on 7700 + 10 N.
    #[command(
        after_help = "Example: verdict cluster up 3\nExample: verdict cluster up --topology three-regions"
    )]
    Up(UpArgs),
    /// Stop the cluster and keep its state.
    #[command(after_help = "Example: verdict cluster down")]
    Down(FolderArgs),
    /// Cut one region of a topology off from the others. Clients still reach its nodes.
    #[command(after_help = "Example: verdict cluster cut ap")]
    Cut(CutArgs),
    /// Connect all regions again.
    #[command(after_help = "Example: verdict cluster heal")]
    Heal(FolderArgs),
    /// Run the links between the regions. `cluster up` starts this command.
    #[command(hide = true, after_help = "Example: verdict cluster up --topology three-regions")]
    Links(links::LinksArgs),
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
    /// Nodes in regions that are 75 ms apart: one-region, three-regions, two-regions-witness or
    /// edge-learners.
    #[arg(long, value_name = "NAME", value_parser = Topology::parse)]
    #[arg(conflicts_with_all = ["nodes", "regions"])]
    topology: Option<Topology>,
    /// Base port: node N listens on this port plus 10 N.
    #[arg(long, value_name = "PORT", default_value_t = 7700, value_parser = clap::value_parser!(u16).range(1024..=65_000))]
    base_port: u16,
    /// Start with an empty catalogue instead of the demo.
    #[arg(long)]
    empty: bool,
}

/// Arguments of `cluster cut`.
#[derive(Debug, Args)]
pub struct CutArgs {
    /// The region. A region that was cut off before is connected again.
    region: String,
    #[command(flatten)]
    folder: FolderArgs,
}

/// Arguments of the commands for a running cluster.
#[derive(Debug, Args)]
pub struct FolderArgs {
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
    child: Child,
}

impl Member {
    fn http(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn description(&self, plan: &Plan) -> NodeDescription {
        let (port, planned) = (self.port, plan.node(self.id));
        NodeDescription {
            id: self.id,
            http: self.http(),
            peer: Some(format!("127.0.0.1:{}", port + 1)),
            admin: Some(format!("127.0.0.1:{}", port + 2)),
            pid: Some(self.child.id()),
            dir: Some(self.dir.clone()),
            region: Some(planned.region.clone()),
            zone: Some(planned.zone.to_owned()),
            voter: Some(planned.is_voter),
            others: Map::new(),
        }
    }
}

struct ClusterStart<'a> {
    dir: PathBuf,
    key: String,
    plan: Plan,
    links_pid: Option<u32>,
    output: &'a Output,
}

/// Runs a cluster command.
pub fn run(command: &ClusterCommand, output: &Output) -> CommandResult {
    match command {
        ClusterCommand::Up(arguments) => up(arguments, output),
        ClusterCommand::Down(arguments) => down(&arguments.dir, output),
        ClusterCommand::Cut(CutArgs { region, folder }) => {
            links::cut(&folder.dir, Some(region), output)
        }
        ClusterCommand::Heal(arguments) => links::cut(&arguments.dir, None, output),
        ClusterCommand::Links(arguments) => links::serve(arguments),
    }
}

fn up(arguments: &UpArgs, output: &Output) -> CommandResult {
    let dir = std::path::absolute(&arguments.dir).map_err(anyhow::Error::from)?;
    if running(&dir, read_description(&dir)?.as_ref()).into_iter().any(processes::is_node) {
        return Err(Failure::new(format!(
            "a cluster runs already in {}: stop it first with `verdict cluster down`",
            dir.display()
        )));
    }
    // The links outlive nodes that were killed.
    processes::stop(&running(&dir, read_description(&dir)?.as_ref()))?;
    std::fs::create_dir_all(&dir)
        .map_err(|error| Failure::new(verdict_cli::data::unwritable(&dir, &error)))?;
    let (key, _) = process::key_file(&dir.join("api-key"), "cluster", Role::Operator)
        .map_err(|error| Failure::new(error.to_string()))?;
    let plan = match arguments.topology {
        Some(topology) => Plan::of(topology, arguments.base_port),
        None => Plan::voters(arguments.nodes, &arguments.regions, arguments.base_port),
    };
    plan.claim(&dir)?;
    let mut links = links::start(&dir, &plan)?;
    let links_pid = links.as_ref().map(Child::id);
    let starting = ClusterStart { dir, key, plan, links_pid, output };
    let mut members = Vec::new();
    let started = starting.start(arguments, &mut members);
    if started.is_err() {
        // After a failure, all started processes are stopped.
        let nodes = members.iter_mut().map(|member| &mut member.child);
        nodes.chain(&mut links).for_each(processes::kill);
        links::remove_files(&starting.dir);
    }
    processes::forget_started(&starting.dir);
    let cluster = started?;
    if output.is_json() {
        output.json(&cluster);
        return Ok(EXIT_OK);
    }
    let rows = members.iter().map(|member| {
        let planned = starting.plan.node(member.id);
        vec![
            member.id.to_string(),
            member.http(),
            planned.region.clone(),
            planned.zone.to_owned(),
            if planned.is_voter { "voter" } else { "learner" }.to_owned(),
            member.child.id().to_string(),
        ]
    });
    output.table(&["node", "http", "region", "zone", "role", "pid"], rows.collect());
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
            let key = self.dir.join("operator.key");
            wait_until("node 1 has not written the operator's key", || Ok(key.is_file()))?;
        }
        for id in self.plan.ids().skip(1) {
            let joins = !self.node_dir(id).join("data/identity/identity.json").exists();
            if joins {
                if !fresh {
                    self.wait_majority(members)?;
                }
                self.write_settings(id, &self.token(&members[0], id)?)?;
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
        let nodes = members.iter().map(|member| member.description(&self.plan)).collect();
        // The operator's key is for admin requests; the API key also has the role operator.
        let (operator_key, ca) = self.write_operator(members)?;
        let api_key = Some(self.key.clone());
        let cluster = ClusterDescription {
            nodes,
            api_key,
            operator_key,
            ca,
            topology: self.plan.topology.map(|topology| topology.name.to_owned()),
            links_pid: self.links_pid,
            others: Map::new(),
        };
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

    fn write_settings(&self, id: u16, join: &str) -> Result<(), Failure> {
        let (dir, port, planned) = (self.node_dir(id), self.plan.port(id), self.plan.node(id));
        // The first node creates the cluster and enrols the first operator.
        let first_key = if id == 1 { self.dir.join("operator.key") } else { PathBuf::new() };
        let (mut place, mut distance) = (String::new(), String::new());
        if self.plan.topology.is_some() {
            place = format!("zone = {:?}\nlearning = {}\n", planned.zone, planned.may_train);
            let (network, routes) = (self.plan.network(), self.plan.routes(id));
            distance = format!("network = {network:?}\npeer_routes = {routes}\n");
        }
        let text = format!(
            "[node]\nid = {id}\nregion = {region:?}\n{place}data_dir = {data:?}\n\n\
             [http]\naddress = \"127.0.0.1:{port}\"\n\n\
             [cluster]\n{distance}peer_address = \"127.0.0.1:{peer}\"\njoin = {join:?}\n\n\
             [admin]\naddress = \"127.0.0.1:{admin}\"\nfirst_key_file = {first_key:?}\n\n\
             [[keys]]\nname = \"cluster\"\nrole = \"operator\"\nsha256 = \"{hash}\"\n",
            region = planned.region,
            data = dir.join("data"),
            peer = port + 1,
            admin = port + 2,
            first_key = first_key,
            hash = hex::encode(digest(&self.key)),
        );
        std::fs::create_dir_all(&dir)
            .map_err(|error| Failure::new(verdict_cli::data::unwritable(&dir, &error)))?;
        data::write_bytes(&dir.join("node.toml"), text.as_bytes())
    }

    fn spawn(&self, id: u16) -> Result<Member, Failure> {
        let dir = self.node_dir(id);
        if !dir.join("node.toml").exists() {
            self.write_settings(id, "")?;
        }
        let (settings, log) = (dir.join("node.toml"), dir.join("node.log"));
        let child = processes::spawn(&self.dir, &["node", "--config"], &settings, &log)?;
        Ok(Member { id, port: self.plan.port(id), dir, child })
    }

    fn client(&self, member: &Member) -> Result<HttpClient, Failure> {
        HttpClient::new(member.http(), Some(self.key.clone()), None)
    }

    fn token(&self, member: &Member, id: u16) -> Result<String, Failure> {
        let voter = self.plan.node(id).is_voter;
        let body = TokenRequest { voter, ..TokenRequest::default() };
        let request = MAKE_TOKEN.call(&Default::default()).body(&body);
        let IssuedToken { token, .. } = self.client(member)?.call(&request)?.read()?;
        Ok(token)
    }

    fn wait_ready(&self, member: &mut Member) -> Result<(), Failure> {
        let client = self.client(member)?;
        let (name, log) = (format!("node {}", member.id), member.dir.join("node.log"));
        wait_until(&format!("{name} is not ready"), || {
            processes::ensure_running(&mut member.child, &name, &log)?;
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
            let MembersResponse { cluster, .. } =
                client.call(&MEMBERS.call(&Default::default()))?.read()?;
            let voters = cluster.peers.iter().filter(|peer| peer.member.voter);
            Ok(voters.count() >= self.plan.voter_count())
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
        let arguments = ApplyArgs::new(catalogue, "the demo", target);
        let apply = || objects::apply(&arguments, &quiet).map(|_| ());

        // On a busy machine the first try can time out. A repetition changes nothing twice.
        apply().or_else(|_| apply())
    }

    fn wait_same_revision(&self, members: &[Member]) -> Result<(), Failure> {
        // The first node too may not serve its newest revision yet.
        let revision = read_status(&mut self.client(&members[0])?)?.runtime.log.revision;
        for member in members {
            let mut client = self.client(member)?;
            wait_until(&format!("node {} does not serve the newest revision", member.id), || {
                Ok(read_status(&mut client)?.revision >= revision)
            })?;
        }
        Ok(())
    }
}

fn read_status(client: &mut dyn Client) -> Result<NodeStatus, Failure> {
    client.status()?.read()
}

fn down(dir: &Path, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Stopped {
        stopped: Vec<u32>,
    }
    let dir = std::path::absolute(dir).map_err(anyhow::Error::from)?;
    let cluster = read_description(&dir)?;
    let pids = running(&dir, cluster.as_ref());
    if cluster.is_none() && pids.is_empty() {
        return Err(Failure::new(format!(
            "there is no cluster in {}: name its folder with --dir, or start one with `verdict cluster up`",
            dir.display()
        )));
    }
    let (nodes, others): (Vec<u32>, Vec<u32>) =
        pids.into_iter().partition(|pid| processes::is_node(*pid));
    // Nodes that stop still send to each other, so the links end last.
    links::release(&dir);
    processes::stop(&nodes)?;
    processes::stop(&others)?;
    links::remove_files(&dir);
    processes::forget_started(&dir);
    if let Some(mut cluster) = cluster {
        cluster.links_pid = None;
        cluster.nodes.iter_mut().for_each(|node| node.pid = None);
        write(&dir, &cluster)?;
    }
    if output.is_json() {
        output.json(&Stopped { stopped: nodes });
    } else {
        output.print(format!("{} {} nodes", output.styled(GOOD, "Stopped"), nodes.len()));
    }
    Ok(EXIT_OK)
}

/// Returns the running processes of the cluster in a folder.
fn running(dir: &Path, cluster: Option<&ClusterDescription>) -> Vec<u32> {
    let mut pids = processes::started(dir);
    if let Some(cluster) = cluster {
        pids.extend(cluster.nodes.iter().filter_map(|node| node.pid).chain(cluster.links_pid));
    }
    pids.retain(|pid| processes::runs_here(*pid));
    pids.sort_unstable();
    pids.dedup();
    pids
}
