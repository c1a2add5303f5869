//! Conversion of texts to the inputs of an encoder's graph.

use tokenizers::utils::truncation::truncate_encodings;
use tokenizers::{Encoding, PostProcessor, Tokenizer, TruncationDirection, TruncationParams};
use verdict_config::model::{ModelRow, ModelValue};

use super::GraphRow;
use crate::encoder::tokenizer::guarded;
use crate::encoder::tokens::prompted;
use crate::features::text;
use crate::onnx::{Data, ElementType, GraphInput, Result, Tensor, ensure};

/// File of the tokenizer.
pub const TOKENIZER: &str = "tokenizer.json";
/// The input that identifies the graph of an encoder.
pub const TOKEN_IDS: &str = "input_ids";
/// Maximum number of tokens of a row.
const TOKENS_MAX: usize = 8_192;
/// Bytes of a text that the tokenizer reads for each token that the model can take.
const BYTES_PER_TOKEN: usize = 128;

/// Function that selects an input's values from the tokens.
type Selector = fn(&Encoding) -> &[u32];

/// A tokenizer with the inputs that it feeds.
#[derive(Debug)]
pub struct TextFeed {
    tokenizer: Tokenizer,
    /// For each input, its values, their type and the value of padding.
    inputs: Vec<(Selector, ElementType, u32)>,
    truncation: TruncationParams,
    /// Number of tokens, if the graph takes only one.
    fixed_length: Option<usize>,
    prompt: String,
}

impl TextFeed {
    pub fn new(
        inputs: &[GraphInput],
        mut tokenizer: Tokenizer,
        length_max: usize,
        prompt: String,
    ) -> Result<Self> {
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
        tokenizer.with_padding(None).with_truncation(None).map_err(|it| it.to_string())?;
        Ok(Self { tokenizer, inputs, truncation, fixed_length, prompt })
    }

    /// Returns the tokens of one text or a pair, and whether a text was cut.
    fn tokenize(&self, row: &ModelRow) -> tokenizers::Result<(Encoding, bool)> {
        let mut is_cut = false;
        let mut parts = row.iter().enumerate().map(|(at, cell)| {
            let prompt = if at == 0 { self.prompt.as_str() } else { "" };
            let whole = prompted(prompt, text(cell).unwrap_or(""));
            let most = self.truncation.max_length * BYTES_PER_TOKEN;
            is_cut |= whole.len() > most;
            let part = match self.truncation.direction {
                TruncationDirection::Right => &whole[..whole.floor_char_boundary(most)],
                TruncationDirection::Left => {
                    &whole[whole.ceil_char_boundary(whole.len().saturating_sub(most))..]
                }
            };
            self.tokenizer.encode_fast(part, false)
        });
        let (Some(first), second, None) = (parts.next(), parts.next(), parts.next()) else {
            return Err("an encoder reads one text or two".into());
        };
        let mut second = second.transpose()?;
        if let Some(second) = &mut second {
            second.set_type_ids(vec![1; second.len()]);
        }
        let processor = self.tokenizer.get_post_processor();
        let mut room = self.truncation.clone();
        room.max_length -= processor.map_or(0, |found| found.added_tokens(second.is_some()));
        let (mut first, mut second) = truncate_encodings(first?, second, &room)?;
        // The tokenizer would join each cut piece of one text with each of the other.
        for part in second.iter_mut().chain([&mut first]) {
            is_cut |= !part.take_overflowing().is_empty();
        }
        Ok((self.tokenizer.post_process(first, second, true)?, is_cut))
    }

    /// Returns the inputs of one text or a pair.
    pub fn convert(&self, row: &ModelRow) -> Result<GraphRow> {
        let (tokens, is_cut) = guarded(|| self.tokenize(row))?;
        let length = self.fixed_length.unwrap_or(tokens.len().min(self.truncation.max_length));
        let tensors = self.inputs.iter().map(|(select, kind, padding)| {
            let values = select(&tokens).iter().chain(std::iter::repeat(padding)).take(length);
            let values = values.copied().map(f64::from).collect();
            Tensor::new(vec![1, length], Data::from_numbers(values, *kind))
        });
        let tensors = tensors.collect::<Result<_>>()?;
        Ok(GraphRow { tensors, tokens: tokens.len().min(length), is_cut, missing: None })
    }

    /// Returns the inputs of a trial text with so many words, cut as every text is.
    pub fn invent(&self, words: usize) -> Result<Vec<Tensor>> {
        let text = "a ".repeat(words.clamp(1, self.truncation.max_length));
        Ok(self.convert(&vec![ModelValue::Text(text)])?.tensors)
    }
}
