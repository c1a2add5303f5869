//! The commands `backup`, `restore` and `recover`.

mod store;

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use verdict_consensus::BackupInfo;
use verdict_disk::{Access, PendingFile};

use super::client::{Client, WrittenFile};
use super::{CommandResult, EXIT_OK, Failure};
use crate::output::{GOOD, Output, WARN};
use verdict_records::backups::succession::writes_to_services;
use verdict_records::recovery::{self, BackupSource, Recovered, RowsReport, TakenJournal};

/// The text below the options of `recover`.
pub const RECOVER_HELP: &str =
    "The node must not run. What the others had acknowledged and this node \
never got is lost. Journals that the node lacks come from the backups in the store. The old folder stays beside the new one; the other nodes must join again, with \
empty folders.

Example: verdict recover --config node.toml --accept-loss
         verdict recover --config node.toml --journal 5f0c1a9be3d20002
         verdict recover --config node.toml --trust-leader 4";

/// The text below the options of `backup`.
pub const BACKUP_HELP: &str = "Without FILE, the cluster writes everything to the store of its \
setting archive.url. A FILE has the state and the models only. --verify exits with 3 for a fault.

Example: verdict backup
         verdict backup --verify
         verdict backup --adopt
         verdict backup verdict-2026-11-24.tar";

/// The text below the options of `restore`.
pub const RESTORE_HELP: &str =
    "The new cluster leaves the old one's backups and archive alone. If \
the old cluster is lost for good, run `verdict backup --adopt` in the new one.

Example: verdict restore --config node.toml
         verdict restore --config spare.toml --drill";

const AFTER_DRILL: &str = "The cluster is a drill: it only reads the store, and its webhooks, sources and Valkey are off.";
const AFTER_RESTORE: &str = "The cluster leaves the old one's backups and archive alone, so parquet/ \
gets none of its rows. If the old cluster is lost for good, run `verdict backup --adopt`.";
const UNCHECKED_SERVICES: &str = "without a store, a restore cannot detect that the old cluster \
runs. If it does, restore with --drill, or both use the same webhooks and Valkey";

/// The note about a backup in a file.
const FILE_LACKS: &str = "A backup in a file has no records, outcomes, windows or rows of \
experiments. `verdict backup` without a file writes them to the store of archive.url.";

/// Arguments of `backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// File to write. With --verify: the file to read, or the id of a backup in the store.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Restore the newest backup into a scratch folder, read it, and compare it with its manifest.
    #[arg(long)]
    verify: bool,
    /// List the backups in the store.
    #[arg(long, conflicts_with_all = ["file", "verify"])]
    list: bool,
    /// Take over the backups and the archive of a stopped cluster; default: of those that this one was
    /// restored from.
    #[arg(long, value_name = "CLUSTER", conflicts_with_all = ["file", "verify", "list"])]
    adopt: Option<Option<String>>,
    /// With --adopt: confirm that a cluster which ran beside this one has stopped for good.
    #[arg(long, requires = "adopt")]
    force: bool,
    /// Verify on this machine, in the store of these settings of a node.
    #[arg(long, value_name = "FILE", requires = "verify")]
    config: Option<PathBuf>,
}

/// Arguments of `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file, or the id of a backup in the store of the settings; default: its newest backup.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Settings of the first node of the new cluster.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Only read the backup and show what would be restored.
    #[arg(long)]
    dry_run: bool,
    /// Also restore the records of flows that are limited to other regions than this node's.
    #[arg(long)]
    outside_regions: bool,
    /// Go on without the files of journals that the store has lost. The new cluster names each loss.
    #[arg(long)]
    accept_loss: bool,
    /// Rehearse: the new cluster only reads the store, and has no webhooks, sources or Valkey.
    #[arg(long)]
    drill: bool,
    /// Also take the parts in another region's store, which these settings name. Repeat it for each.
    #[arg(long, value_name = "FILE")]
    with_store: Vec<PathBuf>,
    /// Leave out the erasures of a restored cluster that was only a test. Repeat it for each.
    #[arg(long, value_name = "CLUSTER")]
    ignore_cluster: Vec<String>,
}

impl RestoreArgs {
    /// Returns what the new cluster does with the store and the services of the old one.
    const fn consequences(&self) -> &'static str {
        if self.drill { AFTER_DRILL } else { AFTER_RESTORE }
    }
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
    /// Take no journals from the backups, for a store that cannot be reached.
    #[arg(long, requires = "accept_loss")]
    without_store: bool,
    /// Only add this journal from the backups to the node, instead of creating a new cluster. For one
    /// that `verdict admin losses` names as lost in whole.
    #[arg(long, value_name = "ID", conflicts_with_all = ["accept_loss", "trust_leader"])]
    journal: Option<String>,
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

/// Makes, lists or verifies backups.
pub fn backup(
    arguments: &BackupArgs,
    connect: impl FnOnce() -> Result<Box<dyn Client>, Failure>,
    output: &Output,
) -> CommandResult {
    let is_file = arguments.file.is_some() && store::backup_id(arguments.file.as_deref()).is_none();
    if arguments.verify && (is_file || arguments.config.is_some()) {
        return store::verify_here(arguments, output);
    }

    let mut connection = connect()?;
    let client = &mut *connection;
    let Some(path) = arguments.file.as_ref().filter(|_| !arguments.verify) else {
        return store::backup(arguments, client, output);
    };
    let status = client.status()?.read()?;
    if let Some(warning) = stale_backup_warning(&status) {
        output.warn(warning);
    }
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
        output.print(FILE_LACKS);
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
    drill: bool,
    warnings: &'a [String],
}

/// Creates a new cluster from a backup.
pub fn restore(arguments: &RestoreArgs, output: &Output) -> CommandResult {
    let file = arguments.file.as_deref();
    let Some(file) = file.filter(|_| store::backup_id(file).is_none()) else {
        return store::restore(arguments, output);
    };
    let settings = crate::settings::load_file(&arguments.config, &[])?;
    if !arguments.with_store.is_empty() || !arguments.ignore_cluster.is_empty() {
        return Err(Failure::new(
            "--with-store and --ignore-cluster need a backup in the store: leave out the file",
        ));
    }

    let drill = arguments.drill;
    let is_unchecked = !drill && settings.archive.url.is_empty() && writes_to_services(&settings);
    let services = is_unchecked.then(|| UNCHECKED_SERVICES.to_owned());
    let warnings = services.as_slice();
    if arguments.dry_run {
        let (info, rows) = recovery::check_restore(file, &settings, drill).map_err(Failure::new)?;
        if output.is_json() {
            output.json(&RestorePlan { info: &info, rows: &rows, dry_run: true, drill, warnings });
        } else {
            output.print(format!(
                "Would restore revision {} of cluster {} into {}, as a new cluster.",
                info.revision, info.cluster_id, settings.node.data_dir,
            ));
            output.print(rows.to_string());
        }
        if let Some(warning) = &services {
            output.warn(warning);
        }
        return Ok(EXIT_OK);
    }
    let (info, rows) = recovery::restore(file, &settings, drill).map_err(Failure::new)?;
    if output.is_json() {
        output.json(&RestorePlan { info: &info, rows: &rows, dry_run: false, drill, warnings });
    } else {
        output.print(format!(
            "{} revision {} of cluster {} as a new cluster: start the node, then let others join",
            output.styled(GOOD, "Restored"),
            info.revision,
            info.cluster_id,
        ));
        output.print(rows.to_string());
        if drill || !settings.archive.url.is_empty() {
            output.print(arguments.consequences());
        }
    }
    if let Some(warning) = &services {
        output.warn(warning);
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
    if let Some(id) = &arguments.journal {
        let taken = recovery::recover_journal(&settings, id).map_err(Failure::new)?;
        if output.is_json() {
            output.json(&taken);
        } else {
            show_journal(&taken, output);
        }
        return Ok(EXIT_OK);
    }
    if !arguments.accept_loss {
        let text = "changes that only the lost nodes had will be gone, and every other node must join \
                    again: say --accept-loss if that is what you want";
        return Err(Failure::new(text));
    }
    let recovered = recovery::recover(&settings, !arguments.without_store).map_err(Failure::new)?;
    if output.is_json() {
        output.json(&recovered);
        return Ok(EXIT_OK);
    }
    let Recovered { report, rows, before, journals } = recovered;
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
    journals.iter().for_each(|taken| show_journal(taken, output));
    output.print("Once the node runs, `verdict admin losses` names the records that are lost.");
    Ok(EXIT_OK)
}

fn show_journal(taken: &TakenJournal, output: &Output) {
    let TakenJournal { journal, node_id, backup, at, records, left_out, newer_fault } = taken;
    if let Some(fault) = newer_fault {
        output.warn(format!("the journal {journal} comes from an older backup: {fault}"));
    }
    match left_out {
        Some(reason) => output.warn(format!(
            "the journal {journal} stays in the store, because {reason}: add it to a node there with \
             `verdict recover --journal {journal}`"
        )),
        None => output.print(format!(
            "Took the journal {journal} of node {node_id} from backup {backup} of {at}: {records} records."
        )),
    }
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
