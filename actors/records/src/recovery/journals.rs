//! The journals that a stopped node takes from the backups in the store. Every function blocks.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;
use verdict_actors::journals::INHERITED_FOLDER;
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_config::model::sha256_hex;
use verdict_config::settings::Settings;
use verdict_journal::{CopyFolder, ErasureNote, JournalId, erase_in_folder, files};

use crate::backups::notes::COPIES_FOLDER;
use crate::backups::owners::Owners;
use crate::backups::ownership::Ownership;
use crate::backups::places::{JournalPart, Manifest, Places, Scratch, Step, path_in};

/// A journal that a backup has, and that the node lacked in whole or in part.
#[derive(Debug, Clone, Serialize)]
pub struct TakenJournal {
    /// Its id.
    pub journal: String,
    /// The node that made its decisions.
    pub node_id: u64,
    /// The id of the backup.
    pub backup: String,
    /// When the backup began.
    pub at: TimestampMs,
    /// The records in the backup.
    pub records: u64,
    /// Why the node has not taken it; `None` if it has.
    pub left_out: Option<String>,
    /// Why a newer backup cannot be read.
    pub newer_fault: Option<String>,
}

/// The backups, and the state folder that takes journals from them.
pub(super) struct JournalStore<'a> {
    settings: &'a Settings,
    data_dir: &'a Path,
    places: Places,
    cluster_id: &'a str,
    owners: Owners,
    /// Those of the node's cluster come first, and then the newest.
    manifests: Vec<Manifest>,
}

/// Returns the journals of other nodes in a state folder.
pub(super) fn journals_on_disk(data_dir: &Path) -> BTreeSet<JournalId> {
    let folders = [COPIES_FOLDER, INHERITED_FOLDER].map(|name| data_dir.join(name));
    let names = folders.iter().flat_map(|folder| files::names(folder).unwrap_or_default());
    names.filter_map(|name| JournalId::parse(&name)).collect()
}

impl<'a> JournalStore<'a> {
    /// Lists the backups; `None` if the settings name no store.
    pub fn open(settings: &'a Settings, cluster_id: &'a str) -> Step<Option<Self>> {
        let places =
            Places::open(settings, None).map_err(|it| format!("{}: {}", it.path, it.message))?;
        let Some(places) = places else { return Ok(None) };
        let data_dir = Path::new(&settings.node.data_dir);
        let owners = places.owners()?;

        let mut manifests = places.manifests()?;
        manifests.sort_by_key(|manifest| manifest.cluster_id != cluster_id);
        Ok(Some(Self { settings, data_dir, places, cluster_id, owners, manifests }))
    }

    /// Adds what the node's cluster may not have published.
    pub fn with(self, own: &Ownership) -> Self {
        Self { owners: self.owners.with(own), ..self }
    }

    /// Returns whether a backup is of this cluster's past. A copy has the same journals, with its own
    /// erasures and outcomes in them.
    fn is_usable(&self, manifest: &Manifest) -> bool {
        let owner = manifest.cluster_id.as_str();
        let is_copy =
            self.owners.is_copy(owner) || self.owners.descends_from(owner, self.cluster_id);
        owner == self.cluster_id || self.owners.descends_from(self.cluster_id, owner) || !is_copy
    }

    /// Returns the journals in the newest backup of a cluster.
    pub fn journals_of(&self, cluster_id: &str) -> impl Iterator<Item = JournalId> {
        let newest = self.manifests.iter().find(|it| it.cluster_id == cluster_id);
        newest.into_iter().flat_map(Manifest::journals).map(|part| part.id)
    }

    /// Takes what the node lacks of a journal from the newest backup that can be read. Returns `None` if
    /// no backup has more.
    pub fn take(&self, id: JournalId) -> Step<Option<TakenJournal>> {
        let copy = self.data_dir.join(COPIES_FOLDER).join(id.to_string());
        let copy = copy.join("owner").exists().then_some(copy);
        if self.data_dir.join(INHERITED_FOLDER).join(id.to_string()).exists() {
            return Ok(None);
        }
        let own_master = files::read_if_present(&self.data_dir.join("journal"), "keys/master")?;
        let own_master = Some(sha256_hex(&own_master.unwrap_or_default()));
        let mut failure: Option<String> = None;
        for manifest in self.manifests.iter().filter(|manifest| self.is_usable(manifest)) {
            let Some(part) = manifest.journals().find(|part| part.id == id) else { continue };
            if part.keys.iter().any(|key| key.name == "keys/master" && key.sha256 == own_master) {
                break;
            }
            if let Some(held) = copy.as_deref().map(CopyFolder::open).transpose()?
                && held.is_complete()
                && held.end() >= part.end
            {
                break;
            }
            let region = &self.settings.node.region;
            let limited = part.limited.iter().find(|(_, regions)| !allows_region(regions, region));
            let taken = TakenJournal {
                journal: id.to_string(),
                node_id: id.node().into(),
                backup: manifest.id.clone(),
                at: manifest.describe().at,
                records: part.contents.records,
                left_out: limited.map(|(flow, to)| format!("the flow {flow} is limited to {to:?}")),
                newer_fault: failure.clone(),
            };
            if taken.left_out.is_some() {
                return Ok(Some(taken));
            }
            match self.unpack(part, &manifest.cluster_id, copy.as_deref()) {
                Ok(()) => return Ok(Some(taken)),
                Err(error) => {
                    failure = failure.or(Some(format!("backup {}: {error}", manifest.id)))
                }
            }
        }
        failure.map_or(Ok(None), |failure| Err(failure.into()))
    }

    /// Applies the store's erasures to the journals on the disk. Their node may have been away.
    pub fn erase_on_disk(&self, node_id: u64) -> Step<()> {
        let noted = self.places.note_names()?.into_iter().map(|name| name.journal);
        for id in noted.collect::<BTreeSet<JournalId>>() {
            let others = [COPIES_FOLDER, INHERITED_FOLDER].map(|name| format!("{name}/{id}"));
            // The note of an earlier journal of this node matches no key.
            let own = (u64::from(id.node()) == node_id).then(|| "journal".to_owned());
            let mut folders = others.into_iter().chain(own).map(|name| self.data_dir.join(name));
            if let Some(folder) = folders.find(|folder| folder.exists()) {
                erase_in_folder(&folder, &self.notes_of(id, self.cluster_id)?)?;
            }
        }
        Ok(())
    }

    /// Reads the erasures that hold for this cluster, or for the one from which it takes a journal.
    fn notes_of(&self, id: JournalId, owner: &str) -> Step<Vec<ErasureNote>> {
        let applies = |author: &str| {
            self.owners.erases_in(author, self.cluster_id)
                || (owner != self.cluster_id && self.owners.erases_in_backups(author, owner))
        };
        let found = self.places.notes_for(id, &applies)?;
        found.require_complete()?;
        Ok(found.erasures())
    }

    /// Makes a journal of a backup an inherited one, or adds it to the node's copy.
    fn unpack(&self, part: &JournalPart, owner: &str, copy: Option<&Path>) -> Step<()> {
        let scratch = Scratch::new(self.data_dir.join("restoring"))?;
        let (folder, id) = (&scratch.0, part.id);
        files::make_folder(&folder.join("flows"))?;
        // The other members have the window counts of the journal's writer.
        let items = part.keys.iter().chain(&part.files);
        for item in items.clone().filter(|item| !item.name.starts_with("windows.")) {
            self.places.get_into(item, folder)?;
        }
        erase_in_folder(folder, &self.notes_of(id, owner)?)?;
        let Some(copy) = copy else {
            let inherited = self.data_dir.join(INHERITED_FOLDER);
            files::make_folder(&inherited)?;
            std::fs::rename(folder, inherited.join(id.to_string()))?;
            files::sync_folder(&inherited)?;
            return Ok(files::sync_folder(self.data_dir)?);
        };
        let (mut held, mut stored) = (CopyFolder::open(copy)?, CopyFolder::open(folder)?);
        stored.erase_as(copy)?;
        held.erase_as(folder)?;
        // Keys and flows come first, so that no record is without them after a crash.
        let is_ahead = stored.end() > held.end();
        let others = items.map(|item| item.name.clone()).filter(|name| {
            let is_wanted = is_ahead || !copy.join(name).exists();
            is_wanted && !name.starts_with("segment-") && folder.join(name).exists()
        });
        let segments = held.missing(stored.holdings()?)?.into_iter().map(|(name, _)| name);
        for name in others.collect::<Vec<_>>().into_iter().chain(segments) {
            let target = path_in(copy, &name)?;
            std::fs::rename(folder.join(&name), &target)?;
            files::sync_folder(target.parent().unwrap_or(copy))?;
        }
        Ok(())
    }
}
