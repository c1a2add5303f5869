//! The command `verdict admin version`.

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;
use verdict_admin::Request;
use verdict_api::{ClusterStatus, NodeStatus};
use verdict_config::ObjectKind;
use verdict_config::definition::VERSION_HOLD_NAME;

use super::changes::{self, WriteArgs};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure};

/// Arguments of `version`.
#[derive(Debug, Args)]
pub struct VersionArgs {
    #[command(subcommand)]
    command: Option<VersionCommand>,
}

/// Commands for the cluster's version.
#[derive(Debug, Subcommand)]
enum VersionCommand {
    /// Keep the cluster's version, so that an upgrade can be taken back node by node.
    #[command(after_help = "Example: verdict admin version hold --why \"upgrade of Tuesday\"")]
    Hold(WriteArgs),
    /// Let the cluster's version rise once every member runs a newer program. Older programs cannot
    /// join after that.
    #[command(after_help = "Example: verdict admin version release --why \"the upgrade is good\"")]
    Release(WriteArgs),
}

/// The cluster's version as JSON.
#[derive(Serialize)]
struct ClusterVersion {
    version: u16,
    held_version: Option<u16>,
}

/// Shows the cluster's version, or holds or releases it.
pub fn run(arguments: &VersionArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let (kind, name) = (ObjectKind::Member, VERSION_HOLD_NAME);
    match &arguments.command {
        None => {
            let ClusterStatus { version, held_version, .. } = cluster(client)?;
            if output.is_json() {
                output.json(&ClusterVersion { version, held_version });
            } else {
                output.print(describe(version, held_version));
            }
            Ok(EXIT_OK)
        }
        Some(VersionCommand::Hold(write)) => {
            let version = cluster(client)?.version;
            let hold = changes::put(kind, name, None, json!({ "version": version }));
            changes::propose(client, vec![hold], write, "hold the cluster's version", output)
        }
        Some(VersionCommand::Release(write)) => {
            let release = changes::delete(kind, name, None);
            changes::propose(client, vec![release], write, "release the cluster's version", output)
        }
    }
}

pub(super) fn cluster(client: &mut dyn Client) -> Result<ClusterStatus, Failure> {
    let status: NodeStatus = client.call(&Request::Status {})?.read()?;
    status.cluster.ok_or_else(|| Failure::new("the node has no cluster".to_owned()))
}

fn describe(version: u16, held: Option<u16>) -> String {
    match held {
        Some(held) => format!(
            "Cluster version {version}, held at {held}: `verdict admin version release` lets it rise."
        ),
        None => {
            format!("Cluster version {version}. It rises once every member runs a newer program.")
        }
    }
}
