//! The encrypted checkpoints of a job. Weights and embeddings can reveal rows.
//!
//! A file is `[nonce: 24][ciphertext][tag: 16]` of XChaCha20-Poly1305. The tag also covers the task,
//! the champion, the set's hash and the file's name, so no other training can use the file.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use sha2::{Digest, Sha256};
use verdict_disk::{Access, PendingFile};
use verdict_training::Store;

use crate::frames::{VERSION, invalid};
use crate::order::Order;

const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
/// The name of a file until it is complete.
const PARTIAL: &str = "partial";
/// Maximum depth of the folders whose files count for the limit.
const DEPTH_MAX: u32 = 4;

pub(super) struct Checkpoints {
    job_folder: PathBuf,
    folder: PathBuf,
    cipher: XChaCha20Poly1305,
    key: [u8; 32],
    /// The hash of everything that the training depends on.
    binding: [u8; 32],
}

impl Checkpoints {
    /// Creates the folder, and removes what a killed process left incomplete.
    pub fn open(order: &Order) -> io::Result<Self> {
        let folder = order.folder.join("checkpoints");
        DirBuilder::new().recursive(true).mode(0o700).create(&folder).map_err(|error| {
            io::Error::other(format!("{} cannot be created: {error}", folder.display()))
        })?;
        drop(fs::remove_file(folder.join(PARTIAL)));
        let champion = verdict_engines::content_hash(&order.champion);
        let inputs = (VERSION, &order.task, champion, &order.set.manifest.content_hash);
        Ok(Self {
            job_folder: order.folder.clone(),
            folder,
            cipher: XChaCha20Poly1305::new(&order.checkpoint_key.into()),
            key: order.checkpoint_key,
            binding: Sha256::digest(serde_json::to_vec(&inputs)?).into(),
        })
    }

    /// Returns the size of the job's folder while these bytes are being saved.
    pub fn bytes_needed(&self, plain: &[u8]) -> u64 {
        folder_bytes(&self.job_folder, DEPTH_MAX) + (NONCE_BYTES + plain.len() + TAG_BYTES) as u64
    }

    /// Returns what was saved under a key. It removes a file that it cannot decrypt.
    pub fn load(&self, store: Store, key: &str) -> io::Result<Option<Vec<u8>>> {
        let name = self.file_name(store, key);
        let path = self.folder.join(&name);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let plain = bytes.split_first_chunk::<NONCE_BYTES>().and_then(|(nonce, sealed)| {
            let payload = Payload { msg: sealed, aad: &self.context(&name) };
            self.cipher.decrypt(&XNonce::from(*nonce), payload).ok()
        });
        if plain.is_none() {
            fs::remove_file(&path)?;
            return Err(invalid("it is corrupted, or of another set, task or key"));
        }
        Ok(plain)
    }

    /// Replaces a file atomically. It does not sync, because that would delay the journal's syncs,
    /// and the tag detects what a power loss leaves.
    pub fn save(&self, store: Store, key: &str, plain: &[u8]) -> io::Result<()> {
        let name = self.file_name(store, key);
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let payload = Payload { msg: plain, aad: &self.context(&name) };
        let sealed = self.cipher.encrypt(&XNonce::from(nonce), payload);
        let sealed = sealed.map_err(|_| invalid("it is too large to encrypt"))?;
        let (pending, mut file) = PendingFile::create(&self.folder.join(PARTIAL), Access::Owner)?;
        file.write_all(&nonce)?;
        file.write_all(&sealed)?;
        pending.rename(&self.folder.join(name))
    }

    fn context(&self, name: &str) -> Vec<u8> {
        [&self.binding, name.as_bytes()].concat()
    }

    /// Keys of the cache depend on rows, so their names need the secret. Keys of checkpoints name
    /// stages, and a process with another secret must find these files to replace them.
    fn file_name(&self, store: Store, key: &str) -> String {
        let (prefix, secret) = match store {
            Store::Checkpoint => ("checkpoint", &[][..]),
            Store::Cache => ("cache", &self.key[..]),
        };
        let hash = Sha256::new().chain_update(secret).chain_update(key).finalize();
        format!("{prefix}-{}", hex::encode(&hash[..16]))
    }
}

fn folder_bytes(folder: &Path, depth: u32) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() && depth > 0 => folder_bytes(&entry.path(), depth - 1),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    entries.map(size).sum()
}
