//! Values of large objects: one file each, named by the SHA-256 of its bytes.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use verdict_config::model::sha256_hex;
use verdict_consensus::{BlobLoader, BlobRef};

use super::corruption::PlaceStep;
use super::fetch::{ExpectedFile, FetchFailure, FetchSources};
use super::store::{BlobStore, OBJECTS, PARTIAL, read_piece};
use super::{BlobError, OBJECT_BYTES_MAX, check_hash};

impl BlobStore {
    pub(super) fn object_path(&self, hash: &str) -> Result<PathBuf, BlobError> {
        check_hash(hash)?;
        Ok(self.shared.root.join(OBJECTS).join(hash))
    }

    /// Stores an object's value durably and returns its hash. An intact copy stays as it is.
    ///
    /// # Errors
    /// A value above the size limit, or a disk error.
    pub fn put_object(&self, body: &[u8]) -> Result<String, BlobError> {
        check_length(body.len() as u64)?;
        let hash = sha256_hex(body);
        self.renew_retention(&hash);
        if self.object(&hash).is_ok() {
            return Ok(hash);
        }
        let staging = self.staging();
        fs::create_dir(&staging)?;
        let written = self.write_object(body, &staging.join("body"), &hash);
        // Empty after a success, useless after a failure.
        drop(fs::remove_dir_all(&staging));
        written.map(|()| hash)
    }

    fn write_object(&self, body: &[u8], path: &PathBuf, hash: &str) -> Result<(), BlobError> {
        let mut file = File::create_new(path)?;
        file.write_all(body)?;
        file.sync_all()?;
        self.put_object_in_place(path, hash)
    }

    fn put_object_in_place(&self, path: &PathBuf, hash: &str) -> Result<(), BlobError> {
        self.report_step(PlaceStep::Rename);
        fs::rename(path, self.object_path(hash)?)?;
        self.report_step(PlaceStep::Sync);
        File::open(self.shared.root.join(OBJECTS))?.sync_all()?;
        self.record_placement(hash);
        Ok(())
    }

    /// Returns whether a value with this hash is stored, without verifying it.
    #[must_use]
    pub fn contains_object(&self, hash: &str) -> bool {
        self.object_path(hash).is_ok_and(|place| place.is_file())
    }

    /// Reads and verifies a value.
    ///
    /// # Errors
    /// `Absent`, `Corrupted`, or a disk error.
    pub fn object(&self, hash: &str) -> Result<Vec<u8>, BlobError> {
        self.shared.unused.lock().remove(hash);

        let place = self.object_path(hash)?;
        if !place.is_file() {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        let body = fs::read(place)?;
        self.verify_hash(hash, &sha256_hex(&body))?;
        Ok(body)
    }

    /// Returns a piece of a value, as [`BlobStore::piece`]. A request for the first piece verifies
    /// the whole value.
    ///
    /// # Errors
    /// `Absent`, `Corrupted`, or a disk error.
    pub fn object_piece(&self, hash: &str, span: (u64, usize)) -> Result<Vec<u8>, BlobError> {
        if span.0 == 0 {
            self.check_object(hash)?;
        }
        let place = self.object_path(hash)?;
        if !place.is_file() {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        read_piece(&place, span)
    }

    /// Fetches a value of `size` bytes from other nodes, trying `first` before the others.
    /// Blocking.
    ///
    /// # Errors
    /// `Absent` if no node provided it, a size above the limit, or a disk error.
    pub fn fetch_object(&self, hash: &str, size: u64, first: Option<u64>) -> Result<(), BlobError> {
        check_length(size)?;
        check_hash(hash)?;
        self.renew_retention(hash);
        let is_here = || self.object(hash).is_ok_and(|body| body.len() as u64 == size);
        self.fetch_with(hash, first, is_here, |node, sources| {
            self.fetch_object_from(node, hash, size, sources)
        })
    }

    fn fetch_object_from(
        &self,
        node: u64,
        hash: &str,
        size: u64,
        sources: &mut FetchSources,
    ) -> Result<(), FetchFailure> {
        let Some(source) = self.source() else {
            return Err(FetchFailure::Unavailable("nobody can be asked".to_owned()));
        };
        let place = self.shared.root.join(OBJECTS).join(format!("{PARTIAL}{hash}"));
        let wanted = ExpectedFile { path: &place, sha256: hash, size };
        let piece = |offset| source.object_piece(node, hash, offset);
        self.fetch_file(node, hash, &wanted, &piece, sources)?;
        self.put_object_in_place(&place, hash)?;
        Ok(())
    }
}

impl BlobLoader for BlobStore {
    fn load(&self, body: BlobRef) -> Option<Vec<u8>> {
        // A new entry may name an old value again, so the wait for the log's purge begins anew.
        let hash = body.hash.to_hex();
        self.renew_retention(&hash);

        self.object(&hash).ok().filter(|bytes| bytes.len() as u64 == body.bytes)
    }

    fn fetch(&self, body: BlobRef) -> Option<Vec<u8>> {
        if let Err(error) = self.fetch_object(&body.hash.to_hex(), body.bytes, None) {
            tracing::debug!(%error, hash = %body.hash, "a body cannot be fetched yet");
        }
        self.load(body)
    }
}

fn check_length(bytes: u64) -> Result<(), BlobError> {
    if bytes > OBJECT_BYTES_MAX {
        let text =
            format!("the body of an object has at most {OBJECT_BYTES_MAX} bytes, got {bytes}");
        return Err(BlobError::Invalid(text));
    }
    Ok(())
}
