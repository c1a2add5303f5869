//! The flow store: every version of a flow that a record names, with the objects that it reads.
//!
//! The catalogue's history is trimmed by its own limits, often before the records expire. With this
//! store, a node can explain and replay each record for as long as it has the record.
//!
//! ```text
//! flows/HASH.flow            manifest of a flow that may get more records
//! flows/HASH-SEGMENT.flow    manifest of a flow whose last record is in this segment, or before
//! flows/HASH.chunk           a part of an object's value
//! ```
//!
//! A flow is durable before the first record names it. It is deleted when its [`FlowLease`] has been
//! dropped and retention has dropped the segment of its last record, or has left only held records of
//! other flows up to that segment.

mod chunks;
mod manifest;
mod repair;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use verdict_consensus::{ContentHash, Object};
use verdict_decisions::RecordTemplate;

use super::{CorruptedRange, JournalError, files};
use chunks::ChunkReferences;
use manifest::{Manifest, ObjectEntry, file_name, parse_file_name};

const FOLDER_NAME: &str = "flows";
/// Maximum templates in memory for readers, 4 KiB each.
const TEMPLATES_CACHED_MAX: usize = 64;
/// Maximum deleted flows that are remembered.
const DELETED_MAX: usize = 4_096;

/// A flow to store.
pub struct NewFlow<'a> {
    /// Hash of the compiled flow.
    pub compiled: ContentHash,
    /// Bytes that its records have in common.
    pub template: Vec<u8>,
    /// The catalogue objects from which it compiles.
    pub objects: &'a [Arc<Object>],
}

/// Permission to write records that name a stored flow. The flow stays while its lease exists.
#[derive(Debug)]
pub struct FlowLease {
    /// The bytes that the flow's records have in common.
    pub template: RecordTemplate,
    objects: Vec<ObjectEntry>,
    /// The values of these objects, while the node has them.
    sources: Vec<Weak<Object>>,
    /// No record of the flow is in a later segment; `None` if it has no record.
    last_segment: Mutex<Option<u64>>,
}

impl FlowLease {
    /// Keeps the flow for as long as a segment exists.
    pub(super) fn extend_to(&self, segment: u64) {
        let mut last = self.last_segment.lock();
        *last = (*last).max(Some(segment));
    }
}

#[derive(Debug)]
struct Entry {
    /// Hash of the compiled flow; `None` if the manifest was corrupted at the start. Its chunks are
    /// not counted then.
    compiled: Option<ContentHash>,
    /// The flows among its objects. Its records have one of these names. Empty if unknown.
    names: Vec<String>,
    /// Size of the manifest's file.
    bytes: u64,
    /// The segment in the file's name; `None` while the flow is leased.
    last_segment: Option<u64>,
}

#[derive(Debug, Default)]
struct Inventory {
    flows: HashMap<ContentHash, Entry>,
    leases: HashMap<ContentHash, Arc<FlowLease>>,
    chunks: ChunkReferences,
    /// The flows that this run has deleted lately. A copy may still have them.
    deleted: VecDeque<ContentHash>,
}

/// The stored flows of one journal. Its methods block.
#[derive(Debug)]
pub struct FlowStore {
    folder: PathBuf,
    /// Locked during every change of the folder.
    inventory: Mutex<Inventory>,
    /// Cache with a lock of its own, so that a retried request does not wait for a change.
    templates: Mutex<HashMap<ContentHash, RecordTemplate>>,
    bytes: AtomicU64,
    /// The number of stored and deleted flows since the start.
    changes: AtomicU64,
}

impl FlowStore {
    /// Opens the store in a journal's folder. Adds corrupted manifests to `corrupted`. Without a newest
    /// segment it changes no file, as for a copy.
    pub(super) fn open(
        journal: &Path,
        newest_segment: Option<u64>,
        corrupted: &mut Vec<CorruptedRange>,
    ) -> Result<Self, JournalError> {
        let folder = journal.join(FOLDER_NAME);
        files::make_folder(&folder)?;
        files::sync_folder(journal)?;
        let names = files::names(&folder)?;
        let (mut inventory, mut total) = (Inventory::default(), 0);
        let mut is_intact = true;
        for name in &names {
            let Some((hash, named_segment)) = parse_file_name(name) else { continue };
            let path = folder.join(name);
            let bytes = path.metadata().map_or(0, |metadata| metadata.len());
            let manifest = match Manifest::read(&path, hash) {
                Ok(manifest) => Some(manifest),
                Err(error @ JournalError::Newer { .. }) => return Err(error),
                Err(error) => {
                    let (file, detail) = (format!("{FOLDER_NAME}/{name}"), error.to_string());
                    corrupted.push(CorruptedRange {
                        file,
                        offset: 0,
                        bytes,
                        records: None,
                        detail,
                    });
                    is_intact = false;
                    None
                }
            };
            total += bytes + manifest.as_ref().map_or(0, |manifest| inventory.chunks.add(manifest));
            let names = manifest.as_ref().map(Manifest::flow_names).unwrap_or_default();
            let compiled = manifest.map(|manifest| manifest.compiled);
            let mut entry = Entry { compiled, names, bytes, last_segment: named_segment };
            // A flow that the previous process had leased may have records up to the end.
            entry.set_last_segment(&folder, hash, named_segment.or(newest_segment))?;
            inventory.flows.insert(hash, entry);
        }
        for name in names.iter().filter(|_| newest_segment.is_some()) {
            // An operator may restore a corrupted manifest, which then needs its chunks.
            if name.ends_with(".tmp") || (is_intact && inventory.chunks.is_orphan(name)) {
                let _ = std::fs::remove_file(folder.join(name));
            }
        }
        let (inventory, templates) = (Mutex::new(inventory), Mutex::default());
        Ok(Self { folder, inventory, templates, bytes: AtomicU64::new(total), changes: 0.into() })
    }

    /// Stores a flow durably, or repairs its files, and leases it.
    pub fn store(&self, flow: NewFlow<'_>) -> Result<Arc<FlowLease>, JournalError> {
        let inventory = &mut *self.inventory.lock();
        let objects = flow.objects.iter().map(|object| self.store_object(inventory, object));
        let manifest = Manifest {
            version: manifest::VERSION,
            compiled: flow.compiled,
            template: flow.template,
            objects: objects.collect::<Result<_, _>>()?,
        };
        let (hash, content) = manifest.encode()?;
        let known_segment = inventory.flows.get(&hash).and_then(|entry| entry.last_segment);
        files::ensure_file(&self.folder, &file_name(hash, known_segment), &content)?;
        let entry = inventory.flows.entry(hash).or_insert_with(|| {
            self.bytes.fetch_add(content.len() as u64, Ordering::Relaxed);
            Entry {
                compiled: None,
                names: manifest.flow_names(),
                bytes: content.len() as u64,
                last_segment: None,
            }
        });
        if entry.compiled.replace(flow.compiled).is_none() {
            self.bytes.fetch_add(inventory.chunks.add(&manifest), Ordering::Relaxed);
        }
        entry.set_last_segment(&self.folder, hash, None)?;
        let lease = inventory.leases.entry(hash).or_insert_with(|| {
            let (template, last_segment) = (manifest.record_template(hash), known_segment.into());
            let sources = flow.objects.iter().map(Arc::downgrade).collect();
            Arc::new(FlowLease { template, objects: manifest.objects, sources, last_segment })
        });
        files::sync_folder(&self.folder)?;
        self.cache(lease.template.clone());
        self.changes.fetch_add(1, Ordering::Release);
        Ok(Arc::clone(lease))
    }

    /// Stores an object. One that a leased flow has is not read again, so that a small change of a
    /// flow with long lists stays cheap.
    fn store_object(
        &self,
        inventory: &Inventory,
        object: &Object,
    ) -> Result<ObjectEntry, JournalError> {
        let mut leased = inventory.leases.values().flat_map(|lease| &lease.objects);
        let chunks = match leased.find(|entry| entry.hash == object.hash) {
            Some(entry) => entry.chunks.clone(),
            None => {
                let leases = inventory.leases.values();
                let versions = leases.flat_map(|lease| lease.objects.iter().zip(&lease.sources));
                let earlier = versions
                    .filter(|(entry, _)| entry.id == object.id)
                    .filter_map(|(entry, source)| Some((entry, source.upgrade()?)))
                    .max_by_key(|(entry, _)| entry.revision);
                let earlier = earlier
                    .as_ref()
                    .map(|(entry, source)| chunks::Earlier::new(&source.body, &entry.chunks));
                chunks::write(&self.folder, &object.body, &earlier.unwrap_or_default())?
            }
        };
        Ok(ObjectEntry {
            id: object.id.clone(),
            revision: object.revision,
            hash: object.hash,
            chunks,
        })
    }

    /// Returns the template of a stored flow's records.
    pub fn template(&self, hash: ContentHash) -> Result<RecordTemplate, JournalError> {
        if let Some(template) = self.templates.lock().get(&hash) {
            return Ok(template.clone());
        }
        let template = self.manifest(hash)?.record_template(hash);
        self.cache(template.clone());
        Ok(template)
    }

    fn cache(&self, template: RecordTemplate) {
        let mut templates = self.templates.lock();
        if templates.len() >= TEMPLATES_CACHED_MAX {
            templates.clear();
        }
        templates.insert(ContentHash(template.flow), template);
    }

    /// Returns the objects of a stored flow.
    pub fn objects(&self, hash: ContentHash) -> Result<Vec<Object>, JournalError> {
        let read = |entry: ObjectEntry| {
            let value = chunks::read(&self.folder, &entry.chunks)?;
            Ok(Object::new(entry.id, value.into(), entry.revision))
        };
        self.manifest(hash)?.objects.into_iter().map(read).collect()
    }

    fn manifest(&self, hash: ContentHash) -> Result<Manifest, JournalError> {
        // The lock keeps the file's name from changing.
        let inventory = self.inventory.lock();
        let last_segment = inventory.flows.get(&hash).and_then(|entry| entry.last_segment);
        let path = self.folder.join(file_name(hash, last_segment));

        // A replica can lack the flow of its last records. No retry brings it, as one might after an IO error.
        if matches!(path.try_exists(), Ok(false)) {
            return Err(JournalError::corrupted(&path, 0, "the flow of a record is missing"));
        }
        Manifest::read(&path, hash)
    }

    /// Finds a stored flow by the hash of the compiled flow, for a record that is not compact.
    pub fn find_compiled(&self, compiled: ContentHash) -> Option<ContentHash> {
        let inventory = self.inventory.lock();
        let found = inventory.flows.iter().filter(|(_, entry)| entry.compiled == Some(compiled));
        found.map(|(hash, _)| *hash).min()
    }

    /// Keeps the files and their names as they are while the result exists.
    pub(super) fn freeze(&self) -> impl Sized + '_ {
        self.inventory.lock()
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Returns the size of all files in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Deletes the flows that have no lease, and no record in `oldest_segment` or a later one.
    pub(super) fn collect(&self, oldest_segment: u64) -> Result<(), JournalError> {
        let inventory = &mut *self.inventory.lock();
        let mut unused = Vec::new();
        let ended = inventory.leases.extract_if(|_, lease| Arc::get_mut(lease).is_some());
        for (hash, lease) in ended.collect::<Vec<_>>() {
            let last_segment = *lease.last_segment.lock();
            let Some(entry) = inventory.flows.get_mut(&hash) else { continue };
            if last_segment.is_none() {
                unused.push(hash);
            } else if entry.set_last_segment(&self.folder, hash, last_segment).is_err() {
                // The lease is the only place that has the segment. The next collection tries again.
                inventory.leases.insert(hash, lease);
            }
        }
        let is_expired =
            |entry: &Entry| entry.last_segment.is_some_and(|last| last < oldest_segment);
        let expired = inventory.flows.iter().filter(|(_, entry)| is_expired(entry));
        unused.extend(expired.map(|(hash, _)| *hash));
        unused.into_iter().try_for_each(|hash| self.delete(inventory, hash))
    }

    /// Deletes the flows without a lease whose last record is before the segment `end`. `held` has each
    /// name that still has records there, with its oldest segment.
    pub(super) fn collect_unheld(
        &self,
        end: u64,
        held: &HashMap<String, u64>,
    ) -> Result<(), JournalError> {
        let inventory = &mut *self.inventory.lock();
        let mut unused = Vec::new();
        for (hash, entry) in &inventory.flows {
            let oldest =
                entry.names.iter().map(|name| held.get(name).copied().unwrap_or(end)).min();
            if entry.last_segment.zip(oldest).is_some_and(|(last, oldest)| last < oldest.min(end)) {
                unused.push(*hash);
            }
        }

        unused.into_iter().try_for_each(|hash| self.delete(inventory, hash))
    }

    fn delete(&self, inventory: &mut Inventory, hash: ContentHash) -> Result<(), JournalError> {
        let Some(entry) = inventory.flows.remove(&hash) else { return Ok(()) };
        if inventory.deleted.len() >= DELETED_MAX {
            inventory.deleted.pop_front();
        }
        inventory.deleted.push_back(hash);
        let path = self.folder.join(file_name(hash, entry.last_segment));
        let manifest = entry.compiled.and_then(|_| Manifest::read(&path, hash).ok());
        let freed = manifest.map_or(0, |manifest| inventory.chunks.remove(&self.folder, &manifest));
        self.bytes.fetch_sub(entry.bytes + freed, Ordering::Relaxed);
        self.changes.fetch_add(1, Ordering::Release);
        std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))
    }
}

impl Entry {
    /// Changes the segment in the name of the manifest's file.
    fn set_last_segment(
        &mut self,
        folder: &Path,
        hash: ContentHash,
        last_segment: Option<u64>,
    ) -> Result<(), JournalError> {
        if last_segment != self.last_segment {
            let path = folder.join(file_name(hash, self.last_segment));
            std::fs::rename(&path, folder.join(file_name(hash, last_segment)))
                .map_err(|error| JournalError::io(&path, &error))?;
            self.last_segment = last_segment;
        }
        Ok(())
    }
}
