//! Atomic writes to a catalogue folder.

use std::path::Path;

use verdict_disk::{Access, Durability, write_atomically};

use super::FolderError;

/// Writes a file atomically: a temporary file is renamed, so that readers never see a partial file.
pub fn write(path: &Path, bytes: &[u8]) -> Result<(), FolderError> {
    let failed = |source| FolderError::Io { path: path.to_owned(), source };
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder).map_err(failed)?;
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let partial = path.with_file_name(format!(".{name}.partial"));
    write_atomically(path, &partial, bytes, Access::Shared, Durability::Unsynced).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_fails_leaves_no_partial_file() {
        let dir = tempfile::tempdir().unwrap();
        // A folder in the file's place lets the write succeed and the rename fail.
        std::fs::create_dir(dir.path().join("a.yaml")).unwrap();
        std::fs::write(dir.path().join("a.yaml").join("x"), b"x").unwrap();
        write(&dir.path().join("a.yaml"), b"text").unwrap_err();
        let names: Vec<_> =
            std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        assert_eq!(names, ["a.yaml"]);
    }
}
