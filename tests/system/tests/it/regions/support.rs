//! A blocking client for real nodes in regions, behind links that can be slow or cut.

#![allow(dead_code, reason = "each test uses a part of the client")]

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use verdict_harness::cluster::Cluster;
use verdict_harness::http::{ApiRequest, ApiResponse};
pub use verdict_harness::layout::Layout;
pub use verdict_harness::topology::Place;

use crate::process::{VERDICT, eventually, write_files};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A running cluster. Node ids count from 1. Dropping it kills every node.
pub struct Regions {
    cluster: Cluster,
    /// Runs the links, and the asynchronous functions of the cluster.
    pub runtime: Runtime,
    pub folder: TempDir,
}

impl Deref for Regions {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Regions {
    /// Starts the nodes, with an empty catalogue.
    pub fn start(mut layout: Layout) -> Self {
        // On a busy machine, a home can need more than the default. The layout's own value wins.
        let timeout = ("VERDICT_WINDOWS_EXACT_TIMEOUT_MS".to_owned(), "1000".to_owned());
        layout.variables.insert(0, timeout);

        let (runtime, folder) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let starting = Cluster::start_in(VERDICT.as_ref(), folder.path(), layout);
        Self { cluster: runtime.block_on(starting).unwrap(), runtime, folder }
    }

    /// Starts a cluster of one node from a backup.
    pub fn restore(backup: &Path) -> Self {
        let (runtime, folder) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let starting = Cluster::restored(VERDICT.as_ref(), folder.path(), backup);
        Self { cluster: runtime.block_on(starting).unwrap(), runtime, folder }
    }

    /// Starts a cluster of one node from the newest backup in the store of a layout.
    pub fn restore_from_store(layout: Layout) -> Self {
        let (runtime, folder) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let starting = Cluster::restored_in(VERDICT.as_ref(), folder.path(), layout, None);
        Self { cluster: runtime.block_on(starting).unwrap(), runtime, folder }
    }

    /// Sends a request that must get a response, of any status.
    pub fn send(&self, id: u64, request: ApiRequest<'_>) -> ApiResponse {
        let path = request.path;
        let response = self.runtime.block_on(self.ask(id, request.within(REQUEST_TIMEOUT)));
        response.unwrap_or_else(|error| panic!("node {id}, {path}: {error:?}"))
    }

    pub fn get(&self, id: u64, path: &str) -> ApiResponse {
        self.send(id, ApiRequest::get(path))
    }

    pub fn post(&self, id: u64, path: &str, body: &Json) -> ApiResponse {
        self.send(id, ApiRequest::post(path, body))
    }

    /// Makes a decision that must succeed. `body` has `input`, and may have more.
    pub fn decide(&self, id: u64, flow: &str, body: &Json) -> Json {
        let response = self.post(id, &format!("/v1/decisions/{flow}"), body);
        assert_eq!(response.status, 200, "node {id}: {}", response.body);
        response.body
    }

    /// Returns the record of a decision, with its window values.
    pub fn record(&self, id: u64, decision: &Json) -> Json {
        let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
        let response = self.get(id, &path);
        assert_eq!(response.status, 200, "node {id}: {}", response.body);
        response.body
    }

    /// Returns the sum of a metric's series whose name and labels begin with `prefix`.
    pub fn metric(&self, id: u64, prefix: &str) -> f64 {
        let text = String::from_utf8_lossy(&self.get(id, "/metrics").bytes).into_owned();
        let series = text.lines().filter(|line| line.starts_with(prefix));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn run(&self, id: u64, arguments: &[&str]) -> String {
        let output = self.command(id, arguments).unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {text}{errors}");
        text
    }

    /// Runs `verdict admin` with these arguments and `--json` against the first node.
    pub fn admin(&self, arguments: &[&str]) -> Json {
        let words = [&["--json", "admin", "--key=operator.key"], arguments].concat();
        serde_json::from_str(&self.run(1, &words)).unwrap()
    }

    /// Adds files to the folder `catalogue`, and applies the folder at the first node. Returns the
    /// revision once every running node serves it.
    pub fn apply(&self, files: &[(&str, &str)]) -> u64 {
        write_files(&self.folder.path().join("catalogue"), files);
        self.run(1, &["apply", "catalogue"]);
        self.wait_newest_served()
    }

    /// Returns the first node's newest revision once every running node serves it. A change can
    /// return before its own node does.
    pub fn wait_newest_served(&self) -> u64 {
        let status = self.get(1, "/v1/status").body;
        let revision = status["runtime"]["log"]["revision"].as_u64().unwrap();
        self.wait_served(revision);
        revision
    }

    /// Puts an object at a node, and returns the response of any status.
    pub fn put(&self, id: u64, kind: &str, name: &str, body: &Json) -> ApiResponse {
        let request_id = format!("put-{}", rand::random::<u64>());
        let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
        let body = json!({ "request_id": request_id, "why": "a test", "changes": [change] });
        self.post(id, "/v1/changes", &body)
    }

    /// Waits until every running node serves a revision.
    pub fn wait_served(&self, revision: u64) {
        for id in self.ids().into_iter().filter(|id| self.is_running(*id)) {
            eventually(|| self.get(id, "/v1/status").revision, |seen| *seen >= Some(revision));
        }
    }

    /// Starts a stopped node, and waits until it is ready and its leader reaches it.
    pub fn start_again(&self, id: u64) {
        self.runtime.block_on(self.restart(id)).unwrap();
    }

    /// Stops a node with SIGTERM, and waits for its end.
    pub fn stop(&self, id: u64) {
        self.runtime.block_on(self.terminate(id)).unwrap();
    }

    /// Lets a new node join, and returns its id once it can be used.
    pub fn add(&self, place: Place) -> u64 {
        self.runtime.block_on(self.join_at(1, place)).unwrap()
    }

    /// Waits until a majority of the nodes reports one leader.
    pub fn wait_leader(&self) -> u64 {
        eventually(|| self.runtime.block_on(self.leader()), Option::is_some).unwrap()
    }
}
