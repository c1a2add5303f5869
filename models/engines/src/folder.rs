//! Files that every model folder has, and the helpers with which engines read theirs.
//!
//! `model.json` is the manifest. For models that are trained here, `features.json` describes the
//! columns and the size of the network, and `weights.safetensors` contains all large arrays. A
//! folder contains data only, never code. It is untrusted input, so every size and every number is
//! checked before use.

pub mod tensors;

use std::collections::BTreeMap;

use serde::Serialize;
use verdict_config::model::{ModelFile, ModelManifest, ModelTask};

use crate::NeuralError;
use tensors::TensorWriter;

/// Files of a model folder: relative path to bytes.
pub type ModelFiles = BTreeMap<String, Vec<u8>>;

const MANIFEST: &str = "model.json";
pub const FEATURES: &str = "features.json";
pub const WEIGHTS: &str = "weights.safetensors";
/// Format version of written folders.
pub const FORMAT: u32 = 1;
/// Format version of a manifest whose folder has a calibration file.
pub const FORMAT_CALIBRATED: u32 = 2;
/// Format version of a head from titles, over a graph or with its own pooling. It always has a
/// calibration file, and learning gives it other training sets. Stored imports may have 3 or 4, which
/// mean the same as [`FORMAT`].
pub const FORMAT_EXTENDED_HEAD: u32 = 5;
/// Maximum size of a JSON file in bytes.
const JSON_BYTES_MAX: usize = 16 << 20;

/// Returns the content hash of the files, as the catalogue has it. It identifies a model version.
#[must_use]
pub fn content_hash(files: &ModelFiles) -> String {
    let hashed = files.iter().map(|(path, bytes)| ModelFile::describe(path, bytes));
    verdict_config::model::content_hash(&hashed.collect::<Vec<_>>())
}

/// Adds the manifest to the files of an engine.
pub fn write_manifest(manifest: &ModelManifest, files: &mut ModelFiles) {
    files.insert(MANIFEST.to_owned(), to_json(serde_json::to_vec_pretty(manifest)));
}

/// Returns the files beside the manifest of a model that was trained here.
pub fn native_files(features: &impl Serialize, tensors: &TensorWriter) -> ModelFiles {
    ModelFiles::from([
        (FEATURES.to_owned(), to_json(serde_json::to_vec(features))),
        (WEIGHTS.to_owned(), tensors.write()),
    ])
}

/// Returns the written JSON. Writing cannot fail, because the types contain only values that JSON
/// supports.
fn to_json(written: Result<Vec<u8>, serde_json::Error>) -> Vec<u8> {
    written.unwrap_or_default()
}

/// Reads and checks the manifest of a folder.
pub fn read_manifest(files: &ModelFiles) -> Result<ModelManifest, NeuralError> {
    let manifest: ModelManifest = read_json(files, MANIFEST)?;
    check_format(MANIFEST, manifest.format, FORMAT_EXTENDED_HEAD)?;
    check_manifest(&manifest)?;
    Ok(manifest)
}

fn check_format(file: &str, format: u32, newest: u32) -> Result<(), NeuralError> {
    if (FORMAT..=newest).contains(&format) {
        return Ok(());
    }
    Err(NeuralError::folder(file, format!("format {format}, this program reads up to {newest}")))
}

/// Checks the format of `features.json` and its number of columns.
pub fn check_features(
    format: u32,
    columns: usize,
    manifest: &ModelManifest,
) -> Result<(), NeuralError> {
    check_format(FEATURES, format, FORMAT)?;
    if columns == manifest.columns.len() {
        return Ok(());
    }
    Err(NeuralError::folder(FEATURES, "not as many columns as model.json has"))
}

/// Returns the bytes of a file.
pub fn read_file<'a>(files: &'a ModelFiles, name: &str) -> Result<&'a [u8], NeuralError> {
    files.get(name).map(Vec::as_slice).ok_or_else(|| NeuralError::folder(name, "is missing"))
}

/// Adds the files of an inner folder. `prefix` is its path and ends with `/`.
pub fn nest(files: &mut ModelFiles, prefix: &str, inner: ModelFiles) {
    files.extend(inner.into_iter().map(|(path, bytes)| (format!("{prefix}{path}"), bytes)));
}

/// Reads the inner folder below `prefix`. Errors name files by their whole path.
pub fn read_nested<T>(
    files: &ModelFiles,
    prefix: &str,
    read: impl FnOnce(&ModelFiles) -> Result<T, NeuralError>,
) -> Result<T, NeuralError> {
    let inner = files
        .iter()
        .filter_map(|(path, bytes)| Some((path.strip_prefix(prefix)?.to_owned(), bytes.clone())));
    read(&inner.collect()).map_err(|error| match error {
        NeuralError::Folder { file, detail } => {
            NeuralError::Folder { file: format!("{prefix}{file}"), detail }
        }
        error => error,
    })
}

/// Parses a JSON file.
pub fn read_json<T: serde::de::DeserializeOwned>(
    files: &ModelFiles,
    name: &str,
) -> Result<T, NeuralError> {
    read_large_json(files, name, JSON_BYTES_MAX)
}

/// Parses a JSON file with its own limit.
pub fn read_large_json<T: serde::de::DeserializeOwned>(
    files: &ModelFiles,
    name: &str,
    bytes_max: usize,
) -> Result<T, NeuralError> {
    let bytes = read_file(files, name)?;
    if bytes.len() > bytes_max {
        return Err(NeuralError::folder(name, format!("more than {bytes_max} bytes")));
    }
    serde_json::from_slice(bytes).map_err(|error| {
        let place = format!("line {}, column {}", error.line(), error.column());
        let detail = if error.is_data() {
            format!("not what a model folder of this version holds, at {place}")
        } else {
            format!("corrupted at {place}: it is not JSON from there on")
        };
        NeuralError::folder(name, detail)
    })
}

fn check_manifest(manifest: &ModelManifest) -> Result<(), NeuralError> {
    let refuse = |detail: &str| Err(NeuralError::folder(MANIFEST, detail));
    let distinct: std::collections::BTreeSet<&String> = manifest.labels.iter().collect();
    if !(manifest.temperature.is_finite() && manifest.temperature > 0.0) {
        return refuse("`temperature` must be above 0");
    }
    if distinct.len() != manifest.labels.len() {
        return refuse("a label occurs twice");
    }
    if manifest.positive_label.as_ref().is_some_and(|label| {
        manifest.task == ModelTask::Classification && !distinct.contains(label)
    }) {
        return refuse("`positive_label` is none of the labels");
    }
    match manifest.task {
        ModelTask::Classification if manifest.labels.len() < 2 => refuse("fewer than two labels"),
        ModelTask::Classification => Ok(()),
        _ if !manifest.labels.is_empty() => refuse("only a classification model has labels"),
        ModelTask::Anomaly | ModelTask::Embedding | ModelTask::Regression => Ok(()),
    }
}
