//! The file `cluster.json`, which describes a local cluster to other programs.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::{Failure, data};

/// Description of a cluster, stored as `cluster.json` in its folder.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterDescription {
    /// The nodes.
    pub nodes: Vec<NodeDescription>,
    /// An API key with the role operator.
    pub api_key: Option<String>,
    /// Key file of the operator.
    #[serde(default)]
    pub operator_key: Option<PathBuf>,
    /// Certificate of the certificate authority that signed the nodes' certificates.
    pub ca: Option<PathBuf>,
    /// Name of the topology.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<String>,
    /// Process id of the links between the regions, while they run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links_pid: Option<u32>,
    /// Members that other programs added.
    #[serde(flatten)]
    pub others: Map<String, Json>,
}

/// A node of a cluster in its description.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeDescription {
    /// Id of the node.
    #[serde(default)]
    pub id: u16,
    /// URL of the HTTP port.
    #[serde(default)]
    pub http: String,
    /// Address for other nodes.
    pub peer: Option<String>,
    /// Address for operators.
    pub admin: Option<String>,
    /// Process id; absent if the node is stopped.
    pub pid: Option<u32>,
    /// The node's folder.
    pub dir: Option<PathBuf>,
    /// Its region.
    pub region: Option<String>,
    /// Its zone.
    pub zone: Option<String>,
    /// Whether it votes.
    pub voter: Option<bool>,
    /// Fields that other programs added.
    #[serde(flatten)]
    pub others: Map<String, Json>,
}

/// Reads the description of the cluster in a folder, if there is one.
///
/// # Errors
/// The file cannot be read.
pub fn read_description(dir: &Path) -> Result<Option<ClusterDescription>, Failure> {
    let file = dir.join("cluster.json");
    if !file.is_file() {
        return Ok(None);
    }
    let parsed = serde_json::from_slice(&data::read_bytes(&file)?);
    parsed.map(Some).map_err(|error| {
        Failure::new(format!("{}: {}", file.display(), crate::error_text::json(&error)))
    })
}

/// Writes `cluster.json`. Only the owner can read it, because it contains the API key.
pub fn write(dir: &Path, cluster: &ClusterDescription) -> Result<(), Failure> {
    use std::os::unix::fs::PermissionsExt;
    let file = dir.join("cluster.json");
    let text = serde_json::to_vec_pretty(cluster).map_err(anyhow::Error::from)?;
    data::write_bytes(&file, &text)?;
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600))
        .map_err(|error| anyhow::Error::from(error).into())
}
