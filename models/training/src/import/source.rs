//! Recognition of foreign folders and files.

use serde::Deserialize;
use serde::de::IgnoredAny;
use verdict_engines::NeuralError;

use super::mlflow::MLMODEL;
use super::refuse;

/// Small files that describe an encoder beside its weights or its ONNX graph.
pub const ENCODER_SETTINGS: [&str; 6] = [
    "tokenizer.json",
    "tokenizer_config.json",
    "config.json",
    "modules.json",
    "sentence_bert_config.json",
    "1_Pooling/config.json",
];

/// Endings of files that can be a whole model. Those of a later group have other uses too.
const MODEL_ENDINGS: [&[&str]; 2] = [&["onnx", "ubj", "xgb", "lgb", "cb", "cbm"], &["json", "txt"]];
/// Endings of files with Python objects.
const PICKLE_ENDINGS: [&str; 8] = ["pkl", "pickle", "joblib", "skops", "bin", "pt", "pth", "ckpt"];
const FORMATS: &str = "Verdict imports Hugging Face and MLflow folders, and files of XGBoost (JSON, \
                       UBJSON), LightGBM (text), CatBoost (JSON) and ONNX";

/// Kind of a foreign folder.
pub enum Layout<'a> {
    Mlflow,
    HuggingFace,
    /// One file is the model.
    File(&'a str),
}

fn has_ending(name: &str, endings: &[&str]) -> bool {
    name.rsplit_once('.').is_some_and(|(_, ending)| endings.contains(&ending))
}

/// Returns whether a file's name is that of stored Python objects.
pub fn is_pickle_name(name: &str) -> bool {
    has_ending(name, &PICKLE_ENDINGS)
}

fn is_weights(name: &str) -> bool {
    let has_format = name.ends_with(".safetensors") || name.ends_with(".safetensors.index.json");
    has_format && name.starts_with("model") && !name.contains('/')
}

impl<'a> Layout<'a> {
    pub fn of(names: &[&'a str]) -> Result<Self, NeuralError> {
        if names.contains(&MLMODEL) {
            return Ok(Self::Mlflow);
        }
        if names.iter().any(|name| is_weights(name)) {
            return Ok(Self::HuggingFace);
        }
        let is_encoder = names.contains(&"config.json") || names.contains(&"tokenizer.json");
        let others = names.iter().copied().filter(|name| !ENCODER_SETTINGS.contains(name));
        let others: Vec<&str> = others.filter(|name| !name.contains('/')).collect();
        let pickle = others.iter().find(|name| is_pickle_name(name));
        let groups = if is_encoder || pickle.is_some() { 1 } else { 2 };
        for endings in &MODEL_ENDINGS[..groups] {
            let found: Vec<&str> =
                others.iter().copied().filter(|it| has_ending(it, endings)).collect();
            match found[..] {
                [] => {}
                [name] => return Ok(Self::File(name)),
                _ => return refuse(format!("name the model's file, one of {}", found.join(", "))),
            }
        }
        match (names, pickle) {
            _ if names.contains(&"onnx/model.onnx") => Ok(Self::File("onnx/model.onnx")),
            ([name], _) if !is_encoder && !name.ends_with('/') => Ok(Self::File(name)),
            (_, Some(name)) => Err(pickle_error(name)),
            _ if is_encoder => Ok(Self::HuggingFace),
            _ => refuse(format!("it has no model. {FORMATS}")),
        }
    }
}

/// Returns the files of a folder that [`import`](super::import) needs. Names are relative paths with
/// `/`. A download often has the same weights in several formats, which the caller need not read.
///
/// # Errors
/// [`NeuralError::Folder`] if the folder has no model, several, or only a pickle.
pub fn needed_files<'a>(names: &[&'a str]) -> Result<Vec<&'a str>, NeuralError> {
    let layout = Layout::of(names)?;
    let is_needed = |name: &&str| {
        let is_setting = ENCODER_SETTINGS.contains(name);
        match layout {
            Layout::Mlflow => {
                let is_model =
                    name.starts_with("model.") && has_ending(name, &MODEL_ENDINGS.concat());
                *name == MLMODEL || is_model || is_setting
            }
            Layout::HuggingFace => is_setting || is_weights(name) || name.ends_with("/config.json"),
            Layout::File(model) => *name == model || (is_setting && model.ends_with(".onnx")),
        }
    };
    Ok(names.iter().copied().filter(is_needed).collect())
}

/// Returns whether a `model.json` is Verdict's. XGBoost and CatBoost files often have this name too.
#[must_use]
pub fn is_manifest(bytes: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Keys {
        network: Option<IgnoredAny>,
    }
    serde_json::from_slice(bytes).is_ok_and(|keys: Keys| keys.network.is_some())
}

/// Returns whether a file begins as ONNX does, with the field `ir_version`.
#[must_use]
pub const fn is_onnx(bytes: &[u8]) -> bool {
    matches!(bytes, [0x08, 1..0x80, ..])
}

/// Refuses a file that cannot be a model of trees, with advice for the formats that people try.
pub fn refuse_other_formats(name: &str, bytes: &[u8]) -> Result<(), NeuralError> {
    let text = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).trim_ascii_start();
    let detail = match text {
        [] => "the file is empty",
        _ if is_manifest(text) => "this is already a model folder of Verdict: use it as it is",
        [b'{', ..] | [b't', b'r', b'e', b'e', ..] => return Ok(()),
        _ if text.starts_with(b"version https://git-lfs") => {
            "the file is a pointer of Git LFS: fetch its content with `git lfs pull`"
        }
        _ if text.starts_with(b"binf") => {
            "the file has XGBoost's old binary format: write it with `save_model(\"model.json\")`"
        }
        // A pickle of protocol 2 to 5, or PyTorch's archive of pickles.
        [0x80, 2..=5, ..] | [b'P', b'K', 3, 4, ..] => return Err(pickle_error(name)),
        _ if is_pickle_name(name) => return Err(pickle_error(name)),
        _ => &format!("the file is corrupted or has an unknown format. {FORMATS}"),
    };
    Err(NeuralError::folder(name, detail))
}

/// Creates the error for stored Python objects, with the ways to convert them.
pub fn pickle_error(name: &str) -> NeuralError {
    let detail = "Verdict loads no pickle and no other Python object, because that can run any code. \
        Convert the model where you trust it:\n  \
        transformers: model.save_pretrained(DIR) writes model.safetensors\n  \
        XGBoost: model.save_model(\"model.json\")\n  \
        LightGBM: model.booster_.save_model(\"model.txt\")\n  \
        CatBoost: model.save_model(\"model.json\", format=\"json\")\n  \
        scikit-learn to ONNX: skl2onnx.to_onnx(model, rows[:1])\n  \
        PyTorch to ONNX: torch.onnx.export(model, rows, \"model.onnx\", external_data=False)";
    NeuralError::folder(name, detail)
}
