//! A cluster of real processes, and a client for it.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_harness::launcher::{self, Node, Process, Settings};
use verdict_harness::ports::PortBlock;

use crate::process::{VERDICT, eventually};

/// A program that nodes run.
#[derive(Clone)]
pub struct Program {
    pub path: PathBuf,
}

impl Program {
    pub fn current() -> Self {
        Self { path: VERDICT.into() }
    }

    pub fn command(&self) -> Command {
        launcher::command(&self.path)
    }
}

/// A cluster on this machine. Dropping it kills every node.
pub struct Cluster {
    pub nodes: Vec<Node>,
    /// Processes that the test itself started.
    children: Vec<Process>,
    /// It is declared after the processes, so it is removed after they have ended.
    pub folder: TempDir,
    pub key: String,
    pub agent: ureq::Agent,
    /// The program of its nodes.
    pub program: Program,
    /// The ports of its nodes.
    ports: PortBlock,
}

pub struct JsonResponse {
    pub status: u16,
    pub body: Json,
}

impl Cluster {
    pub fn up(nodes: u16, arguments: &[&str]) -> Self {
        Self::up_with(Program::current(), nodes, arguments)
    }

    pub fn up_with(program: Program, nodes: u16, arguments: &[&str]) -> Self {
        Self::up_in(program, nodes, arguments, &[])
    }

    /// Starts nodes with settings from environment variables. A restart does not have them.
    pub fn up_in(
        program: Program,
        nodes: u16,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let mut cluster = Self { program, ..Self::bare() };
        let mut command = cluster.program.command();
        command.envs(variables.iter().copied());
        let count = nodes.to_string();
        let words = [&[count.as_str()], arguments].concat();
        let dir = cluster.folder.path().join("cluster");
        cluster.nodes = launcher::up(command, &dir, cluster.ports.first(), &words).unwrap();
        cluster.key = cluster.nodes[0].key.clone();
        cluster
    }

    /// Creates a cluster without nodes. [`add`](Self::add) starts them one by one.
    pub fn bare() -> Self {
        Self {
            nodes: Vec::new(),
            children: Vec::new(),
            folder: tempfile::tempdir().expect("a folder"),
            key: "the-key-of-a-cluster-of-tests".to_owned(),
            agent: launcher::agent(),
            program: Program::current(),
            ports: PortBlock::claim().expect("ports"),
        }
    }

    /// Starts a new node at a place, counted from 1, with this text in its settings' section
    /// `cluster`. Returns when the node can be used.
    pub fn add(&mut self, place: u16, section: &str) {
        self.add_with(place, section, &[]);
    }

    /// Starts a node as [`add`](Self::add) does, with environment variables.
    pub fn add_with(&mut self, place: u16, section: &str, variables: &[(&str, &Path)]) {
        let node = self.add_stopped(place, section);
        self.restart_with(node, variables);
    }

    /// Writes the settings of a new node without starting it, and returns its position.
    pub fn add_stopped(&mut self, place: u16, section: &str) -> usize {
        self.nodes.push(self.configure(place, section));
        self.nodes.len() - 1
    }

    /// Runs a node that fails to start, and returns its log.
    pub fn run_node(&self, place: u16, section: &str) -> String {
        let node = self.configure(place, section);
        std::fs::write(node.dir.join("node.log"), "").expect("an empty log");
        node.spawn(self.program.command()).unwrap();
        let status = node.wait_end().unwrap().expect("an exit status");
        assert!(!status.success(), "{}", node.log());
        node.log()
    }

    /// Writes the settings of a node at a place. The caller owns the node.
    pub fn configure(&self, place: u16, section: &str) -> Node {
        let dir = self.folder.path().join(format!("node-{place}"));
        let address = format!("127.0.0.1:{}", self.port(place));
        let node = Node::new(place.into(), &dir, &address, &self.key);
        let sections = format!("[cluster]\n{section}");
        let settings = Settings { node: "", key_name: Some("tests"), sections: &sections };
        node.write_settings(&settings).unwrap();
        node
    }

    /// Starts a stopped node, and waits until it is ready and its leader reaches it.
    pub fn restart(&mut self, node: usize) {
        self.restart_with(node, &[]);
    }

    /// Restarts a node as [`restart`](Self::restart) does, with environment variables.
    pub fn restart_with(&mut self, node: usize, variables: &[(&str, &Path)]) {
        self.nodes[node].start(self.command_with(variables)).unwrap();
    }

    /// Starts a stopped node, and waits for nothing. It may lack a majority, or fail.
    pub fn spawn(&self, node: usize) {
        self.spawn_with(node, &[]);
    }

    /// Spawns a node with environment variables.
    pub fn spawn_with(&self, node: usize, variables: &[(&str, &Path)]) {
        self.nodes[node].spawn(self.command_with(variables)).unwrap();
    }

    fn command_with(&self, variables: &[(&str, &Path)]) -> Command {
        let mut command = self.program.command();
        command.envs(variables.iter().copied());
        command
    }

    /// Waits until a node is ready, with or without a majority.
    pub fn wait_ready(&self, node: usize) {
        self.nodes[node].wait_ready().unwrap();
    }

    /// Returns the HTTP port of the node at a place, counted from 1. A cluster has up to nine
    /// places. Those after the started nodes are free for nodes that join.
    pub const fn port(&self, place: u16) -> u16 {
        assert!(place >= 1 && place < 10);
        self.ports.first() + 10 * place
    }

    pub fn get(&self, node: usize, path: &str, revision: u64) -> Option<JsonResponse> {
        let request = self.agent.get(format!("{}{path}", self.nodes[node].http));
        let request = request.header("X-API-Key", &self.key);
        read_response(request.header("X-Verdict-Min-Revision", revision.to_string()).call())
    }

    pub fn post(
        &self,
        node: usize,
        path: &str,
        body: &Json,
        revision: u64,
    ) -> Option<JsonResponse> {
        let request = self.agent.post(format!("{}{path}", self.nodes[node].http));
        let request = request.header("X-API-Key", &self.key).content_type("application/json");
        let request = request.header("X-Verdict-Min-Revision", revision.to_string());
        read_response(request.send(serde_json::to_vec(body).expect("JSON")))
    }

    /// Sets a flag at a node. Repeats the request with the same `request_id` until it is
    /// acknowledged, and returns the revision.
    pub fn set_flag(&self, node: usize, request_id: &str, variant: &str) -> u64 {
        let body = json!({
            "request_id": request_id,
            "why": "a test",
            "changes": [{ "kind": "flag", "name": "f", "op": "put", "body": {
                "state": "ENABLED",
                "variants": { "a": "a", "b": "b", "c": "c", "d": "d" },
                "defaultVariant": variant,
            }}],
        });
        let applied = eventually(
            || self.post(node, "/v1/changes", &body, 0).map(|answer| (answer.status, answer.body)),
            |answer| answer.as_ref().is_some_and(|(status, _)| *status == 200),
        );
        applied.expect("an answer").1["revision"].as_u64().expect("a revision")
    }

    /// Returns the flag's value from a node that serves at least this revision.
    pub fn flag(&self, node: usize, revision: u64) -> String {
        let context = json!({ "context": { "targetingKey": "u" } });
        let path = "/ofrep/v1/evaluate/flags/f";
        let seen = eventually(
            || self.post(node, path, &context, revision).map(|answer| (answer.status, answer.body)),
            |answer| answer.as_ref().is_some_and(|(status, _)| *status == 200),
        );
        seen.expect("an answer").1["value"].as_str().expect("a value").to_owned()
    }

    /// Returns the position of the leader, as reported by a node.
    pub fn leader(&self, node: usize) -> usize {
        let look = || {
            let members = self.get(node, "/v1/admin/members", 0)?.body;
            let leader = members["leader"].as_u64()?;
            self.nodes.iter().position(|node| node.id == leader)
        };
        eventually(look, Option::is_some).expect("a leader")
    }

    /// Sends a signal. If it ends the process, waits for the end.
    pub fn signal(&self, node: usize, name: &str) {
        self.nodes[node].signal(name).unwrap();
        if !matches!(name, "-STOP" | "-CONT") {
            self.nodes[node].wait_end().unwrap();
        }
    }

    /// Adds a process that a test started. It ends with the cluster.
    pub fn add_child(&mut self, child: Child) {
        self.children.push(Process::Child(child));
    }

    pub fn history(&self, node: usize, revision: u64) -> Json {
        let mut entries = Vec::new();
        let mut path = "/v1/history?limit=1000".to_owned();
        loop {
            let mut page = self.get(node, &path, revision).expect("an answer");
            assert_eq!(page.status, 200, "{}", page.body);
            entries.append(page.body["entries"].as_array_mut().expect("entries"));

            let Some(next) = page.body["next"].as_str() else {
                page.body["entries"] = entries.into();
                return page.body;
            };
            path = format!("/v1/history?limit=1000&cursor={next}");
        }
    }
}

pub fn read_response(
    result: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
) -> Option<JsonResponse> {
    // Tests that need a response fail without it. The error is in their output.
    let report = |error| eprintln!("no answer: {error}");
    let mut response = result.map_err(report).ok()?;
    let status = response.status().as_u16();
    let text = response.body_mut().read_to_string().map_err(report).ok()?;
    Some(JsonResponse { status, body: serde_json::from_str(&text).unwrap_or(Json::Null) })
}
