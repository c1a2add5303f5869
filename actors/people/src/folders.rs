//! The bases of catalogue folders: what each folder last applied.
//!
//! They are checkpoints, so they outlast the history, and no revision, rollback or export has them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use verdict_api::{AppliedFolder, FolderBase, FolderList, SavedFolder, UNNAMED_FOLDER};
use verdict_cluster::ClusterError;
use verdict_config::name::is_plain_name;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::guards::is_open;
use verdict_consensus::{Catalogue, CheckpointWrites, Checkpoints, Log, ProposeError};

use crate::People;
use crate::leader_calls::{Answer, Asked, parse, reply};

const PREFIX: &str = "folder/";
/// The most bases and their bytes. Beyond that the oldest are deleted.
const BASES_MAX: usize = 256;
const BASES_BYTES_MAX: usize = 16 << 20;

/// The states of a base, in the order in which bases are kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Current,
    /// Its draft is not published yet.
    Drafted,
    /// The folder has a newer base, or the draft was discarded.
    Obsolete,
}

struct StoredBase {
    checkpoint: String,
    bytes: usize,
    state: State,
    folder: AppliedFolder,
}

/// Returns all bases, by state and then newest first.
fn read_bases(catalogue: &Catalogue, checkpoints: &Checkpoints) -> Vec<StoredBase> {
    let mut bases = Vec::new();
    for (name, value) in checkpoints.iter().filter(|(name, _)| name.starts_with(PREFIX)) {
        let Ok(mut folder) = parse::<AppliedFolder>(&String::from_utf8_lossy(value)) else {
            tracing::warn!(checkpoint = name, "the base of a folder cannot be read");
            continue;
        };

        let draft = folder.base.draft.as_deref();
        let state = match draft.map(|draft| catalogue.find(ObjectKind::ChangeDraft, draft)) {
            None => State::Current,
            Some(None) => State::Obsolete,
            Some(Some(draft)) if is_open(draft) => State::Drafted,
            Some(Some(published)) => {
                folder.revision = published.revision;
                State::Current
            }
        };
        bases.push(StoredBase { checkpoint: name.to_owned(), bytes: value.len(), state, folder });
    }
    bases.sort_by_key(|base| (base.state, Reverse(base.folder.revision)));

    let mut names = BTreeSet::new();
    for base in &mut bases {
        if base.state == State::Current && !names.insert(base.folder.name.clone()) {
            base.state = State::Obsolete;
        }
    }
    bases
}

/// Returns the write of a base, and the deletes of the bases that it replaces or crowds out.
fn plan_writes(
    folder: &AppliedFolder,
    value: &str,
    mut stored: Vec<StoredBase>,
) -> CheckpointWrites {
    let draft = folder.base.draft.as_deref().unwrap_or_default();
    let checkpoint = format!("{PREFIX}{}/{draft}", folder.name);
    let mut writes: CheckpointWrites = vec![(checkpoint.clone(), Some(value.as_bytes().into()))];

    // Each clone without a name leaves a base. Those must not crowd out the named ones.
    stored.sort_by_key(|base| base.folder.name.starts_with(UNNAMED_FOLDER));

    let mut count = 1;
    let mut bytes = value.len();
    for base in stored.into_iter().filter(|base| base.checkpoint != checkpoint) {
        let is_replaced =
            draft.is_empty() && base.state == State::Current && base.folder.name == folder.name;
        let has_room = count < BASES_MAX && bytes + base.bytes <= BASES_BYTES_MAX;
        if is_replaced || base.state == State::Obsolete || !has_room {
            writes.push((base.checkpoint, None));
        } else {
            count += 1;
            bytes += base.bytes;
        }
    }
    writes
}

impl People {
    /// Returns the current base of each folder. An older base could undo an edit, so the node first
    /// catches up with the leader.
    ///
    /// # Errors
    /// No leader responds.
    pub async fn list_folders(&self) -> Result<FolderList, ClusterError> {
        let catalogue = self.log().linearizable().await?;
        let bases = read_bases(&catalogue, &self.log().checkpoints());
        let current = bases.into_iter().filter(|base| base.state == State::Current);
        Ok(FolderList { folders: current.map(|base| base.folder).collect() })
    }
}

impl Asked<'_> {
    pub(crate) async fn save_folder(&self) -> Answer {
        let log = self.cluster.log();
        let base: FolderBase = self.body()?;
        let name = self.call.key.clone();
        if !is_plain_name(&name) || !base.draft.as_deref().is_none_or(is_plain_name) {
            return Err(ClusterError::new(Code::InvalidName, Code::InvalidName.advice(), false));
        }

        // No draft has this name, so the lock only orders the writes of bases.
        let _writing = self.cluster.drafting.lock(PREFIX).await;
        let term = self.cluster.term().ok_or(ProposeError::NoLeader)?;
        let catalogue = log.linearizable().await?;
        let checkpoints = log.checkpoints();

        let folder = AppliedFolder { name, revision: catalogue.revision(), base };
        let writes = plan_writes(&folder, &reply(&folder)?, read_bases(&catalogue, &checkpoints));
        let before = writes.first().and_then(|(name, _)| checkpoints.get(name)).cloned();
        log.write_checkpoints(term, before.as_deref(), writes).await?;
        reply(&SavedFolder { revision: folder.revision })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_bases_and_those_of_discarded_drafts_are_deleted() {
        let catalogue = Catalogue::default();
        let mut checkpoints = Checkpoints::default();
        for revision in 0..BASES_MAX as u64 + 3 {
            let draft = (revision == 5).then(|| "discarded".to_owned());
            let base = FolderBase { objects: Default::default(), export_revision: 0, draft };
            let prefix = if revision == 0 { "named" } else { UNNAMED_FOLDER };
            let folder = AppliedFolder { name: format!("{prefix}{revision}"), revision, base };
            let stored = read_bases(&catalogue, &checkpoints);
            for (name, value) in plan_writes(&folder, &reply(&folder).unwrap(), stored) {
                checkpoints.set(&name, value).unwrap();
            }
        }

        let bases = read_bases(&catalogue, &checkpoints);
        let oldest: Vec<u64> =
            bases.iter().rev().take(4).map(|base| base.folder.revision).collect();
        assert_eq!(bases.len(), BASES_MAX);
        assert_eq!(oldest, [0, 3, 4, 6]);
    }
}
