//! The way of an operator's command to a node: the admin port with an operator's key file, or the
//! HTTP port with the session of `verdict login` or an API key.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use verdict_admin::KeyFile;

use crate::Failure;
use crate::client::{AdminClient, Client, ask_passphrase, read_passphrase};
use crate::connect::Target;

/// Timeout for checking whether a node listens on an address.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// The node of an operator's command, and the key or the session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct AdminTarget {
    /// Admin address of a node; can be repeated. Default: the nodes of this folder.
    #[arg(long = "node", value_name = "ADDR", global = true)]
    pub(crate) nodes: Vec<String>,
    /// Key file of the operator; default: that of this folder, or else your login.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) key: Option<PathBuf>,
    /// File with the key's passphrase. Without it, the command asks for the passphrase if needed.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// URL of a node, in place of its admin address. It takes your login, or an API key in --key or
    /// VERDICT_API_KEY.
    #[arg(long, value_name = "URL", global = true)]
    pub(crate) url: Option<String>,
    /// PEM file of the certificate authority that signed the node's certificate.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) ca: Option<PathBuf>,
}

impl AdminTarget {
    /// Creates a client for the node.
    pub(crate) fn connect(&self) -> Result<Box<dyn Client>, Failure> {
        self.connect_with(|| ask_passphrase("Passphrase: "))
    }

    /// Like [`Self::connect`], but never asks for a passphrase and returns `None` on any error.
    pub(crate) fn connect_without_prompt(&self) -> Option<Box<dyn Client>> {
        self.connect_with(|| Err(Failure::new("the key has a passphrase"))).ok()
    }

    /// Checks that a command for one node does not go to the URL of the last login, which may be
    /// that of a load balancer.
    pub(crate) fn require_named_node(&self) -> Result<(), Failure> {
        if self.url.is_some() || self.key_file().is_some() {
            return Ok(());
        }
        Err(Failure::new(
            "this command acts on one node: name it with --url, or with --node and --key",
        ))
    }

    fn connect_with(
        &self,
        ask: fn() -> Result<String, Failure>,
    ) -> Result<Box<dyn Client>, Failure> {
        let Some(found) = self.key_file() else {
            return Ok(Box::new(self.http_target()?.connect()?));
        };

        let nodes = if self.nodes.is_empty() { found.nodes } else { self.nodes.clone() };
        let passphrase = || self.passphrase_file.as_deref().map_or_else(ask, read_passphrase);
        Ok(Box::new(AdminClient::open(found.key, nodes, &passphrase)?))
    }

    /// Returns the operator's key file, or `None` if the command goes over HTTP.
    fn key_file(&self) -> Option<FoundKey> {
        match (&self.url, &self.key) {
            (Some(_), _) => None,
            (None, Some(key)) => Some(FoundKey { key: key.clone(), nodes: Vec::new() }),
            (None, None) => find_key(Path::new(".")),
        }
    }

    fn http_target(&self) -> Result<Target, Failure> {
        if !self.nodes.is_empty() {
            return Err(Failure::new(
                "--node names an admin port, which needs an operator's key in --key and no --url. \
                 With a login or an API key, name the node only with --url",
            ));
        }

        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let url = self.url.clone().or_else(|| variable("VERDICT_URL"));
        if url.is_none() && crate::login::sessions().is_empty() {
            return Err(Failure::new(
                "no operator's key here: name one with --key, run `verdict login --url URL`, or \
                 work in a folder with verdict-dev or verdict-cluster",
            ));
        }

        let api_key = variable("VERDICT_API_KEY");
        Ok(Target { url, key: self.key.clone(), api_key, ca: self.ca.clone() })
    }
}

/// Key files to look for in the working folder, with the clusters that they are for.
const KEY_FILES: [(&str, Option<&str>); 2] =
    [("verdict-dev/operator.key", None), ("verdict-cluster/operator.key", Some("verdict-cluster"))];

/// A key file found in the folder, and the nodes of its cluster.
#[derive(Debug)]
struct FoundKey {
    key: PathBuf,
    nodes: Vec<String>,
}

/// Finds the operator's key of a folder. A running cluster takes precedence.
fn find_key(folder: &Path) -> Option<FoundKey> {
    let found = KEY_FILES.iter().filter_map(|(key, cluster)| {
        let key = folder.join(key);
        let nodes = match cluster {
            None => Vec::new(),
            Some(cluster) => admin_addresses(&folder.join(cluster)),
        };
        key.is_file().then_some(FoundKey { key, nodes })
    });
    let mut found: Vec<FoundKey> = found.collect();
    let runs =
        found.iter().position(|found| found.addresses().iter().any(|node| is_listening(node)));
    (!found.is_empty()).then(|| found.swap_remove(runs.unwrap_or(0)))
}

impl FoundKey {
    fn addresses(&self) -> Vec<String> {
        if !self.nodes.is_empty() {
            return self.nodes.clone();
        }
        let file = KeyFile::load(&self.key);
        let known = file.map(|file| file.addresses).unwrap_or_default();
        known.into_iter().map(|known| known.address).collect()
    }
}

fn is_listening(address: &str) -> bool {
    let addresses = address.to_socket_addrs().into_iter().flatten();
    let mut addresses: Vec<SocketAddr> = addresses.collect();
    addresses.truncate(2);
    addresses.iter().any(|address| TcpStream::connect_timeout(address, PROBE_TIMEOUT).is_ok())
}

fn admin_addresses(cluster: &Path) -> Vec<String> {
    let description = crate::local_cluster::read_description(cluster).ok().flatten();
    let nodes = description.into_iter().flat_map(|cluster| cluster.nodes);
    nodes.filter_map(|node| node.admin).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_running_cluster_takes_precedence() {
        let folder = tempfile::tempdir().unwrap();
        assert!(find_key(folder.path()).is_none());
        for name in ["verdict-dev", "verdict-cluster"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
            std::fs::write(folder.path().join(name).join("operator.key"), "{}").unwrap();
        }
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let cluster = folder.path().join("verdict-cluster/cluster.json");
        std::fs::write(&cluster, format!(r#"{{"nodes":[{{"admin":"{address}"}}]}}"#)).unwrap();
        let found = find_key(folder.path()).unwrap();
        assert_eq!(found.key, folder.path().join("verdict-cluster/operator.key"));
        assert_eq!(found.nodes, [address]);
        drop(listener);
        let found = find_key(folder.path()).unwrap();
        assert_eq!(found.key, folder.path().join("verdict-dev/operator.key"));
    }
}
