//! Writer of a model folder. It hashes each file on its way to the disk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};
use verdict_config::model::{ModelFile, content_hash};

use super::store::BlobStore;
use super::{BlobError, FILES_MAX, FOLDER_BYTES_MAX, check_bytes, check_path, check_shape};

/// Size of the copy buffer in bytes.
const COPY_BYTES: usize = 64 << 10;

/// A stored model folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Staged {
    /// Its content hash.
    pub hash: String,
    /// Its files.
    pub files: Vec<ModelFile>,
    /// Whether the store had no intact copy before.
    pub new: bool,
}

/// A model folder that is being written. If it is dropped unfinished, its files are removed.
#[derive(Debug)]
pub struct FolderWriter {
    store: BlobStore,
    staging: PathBuf,
    files: Vec<ModelFile>,
    bytes: u64,
}

impl FolderWriter {
    pub(super) fn new(store: BlobStore, staging: PathBuf) -> Result<Self, BlobError> {
        fs::create_dir(&staging)?;
        Ok(Self { store, staging, files: Vec::new(), bytes: 0 })
    }

    /// Writes and syncs one file through a buffer of fixed size.
    ///
    /// # Errors
    /// A path outside the folder, a duplicate path, sizes above the limits, a failed read of the
    /// stream, or a disk error.
    pub fn add(&mut self, path: &str, content: &mut dyn Read) -> Result<(), BlobError> {
        check_path(path)?;
        if self.files.len() >= FILES_MAX {
            return Err(BlobError::Invalid(format!(
                "a model folder has at most {FILES_MAX} files"
            )));
        }
        // A path has one spelling, because the content hash covers it.
        if path.contains('\0') || path.split('/').any(|part| matches!(part, "" | ".")) {
            return Err(BlobError::Invalid(format!("{path:?} is no path of a file")));
        }
        let overlaps = |file: &ModelFile| {
            Path::new(&file.path).starts_with(path) || Path::new(path).starts_with(&file.path)
        };
        if self.files.iter().any(overlaps) {
            return Err(BlobError::Invalid(format!("{path:?} stands twice in the folder")));
        }
        let place = self.staging.join(path);
        if let Some(parent) = place.parent() {
            fs::create_dir_all(parent)?;
        }
        let mut file = File::create_new(&place)?;
        let mut content = content.take(FOLDER_BYTES_MAX.saturating_sub(self.bytes) + 1);
        let (sha256, size) = copy_hashed(&mut content, &mut file)?;
        self.bytes = self.bytes.saturating_add(size);
        check_bytes(self.bytes)?;
        file.sync_all()?;
        self.files.push(ModelFile { path: path.to_owned(), sha256, size });
        Ok(())
    }

    /// Syncs the folder and renames it to its content hash. An intact copy stays as it is.
    ///
    /// # Errors
    /// A folder without files, or a disk error.
    pub fn finish(mut self) -> Result<Staged, BlobError> {
        check_shape(&self.files)?;
        self.files.sort_by(|left, right| left.path.cmp(&right.path));
        let hash = content_hash(&self.files);
        let new = !self.store.is_intact(&hash);
        self.store.renew_retention(&hash);
        if new {
            sync_folders(&self.staging, &self.files)?;
            self.store.put_in_place(&self.staging, &hash)?;
        }
        Ok(Staged { hash, files: std::mem::take(&mut self.files), new })
    }
}

impl Drop for FolderWriter {
    fn drop(&mut self) {
        if self.staging.exists() {
            // The next start removes what remains.
            drop(fs::remove_dir_all(&self.staging));
        }
    }
}

/// Syncs every folder that contains the files, the innermost first.
pub(super) fn sync_folders(root: &Path, files: &[ModelFile]) -> io::Result<()> {
    let mut folders = BTreeSet::from([root.to_path_buf()]);
    for file in files {
        let place = root.join(&file.path);
        let above = place.ancestors().skip(1).take_while(|folder| folder.starts_with(root));
        folders.extend(above.map(Path::to_path_buf));
    }
    folders.iter().rev().try_for_each(|folder| File::open(folder)?.sync_all())
}

/// Copies a stream, and returns its SHA-256 in hex and its length.
pub(super) fn copy_hashed(
    from: &mut dyn Read,
    to: &mut dyn Write,
) -> Result<(String, u64), BlobError> {
    let mut hasher = Context::new(&SHA256);
    let mut buffer = vec![0; COPY_BYTES];
    let mut size = 0u64;
    loop {
        let read = match from.read(&mut buffer) {
            Ok(0) => return Ok((hex::encode(hasher.finish()), size)),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error.into()),
        };
        hasher.update(&buffer[..read]);
        to.write_all(&buffer[..read])?;
        size += read as u64;
    }
}
