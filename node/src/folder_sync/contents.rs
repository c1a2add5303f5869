//! Contents of the watched folder, with large model files as hashes.
//!
//! The folder is read after every change of the catalogue. The weights of an encoder have hundreds of
//! megabytes, so they are read only when their metadata has changed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use verdict_cli::catalogue_dir::{FolderError, list_dir, read_file};
use verdict_config::catalogue::{CatalogueText, FilePlan, SourceObject, read_hashed_files};
use verdict_config::model::{ModelFile, content_hash, sha256_hex};
use verdict_config::{Faults, ObjectId};

use super::disk::resolve_links;

/// Maximum swaps of a link during one reading of the folder.
const SWAPS_MAX: usize = 4;
/// Size in bytes from which only the hash of a model's file is kept.
const LARGE_BYTES_MIN: u64 = 1 << 20;
/// Minimum age of a change, in seconds, for reuse of a hash. File times are coarse, so a younger file
/// can change again and keep its time.
const AGE_MIN_S: i64 = 2;

/// Metadata that changes with a file's bytes. A copy can preserve the time of modification, but not
/// the time of the inode's change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileStamp {
    inode: u64,
    size: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl From<Metadata> for FileStamp {
    fn from(file: Metadata) -> Self {
        Self {
            inode: file.ino(),
            size: file.len(),
            changed_s: file.ctime(),
            changed_ns: file.ctime_nsec(),
        }
    }
}

/// Hashes of large files, by path and stamp.
pub(super) type KnownHashes = BTreeMap<(String, FileStamp), ModelFile>;

/// The files of a folder at one time.
#[derive(Default)]
pub(super) struct FolderContents {
    /// All files except the large ones of models.
    pub files: BTreeMap<String, Vec<u8>>,
    large: Vec<ModelFile>,
}

impl FolderContents {
    /// Reads a folder. Also returns the hashes that the next call may reuse. Blocking.
    pub fn read(folder: &Path, known: KnownHashes) -> Result<(Self, KnownHashes), FolderError> {
        let mut target = resolve_links(folder);
        let mut read = Self::read_once(folder, known);
        // A swap during the read mixes two versions of the folder, or hides files.
        for _ in 0..SWAPS_MAX {
            if std::mem::replace(&mut target, resolve_links(folder)) == target {
                return read;
            }
            read = Self::read_once(folder, KnownHashes::new());
        }
        let source = std::io::Error::other("its link changes during every read");
        Err(FolderError::Io { path: folder.to_owned(), source })
    }

    fn read_once(
        folder: &Path,
        mut known: KnownHashes,
    ) -> Result<(Self, KnownHashes), FolderError> {
        let (mut contents, mut reusable) = (Self::default(), KnownHashes::new());
        let now_s = verdict_supervision::clock::now().0 / 1_000;
        for (relative, path) in list_dir(folder)? {
            let Some(stamp) = stamp_large_file(&relative, &path) else {
                contents.files.extend(read_file(&path)?.map(|bytes| (relative, bytes)));
                continue;
            };
            let key = (relative, stamp);
            let file = match known.remove(&key) {
                Some(file) => Some(file),
                None => read_file(&path)?.map(|bytes| ModelFile::describe(&key.0, &bytes)),
            };
            let Some(file) = file else { continue };
            if now_s.saturating_sub(stamp.changed_s) >= AGE_MIN_S {
                reusable.insert(key, file.clone());
            }
            contents.large.push(file);
        }
        Ok((contents, reusable))
    }

    /// Gives the written files the state that the node gave them. A save that followed the write at
    /// once would else count as the node's own, and never be applied.
    pub fn with_writes(mut self, plan: FilePlan, written: &[String]) -> Self {
        self.files.retain(|path, _| !(plan.deletes.contains(path) && written.contains(path)));
        self.files.extend(plan.writes.into_iter().filter(|(path, _)| written.contains(path)));
        self
    }

    /// Parses the files.
    pub fn parse(&self) -> Result<CatalogueText, Faults> {
        read_hashed_files(&self.files, &self.large)
    }

    /// Returns a hash of all files.
    pub fn fingerprint(&self) -> String {
        let mut text = content_hash(&self.large);
        for (path, bytes) in &self.files {
            let _ = writeln!(text, "{} {path}", sha256_hex(bytes));
        }
        sha256_hex(text.as_bytes())
    }
}

/// Returns the stamp of a large file in a model's folder. The manifest is always read.
fn stamp_large_file(relative: &str, path: &Path) -> Option<FileStamp> {
    relative.strip_prefix("models/")?.split_once('/').filter(|(_, file)| *file != "model.json")?;
    path.metadata().ok().filter(|file| file.len() >= LARGE_BYTES_MIN).map(FileStamp::from)
}

/// Returns the text of an object that matches the catalogue, from the folder `before` or `after` the
/// node wrote files. Any other file that changed in between is a save that is not applied yet.
pub(super) fn agreed_source<'a>(
    id: &ObjectId,
    before: &'a CatalogueText,
    after: &'a CatalogueText,
    written: &[String],
) -> Option<&'a SourceObject> {
    let (before, after) = (before.objects.get(id), after.objects.get(id));
    let sources = before.into_iter().chain(after);
    let mut files = sources.flat_map(|source| source.ownership_file.iter().chain([&source.file]));
    if files.any(|file| written.contains(file)) { after } else { before }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_during_a_write_is_not_taken_as_applied() {
        let paths = ["lists/saved.csv", "lists/written.csv"].map(str::to_owned);
        let [before, after] = ["value\nold\n", "value\nnew\n"].map(|text| {
            let files = paths.clone().map(|path| (path, text.as_bytes().to_vec()));
            read_hashed_files(&files.into(), &[]).unwrap()
        });
        let agreed = |id| &agreed_source(id, &before, &after, &paths[1..]).unwrap().body;
        let values: Vec<_> =
            before.objects.keys().map(|id| &agreed(id)["entries"][0]["value"]).collect();
        assert_eq!(values, ["old", "new"]);
    }

    #[test]
    fn a_save_of_a_file_that_was_just_written_is_not_taken_as_the_write() {
        let files = |paths: &[&str], text: &str| -> BTreeMap<_, _> {
            paths.iter().map(|path| ((*path).to_owned(), text.as_bytes().to_vec())).collect()
        };
        let saved = files(&["written", "deleted", "refused"], "saved");
        let writes = files(&["written", "refused"], "planned");
        let plan = FilePlan { writes, deletes: ["deleted".into()].into(), ..FilePlan::default() };
        let contents = FolderContents { files: saved, large: Vec::new() };
        let agreed = contents.with_writes(plan, &["written".into(), "deleted".into()]).files;
        let mut expected = files(&["written"], "planned");
        expected.extend(files(&["refused"], "saved"));
        assert_eq!(agreed, expected);
    }
}
