//! The encryption of the keys in a store, by secrets that are not in that store. Every function blocks.
//!
//! ```text
//! object = magic, number of slots, slots, blocks
//! slot   = the object's own key, sealed by the key of one secret
//! block  = at most 1 MiB, sealed by the object's key; only the last one is shorter
//! ```
//!
//! A node remembers the keys of its former secrets, and stores them in `wrapping/` under the present
//! ones. So a new secret opens all backups, and a former one opens no later backup.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::Path;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use ring::hmac;
use verdict_cluster::secrets::read_secret;
use verdict_config::settings::{SecretText, Settings};
use verdict_config::{Code, Fault};
use verdict_disk::state_files::BACKUP_WRAPPING;
use verdict_store::Store;

const MAGIC: &[u8; 8] = b"VERDKEY1";
const LINKS: &str = "wrapping/";
const KEY_BYTES: usize = 32;
/// What sealing adds: the nonce and the tag.
const SEAL_BYTES: usize = NONCE_LEN + 16;
const SLOT_BYTES: usize = KEY_BYTES + SEAL_BYTES;
const BLOCK_BYTES: usize = 1 << 20;
/// The most keys that a node remembers. The store still links the older ones.
const REMEMBERED_MAX: usize = 16;
const NO_SECRET: &str = "the store of archive.url would hold the keys to its own sensitive data. \
    Add the line secret = \"file:PATH\" to [backup], for a file from `openssl rand -hex 32` that \
    is the same on all nodes. Keep a copy: a restore needs it. Or name another store in \
    backup.keys.url";

type Key = [u8; KEY_BYTES];
type Step<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The error for a key that no secret of the settings opens.
#[derive(Debug)]
pub(crate) struct Locked;

impl std::fmt::Display for Locked {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(
            "no secret of these settings opens the keys of the backup: set backup.secret to the \
             backup.secret, cluster.secret or admin.first_key of the cluster that made it",
        )
    }
}

impl std::error::Error for Locked {}

/// Checks that a node with these settings leaves no readable key in its store.
///
/// # Errors
/// A secret cannot be read, or there is neither a secret nor another store for the keys.
pub fn check_settings(settings: &Settings) -> Result<(), Fault> {
    if settings.archive.url.is_empty() {
        return Ok(());
    }

    let wrapping = Wrapping::from_settings(settings)?;
    if wrapping.present.is_empty() && !settings.backup.has_keys_apart(&settings.archive) {
        return Err(Fault::new(Code::SettingsInvalid, "backup.secret", NO_SECRET));
    }
    Ok(())
}

/// The keys that secrets give.
pub(crate) struct Wrapping {
    /// The keys of new objects. None, if those go to a store of their own.
    present: Vec<Key>,
    /// The keys of all secrets in the settings.
    supplied: Vec<Key>,
    /// The keys with which this node wrapped objects before.
    former: Vec<Key>,
}

impl Wrapping {
    pub fn from_settings(settings: &Settings) -> Result<Self, Fault> {
        let own = settings.backup.secret.as_ref();
        let of_own = derive("backup.secret", own.filter(|secret| !secret.expose().is_empty()))?;
        let of_cluster = derive("cluster.secret", settings.cluster.secret.as_ref())?;
        let of_operator = derive("admin.first_key", settings.admin.first_key.as_ref())?;

        let supplied: Vec<Key> = [of_own, of_cluster, of_operator].into_iter().flatten().collect();
        let present = if own.is_some() || settings.backup.has_keys_apart(&settings.archive) {
            Vec::from_iter(of_own)
        } else {
            supplied.clone()
        };
        Ok(Self { present, supplied, former: Vec::new() })
    }

    /// Reads the former keys from a state folder, and adds the present ones there.
    pub fn remember(&mut self, data_dir: &Path) -> Step<()> {
        let parse = |body: &[u8]| Ok(body.as_chunks::<KEY_BYTES>().0.to_vec());
        let stored: Vec<Key> = BACKUP_WRAPPING.read(data_dir, parse).intact().unwrap_or_default();
        self.former = stored.iter().copied().filter(|key| !self.present.contains(key)).collect();
        self.former.truncate(REMEMBERED_MAX);

        let all = [self.present.as_slice(), self.former.as_slice()].concat();
        if all != stored {
            BACKUP_WRAPPING.write(data_dir, all.as_flattened())?;
        }
        Ok(())
    }

    /// Stores each former key under the present ones.
    pub fn link_former_keys(&self, store: &Store) -> Step<()> {
        for former in &self.former {
            let Some(envelope) = self.new_envelope()? else { break };
            let mut link = Vec::new();
            envelope.wrap(&mut former.as_slice(), &mut link)?;

            let keys = [former.as_slice(), self.present.as_flattened()].concat();
            let name = hex::encode(digest(&SHA256, &keys));
            store.put(&format!("{LINKS}{name}"), &link)?;
        }
        Ok(())
    }

    /// Returns the envelope of a new object, or `None` if objects stay as they are.
    pub fn new_envelope(&self) -> Step<Option<Envelope>> {
        if self.present.is_empty() {
            return Ok(None);
        }

        let key: Key = rand::random();
        let mut slots = Vec::new();
        for present in &self.present {
            slots.extend(seal(present, 0, key.to_vec())?);
        }
        Ok(Some(Envelope { slots, key }))
    }

    /// Reads the beginning of an object. Returns `None` for an object that is not wrapped.
    pub fn open_envelope(&self, store: &Store, object: &mut dyn Read) -> Step<Option<Envelope>> {
        let Some(slots) = read_slots(object)? else { return Ok(None) };
        let mut keys: BTreeSet<Key> = self.supplied.iter().chain(&self.former).copied().collect();
        if let Some(envelope) = Envelope::open(&slots, &keys) {
            return Ok(Some(envelope));
        }

        follow_links(store, &mut keys)?;
        Ok(Some(Envelope::open(&slots, &keys).ok_or(Locked)?))
    }
}

/// The key of one object, with its slots.
pub(crate) struct Envelope {
    slots: Vec<u8>,
    key: Key,
}

impl Envelope {
    fn open(slots: &[u8], keys: &BTreeSet<Key>) -> Option<Self> {
        let open_slot = |slot: &[u8]| keys.iter().find_map(|key| unseal(key, 0, slot.to_vec()));
        let key = slots.chunks(SLOT_BYTES).find_map(open_slot)?;
        Some(Self { slots: slots.to_vec(), key: key.try_into().ok()? })
    }

    /// Writes a whole object.
    pub fn wrap(&self, plain: &mut dyn Read, object: &mut dyn Write) -> Step<()> {
        object.write_all(MAGIC)?;
        object.write_all(&[u8::try_from(self.slots.len() / SLOT_BYTES)?])?;
        object.write_all(&self.slots)?;

        for position in 0..u64::MAX {
            let block = read_up_to(plain, BLOCK_BYTES)?;
            let is_last = block.len() < BLOCK_BYTES;
            object.write_all(&seal(&self.key, position, block)?)?;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    /// Decrypts what follows the slots of an object.
    pub fn unwrap_into(&self, blocks: &mut dyn Read, plain: &mut dyn Write) -> Step<()> {
        for position in 0..u64::MAX {
            let sealed = read_up_to(blocks, BLOCK_BYTES + SEAL_BYTES)?;
            let block = unseal(&self.key, position, sealed)
                .ok_or("a key in the store is corrupted: it does not decrypt")?;
            plain.write_all(&block)?;
            if block.len() < BLOCK_BYTES {
                break;
            }
        }
        Ok(())
    }
}

fn derive(setting: &str, secret: Option<&SecretText>) -> Result<Option<Key>, Fault> {
    let Some(secret) = secret else { return Ok(None) };
    let secret = read_secret(setting, secret.expose())?;
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    Ok(hmac::sign(&secret, b"verdict backup keys").as_ref().try_into().ok())
}

/// Adds the keys of all former secrets that the store links to known keys.
fn follow_links(store: &Store, keys: &mut BTreeSet<Key>) -> Step<()> {
    let mut links = Vec::new();
    for object in store.list(LINKS)? {
        links.push(store.get(&object.name, None)?);
    }

    // A round that finds no new key is the last, so there are no more rounds than links.
    loop {
        let known = keys.len();
        let found: Vec<Key> = links.iter().filter_map(|link| open_link(link, keys)).collect();
        keys.extend(found);
        if keys.len() == known {
            return Ok(());
        }
    }
}

fn open_link(mut link: &[u8], keys: &BTreeSet<Key>) -> Option<Key> {
    let slots = read_slots(&mut link).ok()??;
    let mut former = Vec::new();
    Envelope::open(&slots, keys)?.unwrap_into(&mut link, &mut former).ok()?;
    former.try_into().ok()
}

fn read_slots(object: &mut dyn Read) -> Step<Option<Vec<u8>>> {
    let head = read_up_to(object, MAGIC.len() + 1)?;
    let Some(&[count]) = head.strip_prefix(MAGIC.as_slice()) else { return Ok(None) };
    Ok(Some(read_up_to(object, usize::from(count) * SLOT_BYTES)?))
}

fn read_up_to(source: &mut dyn Read, bytes: usize) -> std::io::Result<Vec<u8>> {
    let mut read = Vec::new();
    Read::take(source, bytes as u64).read_to_end(&mut read)?;
    Ok(read)
}

fn cipher(key: &Key) -> Option<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, key).ok().map(LessSafeKey::new)
}

/// Encrypts with a random nonce, because an erasure writes an object again under the same key.
fn seal(key: &Key, position: u64, mut bytes: Vec<u8>) -> Step<Vec<u8>> {
    let nonce: [u8; NONCE_LEN] = rand::random();
    let cipher = cipher(key).ok_or("a key is not whole")?;
    let context = Aad::from(position.to_le_bytes());
    cipher
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), context, &mut bytes)
        .map_err(|_| "a block is too large")?;

    bytes.extend(nonce);
    Ok(bytes)
}

fn unseal(key: &Key, position: u64, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let context = Aad::from(position.to_le_bytes());
    let length = cipher(key)?.open_in_place(nonce, context, sealed).ok()?.len();

    bytes.truncate(length);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use tempfile::TempDir;

    use super::super::places::{Item, Places};
    use super::*;

    const MASTER: &[u8] = b"the key of a journal";

    fn secret(letter: &str) -> String {
        letter.repeat(32)
    }

    fn settings(folder: &TempDir, mut more: Json) -> Settings {
        more["archive"] = json!({ "url": folder.path().join("store") });
        serde_json::from_value(more).unwrap()
    }

    fn with_secret(folder: &TempDir, letter: &str) -> Settings {
        settings(folder, json!({ "backup": { "secret": secret(letter) } }))
    }

    /// Starts a node, and writes a key.
    fn back_up(folder: &TempDir, settings: &Settings, id: &str) -> Item {
        let places = Places::open(settings, Some(folder.path())).unwrap().unwrap();
        places.link_former_keys().unwrap();
        places.put("keys/master", format!("keys/{id}/master"), MASTER).unwrap()
    }

    fn opens(settings: &Settings, item: &Item) -> bool {
        match Places::require(settings).unwrap().get(item) {
            Ok(bytes) => bytes == MASTER,
            Err(error) if error.is::<Locked>() => false,
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn a_store_needs_a_secret_or_another_store_for_its_keys() {
        let folder = tempfile::tempdir().unwrap();
        let accepts = |more: Json| check_settings(&settings(&folder, more)).is_ok();
        let cluster = json!({ "secret": secret("c") });

        assert!(accepts(json!({ "cluster": cluster })));
        assert!(accepts(json!({ "admin": { "first_key": secret("o") } })));
        assert!(accepts(json!({ "backup": { "keys": { "url": "vault" } } })));
        assert!(!accepts(json!({})));
        assert!(!accepts(json!({ "backup": { "secret": "short" } })));
        assert!(!accepts(json!({ "backup": { "secret": "" }, "cluster": cluster })));
    }

    #[test]
    fn each_secret_of_the_cluster_opens_a_key_and_the_store_alone_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let both = json!({
            "cluster": { "secret": secret("c") },
            "admin": { "first_key": secret("o") },
        });
        let item = back_up(&folder, &settings(&folder, both), "1");

        assert!(opens(&with_secret(&folder, "c"), &item));
        assert!(opens(&with_secret(&folder, "o"), &item));
        assert!(!opens(&with_secret(&folder, "x"), &item));
        assert!(!opens(&settings(&folder, json!({})), &item));
    }

    #[test]
    fn a_new_secret_opens_earlier_backups_and_a_former_one_no_later_backup() {
        let folder = tempfile::tempdir().unwrap();
        let unwrapped = back_up(&folder, &settings(&folder, json!({})), "0");
        let first = back_up(&folder, &with_secret(&folder, "a"), "1");
        back_up(&folder, &with_secret(&folder, "b"), "2");

        // A restored cluster remembers nothing.
        std::fs::remove_file(BACKUP_WRAPPING.path(folder.path())).unwrap();
        back_up(&folder, &with_secret(&folder, "b"), "3");
        let last = back_up(&folder, &with_secret(&folder, "c"), "4");

        for item in [&unwrapped, &first, &last] {
            assert!(opens(&with_secret(&folder, "c"), item), "{}", item.object);
        }
        assert!(opens(&with_secret(&folder, "a"), &first));
        assert!(!opens(&with_secret(&folder, "b"), &last));
    }

    #[test]
    fn an_object_that_ends_after_a_whole_block_is_corrupted() {
        let envelope = Envelope { slots: Vec::new(), key: [7; KEY_BYTES] };
        let plain = vec![1; BLOCK_BYTES];
        let mut object = Vec::new();
        envelope.wrap(&mut plain.as_slice(), &mut object).unwrap();
        let blocks = &object[MAGIC.len() + 1..];

        let mut read = Vec::new();
        envelope.unwrap_into(&mut &blocks[..], &mut read).unwrap();
        assert!(read == plain);
        let mut cut = &blocks[..blocks.len() - SEAL_BYTES];
        assert!(envelope.unwrap_into(&mut cut, &mut Vec::new()).is_err());
    }
}
