//! The choices around the graph of an encoder: length, windows, pooling and head.
//!
//! A model folder has them in `encoder.json`. A Hugging Face folder spreads them over the files of its
//! tokenizer and of sentence-transformers.

use std::num::NonZeroUsize;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::config::{CONFIG, Config};
use super::origin::{self, Origin};
use super::published_tokenizer::{ADDED_TOKENS, PublishedTokenizer, SPECIAL_TOKENS, drop_length};
use super::tokenizer::TOKENIZER;
use crate::folder::read_file;
use crate::{ModelFiles, NeuralError};

pub const SETTINGS: &str = "encoder.json";
pub const TRANSFORMER_CONFIG: &str = "sentence_bert_config.json";
pub const SENTENCE_CONFIG: &str = "config_sentence_transformers.json";
const MODULES: &str = "modules.json";
/// Files of a Hugging Face folder that change a result, but do not identify the folder as one.
pub const FURTHER_FILES: [&str; 4] =
    [SENTENCE_CONFIG, SPECIAL_TOKENS, ADDED_TOKENS, "2_Normalize/config.json"];

/// Maximum size of a prompt in bytes.
pub const PROMPT_BYTES_MAX: usize = 4_096;
/// Maximum number of tokens in all windows of a row.
const ROW_TOKENS_MAX: usize = 8_192;

/// Method that makes one vector of the vectors of all tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pooling {
    /// The mean over the tokens.
    Mean,
    /// The vector of the first token.
    Cls,
    /// The maximum over the tokens, for each dimension.
    Max,
}

impl std::str::FromStr for Pooling {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        serde_json::from_value(name.into()).map_err(|_| "there are mean, cls and max")
    }
}

/// Choices for an encoder that replace those of its folder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EncoderOptions {
    /// Pooling of an embedding.
    pub pooling: Option<Pooling>,
    /// Whether an embedding is scaled to the length 1.
    pub normalise: Option<bool>,
    /// Maximum number of tokens in a window, with the special ones.
    pub max_tokens: Option<usize>,
    /// Maximum number of windows of a long text. With 1, the text is truncated.
    pub windows: Option<usize>,
    /// Whether golden rows will test the model. Only then may its files have unknown fields.
    pub has_golden_rows: bool,
}

/// The content of `encoder.json`. Unused choices are left out, so that a stored model keeps its hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub pooling: Pooling,
    pub normalise: bool,
    pub max_tokens: usize,
    pub windows: usize,
    /// Number of outputs of the classification head; 0 without one.
    pub classes: usize,
    /// Whether each output of the head has a sigmoid of its own in place of a softmax over all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub multi_label: bool,
    /// Text that precedes the first text of each row.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prompt: String,
    /// Number of leading values that an embedding model returns, if not all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dimensions: Option<NonZeroUsize>,
}

/// The settings of sentence-transformers around a graph.
pub struct SentenceSettings {
    pub prompt: String,
    pub dimensions: Option<NonZeroUsize>,
}

impl SentenceSettings {
    pub fn read(files: &ModelFiles, origin: &mut Origin) -> Result<Self, NeuralError> {
        origin.read_known(files, TRANSFORMER_CONFIG, origin::TRANSFORMER_FIELDS)?;
        let json = origin.read_known(files, SENTENCE_CONFIG, origin::SENTENCE_FIELDS)?;
        let version = &json["__version__"]["sentence_transformers"];
        origin.check_version(origin::SENTENCE_TRANSFORMERS, version);
        let refuse = |detail: String| NeuralError::folder(SENTENCE_CONFIG, detail);
        let mut prompt = "";
        if let Some(name) = json["default_prompt_name"].as_str() {
            let found = json["prompts"][name].as_str().filter(|it| it.len() <= PROMPT_BYTES_MAX);
            prompt = found.ok_or(refuse(format!(
                "`prompts` has no text of up to {PROMPT_BYTES_MAX} bytes for the default {name:?}"
            )))?;
            origin.notes.push(format!("each text gets the default prompt {prompt:?}"));
        }
        let dimensions = serde_json::from_value(json["truncate_dim"].clone());
        let dimensions = dimensions.map_err(|error| refuse(format!("`truncate_dim`: {error}")))?;
        Ok(Self { prompt: prompt.to_owned(), dimensions })
    }

    /// Returns the pooling, and whether an embedding is normalised.
    pub fn read_modules(
        &self,
        files: &ModelFiles,
        options: &EncoderOptions,
        origin: &mut Origin,
    ) -> Result<(Pooling, bool), NeuralError> {
        let (mut normalise, mut pooling_file) = (false, None);
        for module in origin.read(files, MODULES)?.as_array().into_iter().flatten() {
            let [kind, path] = ["type", "path"].map(|key| module[key].as_str().unwrap_or_default());
            let file = format!("{path}/config.json");
            match kind.rsplit('.').next() {
                Some("Transformer") => {}
                Some("Normalize") => {
                    origin.read_known(files, &file, origin::MODULE_FIELDS)?;
                    normalise = true;
                }
                Some("Pooling") => pooling_file = Some(file),
                _ => {
                    let detail = format!(
                        "Verdict has no module {kind:?}: export the model to ONNX, with the module \
                         as part of the graph"
                    );
                    return Err(NeuralError::folder(MODULES, detail));
                }
            }
            if !kind.starts_with("sentence_transformers.") {
                origin.doubts.push(format!("the code of the module {kind}"));
            }
        }
        let file = pooling_file.as_deref().unwrap_or("1_Pooling/config.json");
        let modes = origin.read_known(files, file, origin::MODULE_FIELDS)?;
        if modes["include_prompt"] == false && !self.prompt.is_empty() {
            origin.doubts.push(format!("`include_prompt` of {file}"));
        }
        let is_unstated = modes.is_null() && pooling_file.is_none();
        let own = if is_unstated { Some(Pooling::Mean) } else { read_pooling(&modes) };
        let detail = "the file is missing, or its pooling is not one of mean, cls and max: choose \
                      one with --pooling";
        let pooling = options.pooling.or(own).ok_or(NeuralError::folder(file, detail))?;
        Ok((pooling, options.normalise.unwrap_or(normalise)))
    }
}

impl Settings {
    /// Derives the settings of a Hugging Face folder, without a head. Also returns the `config.json`
    /// and `tokenizer.json` that belong to them. The caller settles the doubts of `origin`.
    pub fn derive(
        files: &ModelFiles,
        config: &Config,
        options: &EncoderOptions,
        origin: &mut Origin,
    ) -> Result<(Self, ModelFiles), NeuralError> {
        let further = if config.family.is_modern() { origin::MODERN_BERT_FIELDS } else { "" };
        let known = [origin::MODEL_FIELDS, further].join(" ");
        let model = origin.read_known(files, CONFIG, known.trim_end())?;
        origin.check_version(origin::TRANSFORMERS, &model["transformers_version"]);
        let sentence = SentenceSettings::read(files, origin)?;
        let (pooling, normalise) = sentence.read_modules(files, options, origin)?;
        let tokenizer = PublishedTokenizer::read(files, origin)?;
        let length = tokenizer.length.unwrap_or(u64::MAX).min(config.tokens_max() as u64);
        let settings = Self {
            pooling,
            normalise,
            max_tokens: options.max_tokens.unwrap_or(length as usize),
            windows: options.windows.unwrap_or(1),
            classes: 0,
            multi_label: false,
            prompt: sentence.prompt,
            dimensions: sentence.dimensions,
        };
        let tokenizer = drop_length(tokenizer.bytes, settings.max_tokens);
        let sources = [(CONFIG, read_file(files, CONFIG)?.to_vec()), (TOKENIZER, tokenizer)];
        Ok((settings, sources.map(|(name, bytes)| (name.to_owned(), bytes)).into()))
    }

    /// Returns the settings that change the states of a text. Stored embeddings and checkpoints are
    /// named by the hash of this text, so its form must stay.
    pub fn identity(&self) -> String {
        let Self { pooling, normalise, max_tokens, windows, classes, prompt, .. } = self;
        format!(
            "Settings {{ pooling: {pooling:?}, normalise: {normalise}, max_tokens: {max_tokens}, \
             windows: {windows}, classes: {classes} }}{prompt}"
        )
    }

    pub fn check(&self, config: &Config) -> Result<(), NeuralError> {
        let Self { max_tokens, windows, .. } = *self;
        let most = config.tokens_max().min(ROW_TOKENS_MAX);
        let detail = if !(4..=most).contains(&max_tokens) {
            format!("a window has {max_tokens} tokens: give 4 to {most} with --max-tokens")
        } else if !(1..=ROW_TOKENS_MAX / max_tokens).contains(&windows) {
            let most = ROW_TOKENS_MAX / max_tokens;
            format!("a text has {windows} windows: give 1 to {most} with --windows")
        } else if self.prompt.len() > PROMPT_BYTES_MAX {
            format!("the prompt has more than {PROMPT_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(NeuralError::folder("", detail))
    }
}

/// Reads the pooling of sentence-transformers: one name, or one flag for each method.
fn read_pooling(modes: &Json) -> Option<Pooling> {
    if let Some(name) = modes["pooling_mode"].as_str() {
        return name.parse().ok();
    }
    let flags = modes.as_object()?.iter().filter(|(_, value)| **value == true);
    match flags.filter_map(|(key, _)| key.strip_prefix("pooling_mode_")).collect::<Vec<_>>()[..] {
        ["mean_tokens"] => Some(Pooling::Mean),
        ["cls_token"] => Some(Pooling::Cls),
        ["max_tokens"] => Some(Pooling::Max),
        _ => None,
    }
}
