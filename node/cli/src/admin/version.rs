//! The command `verdict admin version`.

use serde_json::json;
use verdict_api::{ClusterStatus, NodeStatus};

use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure};

/// Shows the cluster's version.
pub fn run(client: &mut dyn Client, output: &Output) -> CommandResult {
    let version = cluster(client)?.version;
    if output.is_json() {
        output.json(&json!({ "version": version }));
    } else {
        output.print(format!("Cluster version {version}."));
    }
    Ok(EXIT_OK)
}

pub(super) fn cluster(client: &mut dyn Client) -> Result<ClusterStatus, Failure> {
    let status: NodeStatus = client.status()?.read()?;
    status.cluster.ok_or_else(|| Failure::new("the node has no cluster".to_owned()))
}
