//! The parts of a backup on their way into a folder. Every function blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufReader;
use std::path::Path;
use std::sync::Arc;

use verdict_actors::journals::INHERITED_FOLDER;
use verdict_actors::outbox::{Outbox, OutboxEntry, OutboxLimits};
use verdict_api::BackupCheck;
use verdict_blobs::BlobStore;
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_config::settings::Settings;
use verdict_consensus::check_backup;
use verdict_experiment_runs::homes::import_rows;
use verdict_experiments::event::{Event, EventKind};
use verdict_journal::{
    Journal, JournalHost, JournalId, JournalOptions, JournalRecovery, JournalRole, erase_in_folder,
    files,
};
use verdict_rows::RowStore;
use verdict_store::{StoreError, journal_object};
use verdict_supervision::clock::now;
use verdict_windows::{RestoredParts, UnitTag};

use super::lanes::in_lanes;
use super::owners::Owners;
use super::places::{Item, JournalPart, Manifest, Places, Scratch, Step};
use super::places::{model_object, path_in};
use super::stored_notes::StoredNote;

/// Returns whether an error says nothing about an object, so that another attempt may get it.
fn is_store_failure(error: &(dyn std::error::Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(StoreError::Failed(_)))
        || error.is::<std::io::Error>()
        || error.is::<verdict_journal::JournalError>()
}

/// Opens a journal in which nothing expires, and which its size does not cut.
pub(crate) fn open_journal(
    places: &Places,
    settings: &Settings,
    folder: &Path,
    node: u16,
    role: JournalRole,
) -> Step<(Journal, JournalRecovery)> {
    let window_series_max = settings.journal.window_keys_max;
    let options = JournalOptions { bytes_max: 0, window_series_max, ..Default::default() };
    let clock = Arc::new(now);
    let may_expire = Arc::new(|| false);
    let archive = Some(Arc::new(places.data.clone()) as _);
    Ok(Journal::open_for(folder, options, JournalHost { node, role, clock, may_expire, archive })?)
}

/// The work of putting a backup into a folder.
#[derive(Clone, Copy)]
pub(super) struct Unpacking<'a> {
    pub places: &'a Places,
    pub manifest: &'a Manifest,
    pub owners: &'a Owners,
    /// The stores of other regions, each with its manifest of the same backup.
    pub other_stores: &'a [(Places, Manifest)],
    /// Whether the node can read `places` later. Otherwise it needs the evicted blocks on its disk.
    pub is_archive: bool,
    pub settings: &'a Settings,
    pub folder: &'a Path,
    /// Whether it reads every frame, and then deletes each journal to save space.
    pub is_trial: bool,
    /// The region that decides which journals it leaves out.
    pub region: Option<&'a str>,
    pub accept_loss: bool,
    pub takes_rows: bool,
}

/// What the journals leave for the later steps.
#[derive(Default)]
struct Carried {
    window_key: Option<[u8; 32]>,
    windows: RestoredParts,
    erasures: Vec<Event>,
    /// The same erasures for Valkey, which may get the old journals' events again.
    erased_series: Vec<(UnitTag, TimestampMs)>,
    /// The other clusters whose erasures are applied, and those whose erasures are not.
    applied: BTreeSet<String>,
    ignored: BTreeSet<String>,
}

impl Carried {
    /// Describes what became of the erasures of other clusters, if there are any.
    fn describe_erasures(&self) -> Option<String> {
        let applied = self.applied.iter().map(|id| format!("those of cluster {id} are applied"));
        let ignored = self.ignored.iter().map(|id| {
            format!("those of cluster {id} are not applied, because it did not replace this one")
        });
        let texts: Vec<String> = applied.chain(ignored).collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}

impl Unpacking<'_> {
    /// Returns the same work for each store.
    fn each_store(&self) -> Vec<Self> {
        let mut stores = vec![*self];
        for (places, manifest) in self.other_stores {
            stores.push(Self { places, manifest, is_archive: false, ..*self });
        }
        stores
    }

    /// Returns what it found in each part.
    pub fn run(&self, progress: &dyn Fn(&str)) -> Vec<BackupCheck> {
        let mut checks = Vec::new();
        let mut check = |part: &str, step: &mut dyn FnMut() -> Step<String>| {
            progress(&format!("reading the {part} of backup {}", self.manifest.id));
            let found = step().map_err(|error| error.to_string());
            let is_good = found.is_ok();
            let fault = found.as_ref().err().cloned();
            checks.push(BackupCheck { part: part.to_owned(), found: found.ok(), fault });
            is_good
        };

        let mut carried = Carried::default();
        let stores = self.each_store();
        if stores.iter().all(|store| check("keys", &mut || store.find_keys())) {
            check("state", &mut || self.state());
            check("models", &mut || self.models());
            for store in &stores {
                for part in store.manifest.journals() {
                    check(&format!("journal {}", part.id), &mut || {
                        store.journal(part, &mut carried)
                    });
                }
            }
            if let Some(text) = carried.describe_erasures() {
                check("erasures", &mut || Ok(text.clone()));
            }
            if self.takes_rows {
                check("rows", &mut || self.rows(&carried.erasures));
            }
            check("windows", &mut || self.windows(std::mem::take(&mut carried)));
            check("outbox", &mut || self.outbox());
        }
        checks
    }

    fn find_keys(&self) -> Step<String> {
        let Manifest { id, state, audit, members, .. } = self.manifest;
        let outboxes = members.iter().filter_map(|member| member.outbox.as_ref());
        let sealed = [state].into_iter().chain(audit).chain(outboxes);
        let mut needed: Vec<(&Item, String)> = sealed
            .filter_map(|it| Some((it.key.as_deref()?, format!("the {}", it.name))))
            .collect();
        for part in self.manifest.journals() {
            let lost = format!("{} records of node {}", part.contents.records, part.id.node());
            let of_files = part.files.iter().filter_map(|file| file.key.as_deref());
            needed.extend(part.keys.iter().chain(of_files).map(|key| (key, lost.clone())));
        }

        let stored = self.places.keys.list(&format!("keys/{id}/"))?;
        let missing =
            needed.iter().filter(|(key, _)| !stored.iter().any(|it| it.name == key.object));
        let describe = |(key, lost): &(&Item, String)| {
            let fingerprint = key.sha256.as_ref().and_then(|hash| hash.get(..16));
            let fingerprint = fingerprint.map(|it| format!(" ({it})")).unwrap_or_default();
            format!("\n    {}{fingerprint}, for {lost}", key.object)
        };

        let url = &self.places.keys.settings().url;
        let missing: String = missing.map(describe).collect();
        if !missing.is_empty() {
            return Err(format!("{url} lacks these keys; set backup.keys.url:{missing}").into());
        }

        // Without the secret, every later part would fail with the same message.
        if let Some(key) = &state.key {
            self.places.get(key)?;
        }
        Ok(format!("{} files in {url}", needed.len()))
    }

    fn state(&self) -> Step<String> {
        let Manifest { state, audit, .. } = self.manifest;
        let info = check_backup(&self.places.get_into(state, self.folder)?)?;
        for file in audit {
            let name = file.name.trim_start_matches("audit/");
            verdict_cluster::audit::restore_file(
                self.folder,
                name,
                &mut &self.places.get(file)?[..],
            )?;
        }
        Ok(format!("revision {}, {} files of the audit", info.revision, audit.len()))
    }

    fn models(&self) -> Step<String> {
        let blobs = BlobStore::open(self.folder.join("blobs"))?;
        let path = self.folder.join("model");
        for hash in &self.manifest.models {
            self.places.data.get_to_file(&model_object(hash), &path)?;
            let file = BufReader::new(std::fs::File::open(&path)?);
            let mut writer = blobs.writer()?;
            verdict_cluster::archive::each_file(file, |name, content| -> Step<()> {
                Ok(writer.add(name, content)?)
            })?;
            std::fs::remove_file(&path)?;
            if writer.finish()?.hash != *hash {
                return Err(format!("model folder {hash} is not whole").into());
            }
        }
        Ok(format!("{} folders", self.manifest.models.len()))
    }

    fn open(
        &self,
        folder: &Path,
        node: u16,
        role: JournalRole,
    ) -> Step<(Journal, JournalRecovery)> {
        open_journal(self.places, self.settings, folder, node, role)
    }

    /// Fetches a file. With an accepted loss, a stored flow may come from another journal.
    fn get_any(&self, item: &Item, folder: &Path) -> Step<()> {
        let mut fetched = self.places.get_into(item, folder);
        let files = self.manifest.journals().flat_map(|part| &part.files);
        for same in files.filter(|it| self.accept_loss && it.name.starts_with("flows/")) {
            if fetched.is_err() && same.name == item.name {
                fetched = self.places.get_into(same, folder).or(fetched);
            }
        }
        fetched.map(drop)
    }

    fn journal(&self, part: &JournalPart, carried: &mut Carried) -> Step<String> {
        let id = part.id;
        let is_outside = |region| part.limited.iter().any(|(_, it)| !allows_region(it, region));
        if self.region.is_some_and(is_outside) {
            return Ok(format!(
                "node {}: not read, because it must stay in its regions",
                id.node()
            ));
        }

        let folder = &self.folder.join(INHERITED_FOLDER).join(id.to_string());
        let _removal = self.is_trial.then(|| Scratch(folder.clone()));
        // A trial reads the blocks from the store, because the leader's disk has no room for them.
        let is_remote = |item: &Item| {
            let is_archived =
                item.name.ends_with(".vp") && item.object == journal_object(id, &item.name);
            self.is_trial && is_archived && !part.damaged.contains(&item.name)
        };
        // Returns the name of a file whose loss is accepted.
        let excuse = |item: &Item, fetched: Step<()>| match fetched {
            Err(error) if self.accept_loss && !is_store_failure(&*error) => {
                drop(std::fs::remove_file(folder.join(&item.name)));
                Ok(Some(item.name.clone()))
            }
            fetched => fetched.map(|()| None),
        };

        for item in &part.keys {
            self.places.get_into(item, folder)?;
        }
        let of_files = in_lanes(&part.files, |item| match is_remote(item) {
            true => excuse(item, self.places.get(item).map(drop)),
            false => excuse(item, self.get_any(item, folder)),
        })?;
        let of_evicted = in_lanes(&part.evicted, |item| {
            if !self.is_archive && !self.is_trial {
                return excuse(item, self.get_any(item, folder));
            }
            let last_byte = item.bytes.saturating_sub(1)..item.bytes;
            let found = match self.places.data.get(&item.object, Some(last_byte)) {
                Ok(last) if last.is_empty() => Err(StoreError::Absent(item.object.clone())),
                found => found,
            };
            excuse(item, found.map(drop).map_err(Into::into))
        })?;
        let mut lacking: Vec<String> = of_files.into_iter().chain(of_evicted).flatten().collect();
        let remote: BTreeSet<&String> =
            part.files.iter().filter(|item| is_remote(item)).map(|item| &item.name).collect();
        self.erase(id, folder, carried)?;

        // Only its writer's role counts the frames after the checkpoint.
        let role = if part.has_windows { JournalRole::Own } else { JournalRole::Inherited };
        let (journal, report) = self.open(folder, id.node(), role)?;
        lacking.iter().for_each(|name| journal.note_lacking(name));
        lacking.extend(part.damaged.iter().cloned());
        let is_whole = lacking.is_empty();
        let damage = report.damage.iter().find(|damage| !remote.contains(&damage.file));
        if let Some(damage) = damage.filter(|_| self.is_trial && is_whole) {
            return Err(format!("{}: {}", damage.file, damage.detail).into());
        }

        let listed = part.contents;
        let found = journal.inspect(part.end, self.is_trial && is_whole);
        let found = if is_whole { found? } else { found.unwrap_or_default() };
        let has_less = found.records < listed.records || found.others < listed.others;
        if journal.id() != id || (has_less && is_whole) {
            return Err(format!("it has {found:?}, and the manifest lists {listed:?}").into());
        }

        if let Some(key) = journal.window_key().filter(|_| part.has_windows)
            && *carried.window_key.get_or_insert(key) == key
        {
            carried.windows.add(id.node().into(), journal.windows());
        }
        drop(journal);
        for name in files::names(folder)?.iter().filter(|name| name.starts_with("windows.")) {
            std::fs::remove_file(folder.join(name))?;
        }

        let read = match self.is_trial {
            _ if !is_whole => format!(", with an accepted loss in {}", lacking.join(", ")),
            true => format!(" ({} erased), {} outcomes", found.erased, found.outcomes),
            false => String::new(),
        };
        Ok(format!("node {}: {} records{read}", id.node(), found.records))
    }

    /// Applies the erasures of the backup's cluster, and of the clusters that have replaced it.
    fn erase(&self, journal: JournalId, folder: &Path, carried: &mut Carried) -> Step<()> {
        let owner = &self.manifest.cluster_id;
        let applies = |author: &str| self.owners.erases_in_backups(author, owner);
        let found = self.places.notes_for(journal, &applies)?;
        found.require_complete()?;
        erase_in_folder(folder, &found.erasures())?;

        for StoredNote { unit, ordered, note, cluster_id } in found.notes {
            let erasure = |unit| Event { unit, at_ms: ordered.0, kind: EventKind::Erasure };
            carried.erasures.extend(unit.map(erasure));
            carried.erased_series.extend(note.series.map(|tag| (tag, ordered)));
            carried.applied.extend(cluster_id.filter(|author| author != owner));
        }
        carried.ignored.extend(found.ignored);
        Ok(())
    }

    fn windows(&self, carried: Carried) -> Step<String> {
        let Some(key) = carried.window_key else { return Ok("none".to_owned()) };
        let folder = self.folder.join("journal");
        let (journal, _) = self.open(&folder, self.settings.node.id, JournalRole::Own)?;
        journal.install_window_key(key)?;
        for (unit, ordered) in carried.erased_series {
            journal.erase_in_valkey(unit, ordered)?;
        }
        carried.windows.merge_into(journal.windows(), now());
        journal.checkpoint_windows()?;
        Ok(format!("{} series", journal.windows().series_count()))
    }

    fn rows(&self, erasures: &[Event]) -> Step<String> {
        let mut homes: BTreeMap<&str, Vec<(&Places, &Item)>> = BTreeMap::new();
        for store in self.each_store() {
            for item in store.manifest.members.iter().flat_map(|member| &member.rows) {
                homes.entry(&item.name).or_default().push((store.places, item));
            }
        }

        let scratch = Scratch::new(self.folder.join("pieces"))?;
        let mut rows = 0;
        for (name, items) in homes {
            let store = RowStore::open(&path_in(self.folder, name)?, &self.settings.experiments)?;
            // First, so that no erased row reaches a file.
            store.apply(erasures)?;
            for (places, item) in items {
                let file = std::fs::File::open(places.get_into(item, &scratch.0)?)?;
                import_rows(&mut BufReader::new(file), &store)?;
            }
            rows += store.usage().rows;
        }
        Ok(format!("{rows} units"))
    }

    fn outbox(&self) -> Step<String> {
        let limits = OutboxLimits { entries_max: usize::MAX, bytes_max: u64::MAX };
        let (outbox, _) = Outbox::open(&self.folder.join("outbox"), limits)?;
        let items = self.each_store().into_iter().flat_map(|store| {
            let members = store.manifest.members.iter();
            members.filter_map(move |member| Some((store.places, member.outbox.as_ref()?)))
        });
        for (places, item) in items {
            let waiting: BTreeMap<u64, Vec<OutboxEntry>> =
                serde_json::from_slice(&places.get(item)?)?;
            for (node_id, entries) in waiting {
                // The new node is not the one that they waited for, and no member has the id 0.
                let is_reused = node_id == u64::from(self.settings.node.id);
                outbox.put(if is_reused { 0 } else { node_id }, &entries, now())?;
            }
        }
        Ok(format!("{} waiting outcomes", outbox.status().entries))
    }
}
