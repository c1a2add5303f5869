//! The blob store: verified reads, placement and garbage collection.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use verdict_config::model::{ModelFile, content_hash};
use verdict_time::CalendarInstant;

use super::corruption::{Corruption, PlaceProbe, PlaceStep};
use super::fetch::Fetches;
use super::inventory::hashes_in;
use super::source::BlobSource;
use super::writer::{FolderWriter, Staged, copy_hashed};
use super::{
    BlobCounts, BlobError, FILES_MAX, Files, UNREFERENCED_RETENTION, check_hash, check_path,
    is_hash,
};

const STAGING: &str = ".staging-";
pub(super) const PARTIAL: &str = ".partial-";
pub(super) const OBJECTS: &str = "objects";

/// A store of model folders and objects. Clones share it. Methods block on the disk.
#[derive(Debug, Clone)]
pub struct BlobStore {
    pub(super) shared: Arc<StoreState>,
}

pub(super) struct StoreState {
    pub root: PathBuf,
    source: OnceLock<Arc<dyn BlobSource>>,
    staged: AtomicU64,
    pub fetches: Fetches,
    pub corruption: Corruption,
    pub probe: OnceLock<PlaceProbe>,
    unreferenced_since: Mutex<HashMap<PathBuf, (CalendarInstant, LogSpan)>>,
    /// The objects of an earlier process that this one has neither loaded nor found referenced.
    pub unused: Mutex<BTreeSet<String>>,
}

impl std::fmt::Debug for StoreState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Shared").field("root", &self.root).finish_non_exhaustive()
    }
}

impl BlobStore {
    /// Opens the store and removes incomplete writes of an earlier process. Partial fetches stay
    /// and are resumed. Only one store may use a folder at a time.
    ///
    /// # Errors
    /// The folder cannot be created or read.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self, BlobError> {
        let root = root.into();
        fs::create_dir_all(root.join(OBJECTS))?;
        // Lists and models may hold personal data. A volume of another owner must still open.
        if let Err(error) = fs::set_permissions(&root, fs::Permissions::from_mode(0o700)) {
            tracing::warn!(%error, "other users may read the blobs: give their folder the mode 0700");
        }
        for entry in fs::read_dir(&root)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(STAGING) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        let unused = hashes_in(&root.join(OBJECTS))?.into_iter().collect();
        let shared = StoreState {
            root,
            source: OnceLock::new(),
            staged: AtomicU64::new(0),
            fetches: Fetches::default(),
            corruption: Corruption::default(),
            probe: OnceLock::new(),
            unreferenced_since: Mutex::default(),
            unused: Mutex::new(unused),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Sets the nodes from which missing blobs are fetched. Only the first call has an effect.
    pub fn set_source(&self, source: Arc<dyn BlobSource>) {
        drop(self.shared.source.set(source));
    }

    pub(super) fn source(&self) -> Option<&Arc<dyn BlobSource>> {
        self.shared.source.get()
    }

    /// Returns counts of fetched and corrupted blobs since the start.
    #[must_use]
    pub fn counts(&self) -> BlobCounts {
        BlobCounts {
            corrupted: self.shared.corruption.found_total(),
            repaired: self.shared.corruption.repaired_total(),
            ..self.shared.fetches.counts()
        }
    }

    /// Returns a temporary path for a blob that is being written.
    pub(super) fn staging(&self) -> PathBuf {
        let number = self.shared.staged.fetch_add(1, Ordering::Relaxed);
        self.shared.root.join(format!("{STAGING}{}-{number}", std::process::id()))
    }

    /// Starts writing a model folder.
    ///
    /// # Errors
    /// A disk error.
    pub fn writer(&self) -> Result<FolderWriter, BlobError> {
        FolderWriter::new(self.clone(), self.staging())
    }

    /// Stores a model folder from memory. An intact copy stays as it is.
    ///
    /// # Errors
    /// The errors of [`FolderWriter`].
    pub fn stage(&self, files: &Files) -> Result<Staged, BlobError> {
        let mut writer = self.writer()?;
        for (path, bytes) in files {
            writer.add(path, &mut &bytes[..])?;
        }
        writer.finish()
    }

    /// Renames a complete and synced folder to its hash, replacing a corrupted one.
    pub(super) fn put_in_place(&self, folder: &Path, hash: &str) -> Result<(), BlobError> {
        let place = self.folder_path(hash)?;
        let damaged = self.staging();
        if place.exists() {
            fs::rename(&place, &damaged)?;
        }
        self.report_step(PlaceStep::Rename);
        fs::rename(folder, place)?;
        self.report_step(PlaceStep::Sync);
        File::open(&self.shared.root)?.sync_all()?;
        self.record_placement(hash);
        if damaged.exists() {
            fs::remove_dir_all(damaged)?;
        }
        Ok(())
    }

    /// Restarts the hour for which an unreferenced blob is kept.
    pub(super) fn renew_retention(&self, hash: &str) {
        let mut since = self.shared.unreferenced_since.lock();
        since.remove(&self.shared.root.join(hash));
        since.remove(&self.shared.root.join(OBJECTS).join(hash));
    }

    /// Removes a folder that is not needed.
    ///
    /// # Errors
    /// A disk error.
    pub fn discard(&self, hash: &str) -> Result<(), BlobError> {
        let place = self.folder_path(hash)?;
        if place.is_dir() {
            fs::remove_dir_all(place)?;
        }
        Ok(())
    }

    /// Returns whether a folder with this hash is stored, without verifying it.
    #[must_use]
    pub fn contains(&self, hash: &str) -> bool {
        self.folder_path(hash).is_ok_and(|place| place.is_dir())
    }

    pub(super) fn is_intact(&self, hash: &str) -> bool {
        self.describe(hash).is_ok()
    }

    /// Reads and verifies a folder, and returns its file list.
    ///
    /// # Errors
    /// `Absent`, `Corrupted`, or a disk error.
    pub fn describe(&self, hash: &str) -> Result<Vec<ModelFile>, BlobError> {
        let mut files = Vec::new();
        for (path, place) in self.list(hash)? {
            let (sha256, size) = copy_hashed(&mut File::open(place)?, &mut io::sink())?;
            files.push(ModelFile { path, sha256, size });
        }
        self.verify_hash(hash, &content_hash(&files))?;
        Ok(files)
    }

    /// Returns the files of a folder with their paths on disk, sorted and not verified.
    ///
    /// # Errors
    /// `Absent`, or a disk error.
    pub fn list(&self, hash: &str) -> Result<Vec<(String, PathBuf)>, BlobError> {
        let place = self.folder_path(hash)?;
        if !place.is_dir() {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        let mut files = Vec::new();
        list_folder(&place, "", &mut files)?;
        files.sort();
        Ok(files)
    }

    /// Reads a folder into memory and verifies it against its hash.
    ///
    /// # Errors
    /// `Absent`, `Corrupted`, or a disk error.
    pub fn read(&self, hash: &str) -> Result<Files, BlobError> {
        let mut files = Files::new();
        for (path, place) in self.list(hash)? {
            files.insert(path, fs::read(place)?);
        }
        self.verify_hash(hash, &super::hash_of(&files))?;
        Ok(files)
    }

    /// Reads a folder into memory. If it is absent or corrupted, fetches it first.
    ///
    /// # Errors
    /// The errors of [`BlobStore::read`], if no other node has the folder either.
    pub fn read_or_fetch(&self, hash: &str) -> Result<Files, BlobError> {
        match self.read(hash) {
            Err(BlobError::Absent(_) | BlobError::Corrupted { .. }) => {
                self.fetch(hash, None)?;
                self.read(hash)
            }
            read => read,
        }
    }

    /// Verifies a folder and returns its files with their paths on disk. If it is absent or
    /// corrupted, fetches it first.
    ///
    /// # Errors
    /// The errors of [`BlobStore::read_or_fetch`].
    pub fn list_or_fetch(&self, hash: &str) -> Result<Vec<(String, PathBuf)>, BlobError> {
        if let Err(error) = self.describe(hash) {
            if matches!(error, BlobError::Io(_) | BlobError::Invalid(_)) {
                return Err(error);
            }
            self.fetch(hash, None)?;
        }
        self.list(hash)
    }

    /// Returns at most `length` bytes of a file in a folder; fewer at the file's end.
    ///
    /// # Errors
    /// `Absent`, a path outside the folder, or a disk error.
    pub fn piece(&self, hash: &str, path: &str, span: (u64, usize)) -> Result<Vec<u8>, BlobError> {
        check_path(path)?;
        let place = self.folder_path(hash)?;
        if !place.is_dir() {
            return Err(BlobError::Absent(hash.to_owned()));
        }
        read_piece(&place.join(path), span)
    }

    /// Removes folders, objects and partial fetches that `referenced` has not named for an hour,
    /// and returns their hashes. An object also stays while a log entry may name it, because
    /// reading the entry needs it.
    ///
    /// # Errors
    /// A disk error.
    pub fn collect_garbage(
        &self,
        referenced: &BTreeSet<String>,
        log: LogSpan,
        now: CalendarInstant,
    ) -> Result<Vec<String>, BlobError> {
        let mut removed = Vec::new();
        let mut since = self.shared.unreferenced_since.lock();
        let mut found = BTreeSet::new();
        let objects = self.shared.root.join(OBJECTS);
        for folder in [&self.shared.root, &objects] {
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                let hash = name.strip_prefix(PARTIAL).unwrap_or(&name);
                if !is_hash(hash) {
                    continue;
                }
                let path = entry.path();
                found.insert(path.clone());
                if referenced.contains(hash) {
                    since.remove(&path);
                    self.shared.unused.lock().remove(hash);
                    continue;
                }
                let (first, earlier) = *since.entry(path.clone()).or_insert((now, log));
                let is_unused = self.shared.unused.lock().contains(hash);
                let log_may_name = *folder == objects && log.may_name(earlier, is_unused);
                let is_recent = now.saturating_duration_since(first) < UNREFERENCED_RETENTION;
                if !is_recent && !log_may_name {
                    if entry.file_type()?.is_dir() {
                        fs::remove_dir_all(&path)?;
                    } else {
                        fs::remove_file(&path)?;
                    }
                    removed.push(hash.to_owned());
                    found.remove(&path);
                }
            }
        }
        since.retain(|path, _| found.contains(path));
        Ok(removed)
    }

    pub(super) fn folder_path(&self, hash: &str) -> Result<PathBuf, BlobError> {
        check_hash(hash)?;
        Ok(self.shared.root.join(hash))
    }
}

/// Range of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogSpan {
    /// Index of the last purged entry.
    pub purged_index: u64,
    /// Index of the last entry in the newest snapshot.
    pub snapshot_index: u64,
    /// Index of the last entry.
    pub last_index: u64,
}

impl LogSpan {
    /// Returns whether an entry may still name an object that has been unreferenced since `earlier`.
    const fn may_name(self, earlier: Self, is_unused: bool) -> bool {
        // A process applies all entries after its first snapshot, which loads their objects. So only
        // older entries name an unused one. Without this rule, regular restarts would keep it forever.
        let has_applied_all = self.snapshot_index >= earlier.last_index;
        if is_unused && has_applied_all && earlier.snapshot_index > 0 {
            return self.purged_index < earlier.snapshot_index;
        }
        self.purged_index < earlier.last_index
    }
}

/// Reads at most `length` bytes of a file, starting at `offset`.
pub(super) fn read_piece(
    path: &Path,
    (offset, length): (u64, usize),
) -> Result<Vec<u8>, BlobError> {
    use std::os::unix::fs::FileExt;
    let file = File::open(path)?;
    let left = file.metadata()?.len().saturating_sub(offset);
    let mut bytes = vec![0; usize::try_from(left).unwrap_or(usize::MAX).min(length)];
    let mut filled = 0;
    while filled < bytes.len() {
        match file.read_at(&mut bytes[filled..], offset.saturating_add(filled as u64))? {
            0 => break,
            read => filled += read,
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}

fn list_folder(
    folder: &Path,
    prefix: &str,
    files: &mut Vec<(String, PathBuf)>,
) -> Result<(), BlobError> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            // Staging limits the length of paths, and so their depth.
            if name.len() > 255 {
                return Err(BlobError::Invalid("a model folder nests too deep".into()));
            }
            list_folder(&entry.path(), &format!("{name}/"), files)?;
        } else if kind.is_file() {
            if files.len() >= FILES_MAX {
                return Err(BlobError::Invalid(format!("more than {FILES_MAX} files")));
            }
            files.push((name, entry.path()));
        } else {
            return Err(BlobError::Invalid(format!("{name} is neither file nor folder")));
        }
    }
    Ok(())
}
