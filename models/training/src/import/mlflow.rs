//! Import of MLflow folders. Their `MLmodel` names the model's file and its columns.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_engines::folder::read_file;
use verdict_engines::{ModelFiles, NeuralError};
use verdict_trees::foreign::{LIGHTGBM_TESTED, warn_if_newer};

use super::source::{is_pickle_name, pickle_error};
use super::{Doubts, ImportOptions, Imported, check_names, import_file};

/// File that describes an MLflow model.
pub const MLMODEL: &str = "MLmodel";
/// Maximum size of that file in bytes.
const MLMODEL_BYTES_MAX: usize = 1 << 20;
/// Flavours whose files are data and not code.
const FLAVOURS: [&str; 4] = ["xgboost", "lightgbm", "catboost", "onnx"];

/// Input in a signature.
#[derive(Deserialize)]
struct SignatureInput {
    /// A text, or a number for a table whose columns have only positions.
    #[serde(default)]
    name: Json,
    #[serde(rename = "type")]
    kind: String,
}

fn invalid(detail: impl Into<String>) -> NeuralError {
    NeuralError::folder(MLMODEL, detail)
}

pub fn import(
    files: &ModelFiles,
    options: &ImportOptions,
    doubts: &mut Doubts,
) -> Result<Imported, NeuralError> {
    let description = read_description(read_file(files, MLMODEL)?)?;
    let name = find_model_file(&description)?;
    let signature = read_signature(&description)?;
    let names = signature.iter().map(|input| input.name.as_str().map(str::to_owned));
    let names: Vec<String> = names.collect::<Option<_>>().unwrap_or_default();
    check_names("the signature in MLmodel", &names)?;
    let mut options = options.clone();
    let is_mapped = !options.columns.columns.is_empty() || !options.columns.inputs.is_empty();
    if !is_mapped {
        options.columns.columns.clone_from(&names);
    }
    let mut imported = import_file(name, files, &options, doubts).map_err(|error| match error {
        NeuralError::Folder { file, detail } if !is_mapped && detail.contains("--columns") => {
            let count = names.len();
            NeuralError::folder(
                &file,
                format!("{detail} (MLmodel's signature names {count} columns)"),
            )
        }
        other => other,
    })?;
    check_types(&signature, &imported.model.manifest().columns)?;
    // LightGBM's own file names only the version of its format.
    let version = description["flavors"]["lightgbm"]["lgb_version"].as_str().unwrap_or_default();
    imported.notes.extend(warn_if_newer("LightGBM", version, LIGHTGBM_TESTED));
    if !names.is_empty() && options.columns.columns != names {
        imported.notes.push(format!("--columns replaces the signature's {}", names.join(", ")));
    }
    Ok(imported)
}

fn read_description(bytes: &[u8]) -> Result<Json, NeuralError> {
    if bytes.len() > MLMODEL_BYTES_MAX {
        return Err(invalid(format!("more than {MLMODEL_BYTES_MAX} bytes")));
    }
    let text = std::str::from_utf8(bytes).map_err(|_| invalid("it is not text in UTF-8"))?;
    // The catalogue's reader refuses doubtful values, such as an id of digits. Blank lines replace
    // the other keys, so that faults keep their line numbers.
    let mut is_needed = false;
    let lines = text.lines().map(|line| {
        if line.starts_with(char::is_alphabetic) {
            is_needed = line.starts_with("flavors") || line.starts_with("signature");
        }
        if is_needed { line } else { "" }
    });
    let yaml = verdict_config::catalogue::read_yaml(MLMODEL, &lines.collect::<Vec<_>>().join("\n"));
    yaml.map(|yaml| yaml.json).map_err(|faults| {
        let place = |fault: &verdict_config::Fault| {
            format!("line {}: {}", fault.line.unwrap_or(1), fault.message)
        };
        invalid(faults.first().map(place).unwrap_or_default())
    })
}

/// Returns the model's file. The name is only a key of the folder's files, and never opens a path.
fn find_model_file(description: &Json) -> Result<&str, NeuralError> {
    let flavours =
        description["flavors"].as_object().ok_or_else(|| invalid("it has no flavors"))?;
    let name = match FLAVOURS.iter().find_map(|name| flavours.get(*name)) {
        Some(flavour) => flavour["data"].as_str().ok_or_else(|| invalid("it names no `data`"))?,
        None => {
            let keys = ["pickled_model", "python_model", "model_data"];
            let mut values = flavours.values().flat_map(|flavour| keys.map(|key| &flavour[key]));
            if let Some(name) = values.find_map(Json::as_str) {
                return Err(pickle_error(name));
            }
            let found = flavours.keys().cloned().collect::<Vec<_>>().join(", ");
            let known = FLAVOURS.join(", ");
            return Err(invalid(format!("it has the flavours {found}: log it as one of {known}")));
        }
    };
    if is_pickle_name(name) { Err(pickle_error(name)) } else { Ok(name) }
}

/// Returns the columns of the signature. A signature of tensors has none.
fn read_signature(description: &Json) -> Result<Vec<SignatureInput>, NeuralError> {
    let text = description["signature"]["inputs"].as_str().unwrap_or("[]");
    let mut inputs: Vec<SignatureInput> = serde_json::from_str(text)
        .map_err(|_| invalid("the inputs of its signature are not a list of columns"))?;
    inputs.retain(|input| input.kind != "tensor");
    Ok(inputs)
}

fn check_types(signature: &[SignatureInput], columns: &[ModelColumn]) -> Result<(), NeuralError> {
    for input in signature.iter().filter(|input| input.kind == "string") {
        if columns.iter().any(|it| it.kind == ColumnKind::Number && input.name == it.name) {
            return Err(invalid(format!(
                "the signature has strings in the column {}, and the model reads numbers: list its \
                 values under `categories` in --columns",
                input.name
            )));
        }
    }
    Ok(())
}
