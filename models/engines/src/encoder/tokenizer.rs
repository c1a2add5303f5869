//! Checks of an untrusted `tokenizer.json`.
//!
//! The library trusts its file. Patterns may backtrack, replacements may multiply a text, and some
//! faults cause a panic.

use std::panic::{AssertUnwindSafe, catch_unwind};

use regex_syntax::ast::{AssertionKind, Ast, RepetitionKind, parse::Parser};
use serde::Deserialize;
use serde_json::Value as Json;
use tokenizers::{ModelWrapper, Tokenizer};

use crate::NeuralError;

pub const TOKENIZER: &str = "tokenizer.json";

pub(super) const FILE_BYTES_MAX: usize = 64 << 20;
const PATTERN_BYTES_MAX: usize = 512;
const TEMPLATE_BYTES_MAX: usize = 4_096;
const STEPS_MAX: usize = 32;
/// Maximum factor by which all steps together may lengthen a text.
const GROWTH_MAX: usize = 64;
/// The time of WordPiece grows with the cube of a word's length.
const WORD_CHARACTERS_MAX: usize = 256;

/// The parts of the file that need a check.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Outline {
    normalizer: Json,
    pre_tokenizer: Json,
    post_processor: Json,
    decoder: Json,
    model: ModelOutline,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ModelOutline {
    dropout: Option<f64>,
    max_input_chars_per_word: usize,
}

/// Reads a tokenizer, and turns its padding off.
///
/// # Errors
/// [`NeuralError::Folder`] if the file is corrupted, or if the time, the memory or the result of the
/// tokenizer cannot be foreseen.
pub fn read_tokenizer(bytes: &[u8]) -> Result<Tokenizer, NeuralError> {
    let read = check(bytes).and_then(|()| guarded(|| Tokenizer::from_bytes(bytes)));
    let mut tokenizer = read.map_err(|detail| NeuralError::folder(TOKENIZER, detail))?;
    tokenizer.with_padding(None);
    if let ModelWrapper::BPE(model) = tokenizer.get_model() {
        // Each thread would keep its cache after the model is gone.
        let mut uncached = model.clone();
        uncached.resize_cache(0);
        tokenizer.with_model(uncached);
    }
    Ok(tokenizer)
}

/// Calls the library, and converts its panics to errors.
pub fn guarded<T>(call: impl FnOnce() -> tokenizers::Result<T>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the parts of the tokenizer do not fit together: save it again".to_owned()),
    }
}

fn check(bytes: &[u8]) -> Result<(), String> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("more than {FILE_BYTES_MAX} bytes"));
    }
    let outline: Outline =
        serde_json::from_slice(bytes).map_err(|error| format!("corrupted: {error}"))?;
    if outline.model.dropout.is_some_and(|share| share > 0.0) {
        return Err("`dropout` makes the tokens random: set it to null".to_owned());
    }
    if outline.model.max_input_chars_per_word > WORD_CHARACTERS_MAX {
        return Err(format!("set `max_input_chars_per_word` to at most {WORD_CHARACTERS_MAX}"));
    }
    check_templates(&outline.post_processor)?;
    let mut waiting = vec![&outline.normalizer, &outline.pre_tokenizer, &outline.decoder];
    let (mut steps, mut growth) = (0, 1_usize);
    while let Some(step) = waiting.pop() {
        if !(step.is_object() || step.is_null()) {
            return Err("a step is not a JSON object: save the tokenizer again".to_owned());
        }
        let lists = ["normalizers", "pretokenizers", "decoders"].map(|key| step[key].as_array());
        waiting.extend(lists.into_iter().flatten().flatten());
        if let Some(pattern) = step["pattern"]["Regex"].as_str() {
            check_pattern(pattern)?;
        }
        steps += 1;
        growth = growth.saturating_mul(growth_of(step));
        if steps > STEPS_MAX || growth > GROWTH_MAX {
            return Err(format!(
                "it has more than {STEPS_MAX} steps, or they can make a text more than \
                 {GROWTH_MAX} times as long: remove steps"
            ));
        }
    }
    Ok(())
}

/// Returns the factor by which a step can lengthen a text, also when it is repeated.
fn growth_of(step: &Json) -> usize {
    let added = step["content"].as_str().or(step["prepend"].as_str());
    match step["type"].as_str() {
        _ if step["precompiled_charsmap"].is_string() => 9,
        Some("ByteLevel") => 2,
        _ => added.map_or(1, |text| text.chars().count() + 1),
    }
}

fn check_templates(processor: &Json) -> Result<(), String> {
    if processor.to_string().len() > TEMPLATE_BYTES_MAX {
        return Err(format!("`post_processor` has more than {TEMPLATE_BYTES_MAX} bytes"));
    }
    for key in ["single", "pair"] {
        for piece in processor[key].as_array().into_iter().flatten() {
            let token = piece["SpecialToken"]["id"].as_str();
            let is_unknown = token.is_some_and(|name| processor["special_tokens"][name].is_null());
            if is_unknown || (key == "single" && piece["Sequence"]["id"] == "B") {
                return Err(format!("the template `{key}` has {piece}, which does not exist"));
            }
        }
    }
    Ok(())
}

fn check_pattern(pattern: &str) -> Result<(), String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("a pattern has more than {PATTERN_BYTES_MAX} bytes"));
    }
    // The look-ahead of GPT-2's pattern, as a branch of its own, steps back by one character at most.
    let plain = pattern.strip_suffix(r"|\s+(?!\S)|\s+").unwrap_or(pattern);
    if Parser::new().parse(plain).is_ok_and(|tree| is_linear(&tree, false)) {
        return Ok(());
    }
    Err(format!(
        "the pattern {pattern:?} can backtrack without end: write it without look-around, \
         back-references, word boundaries, and repetitions or alternatives inside a repetition"
    ))
}

fn is_linear(tree: &Ast, is_repeated: bool) -> bool {
    let all = |trees: &[Ast]| trees.iter().all(|tree| is_linear(tree, is_repeated));
    match tree {
        Ast::Repetition(inner) => {
            !is_repeated && is_linear(&inner.ast, inner.op.kind != RepetitionKind::ZeroOrOne)
        }
        Ast::Alternation(inner) => !is_repeated && all(&inner.asts),
        Ast::Concat(inner) => all(&inner.asts),
        Ast::Group(inner) => is_linear(&inner.ast, is_repeated),
        Ast::Assertion(inner) => {
            use AssertionKind::{EndLine, EndText, StartLine, StartText};
            matches!(inner.kind, StartLine | EndLine | StartText | EndText)
        }
        _ => true,
    }
}
