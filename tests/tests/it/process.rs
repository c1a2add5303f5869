//! A real node process in a temporary folder, and a client for it.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tempfile::TempDir;
use verdict_harness::ports::PortBlock;
pub use verdict_test_support::eventually;

/// The program under test.
pub const VERDICT: &str = env!("CARGO_BIN_EXE_verdict-under-test");
/// API key with the highest role on test nodes.
pub const KEY: &str = "test-key-with-every-role";
/// API key with the role viewer on test nodes.
pub const VIEWER_KEY: &str = "test-key-that-only-looks";
/// Interval between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const START_TIMEOUT: Duration = Duration::from_secs(60);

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
    child: Child,
    pub folder: PathBuf,
    pub address: String,
    agent: ureq::Agent,
    _temporary: Option<TempDir>,
}

/// Returns three neighbouring addresses that no other test and no outgoing connection will take.
pub fn reserve_addresses() -> [String; 3] {
    const NODES_PER_BLOCK: u16 = 33;
    static BLOCKS: Mutex<(Vec<PortBlock>, u16)> = Mutex::new((Vec::new(), 0));
    let (blocks, nodes) = &mut *BLOCKS.lock().expect("no panic while claiming");
    if nodes.is_multiple_of(NODES_PER_BLOCK) {
        blocks.push(PortBlock::claim().expect("free ports"));
    }
    let first = blocks.last().expect("a block").first() + 1 + *nodes % NODES_PER_BLOCK * 3;
    *nodes += 1;
    [0, 1, 2].map(|next| format!("127.0.0.1:{}", first + next))
}

pub fn write_files(folder: &Path, files: &[(&str, &str)]) {
    for (path, text) in files {
        let path = folder.join(path);
        std::fs::create_dir_all(path.parent().expect("a file has a folder")).expect("folder");
        std::fs::write(path, text).expect("file");
    }
}

impl Node {
    /// Starts a node that serves these catalogue files, and waits until it is ready.
    pub fn start(files: &[(&str, &str)]) -> Self {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        let folder = temporary.path().to_owned();
        write_files(&folder.join("catalogue"), files);
        let mut node = Self::start_in(&folder);
        node._temporary = Some(temporary);
        node
    }

    /// Starts a node without API keys in its settings and with an empty catalogue folder.
    pub fn start_without_keys() -> Self {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        let mut node = Self::launch(temporary.path(), false);
        node._temporary = Some(temporary);
        node
    }

    /// Starts a node in a folder that has a `catalogue`.
    pub fn start_in(folder: &Path) -> Self {
        Self::launch(folder, true)
    }

    fn launch(folder: &Path, with_keys: bool) -> Self {
        let [port, ..] = reserve_addresses();
        let hash = |key: &str| verdict_config::model::sha256_hex(key.as_bytes());
        let mut config = format!(
            "[node]\nid = 7\ndata_dir = {data:?}\ncatalogue_dir = {catalogue:?}\n\
             catalogue_key_file = {key_file:?}\n\
             [http]\naddress = \"{port}\"\n\
             [[keys]]\nname = \"tests\"\nsha256 = \"{operator}\"\nrole = \"operator\"\n\
             [[keys]]\nname = \"viewer\"\nsha256 = \"{viewer}\"\nrole = \"viewer\"\n",
            operator = hash(KEY),
            viewer = hash(VIEWER_KEY),
            data = folder.join("data"),
            catalogue = folder.join("catalogue"),
            key_file = folder.join("folder-key"),
        );
        std::fs::write(folder.join("folder-key"), KEY).expect("the folder's key");
        if !with_keys {
            let before_keys = config.split("[[keys]]").next().unwrap_or_default();
            let of_folder = |line: &&str| !line.starts_with("catalogue_key_file");
            config = before_keys.lines().filter(of_folder).collect::<Vec<_>>().join("\n");
        }
        std::fs::create_dir_all(folder.join("catalogue")).expect("folder");
        std::fs::write(folder.join("node.toml"), config).expect("settings");
        Self::spawn(folder, port)
    }

    /// Starts a node with the settings in `node.toml` of a folder. `address` is the HTTP address in
    /// them.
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
    pub fn spawn_by(mut command: Command, folder: &Path, address: String) -> Self {
        let log = std::fs::File::create(folder.join("node.log")).expect("log");
        let child = command
            .args(["node", "--config"])
            .arg(folder.join("node.toml"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("log"))
            .stderr(log)
            .spawn()
            .expect("the node starts");
        let agent = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(Duration::from_secs(30)))
            .build()
            .new_agent();
        let mut node = Self { child, folder: folder.to_owned(), address, agent, _temporary: None };
        node.wait_ready();
        node
    }

    fn wait_ready(&mut self) {
        let limit = Instant::now() + START_TIMEOUT;
        while Instant::now() < limit {
            if let Some(status) = self.child.try_wait().expect("waiting works") {
                panic!("the node ended with {status}:\n{}", self.log());
            }
            if self.try_get("/readyz").is_some_and(|response| response.status == 200) {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        panic!("the node was not ready in {START_TIMEOUT:?}:\n{}", self.log());
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("node.log")).unwrap_or_default()
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    fn try_get(&self, path: &str) -> Option<TextResponse> {
        let request = self.agent.get(format!("http://{}{path}", self.address));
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
        let request = self.agent.post(format!("http://{}{path}", self.address));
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
        request = request.method(method).uri(format!("http://{}{path}", self.address));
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
        let request = self.agent.delete(format!("http://{}{path}", self.address));
        read_response(request.header("X-API-Key", KEY).call().expect("an answer"))
    }

    /// Returns the number of decisions since the node's start, from its metrics.
    pub fn count_decisions(&self) -> u64 {
        let text = self.try_get("/metrics").map(|response| response.text).unwrap_or_default();
        let samples = text.lines().filter(|line| line.starts_with("verdict_decisions_total"));
        samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
    }

    /// Waits until the process has ended. Returns its exit code.
    pub fn wait(&mut self) -> Option<i32> {
        self.child.wait().expect("the process ends").code()
    }

    /// Kills the process immediately.
    pub fn kill(&mut self) {
        self.child.kill().expect("kill works");
        self.child.wait().expect("the process is gone");
    }

    /// Stops the process with SIGTERM. Returns its exit code.
    pub fn terminate(&mut self) -> Option<i32> {
        let done = Command::new("kill").args(["-TERM", &self.pid().to_string()]).status();
        assert!(done.expect("kill runs").success());
        self.child.wait().expect("the process ends").code()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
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
