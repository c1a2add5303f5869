//! The objects of backups in the stores, and the manifest that lists them. Every call blocks.
//!
//! ```text
//! backups/ID/manifest.json    makes the backup complete
//! backups/ID/verified.json    its last verification that passed; failed.json has a later failure
//! backups/ID/...              what changes: state, open segments, windows, rows, outboxes
//! backups/models/HASH.tar     models, which all backups share
//! journals/JOURNAL/...        compacted segments, shared with the archive and held by pins/JOURNAL/ID
//! keys/ID/...                 keys: wrapped by a secret, or in their own store
//! wrapping/HASH               the key of a former secret, beside those keys
//! holds/CLUSTER/...           notes of legal holds, stored as those keys are
//! revocations/CLUSTER/...     notes of revoked keys
//! erasures/JOURNAL/ID         notes of erasures
//! owners/CLUSTER/...          the relations between the clusters that share the store
//! ```

use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use rand::Rng;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{Context, SHA256, digest};
use serde::{Deserialize, Serialize};
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_journal::{Contents, JournalId, Place, files};
use verdict_store::{Store, StoreError};

use super::wrapping::{Envelope, Wrapping};

/// The result of a step. Its error is a text for the operator.
pub type Step<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The format of a manifest.
pub(crate) const FORMAT: u32 = 1;
pub(crate) const MODELS: &str = "backups/models/";
/// The message for settings without a store.
pub(crate) const NO_STORE: &str = "no store is set for backups: set archive.url on every node, or \
    name a FILE for a backup of the state and the models";

/// One object of a backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Item {
    /// The path within its part.
    pub name: String,
    pub object: String,
    /// The size. The keys of units may have grown beyond it.
    pub bytes: u64,
    /// `None` for the keys of units, which erasures change.
    pub sha256: Option<String>,
    /// The key that encrypts it.
    pub key: Option<Box<Item>>,
}

/// A journal in a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JournalPart {
    pub id: JournalId,
    /// The place after its last frame.
    pub end: Place,
    pub contents: Contents,
    /// Whether it has the windows of its writer.
    pub has_windows: bool,
    /// Its flows that are limited to regions.
    pub limited: Vec<(String, Vec<String>)>,
    pub keys: Vec<Item>,
    pub files: Vec<Item>,
    /// The blocks that stay in the archive.
    pub evicted: Vec<Item>,
    /// The files that are corrupted or absent, and whose loss an operator has accepted.
    #[serde(default)]
    pub damaged: Vec<String>,
}

/// What one member has written.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MemberPart {
    pub node_id: u64,
    /// Empty in the part of an earlier release.
    #[serde(default)]
    pub region: String,
    pub journals: Vec<JournalPart>,
    /// The rows of each home. The name is its folder.
    pub rows: Vec<Item>,
    /// The outcomes that wait for other nodes.
    pub outbox: Option<Item>,
}

/// The parts of a backup in the store of one region.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoreSummary {
    pub region: String,
    pub members: Vec<u64>,
    pub journals: Vec<JournalId>,
    pub records: u64,
}

/// The description of a complete backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub format: u32,
    pub id: String,
    /// A number above those of all earlier backups, whatever the clocks showed. If absent, its date.
    pub order: Option<i64>,
    pub cluster_id: String,
    /// A fingerprint by which earlier releases find their own backups. Their restores kept it.
    pub lineage: String,
    pub revision: u64,
    pub state: Item,
    pub audit: Vec<Item>,
    pub models: Vec<String>,
    /// The parts in this store. That of the manifest's writer comes first.
    pub members: Vec<MemberPart>,
    /// The stores of other regions. Each has a manifest with the same id.
    #[serde(default)]
    pub elsewhere: Vec<StoreSummary>,
}

impl Manifest {
    pub fn position(&self) -> i64 {
        self.order.or_else(|| Some(time_of(&self.id)?.0)).unwrap_or(0)
    }

    pub fn journals(&self) -> impl Iterator<Item = &JournalPart> {
        self.members.iter().flat_map(|member| &member.journals)
    }

    pub fn describe(&self) -> verdict_api::StoredBackup {
        let other_journals = self.elsewhere.iter().flat_map(|store| &store.journals).count();
        let other_records = self.elsewhere.iter().map(|store| store.records);
        let records = self.journals().map(|journal| journal.contents.records);

        verdict_api::StoredBackup {
            id: self.id.clone(),
            at: time_of(&self.id).unwrap_or(TimestampMs(0)),
            cluster_id: self.cluster_id.clone(),
            revision: self.revision,
            journals: (self.journals().count() + other_journals) as u64,
            records: records.chain(other_records).sum(),
            verified_at: None,
        }
    }
}

/// Returns the time at which a backup began; `None` if the text is no id.
pub(crate) fn time_of(id: &str) -> Option<TimestampMs> {
    Some(TimestampMs(ulid::Ulid::from_string(id).ok()?.timestamp_ms().cast_signed()))
}

pub(crate) fn manifest_object(id: &str) -> String {
    format!("backups/{id}/manifest.json")
}

/// Returns the SHA-256 of an object. Unlike sha2, ring has assembly for processors without SHA instructions.
pub(crate) fn hash_bytes(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

/// Returns the SHA-256 of a file of any size.
fn hash_file(path: &Path) -> Step<String> {
    let mut file = File::open(path)?;
    let mut hash = Context::new(&SHA256);
    let mut buffer = vec![0; 1 << 16];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex::encode(hash.finish())),
            read => hash.update(&buffer[..read]),
        }
    }
}

/// A folder that is empty at first, and is removed with this value.
pub(crate) struct Scratch(pub PathBuf);

impl Scratch {
    pub fn new(folder: PathBuf) -> Step<Self> {
        let _ = std::fs::remove_dir_all(&folder);
        files::make_folder(&folder)?;
        Ok(Self(folder))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns the path of a name in a folder, and creates the folders on the way.
pub(crate) fn path_in(folder: &Path, name: &str) -> Step<PathBuf> {
    if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(format!("{name:?} does not belong into a backup").into());
    }
    let path = folder.join(name);
    files::make_folder(path.parent().unwrap_or(folder))?;
    Ok(path)
}

/// Returns the cipher of one object. No key encrypts twice, so the nonce is constant.
fn cipher(key: &[u8]) -> Step<(LessSafeKey, Nonce)> {
    let key = UnboundKey::new(&CHACHA20_POLY1305, key).map_err(|_| "a key is not whole")?;
    Ok((LessSafeKey::new(key), Nonce::assume_unique_for_key([0; 12])))
}

/// The store of the data, and that of the keys.
#[derive(Clone)]
pub(crate) struct Places {
    pub data: Store,
    pub keys: Store,
    wrapping: Arc<Wrapping>,
}

fn is_key(object: &str) -> bool {
    object.starts_with("keys/")
}

impl Places {
    /// Returns the stores of the settings, if they name one.
    pub fn open(settings: &Settings, data_dir: Option<&Path>) -> Result<Option<Self>, Fault> {
        let Some(data) = Store::open_for_node(&settings.archive, data_dir)? else {
            return Ok(None);
        };
        let of_keys =
            |fault: Fault| Fault { path: fault.path.replace("archive", "backup.keys"), ..fault };
        let keys = Store::open(&settings.backup.keys).map_err(of_keys)?;
        let keys = keys.unwrap_or_else(|| data.clone());

        let mut wrapping = Wrapping::from_settings(settings)?;
        if let Some(data_dir) = data_dir {
            let unwritable = |error| Fault::new(Code::SettingsInvalid, "node.data_dir", error);
            wrapping.remember(data_dir).map_err(|error| unwritable(error.to_string()))?;
        }
        Ok(Some(Self { data, keys, wrapping: Arc::new(wrapping) }))
    }

    /// Returns the stores of the settings, for a command that runs without a node.
    pub fn require(settings: &Settings) -> Step<Self> {
        let opened = Self::open(settings, None);
        let places = opened.map_err(|fault| format!("{}: {}", fault.path, fault.message))?;
        Ok(places.ok_or(NO_STORE)?)
    }

    pub fn store_of(&self, object: &str) -> &Store {
        if is_key(object) { &self.keys } else { &self.data }
    }

    /// Lets the present secrets open what former ones have wrapped.
    pub fn link_former_keys(&self) -> Step<()> {
        self.wrapping.link_former_keys(&self.keys)
    }

    /// Stores a new file of keys, which may exceed the memory.
    pub fn put_key_file(&self, object: &str, path: &Path) -> Step<()> {
        self.replace_key_file(object, path, self.wrapping.new_envelope()?)
    }

    /// Stores a file of keys in the envelope that [`Self::get_key_file`] has returned, so that the
    /// same secrets open it.
    pub fn replace_key_file(
        &self,
        object: &str,
        path: &Path,
        envelope: Option<Envelope>,
    ) -> Step<()> {
        let Some(envelope) = envelope else { return Ok(self.keys.put_file(object, path)?) };
        let wrapped = path.with_added_extension("wrapped");
        envelope.wrap(&mut File::open(path)?, &mut File::create(&wrapped)?)?;
        self.keys.put_file(object, &wrapped)?;
        Ok(std::fs::remove_file(wrapped)?)
    }

    /// Copies keys to a file. Returns their envelope, if they are wrapped in the store.
    pub fn get_key_file(&self, object: &str, path: &Path) -> Step<Option<Envelope>> {
        self.keys.get_to_file(object, path)?;
        let mut stored = File::open(path)?;
        let Some(envelope) = self.wrapping.open_envelope(&self.keys, &mut stored)? else {
            return Ok(None);
        };

        // The open file stays readable.
        std::fs::remove_file(path)?;
        let mut plain = files::open_private(path)?;
        envelope.unwrap_into(&mut stored, &mut plain)?;
        plain.sync_all()?;
        Ok(Some(envelope))
    }

    pub(super) fn put_key(&self, object: &str, mut bytes: &[u8]) -> Step<()> {
        let Some(envelope) = self.wrapping.new_envelope()? else {
            return Ok(self.keys.put(object, bytes)?);
        };
        let mut wrapped = Vec::new();
        envelope.wrap(&mut bytes, &mut wrapped)?;
        Ok(self.keys.put(object, &wrapped)?)
    }

    pub(super) fn get_key(&self, object: &str) -> Step<Vec<u8>> {
        let stored = self.keys.get(object, None)?;
        let mut rest = stored.as_slice();
        let Some(envelope) = self.wrapping.open_envelope(&self.keys, &mut rest)? else {
            return Ok(stored);
        };
        let mut plain = Vec::new();
        envelope.unwrap_into(&mut rest, &mut plain)?;
        Ok(plain)
    }

    pub fn put(&self, name: &str, object: String, bytes: &[u8]) -> Step<Item> {
        if is_key(&object) {
            self.put_key(&object, bytes)?;
        } else {
            self.data.put(&object, bytes)?;
        }
        let name = name.to_owned();
        let sha256 = Some(hash_bytes(bytes));
        Ok(Item { name, object, bytes: bytes.len() as u64, sha256, key: None })
    }

    pub fn put_file(&self, name: &str, object: String, path: &Path) -> Step<Item> {
        self.data.put_file(&object, path)?;
        let (bytes, sha256) = (path.metadata()?.len(), Some(hash_file(path)?));
        Ok(Item { name: name.to_owned(), object, bytes, sha256, key: None })
    }

    /// Stores bytes that may name units, encrypted under a new key.
    pub fn put_sealed(&self, id: &str, name: &str, mut bytes: Vec<u8>) -> Step<Item> {
        let mut secret = [0; 32];
        rand::rng().fill_bytes(&mut secret);
        let (key, nonce) = cipher(&secret)?;
        let sealed = key.seal_in_place_append_tag(nonce, Aad::empty(), &mut bytes);
        sealed.map_err(|_| format!("{name} is too large"))?;
        let key = Some(Box::new(self.put(name, format!("keys/{id}/{name}.key"), &secret)?));
        Ok(Item { key, ..self.put(name, format!("backups/{id}/{name}"), &bytes)? })
    }

    /// Reads an object, checks it and decrypts it.
    pub fn get(&self, item: &Item) -> Step<Vec<u8>> {
        let mut bytes = if is_key(&item.object) {
            self.get_key(&item.object)?
        } else {
            self.data.get(&item.object, None)?
        };
        item.compare(bytes.len() as u64, || Ok(hash_bytes(&bytes)))?;
        if let Some(key) = &item.key {
            let (key, nonce) = cipher(&self.get(key)?)?;
            let plain = key.open_in_place(nonce, Aad::empty(), &mut bytes);
            let length = plain.map_err(|_| format!("{} does not decrypt", item.object))?.len();
            bytes.truncate(length);
        }
        Ok(bytes)
    }

    /// Copies an object to its name in a folder, and checks it.
    pub fn get_into(&self, item: &Item, folder: &Path) -> Step<PathBuf> {
        let path = path_in(folder, &item.name)?;
        let parent = path.parent().unwrap_or(folder);
        if item.key.is_some() {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            files::replace_file(parent, &name, &self.get(item)?)?;
        } else {
            if is_key(&item.object) {
                self.get_key_file(&item.object, &path)?;
            } else {
                self.data.get_to_file(&item.object, &path)?;
            }
            item.compare(path.metadata()?.len(), || hash_file(&path))?;
            files::sync_folder(parent)?;
        }
        Ok(path)
    }

    pub fn get_json<T: serde::de::DeserializeOwned>(&self, object: &str) -> Step<T> {
        let bytes = self.data.get(object, None)?;
        Ok(serde_json::from_slice(&bytes).map_err(|_| format!("{object} is corrupted"))?)
    }

    /// Returns the objects with the keys of units, oldest first, each with its journal.
    pub fn backups_of_keys(&self) -> Step<Vec<(JournalId, String)>> {
        let journal =
            |name: &str| JournalId::parse(name.strip_suffix("/units")?.split('/').nth(2)?);
        let objects = self.keys.list("keys/")?.into_iter();
        Ok(objects.filter_map(|object| Some((journal(&object.name)?, object.name))).collect())
    }

    /// Returns the ids of the complete backups, with the latest date first.
    pub fn complete_ids(&self) -> Step<Vec<String>> {
        let objects = self.data.list("backups/")?;
        let ids = objects.iter().rev().filter_map(|object| {
            object.name.strip_prefix("backups/")?.strip_suffix("/manifest.json")
        });
        Ok(ids.filter(|id| time_of(id).is_some()).map(str::to_owned).collect())
    }

    /// Reads a manifest. The inner error says why its content is of no use.
    pub fn manifest(&self, id: &str) -> Result<Result<Manifest, String>, StoreError> {
        let bytes = self.data.get(&manifest_object(id), None)?;
        if let Ok(manifest) = serde_json::from_slice::<Manifest>(&bytes)
            && manifest.format <= FORMAT
        {
            return Ok(Ok(manifest));
        }

        // A tree of values costs several times the time and memory, so it only explains a failure.
        let json: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        Ok(match json["format"].as_u64() {
            Some(format) if format > u64::from(FORMAT) => {
                Err(format!("a newer program wrote backup {id}: use that one"))
            }
            _ => Err(format!("the manifest of backup {id} is corrupted: name another one")),
        })
    }

    /// Returns the manifests that this program can read, newest first.
    pub fn manifests(&self) -> Step<Vec<Manifest>> {
        let mut all = Vec::new();
        for id in self.complete_ids()? {
            match self.manifest(&id) {
                Err(StoreError::Absent(_)) => {}
                read => all.extend(read?.ok()),
            }
        }
        all.sort_by_key(|manifest: &Manifest| std::cmp::Reverse(manifest.position()));
        Ok(all)
    }
}

pub(crate) fn model_object(hash: &str) -> String {
    format!("{MODELS}{hash}.tar")
}

impl Item {
    fn compare(&self, bytes: u64, hash: impl FnOnce() -> Step<String>) -> Step<()> {
        // The keys of units are large, and the manifest has no hash of them.
        let sha256 = self.sha256.is_some().then(hash).transpose()?;
        if bytes < self.bytes || sha256 != self.sha256 {
            return Err(
                format!("{} is corrupted: it differs from the manifest", self.object).into()
            );
        }
        Ok(())
    }
}
