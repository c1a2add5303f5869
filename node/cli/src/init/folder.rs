//! The writer of a catalogue's folder. It keeps a checksum of each file, and so overwrites no edit.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;
use sha2::{Digest, Sha256};
use verdict_compiler::{CatalogueObjects, check_catalogue};
use verdict_config::Faults;
use verdict_config::catalogue::{HISTORY_FILE, read_files};
use verdict_rules::RuleLimits;

use crate::output::Output;
use crate::{Failure, catalogue_dir, data};

/// Both are hidden, so no reader of a catalogue sees them.
const CHECKSUMS_FILE: &str = ".init/checksums.json";
const PROPOSALS_FOLDER: &str = ".init/new";

type Files = BTreeMap<String, Vec<u8>>;

/// The paths of the files that differ from what the folder had.
#[derive(Default)]
pub(super) struct Changes {
    pub written: Vec<String>,
    /// These are only in the folder of proposals.
    pub withheld: Vec<String>,
}

/// Git may change the ends of lines, which is no edit.
fn checksum(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(String::from_utf8_lossy(bytes).replace("\r\n", "\n")))
}

/// Without readable checksums, every file counts as edited.
fn read_checksums(dir: &Path) -> BTreeMap<String, String> {
    serde_json::from_slice(&std::fs::read(dir.join(CHECKSUMS_FILE)).unwrap_or_default())
        .unwrap_or_default()
}

fn is_edited(dir: &Path, path: &str) -> bool {
    std::fs::read(dir.join(path))
        .is_ok_and(|bytes| read_checksums(dir).get(path) != Some(&checksum(&bytes)))
}

pub(super) fn is_description_edited(dir: &Path) -> bool {
    is_edited(dir, HISTORY_FILE)
}

/// Returns whether the flow that served the folder's model was written again without it.
#[must_use]
pub fn has_lost_model(dir: &Path) -> bool {
    let checksums = read_checksums(dir);
    let mut flows = checksums.keys().filter(|path| is_flow(path));
    dir.join("models/risk").is_dir()
        && flows.any(|path| dir.join(path).is_file() && !is_edited(dir, path))
}

pub(super) fn is_flow(path: &str) -> bool {
    path.starts_with("flows/")
}

/// Refuses a folder with files. The untouched description of a failed run does not count.
pub(super) fn check_unused(dir: &Path) -> Result<(), Failure> {
    let is_untouched = !is_description_edited(dir);
    let names =
        std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let mut names = names.filter(|name| *name != *format!("{HISTORY_FILE}.partial"));
    if names.all(|name| name == ".git" || name == ".init" || (name == HISTORY_FILE && is_untouched))
    {
        return Ok(());
    }

    let update = if dir.join(HISTORY_FILE).exists() { ", or add --update" } else { "" };
    Err(Failure::new(format!("{} has files: name a new or empty folder{update}", dir.display())))
}

/// Compiles the files before they are written, because they hold names from the user's data.
pub(super) fn check(files: &Files) -> Result<(), Faults> {
    let text = read_files(files)?;
    let report = check_catalogue(&CatalogueObjects::from(&text), None, RuleLimits::default());
    let faults: Faults =
        report.blocking().into_iter().map(|it| text.locate(&it.object, it.fault)).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

/// Writes the files that are new or unedited, if they fit the others. The rest become proposals.
pub(super) fn write(dir: &Path, files: &Files, output: &Output) -> Result<Changes, Failure> {
    let mut checksums = read_checksums(dir);
    let mut merged = if dir.is_dir() {
        catalogue_dir::read_dir(dir).map_err(|error| Failure::new(error.to_string()))?
    } else {
        Files::new()
    };

    let mut changes = Changes::default();
    for (path, bytes) in files {
        let new = checksum(bytes);
        let last = checksums.get(path);
        match merged.get(path).map(|present| checksum(present)) {
            Some(present) if present == new || last == Some(&new) => {}
            Some(present) if last != Some(&present) => changes.withheld.push(path.clone()),
            Some(_) | None => {
                merged.insert(path.clone(), bytes.clone());
                changes.written.push(path.clone());
            }
        }
    }

    let proposals = dir.join(PROPOSALS_FOLDER);
    for path in &changes.withheld {
        output.warn(format!(
            "{} stays, because you or `train` have edited it. Its new version is {}: take what you \
             need, or delete the edited file and update again.",
            dir.join(path).display(),
            proposals.join(path).display()
        ));
    }
    if let Some(fault) = check(&merged).err().and_then(|faults| faults.into_iter().next()) {
        output.warn(format!(
            "No file is updated, because the new ones do not fit the edited ones. They are in {}.\n  {fault}",
            proposals.display()
        ));
        changes.withheld.append(&mut changes.written);
    }

    // The label, the queue and the rules repeat the flow's delays and its unit.
    if changes.withheld.iter().any(|path| is_flow(path)) {
        let dependents: Vec<String> =
            changes.written.extract_if(.., |path| path != HISTORY_FILE).collect();
        if !dependents.is_empty() {
            output.warn(format!("These files wait for the new flow: {}.", dependents.join(", ")));
        }
        changes.withheld.extend(dependents);
    }

    checksums.extend(changes.written.iter().map(|path| (path.clone(), checksum(&files[path]))));
    let checksums = format!("{:#}\n", json!(checksums));

    // With these two files, an update completes a first run that was interrupted.
    if let Some(description) = files.get(HISTORY_FILE).filter(|_| !dir.join(HISTORY_FILE).exists())
    {
        data::write_bytes(&dir.join(CHECKSUMS_FILE), checksums.as_bytes())?;
        data::write_bytes(&dir.join(HISTORY_FILE), description)?;
    }

    let written = changes.written.iter().map(|path| (dir.join(path), &files[path][..]));
    let withheld = changes.withheld.iter().map(|path| (proposals.join(path), &files[path][..]));
    let placed = written.chain(withheld).chain([(dir.join(CHECKSUMS_FILE), checksums.as_bytes())]);
    data::write_together(&placed.collect::<Vec<_>>())?;
    Ok(changes)
}
