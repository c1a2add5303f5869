//! Reading and writing of whole files, with messages that name them.

use std::path::{Path, PathBuf};

use verdict_config::Fault;
use verdict_disk::{Access, PendingFile};

use super::Failure;
use crate::error_text;

/// Reads a file.
///
/// # Errors
/// A description with the file's name.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(path).map_err(|error| Failure::new(unreadable(path, &error)))
}

/// Describes why a file cannot be read, with advice.
#[must_use]
pub fn unreadable(path: &Path, error: &std::io::Error) -> String {
    format!("{} cannot be read: {}", path.display(), error_text::io(error))
}

/// Describes why a file cannot be written, with advice.
#[must_use]
pub fn unwritable(path: &Path, error: &std::io::Error) -> String {
    format!("{} cannot be written: {}", path.display(), error_text::io(error))
}

/// Returns whether a path is the standard output, which is reserved for the command's result.
#[must_use]
pub fn is_stdout(path: &Path) -> bool {
    let names = ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];
    names.iter().any(|name| path == Path::new(name))
}

/// Checks before a long operation that a file can be written. It leaves no file behind.
///
/// # Errors
/// A description with the file's name.
pub fn check_out_file(path: &Path, is_json: bool) -> Result<(), Failure> {
    if is_json && is_stdout(path) {
        return Err(Failure::new(format!(
            "--json prints its document on standard output, so that the rows cannot go there too: \
             name a file in place of {}",
            path.display()
        )));
    }
    if path.is_dir() {
        return Err(Failure::new(format!("{} is a folder: name a file", path.display())));
    }
    if path.exists() && !path.is_file() {
        return Ok(());
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    check_out_dir(folder.unwrap_or(Path::new(".")))?;
    if path.is_file() {
        let opened = std::fs::OpenOptions::new().append(true).open(path);
        opened.map_err(|error| Failure::new(unwritable(path, &error)))?;
    }
    Ok(())
}

/// Checks before a long operation that files can be written to a folder, which need not exist yet.
/// It leaves no file behind.
///
/// # Errors
/// A description with the folder's name.
pub fn check_out_dir(folder: &Path) -> Result<(), Failure> {
    let absolute = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
    let existing = absolute.ancestors().find(|ancestor| ancestor.exists());
    let existing: PathBuf = existing.map_or_else(|| PathBuf::from("."), Path::to_owned);
    if !existing.is_dir() {
        let text = format!("{} is not a folder: name another place", existing.display());
        return Err(Failure::new(text));
    }
    let probe = tempfile::Builder::new().prefix(".verdict-").tempfile_in(&existing);
    probe.map(drop).map_err(|error| Failure::new(unwritable(folder, &error)))
}

/// Writes a file atomically: a temporary file is renamed, so that readers never see a partial file.
///
/// # Errors
/// A description with the file's name.
pub fn write_bytes(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    // Devices and pipes (`--out /dev/stdout`) cannot be replaced, so they are written directly.
    if path.exists() && !path.is_file() {
        return std::fs::write(path, bytes).map_err(|error| Failure::new(unwritable(path, &error)));
    }
    write_together(&[(path.to_owned(), bytes)])
}

/// Writes temporary files, and renames them when all are complete. A full disk thus leaves the old
/// files, and a node that watches the folder gets all new ones within its quiet period.
///
/// # Errors
/// A description with the name of the first file that failed.
pub fn write_together(files: &[(std::path::PathBuf, &[u8])]) -> Result<(), Failure> {
    let prepare = |path: &Path, bytes: &[u8]| {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let partial = path.with_added_extension("partial");
        let (pending, mut file) = PendingFile::create(&partial, Access::Shared)?;
        std::io::Write::write_all(&mut file, bytes).map(|()| pending)
    };
    let failed = |path: &Path, error: std::io::Error| Failure::new(unwritable(path, &error));
    let mut prepared = Vec::new();
    for (path, bytes) in files {
        prepared.push((path, prepare(path, bytes).map_err(|error| failed(path, error))?));
    }
    for (path, pending) in prepared {
        pending.rename(path).map_err(|error| failed(path, error))?;
    }
    Ok(())
}

/// Adds the file's name to faults, so that they are shown with their location.
#[must_use]
pub fn in_file(mut faults: Vec<Fault>, path: &Path) -> Failure {
    for fault in &mut faults {
        fault.file.get_or_insert_with(|| path.display().to_string());
    }
    Failure::Faults(faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unwritable_paths_are_detected_without_leaving_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        std::fs::write(&file, "x").unwrap();
        assert!(check_out_file(&file.join("below.csv"), false).is_err());
        assert!(check_out_dir(&file).is_err());
        assert!(check_out_file(folder.path(), false).is_err());
        assert!(check_out_file(Path::new("/dev/stdout"), true).is_err());
        check_out_file(&folder.path().join("new/below.csv"), false).unwrap();
        check_out_dir(&folder.path().join("new/below")).unwrap();
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
