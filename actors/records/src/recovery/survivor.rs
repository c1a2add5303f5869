//! A new cluster from the only surviving node, with the journals that only the store still has.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Serialize;
use verdict_blobs::BlobStore;
use verdict_cluster::drill::is_drill;
use verdict_config::settings::Settings;
use verdict_consensus::peers::StoredIdentity;
use verdict_consensus::{Catalogue, Checkpoints, RaftLogOptions, SurvivorReport, recover_survivor};
use verdict_journal::{JournalId, files, note_lost_events};
use verdict_supervision::clock::now;

use super::journals::{JournalStore, TakenJournal, journals_on_disk};
use super::{
    RowsReport, clean_up_interrupted_recovery, error_message, new_cluster_identity,
    no_state_message, record_restore_time,
};
use crate::backups::ownership::Ownership;
use crate::backups::places::{NO_STORE, Step};
use crate::losses::ledger::{Ledger, OldMember};

/// The new cluster, and the folder of the old one.
#[derive(Debug, Serialize)]
pub struct Recovered {
    /// The state.
    pub report: SurvivorReport,
    /// The rows of experiments.
    pub rows: RowsReport,
    /// The log folder of the old cluster.
    pub before: PathBuf,
    /// The journals that come from backups.
    pub journals: Vec<TakenJournal>,
}

/// Creates a new cluster from this node's state when all other nodes are permanently lost. The old
/// log folder is kept next to the new one. With `uses_store` it adds the journals that the node lacks.
///
/// # Errors
/// A description of the error: the node is running, the state is corrupted, the store, or the disk.
pub fn recover(settings: &Settings, uses_store: bool) -> Result<Recovered, String> {
    let data_dir = PathBuf::from(&settings.node.data_dir);
    let (identity_dir, raft) = (data_dir.join("identity"), data_dir.join("raft"));
    let stored_identity = StoredIdentity::load(&identity_dir).map_err(error_message)?;
    let stored_identity = stored_identity.ok_or_else(|| no_state_message(&data_dir))?;
    let old_id = &stored_identity.cluster_id;
    let next = new_cluster_identity(settings, stored_identity.node_id, old_id, is_drill(old_id))?;
    let recovered = data_dir.join("raft.recovered");
    clean_up_interrupted_recovery(&raft, &recovered).map_err(error_message)?;
    let mut options = RaftLogOptions::new(now);
    let bodies = BlobStore::open(data_dir.join("blobs")).map_err(error_message)?;
    options.blobs = Some(std::sync::Arc::new(bodies));
    let (mut rows, mut journals) = (RowsReport::default(), Ok(Vec::new()));
    let mut ownership_written = Ok(());
    // This runs under the lock of the log, so the node does not.
    let amend = |catalogue: &Catalogue, checkpoints: &mut Checkpoints, lost: &[u64]| {
        let held = verdict_experiment_runs::home::held_shards(&data_dir);
        rows = RowsReport::of_survivor(catalogue, checkpoints, &held);
        let own = Ownership::read(checkpoints, old_id);
        if uses_store {
            let wanted = Ledger::read(checkpoints).journals;
            journals = take_missing(settings, &stored_identity, &own, wanted);
        }
        ownership_written = own.recovered(now()).write(checkpoints);

        let members = describe_members(lost, &data_dir, journals.as_deref().unwrap_or_default());
        let cause = "`recover` began a new cluster without that node";
        Ledger::note_new_cluster(checkpoints, old_id, &members, cause, now());
    };
    let report = recover_survivor(&raft, &recovered, &next.cluster_id, &options, amend);
    let report = report.map_err(error_message)?;
    ownership_written?;
    let journals = journals.map_err(|error| {
        format!(
            "the journals of the lost nodes cannot be read from the store: {error}. No new cluster has \
             begun. Try again, or go on without them with --without-store"
        )
    })?;
    record_restore_time(&recovered, report.revision)?;
    note_lost_events(&data_dir.join("journal")).map_err(error_message)?;
    let before = data_dir.join(format!("raft.before-{}", next.cluster_id));
    std::fs::rename(&raft, &before).map_err(error_message)?;
    std::fs::rename(&recovered, &raft).map_err(error_message)?;
    next.save(&identity_dir).map_err(error_message)?;
    Ok(Recovered { report, rows, before, journals })
}

/// Takes from the store what the node lacks of the journals of a cluster, and of their erasures.
fn take_missing(
    settings: &Settings,
    identity: &StoredIdentity,
    own: &Ownership,
    mut wanted: BTreeSet<JournalId>,
) -> Step<Vec<TakenJournal>> {
    let Some(store) = JournalStore::open(settings, &own.cluster_id)? else { return Ok(Vec::new()) };
    let store = store.with(own);
    store.erase_on_disk(identity.node_id)?;
    // The state of an older program lists no journals.
    wanted.extend(store.journals_of(&identity.cluster_id));
    wanted.into_iter().filter_map(|id| store.take(id).transpose()).collect()
}

fn describe_members(lost: &[u64], data_dir: &Path, taken: &[TakenJournal]) -> Vec<OldMember> {
    let on_disk = journals_on_disk(data_dir);
    let describe = |&node: &u64| {
        let backups = taken.iter().filter(|it| it.node_id == node && it.left_out.is_none());
        OldMember {
            node,
            has_journal: on_disk.iter().any(|id| u64::from(id.node()) == node),
            whole_until: backups.map(|it| it.at).min(),
        }
    };
    lost.iter().map(describe).collect()
}

/// Adds a journal that the cluster has lost to a stopped node, from the newest backup that has it.
///
/// # Errors
/// A description of the error: the node is running or has the journal, no backup has it, the store, or
/// the disk.
pub fn recover_journal(settings: &Settings, id: &str) -> Result<TakenJournal, String> {
    let data_dir = Path::new(&settings.node.data_dir);
    let journal = JournalId::parse(id);
    let advice = "`verdict admin losses` shows the ids of lost journals";
    let journal = journal.ok_or_else(|| format!("{id:?} is not the id of a journal: {advice}"))?;
    if !data_dir.join("journal").exists() {
        return Err(no_state_message(data_dir));
    }
    let _stopped = files::lock_folder(&data_dir.join("journal")).map_err(error_message)?;
    let identity = StoredIdentity::load(&data_dir.join("identity")).map_err(error_message)?;
    let identity = identity.ok_or_else(|| no_state_message(data_dir))?;

    let store = JournalStore::open(settings, &identity.cluster_id);
    let store = store.map_err(error_message)?.ok_or(NO_STORE)?;

    let taken = store.take(journal).map_err(error_message)?;
    let taken =
        taken.ok_or_else(|| format!("no backup has more of {id} than this node: {advice}"))?;
    if let Some(reason) = &taken.left_out {
        return Err(format!("{reason}: name the settings of a node in such a region"));
    }
    Ok(taken)
}
