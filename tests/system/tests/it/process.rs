//! A real node process in a temporary folder, and a client for it.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;
use tempfile::TempDir;
pub use verdict_harness::launcher::run_alone;
use verdict_harness::launcher::{self, Settings};
pub use verdict_test_support::eventually;

/// The program under test.
pub const VERDICT: &str = env!("CARGO_BIN_EXE_verdict-under-test");
/// API key with the highest role on test nodes.
pub const KEY: &str = "test-key-with-every-role";
/// `backup.secret` of test nodes with a store.
pub const BACKUP_SECRET: &str = "a-secret-for-the-backups-of-a-test";
/// API key with the role viewer on test nodes.
pub const VIEWER_KEY: &str = "test-key-that-only-looks";
const NODE_ID: u64 = 7;

/// A response: its status, the headers that tests check, and its body.
#[derive(Debug)]
pub struct TextResponse {
    pub status: u16,
    pub revision: Option<u64>,
    pub content_type: String,
    pub text: String,
}

impl TextResponse {
    pub fn json(&self) -> Json {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// A node process. Dropping it kills it.
pub struct Node {
    launched: launcher::Node,
    pub folder: PathBuf,
    pub address: String,
    _temporary: Option<TempDir>,
}

impl Deref for Node {
    type Target = launcher::Node;

    fn deref(&self) -> &launcher::Node {
        &self.launched
    }
}

/// Returns three neighbouring addresses that no other test and no outgoing connection will take.
pub fn reserve_addresses() -> [String; 3] {
    launcher::ports::reserve_addresses().expect("free ports")
}

pub fn write_files(folder: &Path, files: &[(&str, &str)]) {
    for (path, text) in files {
        let path = folder.join(path);
        std::fs::create_dir_all(path.parent().expect("a file has a folder")).expect("folder");
        std::fs::write(path, text).expect("file");
    }
}

/// Returns every file below a folder with its bytes, in the order of their paths.
pub fn files_in(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let paths = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path());
    let read = |path: PathBuf| match std::fs::read(&path) {
        Ok(bytes) => vec![(path.display().to_string(), bytes)],
        Err(_) => files_in(&path),
    };
    let mut files: Vec<_> = paths.flat_map(read).collect();
    files.sort();
    files
}

impl Node {
    /// Starts a node that serves these catalogue files, and waits until it is ready.
    pub fn start(files: &[(&str, &str)]) -> Self {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        write_files(&temporary.path().join("catalogue"), files);
        let node = Self::start_in(temporary.path());
        Self { _temporary: Some(temporary), ..node }
    }

    /// Starts a node without API keys in its settings and with an empty catalogue folder.
    pub fn start_without_keys() -> Self {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        let node = Self::launch(temporary.path(), false);
        Self { _temporary: Some(temporary), ..node }
    }

    /// Starts a node in a folder that has a `catalogue`.
    pub fn start_in(folder: &Path) -> Self {
        Self::launch(folder, true)
    }

    fn launch(folder: &Path, with_keys: bool) -> Self {
        let [address, ..] = reserve_addresses();
        let mut node = format!("catalogue_dir = {:?}\n", folder.join("catalogue"));
        let mut sections = String::new();
        if with_keys {
            node += &format!("catalogue_key_file = {:?}", folder.join("folder-key"));
            let hash = verdict_config::model::sha256_hex(VIEWER_KEY.as_bytes());
            sections = format!("[[keys]]\nname = \"viewer\"\nsha256 = {hash:?}\nrole = \"viewer\"");
        }
        let key_name = with_keys.then_some("tests");
        let settings = Settings { node: &node, key_name, sections: &sections };
        launcher::Node::new(NODE_ID, folder, &address, KEY).write_settings(&settings).unwrap();
        std::fs::write(folder.join("folder-key"), KEY).expect("the folder's key");
        std::fs::create_dir_all(folder.join("catalogue")).expect("folder");
        Self::spawn(folder, address)
    }

    /// Starts a node with the settings in `node.toml` of a folder, and waits until it is ready.
    /// `address` is the HTTP address in them.
    pub fn spawn(folder: &Path, address: String) -> Self {
        Self::spawn_with(folder, address, &[])
    }

    /// Starts a node with environment variables.
    pub fn spawn_with(folder: &Path, address: String, variables: &[(&str, &Path)]) -> Self {
        let mut command = Command::new(VERDICT);
        command.envs(variables.iter().copied());
        Self::spawn_by(command, folder, address)
    }

    /// Starts a node by a command that runs the program with the arguments that are added.
    pub fn spawn_by(command: Command, folder: &Path, address: String) -> Self {
        std::fs::write(folder.join("node.log"), "").expect("an empty log");
        let launched = launcher::Node::new(NODE_ID, folder, &address, KEY);
        launched.spawn(command).unwrap();
        launched.wait_ready().unwrap();
        Self { launched, folder: folder.to_owned(), address, _temporary: None }
    }

    pub fn pid(&self) -> u32 {
        self.launched.pid().expect("the node runs")
    }

    fn try_get(&self, path: &str) -> Option<TextResponse> {
        let request = self.agent.get(format!("{}{path}", self.http));
        request.header("X-API-Key", KEY).call().ok().map(read_response)
    }

    pub fn get(&self, path: &str) -> TextResponse {
        self.try_get(path).unwrap_or_else(|| panic!("no answer to GET {path}:\n{}", self.log()))
    }

    pub fn post(&self, path: &str, body: &Json) -> TextResponse {
        self.try_post(path, body)
            .unwrap_or_else(|error| panic!("POST {path}: {error}\n{}", self.log()))
    }

    pub fn try_post(&self, path: &str, body: &Json) -> Result<TextResponse, ureq::Error> {
        let request = self.agent.post(format!("{}{path}", self.http));
        let request = request.header("X-API-Key", KEY).content_type("application/json");
        request.send(serde_json::to_vec(body).expect("JSON")).map(read_response)
    }

    /// Sends a request with only these headers.
    pub fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> TextResponse {
        let mut request = ureq::http::Request::builder();
        request = request.method(method).uri(format!("{}{path}", self.http));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = if body.is_empty() {
            self.agent.run(request.body(()).expect("a request"))
        } else {
            self.agent.run(request.body(body.to_vec()).expect("a request"))
        };
        read_response(response.unwrap_or_else(|error| panic!("{method} {path}: {error}")))
    }

    pub fn delete(&self, path: &str) -> TextResponse {
        self.request("DELETE", path, &[("X-API-Key", KEY)], &[])
    }

    /// Returns the number of decisions since the node's start, from its metrics.
    pub fn count_decisions(&self) -> u64 {
        let text = self.try_get("/metrics").map(|response| response.text).unwrap_or_default();
        let samples = text.lines().filter(|line| line.starts_with("verdict_decisions_total"));
        samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
    }

    /// Waits until the process has ended. Returns its exit code.
    pub fn wait(&mut self) -> Option<i32> {
        self.launched.wait_end().unwrap()?.code()
    }

    /// Kills the process immediately.
    pub fn kill(&mut self) {
        self.launched.kill();
    }

    /// Stops the process with SIGTERM. Returns its exit code.
    pub fn terminate(&mut self) -> Option<i32> {
        self.launched.terminate().unwrap()?.code()
    }
}

fn read_response(mut response: ureq::http::Response<ureq::Body>) -> TextResponse {
    let header = |name: &str| {
        let value = response.headers().get(name).and_then(|value| value.to_str().ok());
        value.map(str::to_owned)
    };
    TextResponse {
        status: response.status().as_u16(),
        revision: header("x-verdict-revision").and_then(|text| text.parse().ok()),
        content_type: header("content-type").unwrap_or_default(),
        text: response.body_mut().read_to_string().unwrap_or_default(),
    }
}
