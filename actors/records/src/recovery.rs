//! Backups, and new clusters from a backup or from the only surviving node.
//!
//! A backup is a tar stream: `backup.json` (a list of the contents, with hashes), `state`
//! (a snapshot of the log, with checkpoints and the key of units), `audit/NAME`, and `blobs/HASH/...`
//! (the model folders that the state refers to). It is sent while it is packed, and read back file by
//! file. Only a backup in the store has journals and rows. Restore and recovery create a new cluster
//! with its own certificate authority, so that it rejects returning nodes of the old cluster.

mod journals;
mod rows;
mod survivor;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use verdict_blobs::{BlobStore, FolderWriter};
use verdict_cluster::membership::provided_certificates::ProvidedCertificatePaths;
use verdict_cluster::{archive, drill};
use verdict_config::error_messages::{plain_io_error, plain_json_error_at};
use verdict_config::settings::Settings;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::peers::{CertificateAuthority, NodeKey, StoredIdentity};
use verdict_consensus::{
    BackupInfo, Change, Checkpoints, FolderIdentity, Log, NodeAttributes, read_backup,
    restore_backup, rollouts,
};
use verdict_journal::{JournalId, files, note_lost_events};
use verdict_store::Store;
use verdict_supervision::clock::now;
use verdict_supervision::spawn;

use crate::Records;
use crate::backups::ownership::Ownership;
use crate::backups::places::{Places, Step};
use crate::backups::succession::require_no_shared_services;
use crate::losses::ledger::{Ledger, OldMember};

pub use journals::TakenJournal;
pub use rows::{ExperimentRows, RowsReport};
pub use survivor::{Recovered, recover, recover_journal};

/// Maximum size of `backup.json` in bytes.
const INFO_BYTES_MAX: u64 = 1 << 20;

fn error_message(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Contents of `backup.json`.
#[derive(serde::Serialize)]
struct Contents<'own> {
    #[serde(flatten)]
    info: &'own BackupInfo,
    /// Hashes of the model folders in the backup. A missing one shows that the backup was cut off.
    models: &'own [String],
}

/// A backup that is ready to be sent.
pub struct PreparedBackup {
    /// Description of the backup.
    pub info: BackupInfo,
    pub(crate) state: File,
    pub(crate) audit: Vec<(String, PathBuf)>,
    pub(crate) hashes: Vec<String>,
    pub(crate) store: BlobStore,
}

impl Records {
    /// Writes the backup's state to a file in the state folder, and fetches missing model folders.
    /// The file's name is removed at once, so that nothing is left behind.
    ///
    /// # Errors
    /// A description of the error: the disk, a model folder that no node has, or a stopped log.
    pub async fn prepare_backup(
        &self,
        data_dir: &Path,
        store: &BlobStore,
    ) -> Result<PreparedBackup, String> {
        let folder = data_dir.join("backup");
        std::fs::create_dir_all(&folder).map_err(error_message)?;
        let path = folder.join(format!("{}.state", ulid::Ulid::generate()));
        let info = self.log().backup(&path).await.map_err(error_message)?;
        let (hashes, store) = (model_hashes(&self.log().catalogue()), store.clone());
        let audit = verdict_cluster::audit::backup_files(self, &info).await.map_err(error_message);
        let opening = spawn::blocking("recovery", move || {
            let opened = File::open(&path).map_err(error_message);
            std::fs::remove_file(&path).map_err(error_message)?;
            for hash in &hashes {
                let here = store.list_or_fetch(hash);
                here.map_err(|error| format!("model {hash}: {error}"))?;
            }
            Ok::<_, String>(PreparedBackup { info, state: opened?, audit: audit?, hashes, store })
        });
        opening.await.map_err(error_message)?
    }
}

impl PreparedBackup {
    /// Packs the backup file by file. This call blocks.
    ///
    /// # Errors
    /// A read or write error.
    pub fn pack(self, to: impl Write) -> std::io::Result<()> {
        let mut tar = tar::Builder::new(to);
        let contents = Contents { info: &self.info, models: &self.hashes };
        let json = serde_json::to_vec_pretty(&contents)?;
        archive::append(&mut tar, "backup.json", json.len() as u64, &json[..])?;
        archive::append(&mut tar, "state", self.info.bytes, self.state)?;
        for (name, path) in &self.audit {
            archive::append_file(&mut tar, &format!("audit/{name}"), path)?;
        }
        for hash in &self.hashes {
            let files = self.store.list(hash).map_err(std::io::Error::other)?;
            for (path, place) in files {
                archive::append_file(&mut tar, &format!("blobs/{hash}/{path}"), &place)?;
            }
        }
        tar.into_inner()?.flush()
    }
}

/// The state that a backup contains.
#[derive(Debug, serde::Deserialize)]
pub struct BackupSource {
    /// Id of the cluster.
    pub cluster_id: String,
    /// The revision of the catalogue.
    pub revision: u64,
}

/// Reads the description at the beginning of a backup.
///
/// # Errors
/// The file cannot be read, or is not a backup.
pub fn read_backup_source(backup: &Path) -> Result<BackupSource, String> {
    let named = |detail: String| format!("{} is not a backup: {detail}", backup.display());
    let file = File::open(backup).map_err(|error| named(plain_io_error(&error)))?;
    let mut archive = tar::Archive::new(file.take(archive::HEADERS_BYTES_MAX + INFO_BYTES_MAX));
    let entries = archive.entries().map_err(|error| named(plain_io_error(&error)))?;
    let first = entries.into_iter().next().and_then(Result::ok);
    let first = first.ok_or_else(|| named("it is empty".to_owned()))?;
    let mut text = Vec::new();
    let read = first.take(INFO_BYTES_MAX).read_to_end(&mut text);
    read.map_err(|error| named(plain_io_error(&error)))?;
    serde_json::from_slice(&text).map_err(|error| named(plain_json_error_at(&error)))
}

/// Returns the hashes of the model folders that a catalogue refers to.
fn model_hashes(catalogue: &verdict_consensus::Catalogue) -> Vec<String> {
    let models = catalogue.of_kind(ObjectKind::Model).filter_map(|object| {
        let model: serde_json::Value = serde_json::from_slice(&object.body).ok()?;
        model["content_hash"].as_str().map(str::to_owned)
    });
    let mut hashes: Vec<String> = models.collect();
    // A draft from an export can name a folder that this cluster never had.
    let started = catalogue.of_kind(ObjectKind::Rollout).filter(|object| {
        let rollout = rollouts::read(catalogue, object.id.name.as_str());
        rollout.is_some_and(|it| it.is_waiting() || it.live_state().is_some())
    });
    for object in started.chain(catalogue.of_kind(ObjectKind::RolloutUndo)) {
        let embedded = rollouts::embedded_models(object.id.kind, &object.body);
        hashes.extend(embedded.into_iter().map(|model| model.content_hash));
    }
    hashes.sort_unstable();
    hashes.dedup();
    hashes
}

/// What a restored cluster begins with, beside the backup's state.
pub(crate) struct NewCluster {
    /// The journals of the backup. A backup in a file has none.
    pub journals: BTreeSet<JournalId>,
    /// The regions of the restored members, if other regions are left out.
    pub regions: BTreeSet<String>,
    pub has_rows: bool,
    pub is_drill: bool,
    /// Whether the backup's cluster may use the same store.
    pub shares_store: bool,
    /// The restored clusters that were only tests.
    pub ignored: BTreeSet<String>,
    pub restored_at: TimestampMs,
}

impl NewCluster {
    fn from_file(settings: &Settings, is_drill: bool) -> Self {
        // A store that fails may be in use.
        let shares_store = match Store::open(&settings.archive) {
            Ok(store) => store.is_some_and(|store| store.region() != Ok(None)),
            Err(_) => true,
        };
        Self {
            journals: BTreeSet::new(),
            regions: BTreeSet::new(),
            has_rows: false,
            is_drill,
            shares_store,
            ignored: BTreeSet::new(),
            restored_at: now(),
        }
    }

    fn ownership(&self, checkpoints: &Checkpoints, parent: &str) -> Ownership {
        if !self.shares_store {
            return Ownership::default();
        }
        let journals = &Ledger::read(checkpoints).journals | &self.journals;
        let mut own = Ownership::read(checkpoints, parent).restored(self.restored_at, journals);
        own.origin.regions.clone_from(&self.regions);
        own.origin.ignored.clone_from(&self.ignored);
        own
    }
}

/// Reads a complete backup like [`restore`], without keeping the result.
///
/// # Errors
/// Those of [`restore`].
pub fn check_restore(
    backup: &Path,
    settings: &Settings,
    is_drill: bool,
) -> Result<(BackupInfo, RowsReport), String> {
    require_no_state(Path::new(&settings.node.data_dir))?;
    let new = NewCluster::from_file(settings, is_drill);
    unpack_for_trial(backup, |state, info| {
        check_state(state, &info, settings, &new).map(|rows| (info, rows))
    })
}

/// Restores a backup into a temporary folder, and compares all hashes.
///
/// # Errors
/// A description of what is missing or corrupted.
pub fn verify_file(backup: &Path) -> Result<BackupInfo, String> {
    unpack_for_trial(backup, |_, info| Ok(info))
}

fn unpack_for_trial<T>(
    backup: &Path,
    read: impl FnOnce(&Path, BackupInfo) -> Result<T, String>,
) -> Result<T, String> {
    let scratch = std::env::temp_dir().join(format!("verdict-restore-{}", ulid::Ulid::generate()));
    std::fs::create_dir(&scratch).map_err(error_message)?;
    let state = scratch.join("state");
    let result = unpack(backup, &state, &scratch.join("blobs")).and_then(|info| read(&state, info));
    std::fs::remove_dir_all(&scratch).map_err(error_message).and(result)
}

/// Returns what [`begin_cluster`] would, and writes nothing.
pub(crate) fn check_state(
    state: &Path,
    info: &BackupInfo,
    settings: &Settings,
    new: &NewCluster,
) -> Result<RowsReport, String> {
    new_cluster_identity(settings, u64::from(settings.node.id), &info.cluster_id, new.is_drill)?;
    let (catalogue, mut checkpoints) = read_backup(state).map_err(error_message)?;
    Ok(RowsReport::record_restore(&catalogue, &mut checkpoints, new.has_rows, now()))
}

pub(crate) fn require_no_state(data_dir: &Path) -> Result<(), String> {
    if data_dir.join("raft").exists() || data_dir.join("identity/identity.json").exists() {
        return Err(format!("{} has state already: restore into a new folder", data_dir.display()));
    }
    Ok(())
}

/// Creates the state folder for the first node of a new cluster from a backup. Revision, history
/// and request ids are preserved.
///
/// # Errors
/// A description of the error: a folder that already has state, an incomplete backup, or the disk.
pub fn restore(
    backup: &Path,
    settings: &Settings,
    is_drill: bool,
) -> Result<(BackupInfo, RowsReport), String> {
    let data_dir = PathBuf::from(&settings.node.data_dir);
    require_no_state(&data_dir)?;
    // The unpacking reports a file that cannot be read.
    if !is_drill && let Ok(source) = read_backup_source(backup) {
        require_no_shared_services(settings, &source.cluster_id)
            .map_err(|error| error.to_string())?;
    }

    let state = data_dir.join("restore.state");
    let new = NewCluster::from_file(settings, is_drill);
    let restored = unpack(backup, &state, &data_dir.join("blobs")).and_then(|info| {
        let later = find_later_changes(settings, &state, &info).map_err(|error| {
            let advice = "repair it, or restore without archive.url and repeat these changes";
            format!("the store cannot say which keys and holds have changed ({error}): {advice}")
        })?;
        begin_cluster(&state, &info, settings, &new, &later).map(|rows| (info, rows))
    });
    let _ = std::fs::remove_file(&state);
    restored
}

fn find_later_changes(settings: &Settings, state: &Path, info: &BackupInfo) -> Step<Vec<Change>> {
    if settings.archive.url.is_empty() {
        return Ok(Vec::new());
    }
    let places = Places::require(settings)?;
    places.later_changes(&places.owners()?, state, info)
}

/// Creates the log and the identity of a new cluster from the state of a backup.
pub(crate) fn begin_cluster(
    state: &Path,
    info: &BackupInfo,
    settings: &Settings,
    new: &NewCluster,
    later: &[Change],
) -> Result<RowsReport, String> {
    let data_dir = Path::new(&settings.node.data_dir);
    let stored_identity = new_cluster_identity(
        settings,
        u64::from(settings.node.id),
        &info.cluster_id,
        new.is_drill,
    )?;
    let identity = FolderIdentity {
        cluster_id: stored_identity.cluster_id.clone(),
        node_id: stored_identity.node_id,
    };
    let attributes = NodeAttributes {
        region: settings.node.region.clone(),
        zone: settings.node.zone.clone(),
        ..NodeAttributes::default()
    };
    let raft = data_dir.join("raft");
    let mut rows = RowsReport::default();
    let mut ownership_written = Ok(());
    restore_backup(state, &raft, &identity, attributes, later, |catalogue, checkpoints| {
        rows = RowsReport::record_restore(catalogue, checkpoints, new.has_rows, now());
        ownership_written = new.ownership(checkpoints, &info.cluster_id).write(checkpoints);

        let has_journal = !new.journals.is_empty();
        let describe = |&node: &u64| OldMember { node, has_journal, whole_until: None };
        let members: Vec<OldMember> = info.members.iter().map(describe).collect();
        let cause = "`restore` began a new cluster from a backup";
        Ledger::note_new_cluster(checkpoints, &info.cluster_id, &members, cause, now());
    })
    .map_err(error_message)?;
    ownership_written?;
    record_restore_time(&raft, info.revision)?;
    // Every backup lacks the events after it. The folder comes first, because it is new, not lost.
    let journal = data_dir.join("journal");
    let noted = files::make_folder(&journal).and_then(|()| note_lost_events(&journal));
    noted.map_err(error_message)?;
    stored_identity.save(&data_dir.join("identity")).map_err(error_message)?;
    Ok(rows)
}

/// Error message for a file that is no archive or is cut off.
const NO_BACKUP: &str =
    "it is no backup, or only a part of one: name a whole file that `verdict backup` wrote";

/// Error message for a backup that cannot be read.
struct Unreadable(String);

impl From<std::io::Error> for Unreadable {
    fn from(error: std::io::Error) -> Self {
        use std::io::ErrorKind::{InvalidData, Other, UnexpectedEof};
        // The tar library would describe the unexpected bytes of the header.
        if matches!(error.kind(), InvalidData | Other | UnexpectedEof) {
            return Self(NO_BACKUP.to_owned());
        }
        Self(plain_io_error(&error))
    }
}

fn unpack(backup: &Path, state: &Path, blobs: &Path) -> Result<BackupInfo, String> {
    let named = |detail: String| format!("{} cannot be read: {detail}", backup.display());
    let file = File::open(backup).map_err(|error| named(plain_io_error(&error)))?;
    let store = BlobStore::open(blobs).map_err(error_message)?;
    let mut unpacking = Unpacking { store, state, listing: None, info: None, folder: None };
    let file = BufReader::new(file);
    archive::each_file(file, |path, content| unpacking.take(path, content).map_err(Unreadable))
        .map_err(|Unreadable(detail)| named(detail))?;
    unpacking.finish().map_err(named)
}

/// State while a backup is being unpacked.
struct Unpacking<'own> {
    store: BlobStore,
    state: &'own Path,
    listing: Option<Vec<u8>>,
    info: Option<BackupInfo>,
    folder: Option<(String, FolderWriter)>,
}

impl Unpacking<'_> {
    fn take(&mut self, path: &str, content: &mut dyn Read) -> Result<(), String> {
        if path == "backup.json" {
            let mut json = Vec::new();
            content.take(INFO_BYTES_MAX).read_to_end(&mut json).map_err(error_message)?;
            self.listing = Some(json);
        } else if path == "state" {
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(self.state)
                .map_err(error_message)?;
            std::io::copy(content, &mut file)
                .and_then(|_| file.sync_all())
                .map_err(error_message)?;
            self.info = Some(verdict_consensus::check_backup(self.state).map_err(error_message)?);
        } else if let Some(name) = path.strip_prefix("audit/") {
            let folder = self.state.parent().unwrap_or(self.state);
            verdict_cluster::audit::restore_file(folder, name, content).map_err(error_message)?;
        } else if let Some((hash, inner)) =
            path.strip_prefix("blobs/").and_then(|rest| rest.split_once('/'))
        {
            if self.folder.as_ref().is_none_or(|(open, _)| open != hash) {
                self.keep()?;
                self.folder = Some((hash.to_owned(), self.store.writer().map_err(error_message)?));
            }
            if let Some((_, writer)) = &mut self.folder {
                writer.add(inner, content).map_err(error_message)?;
            }
        } else {
            return Err(format!("{path:?} does not belong into a backup"));
        }
        Ok(())
    }

    fn keep(&mut self) -> Result<(), String> {
        let Some((hash, writer)) = self.folder.take() else { return Ok(()) };
        let staged = writer.finish().map_err(error_message)?;
        if staged.hash == hash {
            return Ok(());
        }
        Err(format!("model folder {hash} is not whole"))
    }

    fn finish(mut self) -> Result<BackupInfo, String> {
        self.keep()?;
        let info = self.info.ok_or("the backup has no state: it was cut off")?;
        let listing = self.listing.ok_or("the backup does not say what it holds")?;
        let mut listing: serde_json::Value =
            serde_json::from_slice(&listing).map_err(error_message)?;
        // Older backups do not list their models.
        let models = listing.as_object_mut().and_then(|listing| listing.remove("models"));
        if listing != serde_json::to_value(&info).map_err(error_message)? {
            return Err("the backup's state is not what the backup says".to_owned());
        }
        let models = models.as_ref().and_then(|models| models.as_array());
        for hash in models.into_iter().flatten().filter_map(|hash| hash.as_str()) {
            if !self.store.contains(hash) {
                return Err(format!("model folder {hash} is missing: the backup was cut off"));
            }
        }
        Ok(info)
    }
}

/// Creates an identity for a new cluster; the caller creates the log's folder. If the operator
/// provides the certificate, it must name a new cluster, not the previous one.
fn new_cluster_identity(
    settings: &Settings,
    node_id: u64,
    before: &str,
    is_drill: bool,
) -> Result<StoredIdentity, String> {
    let now = now();
    let prefix = if is_drill { drill::ID_PREFIX } else { "" };
    let cluster_id = match ProvidedCertificatePaths::from_settings(&settings.cluster) {
        None => format!("{prefix}{}", ulid::Ulid::generate()).to_lowercase(),
        Some(files) => files
            .load(now)
            .and_then(|provided| provided.cluster_id_for(node_id))
            .map_err(error_message)?,
    };
    if drill::is_drill(&cluster_id) != is_drill {
        return Err(format!(
            "cluster.tls_certificate names {cluster_id}: the name of a drill must begin with {}, and \
             that of any other cluster must not",
            drill::ID_PREFIX
        ));
    }
    if cluster_id == before {
        return Err(format!(
            "cluster.tls_certificate names {before}, the cluster of before: give one for another \
             name, so that its nodes are turned away"
        ));
    }
    let authority = CertificateAuthority::generate(&cluster_id, now).map_err(error_message)?;
    let key = NodeKey::generate().map_err(error_message)?;
    let certificate = authority.issue(node_id, &key.public(), now).map_err(error_message)?;
    Ok(StoredIdentity {
        complete: true,
        ..StoredIdentity::first(node_id, &key, certificate, &authority)
    })
}

fn no_state_message(data_dir: &Path) -> String {
    format!(
        "{} has no state of a node: name the settings file of a node that ran (its node.data_dir is the \
         state folder)",
        data_dir.display()
    )
}

/// Records the current time in the restored log. The restored state may be months old, and without
/// the record the new node, as the only voter, would doubt its clock.
fn record_restore_time(raft: &Path, revision: u64) -> Result<(), String> {
    verdict_consensus::write_last_time(raft, now(), revision).map_err(error_message)
}

/// Sets the leader that this stopped node follows at its next start.
///
/// # Errors
/// A description of the error: the node is running, the folder has no state, or the disk.
pub fn trust_leader(settings: &Settings, leader: u64) -> Result<(), String> {
    let data_dir = Path::new(&settings.node.data_dir);
    let raft = data_dir.join("raft");
    if !raft.exists() {
        return Err(no_state_message(data_dir));
    }
    verdict_consensus::trust_leader(&raft, leader).map_err(error_message)
}

/// Handles the folders of a previous recovery that was interrupted. If it had already moved the old
/// log folder away, the complete new one takes its place. Otherwise the new one may be incomplete,
/// and is removed.
fn clean_up_interrupted_recovery(raft: &Path, recovered: &Path) -> std::io::Result<()> {
    if !recovered.exists() {
        Ok(())
    } else if raft.exists() {
        std::fs::remove_dir_all(recovered)
    } else {
        std::fs::rename(recovered, raft)
    }
}

#[cfg(test)]
mod tests;
