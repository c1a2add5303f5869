//! Import of BERT, DistilBERT, RoBERTa, MPNet and ModernBERT from an unchanged Hugging Face folder.

use serde_json::Value as Json;
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelTask, ModelValue};
use verdict_engines::dataset::LABELS_MAX;
use verdict_engines::encoder::config::{CONFIG, Config, Family};
use verdict_engines::encoder::origin::Origin;
use verdict_engines::encoder::settings::{SENTENCE_CONFIG, Settings};
use verdict_engines::encoder::weights::{Weights, weight_files};
use verdict_engines::encoder::{Pooling, TextEncoder};
use verdict_engines::engine::encoder::EncoderEngine;
use verdict_engines::folder::read_json;
use verdict_engines::{Model, ModelFiles, NeuralError};

use super::{ImportOptions, ImportTask, Imported};

/// Imports a folder. Without a task, a model with a classification head classifies one text, and any
/// other embeds one. The notes name each weight and file that is not used.
///
/// # Errors
/// [`NeuralError::Folder`] with each weight that is missing or wrong, or with the option that does not
/// fit.
pub fn import(files: &ModelFiles, options: &ImportOptions) -> Result<Imported, NeuralError> {
    let config = Config::read(files)?;
    let json: Json = read_json(files, CONFIG)?;
    let weights = Weights::read(files, config.family)?;
    let mut origin = Origin::default();
    let (mut settings, sources) = Settings::derive(files, &config, &options.encoder, &mut origin)?;
    let mut notes = vec![format!("the model reads {} tokens at once", settings.max_tokens)];
    let head = weights.part(config.family.head()[1], "weight");
    let classes = head.and_then(|array| array.shape.first().copied());
    let classifies = classes.is_some() || architecture(&json).ends_with("Classification");
    let default = if !classifies {
        ImportTask::Embedding
    } else if reads_pairs(files, options) {
        ImportTask::Pair
    } else {
        ImportTask::Classification
    };
    let task = options.task.unwrap_or(default);
    let columns = text_columns(task, options)?;
    let mut manifest = ModelManifest::new(ModelTask::Embedding, config.family.as_str(), columns);
    if task == ImportTask::Embedding {
        if !options.labels.is_empty() {
            return Err(refuse("an embedding has no labels: leave --labels out"));
        }
        let length = if settings.normalise { "normalised" } else { "not normalised" };
        let pooling = format!("{:?}", settings.pooling).to_lowercase();
        notes.push(format!("embeddings use {pooling} pooling and are {length}"));
    } else {
        check_classifier(&json, classifies, options)?;
        let named = json["id2label"].as_object().map(serde_json::Map::len);
        settings.classes = named.or(classes).unwrap_or(2).clamp(1, LABELS_MAX);
        settings.pooling = match config.family {
            Family::ModernBert(modern) => modern.head_pooling,
            _ => Pooling::Cls,
        };
        let own = (0..settings.classes).filter_map(|at| json["id2label"][at.to_string()].as_str());
        manifest.labels =
            options.labels_for(settings.classes.max(2), own.map(Into::into).collect())?;
        manifest.task = ModelTask::Classification;
        settings.multi_label = has_several_labels(files, settings.classes, &mut origin)?;
        if settings.multi_label {
            notes.push("each label has a score of its own, so they do not add up to 1".to_owned());
        }
        if settings.classes == 1 {
            let label = &manifest.labels[1];
            notes.push(format!("the model has one output; its sigmoid is the score of `{label}`"));
        }
    }
    origin.settle(&options.encoder)?;
    notes.append(&mut origin.notes);
    let (encoder, unused) = TextEncoder::assemble(&sources, weights, settings)?;
    if !unused.is_empty() {
        notes.push(format!("these weights are unused: {}", unused.join(", ")));
    }
    let mut read = weight_files(files)?;
    read.extend(origin.files);
    let unread: Vec<_> = files.keys().filter(|name| !read.contains(*name)).cloned().collect();
    if !unread.is_empty() {
        notes.push(format!("these files are unused: {}", unread.join(", ")));
    }
    let trial = vec![ModelValue::Text("a".to_owned()); manifest.columns.len()];
    let engine = EncoderEngine::new(&manifest, encoder)?;
    let model = Model::new(manifest, engine);
    let outputs = model.prepare(&trial).and_then(|row| model.run(&[&row]));
    outputs.map_err(|error| refuse(format!("the model fails on a short text: {error}")))?;
    Ok(Imported { model, notes })
}

fn refuse(detail: impl Into<String>) -> NeuralError {
    NeuralError::folder("", detail)
}

/// Returns whether the files are those of a cross-encoder, and `--columns` names no single text.
pub(super) fn reads_pairs(files: &ModelFiles, options: &ImportOptions) -> bool {
    let config: Json = read_json(files, CONFIG).unwrap_or_default();
    let sentence: Json = read_json(files, SENTENCE_CONFIG).unwrap_or_default();
    let is_cross_encoder = config["sbert_ce_default_activation_function"].is_string()
        || config["sentence_transformers"]["activation_fn"].is_string()
        || sentence["model_type"] == "CrossEncoder";
    is_cross_encoder && options.columns.columns.len() != 1
}

fn architecture(config: &Json) -> &str {
    config["architectures"][0].as_str().unwrap_or_default()
}

/// Returns whether each of a head's outputs has a sigmoid of its own. Doubts a function of the outputs
/// that is neither this nor a softmax.
pub(super) fn has_several_labels(
    files: &ModelFiles,
    outputs: usize,
    origin: &mut Origin,
) -> Result<bool, NeuralError> {
    let config = origin.read(files, CONFIG)?;
    let problem = config["problem_type"].as_str().unwrap_or("single_label_classification");
    let is_multiple = problem == "multi_label_classification";
    if !is_multiple && problem != "single_label_classification" {
        origin.doubts.push(format!("the `problem_type` {problem} of {CONFIG}"));
    }
    let functions = [
        &origin.read(files, SENTENCE_CONFIG)?["activation_fn"],
        &config["sentence_transformers"]["activation_fn"],
        &config["sbert_ce_default_activation_function"],
    ];
    if let Some(function) = functions.into_iter().find_map(Json::as_str) {
        let has_sigmoid = is_multiple || outputs == 1;
        if !(function.ends_with(".Identity") || (has_sigmoid && function.ends_with(".Sigmoid"))) {
            origin.doubts.push(format!("the `activation_fn` {function}"));
        }
    }
    Ok(is_multiple && outputs > 1)
}

fn check_classifier(
    config: &Json,
    has_head: bool,
    options: &ImportOptions,
) -> Result<(), NeuralError> {
    let name = architecture(config);
    let is_other_head = name.contains("For") && !name.ends_with("ForSequenceClassification");
    let problem = if !has_head || is_other_head {
        "the model has no head that classifies a whole text (`classifier.weight`)"
    } else if config["problem_type"] == "regression" && !config["id2label"]["1"].is_null() {
        "the model predicts numbers and not labels"
    } else if options.encoder.pooling.is_some() || options.encoder.normalise.is_some() {
        return Err(refuse("--pooling and --normalise need --task embedding"));
    } else {
        return Ok(());
    };
    Err(refuse(format!(
        "{problem}: import it with --task embedding, or train a head with `verdict train --encoder`"
    )))
}

fn text_columns(
    task: ImportTask,
    options: &ImportOptions,
) -> Result<Vec<ModelColumn>, NeuralError> {
    let mapping = &options.columns;
    let mut names = vec!["text".to_owned()];
    names.extend((task == ImportTask::Pair).then(|| "text_pair".to_owned()));
    let is_plain = mapping.inputs.is_empty() && mapping.categories.is_empty();
    if !is_plain || ![0, names.len()].contains(&mapping.columns.len()) {
        return Err(refuse(
            "an encoder reads one text, or two with --task pair: name them under `columns` in the \
             file of --columns, and nothing else",
        ));
    }
    if !mapping.columns.is_empty() {
        names.clone_from(&mapping.columns);
    }
    Ok(names.into_iter().map(|name| ModelColumn { name, kind: ColumnKind::Text }).collect())
}
