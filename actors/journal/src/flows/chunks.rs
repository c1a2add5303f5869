//! Values of objects as chunks, which the stored flows share.
//!
//! The content determines where a chunk ends (FastCDC; Xia et al., 2020). So one new entry in a long
//! list adds about one chunk, and not another copy of the list.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use fastcdc::v2020::FastCDC;
use verdict_consensus::ContentHash;

use super::manifest::{Chunk, Manifest, parse_hash};
use crate::{JournalError, files};

const CHUNK_BYTES_MIN: usize = 16 << 10;
const CHUNK_BYTES_MEAN: usize = 64 << 10;
const CHUNK_BYTES_MAX: usize = 256 << 10;

fn file_name(hash: ContentHash) -> String {
    format!("{hash}.chunk")
}

fn path_of(folder: &Path, chunk: &Chunk) -> PathBuf {
    folder.join(file_name(chunk.hash))
}

/// The number of bytes by which a chunk of an earlier value is looked up.
const HEAD_BYTES: usize = 256;

/// The stored chunks of an earlier value by their first bytes. To compare a chunk costs far less than
/// to cut it, hash it and read its file.
#[derive(Default)]
pub struct Earlier<'a>(HashMap<&'a [u8], (&'a [u8], Chunk)>);

impl<'a> Earlier<'a> {
    pub fn new(mut value: &'a [u8], chunks: &[Chunk]) -> Self {
        let locate = |chunk: &Chunk| {
            let bytes = value.split_off(..chunk.bytes as usize)?;
            Some((bytes.get(..HEAD_BYTES)?, (bytes, *chunk)))
        };
        Self(chunks.iter().filter_map(locate).collect())
    }

    fn find_start(&self, rest: &[u8]) -> Option<Chunk> {
        let (bytes, chunk) = self.0.get(rest.get(..HEAD_BYTES)?)?;
        rest.starts_with(bytes).then_some(*chunk)
    }
}

/// Writes the chunks of a value that an earlier one lacks, if they are absent or corrupted. The caller
/// syncs the folder.
pub fn write(
    folder: &Path,
    mut value: &[u8],
    earlier: &Earlier<'_>,
) -> Result<Vec<Chunk>, JournalError> {
    let mut chunks = Vec::new();
    while !value.is_empty() {
        let chunk = match earlier.find_start(value) {
            Some(chunk) => chunk,
            None => {
                let mut cuts =
                    FastCDC::new(value, CHUNK_BYTES_MIN, CHUNK_BYTES_MEAN, CHUNK_BYTES_MAX);
                let bytes = cuts.next().map_or(value, |cut| &value[..cut.length]);
                let chunk = Chunk { hash: ContentHash::of(bytes), bytes: bytes.len() as u64 };
                files::ensure_file(folder, &file_name(chunk.hash), bytes)?;
                chunk
            }
        };
        value = &value[chunk.bytes as usize..];
        chunks.push(chunk);
    }
    Ok(chunks)
}

/// Reads a value, and verifies each of its chunks.
pub fn read(folder: &Path, chunks: &[Chunk]) -> Result<Vec<u8>, JournalError> {
    let mut value = Vec::new();
    for chunk in chunks {
        let path = path_of(folder, chunk);
        let bytes = std::fs::read(&path).map_err(|error| JournalError::io(&path, &error))?;
        if ContentHash::of(&bytes) != chunk.hash {
            return Err(JournalError::corrupted(&path, 0, "the content does not match its hash"));
        }
        value.extend_from_slice(&bytes);
    }
    Ok(value)
}

/// Reference counts of the chunks in a folder.
#[derive(Debug, Default)]
pub struct ChunkReferences(HashMap<ContentHash, u64>);

impl ChunkReferences {
    /// Counts the references of a manifest. Returns the bytes of the chunks that had none before.
    pub fn add(&mut self, manifest: &Manifest) -> u64 {
        let mut added = 0;
        for chunk in manifest.chunks() {
            let references = self.0.entry(chunk.hash).or_default();
            *references += 1;
            if *references == 1 {
                added += chunk.bytes;
            }
        }
        added
    }

    /// Deletes the chunks that only this manifest names. Returns their bytes.
    pub fn remove(&mut self, folder: &Path, manifest: &Manifest) -> u64 {
        let mut removed = 0;
        for chunk in manifest.chunks() {
            let Some(references) = self.0.get_mut(&chunk.hash) else { continue };
            *references -= 1;
            if *references == 0 {
                self.0.remove(&chunk.hash);
                // The next start deletes a chunk that is left.
                let _ = std::fs::remove_file(path_of(folder, chunk));
                removed += chunk.bytes;
            }
        }
        removed
    }

    /// Returns the names of the chunks' files.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.0.keys().copied().map(file_name)
    }

    /// Returns whether a file is a chunk that no manifest names.
    pub fn is_orphan(&self, file_name: &str) -> bool {
        let hash = file_name.strip_suffix(".chunk").and_then(parse_hash);
        hash.is_some_and(|hash| !self.0.contains_key(&hash))
    }
}
