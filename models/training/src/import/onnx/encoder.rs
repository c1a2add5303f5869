//! Settings of an encoder's graph, from the Hugging Face files beside it.

use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_engines::encoder::EncoderOptions;
use verdict_engines::encoder::config::CONFIG;
use verdict_engines::encoder::origin::Origin;
use verdict_engines::encoder::published_tokenizer::PublishedTokenizer;
use verdict_engines::encoder::settings::{SENTENCE_CONFIG, SentenceSettings};
use verdict_engines::engine::onnx::{InputForm, OutputForm, TOKENIZER, invalid};
use verdict_engines::{ModelFiles, NeuralError};

use crate::import::hugging_face::{has_several_labels, reads_pairs};
use crate::import::{ImportOptions, ImportTask};

/// Limit of tokens if no file has one.
pub const DEFAULT_LENGTH_MAX: u64 = 512;
/// Limit of tokens that the engine has.
const LENGTH_MAX: u64 = 8_192;

/// Returns the model's columns and their conversion.
pub fn bind(
    files: &ModelFiles,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<(Vec<ModelColumn>, InputForm), NeuralError> {
    if !files.contains_key(TOKENIZER) {
        return Err(invalid(format!("the graph reads tokens: put its {TOKENIZER} beside it")));
    }
    let is_pair =
        options.task.map_or_else(|| reads_pairs(files, options), |task| task == ImportTask::Pair);
    let mut names = if is_pair { vec!["text", "text_pair"] } else { vec!["text"] };
    let mapping = &options.columns;
    if ![0, names.len()].contains(&mapping.columns.len()) || !mapping.inputs.is_empty() {
        let advice = "--columns must name one text under `columns`, or two with --task pair";
        return Err(invalid(advice.to_owned()));
    }
    names.iter_mut().zip(&mapping.columns).for_each(|(name, given)| *name = given);
    let column = |name: &&str| ModelColumn { name: (*name).to_owned(), kind: ColumnKind::Text };

    let mut origin = Origin::default();
    let SentenceSettings { prompt, dimensions } = SentenceSettings::read(files, &mut origin)?;
    origin.doubts.extend(dimensions.map(|_| format!("`truncate_dim` of {SENTENCE_CONFIG}")));
    let tokenizer = PublishedTokenizer::read(files, &mut origin)?;
    if files.get(TOKENIZER) != Some(&tokenizer.bytes) {
        origin
            .doubts
            .push(format!("the settings in other files that replace those of {TOKENIZER}"));
    }
    let config = origin.read(files, CONFIG)?;
    let family = config["model_type"].as_str().unwrap_or_default();
    let reserved = if family.contains("roberta") || family == "mpnet" { 2 } else { 0 };
    let positions =
        config["max_position_embeddings"].as_u64().map(|it| it.saturating_sub(reserved));
    let stated = [tokenizer.length, positions].into_iter().flatten().min();
    let stated = stated.unwrap_or(DEFAULT_LENGTH_MAX).min(LENGTH_MAX);
    let length_max = options.encoder.max_tokens.unwrap_or(stated as usize);
    origin.settle(&options.encoder)?;
    notes.append(&mut origin.notes);
    notes.push(format!("the model reads at most {length_max} tokens of a row"));
    Ok((names.iter().map(column).collect(), InputForm::Tokens { length_max, prompt }))
}

/// Returns how the vectors of the tokens become one.
pub fn pooling(
    files: &ModelFiles,
    options: &EncoderOptions,
    notes: &mut Vec<String>,
) -> Result<OutputForm, NeuralError> {
    // `bind` has reported what these settings assume.
    let sentence = SentenceSettings::read(files, &mut Origin::default())?;
    let mut origin = Origin::default();
    let (pooling, normalised) = sentence.read_modules(files, options, &mut origin)?;
    origin.settle(options)?;
    notes.append(&mut origin.notes);
    let name = format!("{pooling:?}").to_lowercase();
    let length = if normalised { "normalised" } else { "not normalised" };
    notes.push(format!("embeddings use {name} pooling and are {length}"));
    Ok(OutputForm::Embedding { pooling: Some(pooling), normalised })
}

/// Returns the labels of `config.json`, and whether a text can have several of them.
pub fn labels(files: &ModelFiles, outputs: usize) -> Result<(Vec<String>, bool), NeuralError> {
    let mut origin = Origin::default();
    let config = origin.read(files, CONFIG)?;
    let label = |class: usize| config["id2label"][class.to_string()].as_str().map(str::to_owned);
    let labels: Vec<String> = (0..).map_while(label).collect();
    let has_several = has_several_labels(files, outputs, &mut origin)?;
    match origin.doubts.first() {
        Some(doubt) => Err(invalid(format!("{doubt} gives no probabilities of labels"))),
        None => Ok((labels, has_several)),
    }
}
