//! Writing of a model folder as a whole, so that a reader never sees parts of two models.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use verdict_config::definition::EXPLICIT_VERSION_FILE;
use verdict_engines::{Model, ModelFiles};

use super::source::is_model_folder;
use crate::{Failure, data, train};

/// Checks that a folder can be written, and that [`replace`] would delete nothing but a model.
pub fn check(folder: &Path) -> Result<(), Failure> {
    data::check_out_dir(folder)?;
    if !fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(());
    }
    let refuse = |reason: &str| {
        Failure::new(format!("{} {reason}: name a new folder with --out", folder.display()))
    };
    if !is_model_folder(folder) {
        return Err(refuse("has files and is no model folder"));
    }
    let present = train::read_folder(folder)?;
    let own = Model::from_files(&present).map_err(|_| refuse("has a corrupted model"))?.to_files();
    let is_attached = |name: &str| name.starts_with("card.") || name == EXPLICIT_VERSION_FILE;
    match present.keys().find(|name| !own.contains_key(*name) && !is_attached(name)) {
        Some(name) => Err(refuse(&format!("has {name}, which is no part of its model"))),
        None => Ok(()),
    }
}

/// Writes files below a folder and syncs them.
pub fn write_files(folder: &Path, files: &ModelFiles) -> io::Result<()> {
    for (name, bytes) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        let mut file = fs::File::create(&path)?;
        file.write_all(bytes)?;
        file.sync_all()?;
    }
    Ok(())
}

/// Writes the files beside a folder, and renames them into its place.
pub fn replace(folder: &Path, files: &ModelFiles) -> io::Result<()> {
    let folder = fs::canonicalize(folder).or_else(|_| std::path::absolute(folder))?;
    let parent = folder.parent().unwrap_or(&folder);
    fs::create_dir_all(parent)?;
    let staging = tempfile::Builder::new().prefix(".verdict-").tempdir_in(parent)?;
    let (new, old) = (staging.path().join("new"), staging.path().join("old"));
    write_files(&new, files)?;
    // A rename replaces only an empty folder.
    if is_model_folder(&folder) {
        fs::rename(&folder, &old)?;
    }
    fs::rename(&new, &folder).inspect_err(|_| drop(fs::rename(&old, &folder)))
}
