//! A real Valkey cluster of three primaries and three replicas, which keep no data on the disk.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use verdict_harness::launcher::ports::PortBlock;

use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(90);

pub async fn wait(what: &str, mut holds: impl AsyncFnMut() -> bool) -> Result<()> {
    let until = Instant::now() + TIMEOUT;
    while !holds().await {
        anyhow::ensure!(Instant::now() < until, "not within {TIMEOUT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

pub const SERVERS: u16 = 6;

pub struct Servers {
    ports: PortBlock,
    folder: PathBuf,
    children: [Option<Child>; SERVERS as usize],
}

impl Servers {
    pub async fn start(folder: &Path) -> Result<Self> {
        let mut this = Self {
            ports: PortBlock::claim()?,
            folder: folder.to_owned(),
            children: Default::default(),
        };
        for server in 0..SERVERS {
            this.spawn(server).await?;
        }
        this.ask(
            0,
            &format!(
                "--cluster create {} --cluster-replicas 1 --cluster-yes",
                this.addresses().join(" ")
            ),
        );
        this.wait_whole().await?;
        Ok(this)
    }

    pub fn addresses(&self) -> Vec<String> {
        (0..SERVERS)
            .map(|server| format!("127.0.0.1:{}", self.ports.first() + 1 + server))
            .collect()
    }

    /// Starts a server that is not running, without data.
    pub async fn spawn(&mut self, server: u16) -> Result<()> {
        let port = self.ports.first() + 1 + server;
        drop(std::fs::remove_file(self.folder.join(format!("{port}.rdb"))));
        let options = format!(
            "--bind 127.0.0.1 --port {port} --cluster-port {} --cluster-enabled yes \
             --cluster-config-file {port}.conf --dbfilename {port}.rdb --cluster-node-timeout 1500 \
             --cluster-replica-validity-factor 0 --repl-diskless-sync-delay 0",
            port + SERVERS
        );
        let mut command = Command::new("valkey-server");
        command
            .args(options.split(' '))
            .args(["--save", ""])
            .current_dir(&self.folder)
            .stdout(Stdio::null());
        self.children[usize::from(server)] =
            Some(command.spawn().context("install valkey-server")?);
        wait("a server responds", async || self.ask(server, "ping").contains("PONG")).await
    }

    pub fn kill(&mut self, server: u16) {
        if let Some(mut child) = self.children[usize::from(server)].take() {
            drop(child.kill());
            drop(child.wait());
        }
    }

    /// Returns the output of `valkey-cli`.
    pub fn ask(&self, server: u16, words: &str) -> String {
        let port = (self.ports.first() + 1 + server).to_string();
        let output = Command::new("valkey-cli")
            .args(["-h", "127.0.0.1", "-p", &port])
            .args(words.split(' '))
            .output();
        output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned()).unwrap_or_default()
    }

    pub fn primaries(&self) -> Vec<u16> {
        (0..SERVERS).filter(|server| self.ask(*server, "role").starts_with("master")).collect()
    }

    /// Waits until each primary has its replica.
    pub async fn wait_whole(&self) -> Result<()> {
        let count = |words, part| {
            (0..SERVERS).filter(|server| self.ask(*server, words).contains(part)).count()
        };
        let is_whole = async || {
            count("cluster info", "cluster_state:ok") == 6
                && count("info replication", "link_status:up") == 3
        };
        wait("the Valkey cluster is whole", is_whole).await
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        (0..SERVERS).for_each(|server| self.kill(server));
    }
}
