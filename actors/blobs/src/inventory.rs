//! List of the blobs in a store, for cluster overviews.

use std::fs;

use super::store::{BlobStore, OBJECTS};
use super::{BlobError, is_hash};

/// Maximum model folders, and maximum objects, in a list.
pub const INVENTORY_MAX: usize = 10_000;

/// A stored blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBlob {
    /// Its content hash in hex.
    pub hash: String,
    /// Its size in bytes; for a model folder the sum of its files.
    pub bytes: u64,
}

/// The stored blobs, sorted by hash and not verified.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BlobInventory {
    /// Model folders.
    pub folders: Vec<StoredBlob>,
    /// Values of large objects.
    pub objects: Vec<StoredBlob>,
    /// Blobs that the list omits because of its limit.
    pub left_out: u64,
}

impl BlobStore {
    /// Lists the stored blobs.
    ///
    /// # Errors
    /// A disk error.
    pub fn inventory(&self) -> Result<BlobInventory, BlobError> {
        let mut inventory = BlobInventory::default();
        let root = &self.shared.root;
        for hash in truncate_list(hashes_in(root)?, &mut inventory.left_out) {
            // Garbage collection may have removed it meanwhile.
            let files = match self.list(&hash) {
                Err(BlobError::Absent(_)) => continue,
                files => files?,
            };
            let bytes = files.iter().filter_map(|(_, path)| Some(fs::metadata(path).ok()?.len()));
            inventory.folders.push(StoredBlob { bytes: bytes.sum(), hash });
        }
        let objects = root.join(OBJECTS);
        for hash in truncate_list(hashes_in(&objects)?, &mut inventory.left_out) {
            let Ok(about) = fs::metadata(objects.join(&hash)) else { continue };
            inventory.objects.push(StoredBlob { bytes: about.len(), hash });
        }
        Ok(inventory)
    }
}

pub(super) fn hashes_in(folder: &std::path::Path) -> Result<Vec<String>, BlobError> {
    let mut hashes = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if is_hash(&name) {
            hashes.push(name);
        }
    }
    hashes.sort_unstable();
    Ok(hashes)
}

fn truncate_list(mut hashes: Vec<String>, left_out: &mut u64) -> Vec<String> {
    *left_out += hashes.len().saturating_sub(INVENTORY_MAX) as u64;
    hashes.truncate(INVENTORY_MAX);
    hashes
}
