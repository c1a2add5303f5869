//! Import of models that other programs trained.
//!
//! ```text
//! names in a folder ── needed_files ──> files ── import ──> Imported ── verify ──> model folder
//! ```
//!
//! Importers read data and never run code from a model. The content of a file decides its format.

mod catboost_binary;
mod doubts;
mod golden;
pub mod hugging_face;
mod mlflow;
mod onnx;
mod options;
mod outdated;
mod source;
pub mod trees;

use std::collections::BTreeSet;

use verdict_config::model::{ColumnKind, ModelManifest, ModelTask};
use verdict_engines::{Model, ModelFiles, NeuralError};

pub use golden::{GOLDEN_TOLERANCE, GoldenReport};
pub use options::{ColumnMapping, ImportOptions, ImportTask, Imported};
pub use outdated::find_outdated;
pub use source::{ENCODER_SETTINGS, is_manifest, is_onnx, needed_files};

use doubts::Doubts;
use source::Layout;

/// Converts the files of another program's model. A single file is a folder with one entry. The
/// manifest has `verified: false` until [`Imported::verify`] succeeds.
///
/// # Errors
/// [`NeuralError::Folder`] if the format is unknown, or the model is corrupted or does not fit the
/// options, or if only golden rows could show that the import is right.
pub fn import(files: &ModelFiles, options: &ImportOptions) -> Result<Imported, NeuralError> {
    let mut doubts = Doubts::default();
    let imported = convert(files, options, &mut doubts)?;
    doubts.refuse().map(|()| imported)
}

/// Like [`import`], but also converts a model with unknown keys or a guessed part, and notes them.
/// The caller must drop the model unless [`Imported::verify`] succeeds.
///
/// # Errors
/// The other errors of [`import`].
pub fn import_to_verify(
    files: &ModelFiles,
    options: &ImportOptions,
) -> Result<Imported, NeuralError> {
    let mut doubts = Doubts::default();
    let mut imported = convert(files, options, &mut doubts)?;
    imported.notes.extend(doubts.into_notes());
    Ok(imported)
}

fn convert(
    files: &ModelFiles,
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    check_options(options)?;
    let names: Vec<&str> = files.keys().map(String::as_str).collect();
    let Imported { mut model, notes } = match Layout::of(&names)? {
        Layout::Mlflow => mlflow::import(files, options, doubts)?,
        Layout::HuggingFace => hugging_face::import(files, options)?,
        Layout::File(name) => import_file(name, files, options, doubts)?,
    };
    complete_manifest(model.manifest_mut(), options)?;
    // Golden rows must test what a node will load, and not the importer's state.
    let folder = model.to_files();
    drop(model);
    Ok(Imported { model: Model::from_files(&folder)?, notes })
}

/// Imports the model in one file of a folder.
fn import_file(
    name: &str,
    files: &ModelFiles,
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    let bytes = verdict_engines::folder::read_file(files, name)?;
    let imported = if is_onnx(bytes) {
        onnx::import(bytes, files, options, doubts)
    } else {
        import_trees(name, bytes, options, doubts)
    };
    // Importers get bytes without the name that the user knows.
    imported.map_err(|error| match error {
        NeuralError::Folder { file, detail } if !ENCODER_SETTINGS.contains(&file.as_str()) => {
            NeuralError::folder(name, detail)
        }
        other => other,
    })
}

fn import_trees(
    name: &str,
    bytes: &[u8],
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    check_encoder_options(options, [false; 3])?;
    if bytes.starts_with(catboost_binary::MAGIC) {
        return trees::convert(&catboost_binary::to_json(name, bytes)?, options, doubts);
    }
    source::refuse_other_formats(name, bytes)?;
    trees::convert(bytes, options, doubts)
}

/// Refuses the options of Hugging Face folders that another model does not use.
fn check_encoder_options(
    ImportOptions { encoder, .. }: &ImportOptions,
    [pools, embeds, tokenizes]: [bool; 3],
) -> Result<(), NeuralError> {
    let options = [
        ("--pooling", encoder.pooling.is_some() && !pools),
        ("--normalise", encoder.normalise.is_some() && !embeds),
        ("--max-tokens", encoder.max_tokens.is_some() && !tokenizes),
        ("--windows", encoder.windows.is_some()),
    ];
    match options.iter().find(|(_, is_unused)| *is_unused) {
        Some((name, _)) => refuse(format!("{name} has no effect on this model: leave it out")),
        None => Ok(()),
    }
}

fn refuse<T>(detail: impl Into<String>) -> Result<T, NeuralError> {
    Err(NeuralError::folder("", detail))
}

fn check_options(options: &ImportOptions) -> Result<(), NeuralError> {
    let ColumnMapping { columns, inputs, categories } = &options.columns;
    if !columns.is_empty() && !inputs.is_empty() {
        return refuse("--columns has both `columns` and `inputs`: keep one of them");
    }
    check_names("--labels", &options.labels)?;
    check_names("--columns", columns)?;
    for (owner, names) in inputs.iter().chain(categories) {
        if names.is_empty() {
            return refuse(format!("--columns has an empty list for `{owner}`"));
        }
        check_names(&format!("the list for `{owner}` in --columns"), names)?;
    }
    Ok(())
}

fn check_names(list: &str, names: &[String]) -> Result<(), NeuralError> {
    let mut seen = BTreeSet::new();
    match names.iter().find(|name| name.is_empty() || !seen.insert(*name)) {
        Some(name) if name.is_empty() => refuse(format!("{list} has an empty name")),
        Some(name) => refuse(format!("{list} has `{name}` twice")),
        None => Ok(()),
    }
}

/// Applies the options that mean the same for every format, and refuses those without an effect.
fn complete_manifest(
    manifest: &mut ModelManifest,
    options: &ImportOptions,
) -> Result<(), NeuralError> {
    for name in options.columns.categories.keys() {
        if !manifest.columns.iter().any(|it| it.name == *name && it.kind == ColumnKind::Category) {
            return refuse(format!("--columns has categories for `{name}`, which is no input"));
        }
    }
    if manifest.task == ModelTask::Embedding && !options.labels.is_empty() {
        return refuse("the model gives vectors: leave out --labels");
    }
    if manifest.task == ModelTask::Regression && !options.labels.is_empty() {
        return refuse("the model predicts a number: leave out --labels");
    }
    if options.missing.is_some() && manifest.network != verdict_engines::engine::trees::NAME {
        return refuse(trees::ONLY_XGBOOST);
    }
    manifest.positive_label = match (manifest.labels.as_slice(), &options.positive_label) {
        ([_, last], None) => Some(last.clone()),
        (_, None) => None,
        ([first, last], Some(label)) if label == first || label == last => Some(label.clone()),
        ([first, last], Some(label)) => {
            return refuse(format!("--positive-label is `{label}`: name `{first}` or `{last}`"));
        }
        (_, Some(_)) => return refuse("--positive-label needs a model with two labels"),
    };
    manifest.verified = Some(false);
    Ok(())
}
