//! Conversion of texts to the inputs of an encoder's graph.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tokenizers::{Encoding, PostProcessor, Tokenizer, TruncationParams};
use verdict_config::model::{ModelRow, ModelValue};

use crate::features::text;
use crate::onnx::{Data, ElementType, GraphInput, Result, Tensor, ensure};

/// File of the tokenizer.
pub const TOKENIZER: &str = "tokenizer.json";
/// The input that identifies the graph of an encoder.
pub const TOKEN_IDS: &str = "input_ids";
/// Maximum number of tokens of a row.
const TOKENS_MAX: usize = 8_192;
/// Bytes of a text that the tokenizer reads for each token that the model can take.
const BYTES_PER_TOKEN: usize = 32;

/// Function that selects an input's values from the tokens.
type Selector = fn(&Encoding) -> &[u32];

/// A tokenizer with the inputs that it feeds.
#[derive(Debug)]
pub struct TextFeed {
    tokenizer: Tokenizer,
    /// For each input, its values, their type and the value of padding.
    inputs: Vec<(Selector, ElementType, u32)>,
    length_max: usize,
    /// Number of tokens, if the graph takes only one.
    fixed_length: Option<usize>,
}

impl TextFeed {
    pub fn new(inputs: &[GraphInput], mut tokenizer: Tokenizer, length_max: usize) -> Result<Self> {
        let fixed_length = inputs.iter().find_map(|input| *input.shape.get(1)?);
        let length_max = fixed_length.map_or(length_max, |fixed| fixed.min(length_max));
        let added =
            |is_pair| tokenizer.get_post_processor().map_or(0, |it| it.added_tokens(is_pair));
        let least = added(true).max(added(false)) + 2;
        let fits = length_max >= least && fixed_length.unwrap_or(length_max) <= TOKENS_MAX;
        ensure!(fits, "the longest text must have {least} to {TOKENS_MAX} tokens");
        let padding = ["[PAD]", "<pad>"].iter().find_map(|token| tokenizer.token_to_id(token));
        let bind = |GraphInput { name, kind, .. }: &GraphInput| match name.as_str() {
            TOKEN_IDS => Ok((Encoding::get_ids as Selector, *kind, padding.unwrap_or(0))),
            "attention_mask" => Ok((Encoding::get_attention_mask as Selector, *kind, 0)),
            "token_type_ids" => Ok((Encoding::get_type_ids as Selector, *kind, 0)),
            _ => Err(format!(
                "a tokenizer cannot feed the input `{name}`: export the model with input_ids, \
                 attention_mask and token_type_ids only"
            )),
        };
        let inputs = inputs.iter().map(bind).collect::<Result<_>>()?;
        let own = tokenizer.get_truncation().cloned().unwrap_or_default();
        let truncation = TruncationParams { max_length: length_max, stride: 0, ..own };
        tokenizer
            .with_padding(None)
            .with_truncation(Some(truncation))
            .map_err(|it| it.to_string())?;
        Ok(Self { tokenizer, inputs, length_max, fixed_length })
    }

    /// Returns the inputs of one text or a pair, and the number of tokens without padding.
    pub fn convert(&self, row: &ModelRow) -> Result<(Vec<Tensor>, usize)> {
        let texts = row.iter().map(|cell| text(cell).unwrap_or(""));
        let bytes_max = self.length_max * BYTES_PER_TOKEN;
        let texts: Vec<&str> = texts.map(|it| &it[..it.floor_char_boundary(bytes_max)]).collect();
        let tokens = catch_unwind(AssertUnwindSafe(|| match texts[..] {
            [single] => self.tokenizer.encode_fast(single, true),
            [first, second] => self.tokenizer.encode_fast((first, second), true),
            _ => Err("an encoder reads one text or two".into()),
        }));
        let tokens =
            tokens.map_err(|_| "the tokenizer is invalid")?.map_err(|it| it.to_string())?;
        let length = self.fixed_length.unwrap_or(tokens.len().min(self.length_max));
        let tensors = self.inputs.iter().map(|(select, kind, padding)| {
            let values = select(&tokens).iter().chain(std::iter::repeat(padding)).take(length);
            let values = values.copied().map(f64::from).collect();
            Tensor::new(vec![1, length], Data::from_numbers(values, *kind))
        });
        Ok((tensors.collect::<Result<_>>()?, tokens.len().min(length)))
    }

    /// Returns the inputs of a trial text with so many words, cut as every text is.
    pub fn invent(&self, words: usize) -> Result<Vec<Tensor>> {
        let text = "a ".repeat(words.clamp(1, self.length_max));
        Ok(self.convert(&vec![ModelValue::Text(text)])?.0)
    }
}
