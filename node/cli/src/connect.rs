//! The choice of the node that a command connects to: `--url` and `--key`, else the node of this
//! folder, else that of `verdict login`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;

use super::Failure;
use super::client::HttpClient;

/// A command on a node's HTTP port.
#[derive(Debug, Args)]
pub struct OverHttp<Arguments: Args> {
    /// Arguments of the command.
    #[command(flatten)]
    pub arguments: Arguments,
    /// The node.
    #[command(flatten)]
    pub target: Target,
}

/// The node of a command, and its API key.
#[derive(Debug, Clone, Args)]
pub struct Target {
    /// URL of the node; default: the node of ./verdict-dev or ./verdict-cluster, or of your login.
    #[arg(long, env = "VERDICT_URL", value_name = "URL")]
    pub url: Option<String>,
    /// File with the API key.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// The API key itself.
    #[arg(long, env = "VERDICT_API_KEY", value_name = "KEY", hide_env_values = true)]
    pub api_key: Option<String>,
    /// PEM file of the certificate authority that signed the node's certificate.
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
}

const DEV_DIR: &str = "verdict-dev";
const CLUSTER_DIR: &str = "verdict-cluster";
const DEV_URL: &str = "http://127.0.0.1:7700";

impl Target {
    /// Creates a client for the node.
    ///
    /// # Errors
    /// No node is given or found, or a file cannot be read.
    pub fn connect(&self) -> Result<HttpClient, Failure> {
        let found = find_node(Path::new("."))?;
        let url = self.url.clone().or_else(|| found.as_ref().map(|found| found.url.clone()));
        let sessions = crate::login::sessions();
        let url = url.or_else(|| sessions.keys().next_back().cloned());
        let url = url.map(with_scheme).ok_or_else(|| {
            Failure::new(
                "no node here: name one with --url, or work in a folder with verdict-dev or \
                 verdict-cluster",
            )
        })?;
        let key = self.named_key()?.or_else(|| {
            let of_folder = found.as_ref().map(|found| &found.key);
            sessions.get(url.trim_end_matches('/')).or(of_folder).cloned()
        });
        let ca = self.ca.clone().or_else(|| crate::login::ca_file(&url));
        let ca = ca.or_else(|| found.and_then(|found| found.ca));
        HttpClient::new(url, key, ca.as_deref())
    }

    /// Returns the key of the options. The file wins, because the other may come from the environment.
    fn named_key(&self) -> Result<Option<String>, Failure> {
        match &self.key {
            Some(file) => read_key(file).map(Some),
            None => Ok(self.api_key.clone()),
        }
    }
}

pub(crate) fn with_scheme(url: String) -> String {
    if url.contains("://") { url } else { format!("http://{url}") }
}

struct FoundNode {
    url: String,
    key: String,
    ca: Option<PathBuf>,
}

/// The file that `verdict dev` writes about its node.
#[derive(Default, Deserialize)]
struct DevNode {
    http: Option<String>,
}

fn find_node(folder: &Path) -> Result<Option<FoundNode>, Failure> {
    let dev = folder.join(DEV_DIR);
    if dev.join("api-key").is_file() {
        let node = std::fs::read(dev.join("node.json")).unwrap_or_default();
        let node: DevNode = serde_json::from_slice(&node).unwrap_or_default();
        let url = node.http.unwrap_or_else(|| DEV_URL.to_owned());
        return Ok(Some(FoundNode { url, key: read_key(&dev.join("api-key"))?, ca: None }));
    }
    let Some(cluster) = crate::local_cluster::read_description(&folder.join(CLUSTER_DIR))? else {
        return Ok(None);
    };
    let url = cluster.nodes.into_iter().next().map(|node| node.http);
    let url = url.filter(|url| !url.is_empty());
    let found = url.zip(cluster.api_key);
    Ok(found.map(|(url, key)| FoundNode { url, key, ca: cluster.ca }))
}

pub(crate) fn read_key(file: &Path) -> Result<String, Failure> {
    let bytes = super::data::read_bytes(file)?;
    // A private key must not reach a header.
    if serde_json::from_slice::<verdict_admin::KeyFile>(&bytes).is_ok() {
        return Err(Failure::new(format!(
            "{} is an operator's key file, not an API key: use it with `verdict admin`, and \
             without --url",
            file.display()
        )));
    }
    String::from_utf8(bytes)
        .map(|text| text.trim().to_owned())
        .map_err(|_| Failure::new(format!("{} holds no key", file.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_wins_over_the_key_of_the_environment() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "viewer\n").unwrap();

        let key = Some(file.path().to_owned());
        let target = Target { url: None, key, api_key: Some("operator".to_owned()), ca: None };
        assert_eq!(target.named_key().unwrap().as_deref(), Some("viewer"));
    }

    #[test]
    fn the_node_of_a_folder_is_found() {
        let folder = tempfile::tempdir().unwrap();
        assert!(find_node(folder.path()).unwrap().is_none());
        let cluster = folder.path().join("verdict-cluster");
        std::fs::create_dir(&cluster).unwrap();
        let text = r#"{"nodes":[{"http":"https://127.0.0.1:7710"}],"api_key":"k","ca":"ca.pem"}"#;
        std::fs::write(cluster.join("cluster.json"), text).unwrap();
        let found = find_node(folder.path()).unwrap().unwrap();
        assert_eq!((found.url.as_str(), found.key.as_str()), ("https://127.0.0.1:7710", "k"));
        let dev = folder.path().join("verdict-dev");
        std::fs::create_dir(&dev).unwrap();
        std::fs::write(dev.join("api-key"), "vk_1\n").unwrap();
        let found = find_node(folder.path()).unwrap().unwrap();
        assert_eq!((found.url.as_str(), found.key.as_str()), (DEV_URL, "vk_1"));
    }
}
