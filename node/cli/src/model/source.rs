//! Reading of a foreign model from the disk, with bounds on every size.
//!
//! Links are followed, because a snapshot in Hugging Face's cache consists of them.

use std::io::Read;
use std::path::Path;

use verdict_engines::ModelFiles;
use verdict_engines::encoder::origin::Origin;
use verdict_engines::encoder::published_tokenizer::{PublishedTokenizer, VOCABULARIES};
use verdict_engines::encoder::settings::FURTHER_FILES;
use verdict_engines::encoder::tokenizer::TOKENIZER;
use verdict_training::import::{
    ENCODER_SETTINGS, ImportOptions, import, is_manifest, is_onnx, needed_files,
};

use super::import::refused;
use crate::output::Output;
use crate::{Failure, data};

/// Maximum size of the files that are read, together.
pub const MODEL_BYTES_MAX: u64 = 2 << 30;
/// Maximum size of a manifest or of an encoder's settings.
pub const SETTINGS_BYTES_MAX: u64 = 64 << 20;
/// Maximum number of entries in a folder.
const ENTRIES_MAX: usize = 4_096;
/// Number of unread files that a note lists.
const SHOWN_MAX: usize = 30;

/// The files that an import needs.
pub struct Source {
    pub files: ModelFiles,
    /// Sentence about the files that were not read.
    pub note: Option<String>,
}

/// Reads a file of at most so many bytes.
pub fn read_bounded(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let failed = |error| Failure::new(data::unreadable(path, &error));
    let too_large = || Failure::new(format!("{} has more than {bytes_max} bytes", path.display()));
    let file = std::fs::File::open(path).map_err(failed)?;
    let size = file.metadata().map_err(failed)?.len();
    if size > bytes_max {
        return Err(too_large());
    }
    let mut bytes = Vec::with_capacity(size as usize);
    let length = file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(failed)?;
    if length as u64 > bytes_max { Err(too_large()) } else { Ok(bytes) }
}

/// Returns whether a path is a model folder of Verdict.
pub fn is_model_folder(path: &Path) -> bool {
    let manifest = path.join("model.json");
    manifest.is_file()
        && read_bounded(&manifest, SETTINGS_BYTES_MAX).is_ok_and(|bytes| is_manifest(&bytes))
}

/// Reads a model's file, or the needed files of its folder.
pub fn read(path: &Path) -> Result<Source, Failure> {
    let mut source = if path.is_dir() {
        read_folder(path)?
    } else {
        Source { files: read_single(path)?, note: None }
    };
    // The importer of graphs stores the tokenizer as it gets it, and reports any fault of its files.
    if source.files.keys().any(|name| name.ends_with(".onnx"))
        && let Ok(tokenizer) = PublishedTokenizer::read(&source.files, &mut Origin::default())
    {
        source.files.insert(TOKENIZER.to_owned(), tokenizer.bytes);
    }
    Ok(source)
}

/// Imports the ONNX graph that `--encoder` names. Returns `None` for any other model.
///
/// # Errors
/// The import refuses the graph.
pub fn import_graph(path: &Path, output: &Output) -> Result<Option<ModelFiles>, Failure> {
    let names = list(path).unwrap_or_default();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let needed = needed_files(&names).unwrap_or_default();
    let is_graph = needed.into_iter().chain(path.to_str()).any(|name| name.ends_with(".onnx"));
    if !is_graph || is_model_folder(path) {
        return Ok(None);
    }

    let imported = import(&read(path)?.files, &ImportOptions::default());
    let imported = imported.map_err(|error| refused(error, path))?;
    for note in &imported.notes {
        output.note(format!("The encoder: {note}."));
    }
    Ok(Some(imported.model.to_files()))
}

/// Returns the names of the small files that can describe an encoder.
pub fn encoder_files(has_tokenizer: bool) -> impl Iterator<Item = &'static str> {
    let vocabularies = VOCABULARIES.into_iter().filter(move |_| !has_tokenizer);
    ENCODER_SETTINGS.into_iter().chain(FURTHER_FILES).chain(vocabularies)
}

fn read_folder(path: &Path) -> Result<Source, Failure> {
    let names = list(path)?;
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut needed = needed_files(&names).map_err(|error| refused(error, path))?;
    let has_tokenizer = needed.contains(&TOKENIZER);
    if has_tokenizer || needed.contains(&"config.json") {
        let is_setting = |name: &str| encoder_files(has_tokenizer).any(|it| it == name);
        needed = names.iter().copied().filter(|it| needed.contains(it) || is_setting(it)).collect();
    }
    let sizes = needed.iter().map(|name| file_size(&path.join(name)));
    let sizes: Vec<u64> = sizes.collect::<Result<_, _>>()?;
    if sizes.iter().copied().fold(0, u64::saturating_add) > MODEL_BYTES_MAX {
        let folder = path.display();
        return Err(Failure::new(format!("the model in {folder} exceeds {MODEL_BYTES_MAX} bytes")));
    }
    let mut files = ModelFiles::new();
    for (name, size) in needed.iter().zip(sizes) {
        files.insert((*name).to_owned(), read_bounded(&path.join(name), size)?);
    }
    names.retain(|name| !needed.iter().any(|used| used == name || is_below(used, name)));
    if names.len() > SHOWN_MAX {
        names.truncate(SHOWN_MAX);
        names.push("and more");
    }
    let note =
        (!names.is_empty()).then(|| format!("not needed and not read: {}", names.join(", ")));
    Ok(Source { files, note })
}

fn is_below(name: &str, folder: &str) -> bool {
    folder.ends_with('/') && name.starts_with(folder)
}

/// Returns the size of a regular file. A pipe or a device may never end.
fn file_size(path: &Path) -> Result<u64, Failure> {
    match path.metadata() {
        Ok(metadata) if metadata.is_file() => Ok(metadata.len()),
        Ok(_) => Err(Failure::new(format!("{} is not a regular file", path.display()))),
        Err(error) => Err(Failure::new(data::unreadable(path, &error))),
    }
}

/// Reads a file. For an ONNX graph with a tokenizer beside it, also reads the encoder's settings.
fn read_single(path: &Path) -> Result<ModelFiles, Failure> {
    file_size(path)?;
    let bytes = read_bounded(path, MODEL_BYTES_MAX)?;
    let mut name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut files = ModelFiles::new();
    // Hugging Face keeps graphs in the folder `onnx`, below the tokenizer.
    let levels = if path.parent().is_some_and(|folder| folder.ends_with("onnx")) { 2 } else { 1 };
    let folders: Vec<&Path> = path.ancestors().skip(1).take(levels).collect();
    let find = |name: &str| folders.iter().map(|it| it.join(name)).find(|path| path.is_file());
    let has_tokenizer = find(TOKENIZER).is_some();
    let has_vocabulary = VOCABULARIES.iter().any(|it| find(it).is_some());
    if is_onnx(&bytes) && (has_tokenizer || (has_vocabulary && find("config.json").is_some())) {
        for (setting, path) in encoder_files(has_tokenizer).filter_map(|it| Some((it, find(it)?))) {
            files.insert(setting.to_owned(), read_bounded(&path, SETTINGS_BYTES_MAX)?);
        }
        // Among several files, the ending identifies the model.
        if !name.ends_with(".onnx") {
            name.push_str(".onnx");
        }
    }
    files.insert(name, bytes);
    Ok(files)
}

/// Lists a folder. A sub-folder appears as `name/`, with only those files that an import can need, so
/// neither a circle of links nor `.git` takes time.
fn list(folder: &Path) -> Result<Vec<String>, Failure> {
    let failed = |error| Failure::new(data::unreadable(folder, &error));
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let mut name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().is_dir() {
            name.push('/');
            let inner = ["config.json", "model.onnx"].map(|file| format!("{name}{file}"));
            names.extend(inner.into_iter().filter(|inner| folder.join(inner).is_file()));
        }
        names.push(name);
        if names.len() > ENTRIES_MAX {
            return Err(Failure::new(format!(
                "{} has more than {ENTRIES_MAX} entries: name the folder of one model",
                folder.display()
            )));
        }
    }
    names.sort();
    Ok(names)
}
