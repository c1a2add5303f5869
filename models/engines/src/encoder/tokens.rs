//! Conversion of texts to windows of token ids.

use std::borrow::Cow;

use tokenizers::utils::truncation::truncate_encodings;
use tokenizers::{Encoding, PostProcessor, Tokenizer, TruncationDirection, TruncationParams};

use super::config::{Config, Family};
use super::settings::Settings;
use super::tokenizer::{TOKENIZER, guarded, read_tokenizer};
use crate::NeuralError;

/// Number of bytes that are read for each token that fits. It bounds the time of a very long text.
const BYTES_PER_TOKEN: usize = 128;

/// Rows of the tables of words, positions and token types, for one token.
pub type TokenRows = [u32; 3];

/// The tokens of one text or one pair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tokens {
    /// At least one window, each with at least one token.
    pub windows: Vec<Vec<TokenRows>>,
    is_cut: bool,
}

impl Tokens {
    /// Returns the number of tokens in all windows, with the special ones. It is at least 1.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "an empty text has tokens too")]
    pub fn len(&self) -> usize {
        self.windows.iter().map(Vec::len).sum()
    }

    /// Returns the ids of all windows.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.windows.iter().flatten().map(|rows| rows[0])
    }

    /// Returns whether a part of the text was left out, because it is too long.
    #[must_use]
    pub const fn is_cut(&self) -> bool {
        self.is_cut
    }
}

/// Returns a text behind its prompt.
pub fn prompted<'a>(prompt: &str, text: &'a str) -> Cow<'a, str> {
    if prompt.is_empty() { text.into() } else { format!("{prompt}{text}").into() }
}

/// A tokenizer that fits an encoder.
pub struct Splitter {
    /// It does not truncate: the library would join every cut part of a pair with every other.
    pub tokenizer: Tokenizer,
    truncation: TruncationParams,
    windows: usize,
    config: Config,
}

impl Splitter {
    pub fn new(bytes: &[u8], config: Config, settings: &Settings) -> Result<Self, NeuralError> {
        let refuse = |detail: String| NeuralError::folder(TOKENIZER, detail);
        let mut tokenizer = read_tokenizer(bytes)?;
        let own = tokenizer.get_truncation().cloned().unwrap_or_default();
        let truncation = TruncationParams { max_length: settings.max_tokens, stride: 0, ..own };
        tokenizer.with_truncation(None).map_err(|error| refuse(error.to_string()))?;
        let highest = tokenizer.get_vocab(true).into_values().max().unwrap_or(0);
        if highest as usize >= config.vocabulary {
            return Err(refuse(format!(
                "it has the id {highest}, but `vocab_size` is {}: take the model's own tokenizer",
                config.vocabulary
            )));
        }
        let splitter = Self { tokenizer, truncation, windows: settings.windows, config };
        splitter.split("A \u{a66e}", None).map_err(refuse)?;
        Ok(splitter)
    }

    /// Returns the tokens of a text or a pair, or the reason why there are none.
    pub fn split(&self, first: &str, second: Option<&str>) -> Result<Tokens, String> {
        guarded(|| {
            let processor = self.tokenizer.get_post_processor();
            let special = processor.map_or(0, |found| found.added_tokens(second.is_some()));
            let room = self.truncation.max_length.saturating_sub(special);
            if room < 2 {
                return Err("the special tokens leave no room for text: raise --max-tokens".into());
            }
            let mut is_cut = false;
            let mut encode = |text: &str| {
                let shortened = self.shorten(text);
                is_cut |= shortened.len() < text.len();
                self.tokenizer.encode_fast(shortened, false)
            };
            let (first, mut second) = (encode(first)?, second.map(encode).transpose()?);
            if let Some(second) = &mut second {
                second.set_type_ids(vec![1; second.len()]);
            }
            let parts = if self.windows == 1 {
                let truncation = TruncationParams { max_length: room, ..self.truncation };
                vec![truncate_encodings(first, second, &truncation)?]
            } else {
                self.slide(first, second, room, &mut is_cut)
            };
            let mut windows = Vec::with_capacity(parts.len());
            for (mut first, mut second) in parts {
                for part in second.iter_mut().chain([&mut first]) {
                    is_cut |= !part.take_overflowing().is_empty();
                }
                windows.push(self.rows(&self.tokenizer.post_process(first, second, true)?)?);
            }
            Ok(Tokens { windows, is_cut })
        })
    }

    fn shorten<'a>(&self, text: &'a str) -> &'a str {
        let most = self.truncation.max_length * self.windows * BYTES_PER_TOKEN;
        match self.truncation.direction {
            TruncationDirection::Right => &text[..text.floor_char_boundary(most)],
            TruncationDirection::Left => {
                &text[text.ceil_char_boundary(text.len().saturating_sub(most))..]
            }
        }
    }

    /// Cuts the last text into windows that overlap by a quarter. The first text of a pair is in each.
    fn slide(
        &self,
        first: Encoding,
        second: Option<Encoding>,
        mut room: usize,
        is_cut: &mut bool,
    ) -> Vec<(Encoding, Option<Encoding>)> {
        let direction = self.truncation.direction;
        let (mut fixed, mut moving) = match second {
            Some(second) => (Some(first), second),
            None => (None, first),
        };
        if let Some(fixed) = &mut fixed {
            fixed.truncate(room - moving.len().clamp(1, room / 2), 0, direction);
            *is_cut |= !fixed.take_overflowing().is_empty();
            room -= fixed.len();
        }
        moving.truncate(room, room / 4, direction);
        let further = moving.take_overflowing();
        *is_cut |= further.len() >= self.windows;
        let join = |part| match &fixed {
            Some(fixed) => (fixed.clone(), Some(part)),
            None => (part, None),
        };
        std::iter::once(moving).chain(further).take(self.windows).map(join).collect()
    }

    fn rows(&self, encoding: &Encoding) -> Result<Vec<TokenRows>, String> {
        let config = &self.config;
        let mut next = config.first_position() as u32;
        let mut rows = Vec::with_capacity(encoding.len());
        for (&id, &segment) in encoding.get_ids().iter().zip(encoding.get_type_ids()) {
            let segment = if config.family == Family::Bert { segment } else { 0 };
            if id as usize >= config.vocabulary || segment as usize >= config.segments.max(1) {
                return Err(format!("the model has no token {id} of the type {segment}"));
            }
            // RoBERTa and MPNet do not count a padding token, also where a text spells one.
            let is_padding = config.family.counts_from_padding() && id == config.padding_id;
            rows.push([id, if is_padding { id } else { next }, segment]);
            next += u32::from(!is_padding);
        }
        let most = self.truncation.max_length;
        if !(1..=most).contains(&rows.len()) {
            return Err(format!("the text has {} tokens; the model reads 1 to {most}", rows.len()));
        }
        Ok(rows)
    }
}
