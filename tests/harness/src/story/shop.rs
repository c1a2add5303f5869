//! The cluster of the story, with its commands and its records.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::oracle::{Call, Recording};
use super::payments::{EXAMPLE, push_arguments};
use crate::cluster::{Cluster, KEY, POLL_INTERVAL};
use crate::http::ApiRequest;
use crate::setup::Setup;

pub const NODES: [u64; 3] = [1, 2, 3];
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for one condition. A learning job gets only the time that other work leaves.
pub const WAIT_MAX: Duration = Duration::from_secs(300);
/// About this many ordinary decisions are replayed, beside all degraded ones.
const REPLAYS: usize = 500;
const SETUP: Setup = Setup {
    snapshot_entries: 1_000,
    entries_kept: 100,
    network: "lan",
    has_admin: true,
    sections: "[rollouts]\ninterval_ms = 250\n",
};

/// Three nodes that serve the flow `checkout`.
pub struct Shop {
    pub cluster: Arc<Cluster>,
    /// All decisions so far. Those of one node are in the order of their requests.
    pub calls: Arc<Mutex<Vec<Call>>>,
    pub print: fn(&str),
    program: PathBuf,
    folder: TempDir,
}

impl Drop for Shop {
    /// Ends the nodes before their folder is removed. Clients may still hold the cluster.
    fn drop(&mut self) {
        NODES.into_iter().for_each(|node| self.cluster.kill(node));
    }
}

impl Shop {
    pub async fn open(program: &Path, print: fn(&str)) -> Result<Self> {
        let models = ["champion", "good", "shuffled", "domestic", "nan", "slow"];
        Self::open_with(program, print, SETUP.sections, |_| Ok(models.map(push_arguments).into()))
            .await
    }

    /// Starts the nodes with further settings. `models` returns the commands that push the models,
    /// and may write files into the folder that it gets.
    pub async fn open_with(
        program: &Path,
        print: fn(&str),
        sections: &'static str,
        models: impl FnOnce(&Path) -> std::io::Result<Vec<Vec<String>>>,
    ) -> Result<Self> {
        let (program, folder) = (std::path::absolute(program)?, tempfile::tempdir()?);
        let setup = Setup { sections, ..SETUP };
        let cluster = Arc::new(Cluster::start_with(&program, folder.path(), 3, 0, setup).await?);
        let shop = Self { cluster, calls: Arc::default(), print, program, folder };
        for command in models(shop.folder.path())? {
            shop.command(&command)?;
        }
        shop.show(&["apply", &format!("{EXAMPLE}/catalogue")])?;
        let policy = json!({ "cool_down": "1s", "actions_per_day": 1_000 });
        let revision = shop.put("automation", "policy", policy).await?;
        for node in NODES {
            shop.ask(node, ApiRequest::get("/v1/status").at_least(revision)).await?;
        }
        Ok(shop)
    }

    /// Runs a command that must succeed against the first node, and returns its output.
    fn command(&self, arguments: &[impl AsRef<OsStr>]) -> Result<String> {
        let output = Command::new(&self.program)
            .args(arguments)
            .env("VERDICT_URL", format!("http://{}", self.cluster.address(1)))
            .env("VERDICT_API_KEY", KEY)
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .output()?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "the command ended with {}: {text}", output.status);
        Ok(text)
    }

    /// Prints a command as a person would type it, and its output.
    pub fn show(&self, arguments: &[&str]) -> Result<()> {
        let line = arguments.join(" ").replace(concat!(env!("CARGO_MANIFEST_DIR"), "/../../"), "");
        (self.print)(&format!("$ verdict {line}"));
        let mut words = arguments.to_vec();
        if line.starts_with("admin") {
            words.insert(1, "--key=operator.key");
        }
        (self.print)(self.command(&words)?.trim_end());
        Ok(())
    }

    /// Sends a request that must succeed.
    pub async fn ask(&self, node: u64, request: ApiRequest<'_>) -> Result<Json> {
        let path = request.path;
        let response = self.cluster.ask(node, request.within(REQUEST_TIMEOUT)).await;
        let response = response.map_err(|error| anyhow!("{path}: {error:?}"))?;
        ensure!(response.status == 200, "{path}: {}", response.body);
        Ok(response.body)
    }

    /// Sends a change set or a verb to the first node, and returns the revision.
    pub async fn change(&self, path: &str, mut body: Json) -> Result<u64> {
        body["request_id"] = format!("demo-{}", std::time::UNIX_EPOCH.elapsed()?.as_nanos()).into();
        body["why"] = "a demonstration".into();
        self.ask(1, ApiRequest::post(path, &body)).await?["revision"].as_u64().context("a revision")
    }

    pub async fn put(&self, kind: &str, name: &str, body: Json) -> Result<u64> {
        let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
        self.change("/v1/changes", json!({ "changes": [change] })).await
    }

    pub async fn leader(&self) -> Result<u64> {
        wait("a leader", async || Ok(self.cluster.leader().await)).await
    }

    /// Waits until a node has a state of the rollout that meets a condition, and returns its entry
    /// of the history. Fails if the rollout ends in another way.
    pub async fn state(&self, node: u64, key: &str, holds: impl Fn(&Json) -> bool) -> Result<Json> {
        let path = format!("/v1/history?kind=rollout_state&name={key}&limit=1");
        let waiting = wait("the next state", async || {
            let entry = with_values(
                self.ask(node, ApiRequest::get(&path)).await?["entries"]
                    .get(0)
                    .cloned()
                    .unwrap_or_default(),
            );
            let state = &entry["after"];
            let has_ended =
                ["completed", "rolled_back", "failed"].iter().any(|end| state["phase"] == *end);
            ensure!(holds(state) || !has_ended, "{key} has ended: {}", state["last"]["reason"]);
            Ok(holds(state).then_some(entry))
        });
        waiting.await.inspect_err(|_| drop(self.show(&["admin", "rollout", "show", key])))
    }

    /// Waits for `count` decisions that meet a condition, and returns the last of these.
    pub async fn decisions(&self, count: usize, holds: impl Fn(&Call) -> bool) -> Result<Call> {
        let find = || self.calls.lock().iter().filter(|call| holds(call)).nth(count - 1).cloned();
        wait("decisions", async || Ok(find())).await
    }

    /// Returns a node's history, oldest entry first.
    pub async fn history(&self, node: u64) -> Result<Vec<Json>> {
        Ok(self.cluster.history(node).await?.into_iter().map(with_values).collect())
    }

    /// Collects what the oracle checks. The load must have stopped.
    pub async fn recording(&self) -> Result<Recording> {
        let calls = std::mem::take(&mut *self.calls.lock());
        let (mut histories, mut replays, mut blobs) = (Vec::new(), Vec::new(), BTreeMap::new());
        let sample = calls.iter().step_by(calls.len() / REPLAYS + 1);
        for call in sample.chain(calls.iter().filter(|call| !call.degraded.is_empty())) {
            let path = format!("/v1/decisions/{}:replay", call.id);
            let replay = self.ask(call.node, ApiRequest::post(&path, &json!({}))).await?;
            replays.push((call.clone(), replay));
        }
        for node in NODES {
            histories.push(self.history(node).await?);
            for path in files_below(&self.cluster.dir(node).join("data/blobs"))? {
                let hash = hex::encode(Sha256::digest(std::fs::read(&path)?));
                blobs.insert((node, path.to_string_lossy().into_owned()), hash);
            }
        }
        let weights =
            serde_json::from_slice(&std::fs::read(format!("{EXAMPLE}/onnx/weights.json"))?)?;
        Ok(Recording { calls, replays, histories, blobs, weights })
    }
}

/// Reduces `before` and `after` of an entry to the object's values.
fn with_values(mut entry: Json) -> Json {
    for side in ["before", "after"] {
        entry[side] = entry[side]["body"].clone();
    }
    entry
}

pub fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    Ok(files)
}

pub async fn wait<T>(what: &str, check: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    let began = Instant::now();
    loop {
        if let Some(found) = check().await? {
            return Ok(found);
        }
        ensure!(began.elapsed() < WAIT_MAX, "waited {WAIT_MAX:?} for {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
