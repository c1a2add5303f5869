//! The folder of a Raft log, and its creation.
//!
//! ```text
//!   format      version of this layout
//!   lock        held by the process that uses the folder
//!   identity    the node and the cluster it belongs to
//!   trust       the nodes to follow until the log names them; absent once it does
//!   mark        last durable index and vote, outside the store
//!   committed   index of the last committed entry, a hint
//!   store/      the log: sled
//!   snapshots/  states as files
//! ```
//!
//! A folder is created under another name and then renamed, so that it is complete or absent. A
//! missing `format` therefore means corruption, never an interrupted creation.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use openraft::Membership;
use serde::{Deserialize, Serialize};
use verdict_disk::parse_json;
use verdict_disk::state_files::{RAFT_FORMAT, RAFT_IDENTITY};

use super::admission::TrustRoot;
use super::log_store::opening::create_marks;
use super::replicated_state::{ClusterState, ReplicatedState};
use super::snapshot_file;
use super::types::{LogId, NodeAttributes, NodeId, StoredMembership};
use super::wire::LogIdV1;
use crate::catalogue::Catalogue;
use crate::checkpoints::Checkpoints;
use crate::error::LogError;
use crate::migrations::entries::CLUSTER_VERSION;
use crate::state_folder::{Folder, Layout, corruption, io_error, sync_folder};
use crate::unit_key::UnitKey;

/// The layout of the folder.
pub(crate) const RAFT: Layout = Layout { label: "verdict raft", format: RAFT_FORMAT.version };

/// The node and the cluster that a folder belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderIdentity {
    /// The cluster.
    pub cluster_id: String,
    /// The node.
    pub node_id: NodeId,
}

impl FolderIdentity {
    /// Reads the identity of a folder without opening the log. Returns `None` if there is no
    /// folder.
    ///
    /// # Errors
    /// The disk failed, or the folder has no valid identity.
    pub fn read(folder: &Path) -> Result<Option<Self>, LogError> {
        if !folder.exists() {
            return Ok(None);
        }

        match RAFT_IDENTITY.try_read(folder, parse_json)?.intact() {
            Some(identity) => Ok(Some(identity)),
            None => Err(corruption(&RAFT_IDENTITY.path(folder), 0, "the file is missing")),
        }
    }
}

/// The initial state of a new cluster's first voter.
#[derive(Debug, Clone, PartialEq)]
pub struct Seed {
    /// The attributes of the node.
    pub attributes: NodeAttributes,
    /// The catalogue with its history. It keeps its revision.
    pub catalogue: Catalogue,
    /// The index from which the log continues.
    pub log_index: u64,
    /// The id of the next node. It is at least one more than the first node's id.
    pub next_node_id: NodeId,
    /// The cluster version of the catalogue. The first start migrates an older one.
    pub version: u16,
    /// The key of an earlier cluster. Without it, the new cluster draws its own.
    pub unit_key: Option<UnitKey>,
    /// The checkpoints of an earlier cluster.
    pub checkpoints: Checkpoints,
}

impl Seed {
    /// Creates a seed whose log begins at index 0.
    #[must_use]
    pub fn new(attributes: NodeAttributes, catalogue: Catalogue) -> Self {
        Self {
            attributes,
            catalogue,
            log_index: 0,
            next_node_id: 0,
            version: CLUSTER_VERSION,
            unit_key: None,
            checkpoints: Checkpoints::default(),
        }
    }
}

/// The initial state of a new folder.
#[derive(Debug, Clone, PartialEq)]
pub enum FolderStart {
    /// The first voter of a new cluster.
    Bootstrap(Box<Seed>),
    /// A node with an allocated id that waits until the leader adds it.
    Join,
    /// A joining node that follows only these voters until its log names members. The values are
    /// their peer addresses.
    JoinTrusting(BTreeMap<NodeId, String>),
}

/// Creates the folder of a node. The folder must not exist.
///
/// # Errors
/// The error of the operating system, or a catalogue beyond the limit of a snapshot.
pub fn create_raft_folder(
    folder: &Path,
    identity: &FolderIdentity,
    start: FolderStart,
) -> Result<(), LogError> {
    if folder.exists() {
        let source = std::io::Error::from(std::io::ErrorKind::AlreadyExists);
        return Err(io_error(folder, source));
    }
    let mut unfinished = folder.as_os_str().to_owned();
    unfinished.push(".new");
    let unfinished = PathBuf::from(unfinished);
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished).map_err(|source| io_error(&unfinished, source))?;
    }
    let snapshots = unfinished.join("snapshots");
    fs::create_dir_all(&snapshots).map_err(|source| io_error(&snapshots, source))?;
    restrict_to_owner(&unfinished)?;
    let made = Folder::open(&unfinished, RAFT)?;
    RAFT_IDENTITY.write_json(&unfinished, identity)?;
    create_marks(&unfinished)?;
    if let FolderStart::JoinTrusting(voters) = &start {
        TrustRoot { voters: voters.clone(), named: None }.save(&unfinished)?;
    }
    if let FolderStart::Bootstrap(mut seed) = start {
        if seed.unit_key.is_none() {
            seed.unit_key = Some(UnitKey::generate().map_err(|source| io_error(folder, source))?);
        }
        let state = initial_state(identity, *seed);
        let index = state.last_applied.map_or(0, |id| id.index);
        let bytes = snapshot_file::encode(&state)
            .map_err(|error| io_error(&snapshots, std::io::Error::other(error.to_string())))?;
        snapshot_file::write(&snapshots, index, &bytes)?;
        snapshot_file::write_copy(&snapshots, index, &bytes)?;
    }
    made.finish_new()?;
    drop(made);
    fs::rename(&unfinished, folder).map_err(|source| io_error(folder, source))?;
    let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_folder(parent.unwrap_or(Path::new(".")))
}

/// Creates the state of a cluster of one voter, as if it had been committed in term 0.
fn initial_state(identity: &FolderIdentity, seed: Seed) -> ReplicatedState {
    let node_id = identity.node_id;
    let place = LogIdV1 { term: 0, leader_id: node_id, index: seed.log_index };
    let place = LogId::from(place);
    let nodes = BTreeMap::from([(node_id, seed.attributes)]);
    let members = Membership::new(vec![std::collections::BTreeSet::from([node_id])], nodes);
    ReplicatedState {
        last_applied: Some(place),
        members: StoredMembership::new(Some(place), members),
        catalogue: std::sync::Arc::new(seed.catalogue.at_version(seed.version)),
        cluster: ClusterState {
            cluster_id: identity.cluster_id.clone(),
            next_node_id: seed.next_node_id.max(node_id.saturating_add(1)),
            unit_key: seed.unit_key,
            checkpoints: seed.checkpoints,
            ..ClusterState::default()
        },
    }
}

/// Locks a folder and reads its identity.
pub fn open_folder(path: &Path) -> Result<(Folder, FolderIdentity), LogError> {
    if !path.is_dir() {
        return Err(io_error(path, std::io::Error::from(std::io::ErrorKind::NotFound)));
    }
    let folder = Folder::open(path, RAFT)?;
    if folder.is_new {
        return Err(corruption(&path.join("format"), 0, "the file is missing"));
    }
    let identity = FolderIdentity::read(path)?;
    let identity = identity.ok_or_else(|| corruption(path, 0, "it was taken away"))?;
    // Older programs left the folder readable. A volume of another owner must still open.
    if let Err(error) = restrict_to_owner(path) {
        tracing::warn!(%error, "other users may read the log: give its folder the mode 0700");
    }
    Ok((folder, identity))
}

/// Hides a folder from other users, because log and snapshots hold the key for hashes of units.
fn restrict_to_owner(path: &Path) -> Result<(), LogError> {
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))
        .map_err(|source| io_error(path, source))
}
