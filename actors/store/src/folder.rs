//! A store in a folder. A marker file tells it from the empty mount point of a missing disk.

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use verdict_disk::state_files::ARCHIVE_FOLDER;
use verdict_disk::{Access, PendingFile, parse_text, sync_folder};

use crate::object::{Backend, Content, Object, Output, StoreError};

const MARKER: &str = ".verdict-store";
/// The folder of files that are being written. Readers of Parquet skip names with a dot.
const UNFINISHED: &str = ".unfinished";
/// Time without a write after which an unfinished file counts as the leftover of a crash.
const LEFTOVER_AGE: Duration = Duration::from_secs(86_400);

pub(crate) struct Folder {
    root: PathBuf,
    note: Option<PathBuf>,
    has_seen_marker: AtomicBool,
}

impl Folder {
    pub fn open(root: &str, data_dir: Option<&Path>) -> Self {
        let note = data_dir.map(|folder| ARCHIVE_FOLDER.path(folder));
        Self { root: root.into(), note, has_seen_marker: false.into() }
    }

    /// Notes that the folder is in use, unless the state folder has a note already.
    pub fn note_in_use(root: &str, data_dir: &Path) -> io::Result<()> {
        let note = ARCHIVE_FOLDER.path(data_dir);
        if note.try_exists()? { Ok(()) } else { write_note(&note, Path::new(root)) }
    }

    fn failed(&self, error: io::Error) -> StoreError {
        StoreError::at(self.root.display(), error)
    }

    /// Returns whether the folder has its marker. One that has lost it is an error.
    fn check_marker(&self) -> io::Result<bool> {
        let exists = self.root.join(MARKER).try_exists()?;
        let was_seen = self.has_seen_marker.fetch_or(exists, Ordering::Relaxed);
        let is_noted = || {
            let noted = self
                .note
                .as_ref()
                .and_then(|note| ARCHIVE_FOLDER.read_at(note, parse_text::<PathBuf>).intact());
            noted.is_some_and(|noted| noted == self.root)
        };
        if !exists && (was_seen || is_noted()) {
            let advice = "mount its disk, or create that file to begin an empty store";
            return Err(io::Error::other(format!("the folder has lost {MARKER}: {advice}")));
        }
        if let Some(note) = self.note.as_ref().filter(|_| exists && !was_seen && !is_noted()) {
            write_note(note, &self.root)?;
        }
        Ok(exists)
    }

    fn write(&self, path: &Path, content: Content<'_>) -> io::Result<()> {
        if !self.check_marker()? {
            make_folder(&self.root)?;
            File::create(self.root.join(MARKER))?.sync_all()?;
            sync_folder(&self.root)?;
            self.check_marker()?;
        }
        let (unfinished, folder) = (self.root.join(UNFINISHED), path.parent().unwrap_or(path));
        make_folder(&unfinished)?;
        for entry in fs::read_dir(&unfinished)?.flatten() {
            let age = entry.metadata().ok().and_then(|it| it.modified().ok()?.elapsed().ok());
            if age.is_some_and(|age| age > LEFTOVER_AGE) {
                let _ = fs::remove_file(entry.path());
            }
        }
        // Several machines may write to one folder, so a process id would not be unique.
        let temporary = unfinished.join(format!("{:x}", RandomState::new().hash_one(path)));
        let (pending, mut file) = PendingFile::create(&temporary, Access::Owner)?;
        match content {
            Content::Bytes(bytes) => file.write_all(bytes)?,
            Content::File { bytes, .. } => {
                if io::copy(&mut content.reader()?, &mut file)? < bytes {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
            }
        }
        file.sync_all()?;
        make_folder(folder)?;
        pending.rename(path)?;
        sync_folder(folder)
    }

    /// Adds the files below a folder whose names begin with `prefix`. `folder` is empty or ends in `/`.
    fn walk(&self, folder: &str, prefix: &str, found: &mut Vec<Object>) -> io::Result<()> {
        let Some(entries) = if_present(fs::read_dir(self.root.join(folder)))? else {
            return Ok(());
        };
        for entry in entries {
            let entry = entry?;
            let own_name = entry.file_name().to_string_lossy().into_owned();
            let name = format!("{folder}{own_name}");
            if own_name.starts_with('.') || !name.starts_with(prefix) {
                continue;
            }
            match if_present(entry.metadata())? {
                Some(it) if it.is_dir() => self.walk(&format!("{name}/"), prefix, found)?,
                file => found.extend(file.map(|file| Object { name, bytes: file.len() })),
            }
        }
        Ok(())
    }
}

fn write_note(note: &Path, root: &Path) -> io::Result<()> {
    // Each duty opens the folder at the start, and their writes would share one temporary file.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();

    ARCHIVE_FOLDER.write_at(note, root.as_os_str().as_encoded_bytes()).map_err(io::Error::other)
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a private folder and its parents, durably.
fn make_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = folder.parent().filter(|it| !it.as_os_str().is_empty());
    parent.map_or(Ok(()), make_folder)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    sync_folder(parent.unwrap_or(Path::new(".")))
}

impl Backend for Folder {
    fn put(&self, name: &str, content: Content<'_>) -> Result<(), StoreError> {
        self.write(&self.root.join(name), content).map_err(|error| self.failed(error))
    }

    fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        output: &mut dyn Output,
    ) -> Result<(), StoreError> {
        let opened = self.check_marker().and_then(|_| if_present(File::open(self.root.join(name))));
        let opened = opened.map_err(|error| self.failed(error))?;
        let mut file = opened.ok_or_else(|| StoreError::Absent(name.to_owned()))?;
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let moved = file.seek(SeekFrom::Start(start));
        let copied = moved.and_then(|_| io::copy(&mut file.take(end - start), output));
        copied.map(drop).map_err(|error| self.failed(error))
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, StoreError> {
        let (folder, mut found) = (&prefix[..prefix.rfind('/').map_or(0, |at| at + 1)], Vec::new());
        let walked = self.check_marker().and_then(|_| self.walk(folder, prefix, &mut found));
        walked.map(|()| found).map_err(|error| self.failed(error))
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        let path = self.root.join(name);
        let removed = self.check_marker().and_then(|_| if_present(fs::remove_file(&path)));
        let removed = removed.map_err(|error| self.failed(error))?;
        let Some(folder) = removed.and(path.parent()) else { return Ok(()) };
        // An erased key must not return after a power loss.
        if_present(sync_folder(folder)).map_err(|error| self.failed(error))?;
        // This fails unless the folder is empty.
        let _ = fs::remove_dir(folder);

        // Each backup has its own tree. Other parents stay, because readers of tables expect them.
        let backups = self.root.join("backups");
        for parent in folder.ancestors().skip(1) {
            let is_of_backup = parent.starts_with(&backups) && parent != backups;
            if !is_of_backup || fs::remove_dir(parent).is_err() {
                break;
            }
        }
        Ok(())
    }
}
