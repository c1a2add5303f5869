//! Servers under measurement, each a process on the first core.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use tempfile::TempDir;
use verdict_harness::launcher::Process;

/// A running server. Dropping it kills the process and deletes its state.
pub struct Server {
    pub address: SocketAddr,
    pub key: String,
    process: Process,
    folder: TempDir,
}

fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

impl Server {
    /// Starts a node with a catalogue, or with the demo.
    pub fn node(program: &Path, catalogue: Option<&Path>) -> Result<Self> {
        let address = free_address()?;
        let mut arguments = vec!["dev".to_owned(), format!("--set=http.address={address}")];
        for setting in ["cluster.peer_address", "admin.address"] {
            arguments.push(format!("--set={setting}={}", free_address()?));
        }
        arguments.extend(catalogue.map(|folder| format!("--catalogue={}", folder.display())));
        let mut node = Self::start(program, &arguments, address)?;
        let key = std::fs::read_to_string(node.folder.path().join("verdict-dev/api-key"))?;
        key.trim().clone_into(&mut node.key);
        Ok(node)
    }

    /// Starts the bare server with responses of this size.
    pub fn bare(response_bytes: usize) -> Result<Self> {
        let address = free_address()?;
        let padding = response_bytes.saturating_sub(r#"{"pad":""}"#.len());
        let arguments = format!("bare --address={address} --answer-bytes={padding} --seconds=600");
        let arguments: Vec<String> = arguments.split(' ').map(str::to_owned).collect();
        Self::start(&std::env::current_exe()?, &arguments, address)
    }

    fn start(program: &Path, arguments: &[String], address: SocketAddr) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let log = folder.path().join("log");
        let mut command = Command::new("taskset");
        command.args(["-c", "0"]).arg(std::path::absolute(program)?).args(arguments);
        command.current_dir(&folder).stdout(Stdio::null()).stderr(std::fs::File::create(&log)?);
        let process = Process::Child(command.spawn().context("starting taskset")?);
        let mut server = Self { address, key: String::new(), process, folder };
        let deadline = Instant::now() + Duration::from_secs(60);
        while server.get("/readyz").is_err() {
            let may_start = Instant::now() < deadline && server.process.status().is_none();
            ensure!(may_start, "the server did not start: {}", std::fs::read_to_string(&log)?);
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(server)
    }

    pub fn get(&self, path: &str) -> Result<String> {
        let request = ureq::get(format!("http://{}{path}", self.address));
        Ok(request.header("x-api-key", &self.key).call()?.body_mut().read_to_string()?)
    }

    pub fn post(&self, path: &str, body: &Json) -> Result<()> {
        let request = ureq::post(format!("http://{}{path}", self.address));
        request.header("x-api-key", &self.key).send_json(body)?;
        Ok(())
    }

    /// Returns a line of the process's status, such as `VmRSS`, in MB.
    pub fn memory_mb(&self, name: &str) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        Ok(number_after(&status, &format!("{name}:"))? * 1024.0 / 1e6)
    }
}

/// Returns the number that follows the beginning of a line.
pub fn number_after(text: &str, beginning: &str) -> Result<f64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(beginning));
    let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("no line begins with {beginning}"))
}
