//! Settings of an encoder's graph, from the Hugging Face files beside it.

use serde_json::Value as Json;
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_engines::encoder::settings::read_pooling;
use verdict_engines::encoder::{EncoderOptions, Pooling};
use verdict_engines::engine::onnx::{InputForm, OutputForm, TOKENIZER, invalid};
use verdict_engines::folder::read_json;
use verdict_engines::{ModelFiles, NeuralError};

use crate::import::{ImportOptions, ImportTask};

/// Limit of tokens if the tokenizer has none.
const DEFAULT_LENGTH_MAX: u64 = 512;
const POOLING: &str = "1_Pooling/config.json";

/// Returns a file's JSON, or null if there is no such file.
fn read_optional(files: &ModelFiles, name: &str) -> Result<Json, NeuralError> {
    if files.contains_key(name) { read_json(files, name) } else { Ok(Json::Null) }
}

/// Returns the model's columns and their conversion.
pub fn bind(
    files: &ModelFiles,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<(Vec<ModelColumn>, InputForm), NeuralError> {
    if !files.contains_key(TOKENIZER) {
        return Err(invalid(format!("the graph reads tokens: put its {TOKENIZER} beside it")));
    }
    let is_pair = options.task == Some(ImportTask::Pair);
    let mut names = if is_pair { vec!["text", "text_pair"] } else { vec!["text"] };
    let mapping = &options.columns;
    if ![0, names.len()].contains(&mapping.columns.len()) || !mapping.inputs.is_empty() {
        let advice = "--columns must name one text under `columns`, or two with --task pair";
        return Err(invalid(advice.to_owned()));
    }
    names.iter_mut().zip(&mapping.columns).for_each(|(name, given)| *name = given);
    let column = |name: &&str| ModelColumn { name: (*name).to_owned(), kind: ColumnKind::Text };

    let config = read_optional(files, "config.json")?;
    let is_roberta = config["model_type"].as_str().is_some_and(|name| name.contains("roberta"));
    let reserved = if is_roberta { 2 } else { 0 };
    let positions =
        config["max_position_embeddings"].as_u64().map(|it| it.saturating_sub(reserved));
    let own = read_optional(files, TOKENIZER)?["truncation"]["max_length"].as_u64();
    let sentence = read_optional(files, "sentence_bert_config.json")?["max_seq_length"].as_u64();
    let model = read_optional(files, "tokenizer_config.json")?["model_max_length"].as_u64();
    let wanted = own.or(sentence).unwrap_or(DEFAULT_LENGTH_MAX);
    let length_max = [positions, model].into_iter().flatten().fold(wanted, u64::min) as usize;
    let length_max = options.encoder.max_tokens.unwrap_or(length_max);
    notes.push(format!("the model reads at most {length_max} tokens of a row"));
    Ok((names.iter().map(column).collect(), InputForm::Tokens { length_max }))
}

/// Returns how the vectors of the tokens become one.
pub fn pooling(
    files: &ModelFiles,
    options: &EncoderOptions,
    notes: &mut Vec<String>,
) -> Result<OutputForm, NeuralError> {
    let config = read_optional(files, POOLING)?;
    let own = if config.is_null() { Some(Pooling::Mean) } else { read_pooling(&config) };
    let detail = "the pooling is not one of mean, cls and max: choose one with --pooling";
    let pooling = options.pooling.or(own).ok_or(NeuralError::folder(POOLING, detail))?;
    let mut normalised = false;
    for module in read_optional(files, "modules.json")?.as_array().into_iter().flatten() {
        match module["type"].as_str().and_then(|name| name.rsplit('.').next()).unwrap_or("") {
            "Transformer" | "Pooling" => {}
            "Normalize" => normalised = true,
            other => {
                let detail = format!("the module `{other}` must be exported as part of the graph");
                return Err(NeuralError::folder("modules.json", detail));
            }
        }
    }
    let normalised = options.normalise.unwrap_or(normalised);
    let name = format!("{pooling:?}").to_lowercase();
    let length = if normalised { "normalised" } else { "not normalised" };
    notes.push(format!("embeddings use {name} pooling and are {length}"));
    Ok(OutputForm::Embedding { pooling: Some(pooling), normalised })
}

/// Returns the labels of `config.json`.
pub fn labels(files: &ModelFiles) -> Result<Vec<String>, NeuralError> {
    let config = read_optional(files, "config.json")?;
    let label = |class: usize| config["id2label"][class.to_string()].as_str().map(str::to_owned);
    Ok((0..).map_while(label).collect())
}
