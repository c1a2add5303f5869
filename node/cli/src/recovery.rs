//! The commands `backup`, `restore` and `recover`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use verdict_admin::Request;
use verdict_consensus::{BackupInfo, SurvivorReport};
use verdict_disk::{Access, PendingFile};

use super::client::{Client, WrittenFile};
use super::{CommandResult, EXIT_OK, Failure};
use crate::output::{GOOD, Output, WARN};
use verdict_cluster::recovery::{self, BackupSource, RowsReport};

/// The text below the options of `recover`.
pub const RECOVER_HELP: &str =
    "The node must not run. What the others had acknowledged and this node \
never got is lost. The old folder stays beside the new one; the other nodes must join again, with \
empty folders.

Example: verdict recover --config node.toml --accept-loss
         verdict recover --config node.toml --trust-leader 4";

/// Arguments of `backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// File to write.
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

/// Arguments of `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Settings of the first node of the new cluster.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Only read the backup and show what would be restored.
    #[arg(long)]
    dry_run: bool,
}

/// Arguments of `recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Settings of the surviving node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Confirm the loss of data.
    #[arg(long)]
    accept_loss: bool,
    /// Follow this node as the leader from the next start on, instead of creating a new cluster.
    /// For a node that was away while all voters it knows were replaced.
    #[arg(long, value_name = "NODE", conflicts_with = "accept_loss")]
    trust_leader: Option<u64>,
}

/// Returns a warning if a node's status shows that it is cut off from its cluster. Its backup may
/// lack changes that the other nodes have.
fn stale_backup_warning(status: &NodeStatus) -> Option<String> {
    status.stale.then(|| {
        format!(
            "the node is cut off from its cluster, and its backup ends at revision {}: make the \
             backup from another node if one can be reached",
            status.revision,
        )
    })
}

/// The part of a node's status that concerns a backup.
#[derive(Deserialize)]
struct NodeStatus {
    revision: u64,
    stale: bool,
}

/// A written backup.
#[derive(Serialize)]
struct WrittenBackup<'a> {
    file: &'a Path,
    bytes: u64,
    sha256: &'a str,
    revision: u64,
    cluster_id: &'a str,
}

/// Downloads a backup.
pub fn backup(arguments: &BackupArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let status = client.call(&Request::Status {})?.read()?;
    if let Some(warning) = stale_backup_warning(&status) {
        output.warn(warning);
    }
    let path = &arguments.file;
    let mut name = path.clone().into_os_string();
    name.push(".partial");
    let partial = PathBuf::from(name);
    let failed = |error: std::io::Error| Failure::new(super::data::unwritable(path, &error));
    // A backup holds the secret key for hashes of units.
    let (pending, file) = PendingFile::create(&partial, Access::Owner).map_err(failed)?;
    let WrittenFile { bytes, sha256 } = client.download_backup(file, output)?;
    let BackupSource { revision, cluster_id } =
        recovery::read_backup_source(&partial).map_err(Failure::new)?;
    pending.rename(path).map_err(failed)?;
    if output.is_json() {
        let (sha256, cluster_id) = (&sha256, &cluster_id);
        output.json(&WrittenBackup { file: path, bytes, sha256, revision, cluster_id });
    } else {
        output.print(format!(
            "{} {}: revision {revision}, {bytes} bytes, sha256 {sha256}",
            output.styled(GOOD, "Wrote"),
            path.display(),
        ));
    }
    Ok(EXIT_OK)
}

/// The effect that a restoration has, or would have.
#[derive(Serialize)]
struct RestorePlan<'a> {
    #[serde(flatten)]
    info: &'a BackupInfo,
    rows: &'a RowsReport,
    dry_run: bool,
}

/// Creates a new cluster from a backup.
pub fn restore(arguments: &RestoreArgs, output: &Output) -> CommandResult {
    let settings = crate::settings::load_file(&arguments.config, &[])?;
    if arguments.dry_run {
        let (info, rows) =
            recovery::check_restore(&arguments.file, &settings).map_err(Failure::new)?;
        if output.is_json() {
            output.json(&RestorePlan { info: &info, rows: &rows, dry_run: true });
        } else {
            output.print(format!(
                "Would restore revision {} of cluster {} into {}, as a new cluster.",
                info.revision, info.cluster_id, settings.node.data_dir,
            ));
            output.print(rows.to_string());
        }
        return Ok(EXIT_OK);
    }
    let (info, rows) = recovery::restore(&arguments.file, &settings).map_err(Failure::new)?;
    if output.is_json() {
        output.json(&RestorePlan { info: &info, rows: &rows, dry_run: false });
    } else {
        output.print(format!(
            "{} revision {} of cluster {} as a new cluster: start the node, then let others join",
            output.styled(GOOD, "Restored"),
            info.revision,
            info.cluster_id,
        ));
        output.print(rows.to_string());
    }
    Ok(EXIT_OK)
}

/// Creates a new cluster from one node's state.
pub fn recover(arguments: &RecoverArgs, output: &Output) -> CommandResult {
    /// The leader that the node follows.
    #[derive(Serialize)]
    struct TrustedLeader {
        trusted_leader: u64,
    }
    /// The new cluster, and the folder of the old one.
    #[derive(Serialize)]
    struct Recovered<'a> {
        report: &'a SurvivorReport,
        rows: &'a RowsReport,
        before: &'a Path,
    }
    let settings = crate::settings::load_file(&arguments.config, &[])?;
    if let Some(leader) = arguments.trust_leader {
        recovery::trust_leader(&settings, leader).map_err(Failure::new)?;
        if output.is_json() {
            output.json(&TrustedLeader { trusted_leader: leader });
        } else {
            let done = output.styled(WARN, "Named");
            output.print(format!(
                "{done} node {leader}: this node follows it from its next start on"
            ));
        }
        return Ok(EXIT_OK);
    }
    if !arguments.accept_loss {
        let text = "changes that only the lost nodes had will be gone, and every other node must join \
                    again: say --accept-loss if that is what you want";
        return Err(Failure::new(text));
    }
    let (report, rows, before) = recovery::recover(&settings).map_err(Failure::new)?;
    if output.is_json() {
        output.json(&Recovered { report: &report, rows: &rows, before: &before });
        return Ok(EXIT_OK);
    }
    output.print(format!(
        "{} at revision {}. Left behind: {} nodes. {} entries were not known to be committed and \
         are kept. The folder of before: {}",
        output.styled(WARN, "A new cluster begins"),
        report.revision,
        report.left_behind.len(),
        report.uncertain_entries,
        before.display(),
    ));
    output.print(rows.to_string());
    Ok(EXIT_OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_of_a_node_that_is_cut_off_gets_a_warning() {
        let warning = stale_backup_warning(&NodeStatus { revision: 36, stale: true });
        assert!(warning.is_some_and(|warning| warning.contains("revision 36")));
        assert_eq!(stale_backup_warning(&NodeStatus { revision: 36, stale: false }), None);
    }
}
