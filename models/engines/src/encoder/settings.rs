//! The choices around the graph of an encoder: length, windows, pooling and head.
//!
//! A model folder has them in `encoder.json`. A Hugging Face folder spreads them over the files of its
//! tokenizer and of sentence-transformers.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::config::Config;
use super::tokenizer::TOKENIZER;
use crate::folder::read_json;
use crate::{ModelFiles, NeuralError};

pub const SETTINGS: &str = "encoder.json";
const MODULES: &str = "modules.json";
const SENTENCE_CONFIG: &str = "sentence_bert_config.json";
const TOKENIZER_CONFIG: &str = "tokenizer_config.json";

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
}

/// The content of `encoder.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub pooling: Pooling,
    pub normalise: bool,
    pub max_tokens: usize,
    pub windows: usize,
    /// Number of outputs of the classification head; 0 without one.
    pub classes: usize,
}

/// Assumptions that the settings of a Hugging Face folder rest on, and the files that they come from.
#[derive(Default)]
pub struct Origin {
    pub notes: Vec<String>,
    pub files: Vec<String>,
}

impl Origin {
    /// Reads a file that a folder need not have.
    fn read(&mut self, files: &ModelFiles, name: &str) -> Result<Json, NeuralError> {
        self.files.push(name.to_owned());
        if files.contains_key(name) { read_json(files, name) } else { Ok(Json::Null) }
    }
}

impl Settings {
    /// Derives the settings of a Hugging Face folder, without a head.
    pub fn derive(
        files: &ModelFiles,
        config: &Config,
        options: &EncoderOptions,
    ) -> Result<(Self, Origin), NeuralError> {
        let mut origin = Origin::default();
        let (mut pooling, mut normalise) = (options.pooling, false);
        let mut pooling_file = "1_Pooling/config.json".to_owned();
        for module in origin.read(files, MODULES)?.as_array().into_iter().flatten() {
            let [kind, path] = ["type", "path"].map(|key| module[key].as_str().unwrap_or_default());
            match kind.rsplit('.').next() {
                Some("Transformer") => {}
                Some("Normalize") => normalise = true,
                Some("Pooling") => pooling_file = format!("{path}/config.json"),
                _ => {
                    let detail =
                        format!("Verdict has no module {kind:?}: export the model to ONNX");
                    return Err(NeuralError::folder(MODULES, detail));
                }
            }
        }
        let modes = origin.read(files, &pooling_file)?;
        if pooling.is_none() && !modes.is_null() {
            let detail = "the pooling is not one of mean, cls and max: choose one with --pooling";
            pooling = Some(read_pooling(&modes).ok_or(NeuralError::folder(&pooling_file, detail))?);
        }
        let max_tokens = read_length(files, config, options.max_tokens, &mut origin)?;
        let settings = Self {
            pooling: pooling.unwrap_or(Pooling::Mean),
            normalise: options.normalise.unwrap_or(normalise),
            max_tokens,
            windows: options.windows.unwrap_or(1),
            classes: 0,
        };
        Ok((settings, origin))
    }

    pub fn check(&self, config: &Config) -> Result<(), NeuralError> {
        let Self { max_tokens, windows, .. } = *self;
        let most = config.tokens_max().min(ROW_TOKENS_MAX);
        let detail = if !(4..=most).contains(&max_tokens) {
            format!("a window has {max_tokens} tokens: give 4 to {most} with --max-tokens")
        } else if !(1..=ROW_TOKENS_MAX / max_tokens).contains(&windows) {
            let most = ROW_TOKENS_MAX / max_tokens;
            format!("a text has {windows} windows: give 1 to {most} with --windows")
        } else {
            return Ok(());
        };
        Err(NeuralError::folder("", detail))
    }
}

/// Reads the pooling of sentence-transformers: one name, or one flag for each method.
pub fn read_pooling(modes: &Json) -> Option<Pooling> {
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

/// Returns the number of tokens after which the tokenizer truncates.
fn read_length(
    files: &ModelFiles,
    config: &Config,
    chosen: Option<usize>,
    origin: &mut Origin,
) -> Result<usize, NeuralError> {
    #[derive(Default, Deserialize)]
    struct Outline {
        truncation: Json,
    }
    let advice = "is missing: create it in Python with \
                  `AutoTokenizer.from_pretrained(DIR).save_pretrained(DIR)`";
    let bytes = files.get(TOKENIZER).ok_or_else(|| NeuralError::folder(TOKENIZER, advice))?;
    // The reader of the tokenizer reports a corrupted file.
    let outline: Outline = serde_json::from_slice(bytes).unwrap_or_default();
    let sentence = origin.read(files, SENTENCE_CONFIG)?;
    let of_tokenizer = origin.read(files, TOKENIZER_CONFIG)?["model_max_length"].as_u64();
    let of_sentences = sentence["max_seq_length"].as_u64();
    let stated = outline.truncation["max_length"].as_u64().or(of_sentences).or(of_tokenizer);
    let length = stated.unwrap_or(u64::MAX).min(config.tokens_max() as u64);
    if let Some(other) = of_sentences.filter(|other| *other != length && chosen.is_none()) {
        origin.notes.push(format!(
            "the tokenizer cuts texts at {length} tokens, and {SENTENCE_CONFIG} at {other}: \
             --max-tokens chooses"
        ));
    }
    if sentence["do_lower_case"] == true {
        origin.notes.push(format!("`do_lower_case` of {SENTENCE_CONFIG} is ignored"));
    }
    Ok(chosen.unwrap_or(length as usize))
}
